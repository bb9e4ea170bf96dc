//! Golden bytes of what is stored or sent between peers.

use super::*;
use crate::stored::{Child, Header, Node};
use crate::unit::{Effect, Work};

fn root(command: &str) -> String {
    let mut client = Client::new();
    client.text(command);
    hex::encode(&client.store().entries[&b"k"[..]].header().unwrap().root)
}

#[test]
fn a_header_is_messagepack_with_a_fixed_layout() {
    let mut client = Client::new();
    client.text("rpush k a bc");
    let data = client.store().entries[&b"k"[..]].data.clone();
    let golden = b"\x86\xa4type\xa4list\xa6length\xcf\0\0\0\0\0\0\0\x02\xa5bytes\xcf\0\0\0\0\0\0\0\x07\
                   \xa2id\xcf\0\0\0\0\0\0\0\0\xa5pages\xcf\0\0\0\0\0\0\0\0\xa4root\xc6\0\0\0\x08\0\0\x01a\0\x02bc";
    assert_eq!(data, &golden[..]);
    let fields: BTreeMap<String, serde::de::IgnoredAny> = rmp_serde::from_slice(&data).unwrap();
    assert_eq!(Vec::from_iter(fields.keys()), ["bytes", "id", "length", "pages", "root", "type"]);
    assert!((0..data.len()).all(|length| Header::decode(&data.slice(..length)).is_none()));
}

#[test]
fn pages_have_golden_bytes() {
    let branch = Node::Branch(vec![Child { from: "m".into(), count: 300, page: 2 }]);
    assert_eq!(branch.encode(), &b"\x01\x01m\xac\x02\x02"[..]);
    assert_eq!(Node::decode(branch.encode()), Some(branch));
    assert_eq!(root("hset k a v"), "0006001e964e1f610176");
    assert_eq!(root("sadd k a"), "0006001e964e1f6100");
    assert_eq!(root("zadd k 1 a"), "0006001e964e1f6108bff00000000000000a01bff00000000000006100");
    assert_eq!(
        root("xadd k 1-2 f v\nxgroup create k g 0\nxreadgroup group g c streams k >"),
        [
            "00046301676310000001a3185c5000000001a3185c5000",
            "116500000000000000010000000000000002050201660176",
            "02676718000000000000000100000000000000020000000000000002",
            "016d2800000000000000010000000000000002000000000000000000000000000000000000000000000001",
            "137001670000000000000001000000000000000211000001a3185c5000000000000000000163",
            "1571016701630000000000000001000000000000000200"
        ]
        .concat()
    );
}

#[test]
fn units_and_answers_have_golden_bytes() {
    let work = Work::Transaction(vec![("w".into(), 5)], vec![words("get k")]);
    let mut out = Vec::new();
    Unit { resp3: true, ..Unit::new(Some(200), false, work) }.encode(&mut out);
    assert_eq!(out, b"\x05\xc9\x01\x01\x01w\x05\x01\x02\x03get\x01k");
    let block = Effect::Block { timeout_ms: 9, revision: 8, retry: words("b") };
    out.clear();
    Answer { reply: ":1\r\n".into(), effects: vec![Effect::Publish(words("p")), block, Effect::Redirect(7)] }
        .encode(&mut out);
    assert_eq!(out, b"\x04:1\r\n\x01\x01\x01p\x02\x09\x08\x01\x01b\x03\x07\0");
}

#[test]
fn an_origin_has_golden_bytes() {
    let notifications = crate::notifications::Classes::parse(b"Egx").unwrap();
    let origin = crate::origin::Origin { database: 3, notifications, is_tracking: true, trim_block: 2.try_into().ok() };
    let unit = Unit { origin, ..Unit::new(None, true, Work::Command(words("del k"))) };
    let mut out = Vec::new();
    unit.encode(&mut out);
    assert_eq!(out, b"\x12\0\x03\x10\x41\x01\0\x02\x02\x03del\x01k");
    assert_eq!(Unit::decode(&mut out.into()), Some(unit));
}

#[test]
fn a_batch_has_the_source_of_a_script_once() {
    use crate::unit::{Repeated, Unit, Work};
    let run = |letter: &str, key: &'static str| {
        let args = vec!["eval".into(), letter.repeat(600).into(), "1".into(), key.into()];
        Unit::new(Some(1), true, Work::Command(args))
    };
    let (units, mut batch) = ([run("x", "a"), run("y", "b"), run("x", "c"), run("y", "d")], Vec::new());
    let (mut sent, mut received) = (Repeated::default(), Repeated::default());
    units.iter().for_each(|unit| sent.encode(unit, &mut batch));
    let last = b"\x0c\x01\x01\x02\x02\x04\x04eval\x00\x011\x01d";
    assert!(batch.len() < 1_300 && batch.ends_with(last), "{batch:?}");
    let mut batch = bytes::Bytes::from(batch);
    assert_eq!(Vec::from_iter(std::iter::from_fn(|| received.decode(&mut batch))), units);
    assert_eq!(Repeated::default().decode(&mut last[..].into()), None);
}
