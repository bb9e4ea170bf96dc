//! Fields of hashes that expire. The local `redis-server` is too old for them, so a model takes its place.

use super::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

#[test]
fn replies_are_those_of_redis_7_4() {
    let mut client = Client::new();
    for (line, reply) in [
        ("hexpire k 9 fields 2 a b", "*2 :-2 :-2"),
        ("hset k a 1 b 2 c 3", ":3"),
        (
            "hexpire k 10 xx fields 1 a\nhexpire k 10 gt fields 1 a\nhexpire k 10 lt fields 2 a x",
            "*1 :0 *1 :0 *2 :1 :-2",
        ),
        (
            "hexpire k 20 nx fields 2 a b\nhexpire k 15 gt fields 2 a b\nhexpire k 15 lt fields 2 a b",
            "*2 :0 :1 *2 :1 :0 *2 :0 :1",
        ),
        ("hpexpire k 1500 fields 1 a\nhttl k fields 3 a c x\nhpttl k fields 1 a", "*1 :1 *3 :2 :-1 :-2 *1 :1500"),
        ("hexpiretime k fields 1 a\nhpexpiretime k fields 1 a", "*1 :1800000002 *1 :1800000001500"),
        ("hincrby k a 1\nhset k b 5\nhpersist k fields 3 a b x", ":2 :0 *3 :1 :-1 :-2"),
        ("hexpire k 0 fields 1 a\nhpexpireat k 5 fields 2 b c\nexists k", "*1 :2 *2 :2 :2 :0"),
        ("hexpire k -1 fields 1 a", "-ERR invalid expire time, must be >= 0"),
        ("hexpire k 999999999999 fields 1 a", "-ERR invalid expire time in 'hexpire' command"),
        ("hexpire k 1 fields 2 a", "-ERR The `numfields` parameter must match the number of arguments"),
        ("httl k field 1 a", "-ERR Mandatory argument FIELDS is missing or not at the right position"),
    ] {
        assert_eq!(client.text(line), reply, "{line}");
    }
}

#[test]
fn a_key_keeps_its_own_expiry() {
    let mut client = Client::new();
    client.text("hset k a 1\nhexpire k 10 fields 1 a");
    assert_eq!(client.text("ttl k\npersist k\nexpire k 50 nx\nttl k\ncopy k c\nrename c d"), ":-1 :0 :1 :50 :1 +OK");
    assert_eq!(client.text("hset k b 1\ncopy d s\nset s v keepttl\nttl s"), ":1 :1 +OK :50");
    assert!(client.text("dump k").contains("does not support"));
    client.store().now_ms += 10_000;
    assert_eq!(client.text("exists d\nhkeys k\nttl k\nhdel k b\nexists k"), ":0 *1 $1 b :40 :1 :0");
}

#[test]
fn a_field_that_expires_has_golden_bytes() {
    let mut client = Client::new();
    client.text("hset k a 1");
    let plain = client.store().entries[&b"k"[..]].data.clone();
    assert_eq!(client.text("eval \"return redis.call('hpexpire', 'k', 256, 'fields', 1, 'a')\" 1 k"), "*1 :1");
    let header = client.store().entries[&b"k"[..]].header().unwrap();
    let golden = [
        "0206001e964e1f610131",
        "0701001e964e1f6108000001a3185c5100",
        "0f02000001a3185c5100001e964e1f6100",
        "0103100000000000000000000001a3185c5100",
    ];
    assert_eq!((header.length, hex::encode(header.root)), (1, golden.concat()));
    client.text("hpersist k fields 1 a");
    assert_eq!(client.store().entries[&b"k"[..]].data, plain);
}

#[test]
fn a_client_cannot_cache_fields_that_expire() {
    let mut client = Client::new();
    client.text("hset k a 1 b 1\nhexpire k 9 fields 1 a\nhello 3\nclient tracking on\nhget k a");
    assert_eq!(client.messages(), ">2 $10 invalidate *1 $1 k");
}

#[test]
fn a_large_hash_agrees_with_a_model() {
    let (mut client, mut random) = (Client::new(), StdRng::seed_from_u64(1));
    // Each field's value and expiry.
    let mut model = BTreeMap::<String, (i64, u64)>::new();
    for step in 0..6000 {
        client.store().now_ms += if step % 1000 == 999 { 300 } else { random.random_range(0..2) };
        let (now_ms, name) = (client.store().now_ms, format!("field{}", random.random_range(0..300)));
        model.retain(|_, field| field.1 > now_ms);
        let (old, later) = (model.get(&name).copied(), random.random_range(1..400));
        let (line, expected) = match random.random_range(0..12) {
            0 => (format!("hset k {name} 7"), Reply::from(model.insert(name, (7, u64::MAX)).is_none())),
            1..=3 => {
                let field = model.entry(name.clone()).or_insert((0, u64::MAX));
                field.0 += 1;
                (format!("hincrby k {name} 1"), Reply::Int(field.0))
            }
            4..=7 => {
                model.entry(name.clone()).and_modify(|field| field.1 = now_ms + later);
                (format!("hpexpire k {later} fields 1 {name}"), Reply::Array(vec![Reply::Int(old.map_or(-2, |_| 1))]))
            }
            8 => (format!("hdel k {name}"), model.remove(&name).is_some().into()),
            9 => (format!("hget k {name}"), old.map(|field| field.0.to_string().into()).into()),
            10 => ("exists k".to_owned(), (!model.is_empty()).into()),
            _ => ("hlen k".to_owned(), model.len().into()),
        };
        assert_eq!(client.ask(&line), expected, "step {step}: {line}");
        if step % 50 == 49 {
            let scanned = client.ask("hscan k 0 count 1000").items()[1].items().iter().step_by(2).cloned().collect();
            for reply in [client.ask("hkeys k"), client.ask("hrandfield k 1000"), Reply::Array(scanned)] {
                let mut names = Vec::from_iter(reply.items().iter().filter_map(Reply::bytes));
                names.sort();
                assert_eq!(names, Vec::from_iter(model.keys()), "step {step}");
            }
        }
    }
}
