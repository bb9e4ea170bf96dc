//! Maps as sinks and lookup tables, and the stages that serve all upsert connectors.

use super::{changelog, insert, plan, query, result, start};
use keystead_connectors::sql::Table;
use keystead_sql_streaming::plan::Op;
use keystead_sql_streaming::tables::{MapFormat, values};
use keystead_sql_types::data::{Column, Row, SqlType, Value};
use keystead_stream::MapCodec;
use keystead_stream::engine::Kind;
use keystead_stream::testing::Setup;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

const KEYED: &str = "CREATE TABLE m (k INT, v INT, PRIMARY KEY (k) NOT ENFORCED) WITH ('connector' = 'keystead');";

#[test]
fn a_key_shows_its_newest_row_that_is_not_retracted_in_whatever_order_changes_arrive() {
    let template =
        plan(&format!("{} {KEYED} INSERT INTO m SELECT * FROM s", changelog("s", "k INT, v INT", ""))).unwrap();
    for seed in 0..40 {
        let (mut random, mut live, mut changes) = (StdRng::seed_from_u64(seed), Vec::<(i64, i64)>::new(), Vec::new());
        for _ in 0..40 {
            let (kind, (k, v)) = if live.is_empty() || random.random_bool(0.55) {
                live.push((random.random_range(0..3), random.random_range(0..4)));
                (Kind::Insert, live[live.len() - 1])
            } else {
                // Of equal rows the oldest goes.
                let row = live[random.random_range(0..live.len())];
                (Kind::Delete, live.remove(live.iter().position(|other| *other == row).unwrap()))
            };
            changes.push((kind, vec![Value::Int(k), Value::Int(v)]));
        }
        let mut plan = template.clone();
        let Op::Scan(scan) = &mut plan.nodes[0].op else { panic!("the scan is first") };
        scan.table = values("s", scan.table.columns.clone(), changes);
        let mut harness = start(&plan, Setup::both()[seed as usize % 2].partitions(3)).unwrap();
        harness.run_to_end().unwrap();
        let expected: BTreeMap<i64, Json> = live.iter().map(|(k, v)| (*k, json!({"k": k, "v": v}))).collect();
        assert_eq!(harness.map::<i64, Json>("m").unwrap(), expected, "seed {seed}");
    }
}

#[test]
fn a_sink_keeps_no_state_for_retracted_rows_and_none_behind_a_grouping_by_its_key() {
    let source = changelog(
        "s",
        "k INT, v INT",
        "+I,1,1; +I,1,2; +I,1,3; -D,1,1; -D,1,3; -U,1,2; +U,2,5; +I,2,6; -D,2,5; -D,2,6",
    );
    let mut harness = insert(&format!("{source} {KEYED} INSERT INTO m SELECT * FROM s"));
    assert!(harness.map::<i64, Json>("m").unwrap().is_empty());
    assert_eq!(["shown", "hidden"].map(|state| harness.state_rows("insert-m:in", state).unwrap().len()), [0, 0]);

    let source = changelog("s", "k INT, v INT", "+I,1,1; +I,1,2; +I,2,3; -D,2,3");
    let mut harness = insert(&format!("{source} {KEYED} INSERT INTO m SELECT k, SUM(v) FROM s GROUP BY k"));
    assert_eq!(harness.map::<i64, Json>("m").unwrap(), [(1, json!({"k": 1, "v": 3}))].into());
    assert!(harness.stored_rows("insert-m:in").is_err());
}

#[test]
fn a_map_without_a_key_holds_each_row_as_often_as_it_occurs() {
    let source = changelog("s", "v INT", "+I,1; +I,1; +I,2; +I,1; -D,1; -U,2; +U,3");
    let mut harness = insert(&format!(
        "{source} CREATE TABLE m (v INT) WITH ('connector' = 'keystead'); INSERT INTO m SELECT * FROM s"
    ));
    let mut rows: Vec<String> = harness.map::<String, Json>("m").unwrap().values().map(Json::to_string).collect();
    rows.sort();
    assert_eq!(rows, [r#"{"v":1}"#, r#"{"v":1}"#, r#"{"v":3}"#]);
}

#[test]
fn an_update_changes_only_the_assigned_fields() {
    let updated = |codec: &str, old: &[u8], new: &[u8]| {
        let columns = ["k", "a", "b", "c"].map(|name| Column::new(name, SqlType::String)).to_vec();
        let mut table = Table { primary_key: vec![0], ..values("m", columns, Vec::new()) };
        table.options.insert("value.format".to_owned(), codec.to_owned());
        MapFormat::new(&table).unwrap().keep_unassigned(b"x", old, new, &[1]).unwrap()
    };
    let json = updated("json", br#"{"b":1.50,"a":"old"}"#, br#"{"k":"x","a":"new","b":"1.5","c":null}"#);
    assert_eq!(json, br#"{"b":1.50,"a":"new"}"#);
    let packed = updated("msgpack", b"\x81\xa1b\xd4\x05\x07", b"\x83\xa1k\xa1x\xa1a\xa1n\xa1b\xa0");
    assert_eq!(packed, b"\x82\xa1b\xd4\x05\x07\xa1a\xa1n");
}

#[test]
fn entries_of_every_codec_are_rows() {
    let format = |key: &[usize], columns: &[SqlType]| {
        let columns = columns.iter().zip(["a", "b", "c"]).map(|(ty, name)| Column::new(name, ty.clone())).collect();
        MapFormat::new(&Table { primary_key: key.to_vec(), ..values("m", columns, Vec::new()) }).unwrap()
    };
    let read = |format: &MapFormat, key: &[u8], codec, value: &[u8]| {
        let mut row = Row::new();
        format.read(key, codec, value, &mut row).map(|()| row)
    };
    let (text, number) = (|text: &str| Value::Text(text.to_owned()), Value::Int);
    let counter = format(&[0], &[SqlType::String, SqlType::BigInt]);
    for (codec, value) in [
        (MapCodec::I64, &7_i64.to_le_bytes()[..]),
        (MapCodec::Utf8, b"7"),
        (MapCodec::Json, br#"{"b":7}"#),
        (MapCodec::Msgpack, b"\x81\xa1b\x07"),
    ] {
        assert_eq!(read(&counter, b"k", codec, value).unwrap(), [text("k"), number(7)]);
    }
    assert_eq!(read(&counter, b"k", MapCodec::Json, br#"{"b":1.5}"#).unwrap_err().location(), "map m, key k, column b");

    // The three forms of MessagePack's timestamp, each beside an extension that no column reads.
    let dated = format(&[0], &[SqlType::String, SqlType::Timestamp(6)]);
    for (time, micros) in [
        (&b"\xd6\xff\x65\x53\xf1\x00"[..], 1_700_000_000_000_000),
        (b"\xd7\xff\x00\x00\x0f\xa0\x00\x00\x00\x02", 2_000_001),
        (b"\xc7\x0c\xff\x00\x00\x03\xe8\xff\xff\xff\xff\xff\xff\xff\xff", -999_999),
    ] {
        let value = [&b"\x82\xa1x\xd4\x05\x07\xa1b"[..], time].concat();
        assert_eq!(read(&dated, b"k", MapCodec::Msgpack, &value).unwrap(), [text("k"), number(micros)]);
    }

    let pair = format(&[1, 0], &[SqlType::String, SqlType::Int, SqlType::Timestamp(3)]);
    let mut key = Vec::new();
    pair.write_key(&[number(7), text("x")], &mut key).unwrap();
    assert_eq!(key, keystead_stream::Key::to_bytes(&(7, "x".to_owned())));
    assert_eq!(read(&pair, &key, MapCodec::Json, br#"{"c":1000}"#).unwrap(), [text("x"), number(7), number(1_000_000)]);
}

#[test]
fn a_lookup_join_retracts_the_row_that_it_emitted_although_the_map_has_changed() {
    let source = changelog("s", "k INT, n INT, p AS PROCTIME()", "+I,1,1; +I,2,2; +I,,3; -U,1,1; +U,1,4; +I,2,9");
    for (join, expected) in [("LEFT JOIN", &["2|NULL", "3|NULL", "4|11", "9|NULL"][..]), ("JOIN", &["4|11"])] {
        let on = "m FOR SYSTEM_TIME AS OF s.p AS m ON s.k = m.k AND m.v > s.n";
        let plan = plan(&format!("{source} {KEYED} SELECT s.n, m.v FROM s {join} {on}")).unwrap();
        let mut harness = start(&plan, Setup::restoring().partitions(4)).unwrap();
        harness.put("m", &1, &json!({"v": 10})).unwrap();
        harness.read("scan-s", 3).unwrap();
        harness.put("m", &1, &json!({"v": 11})).unwrap();
        harness.put("m", &2, &json!({"v": 5})).unwrap();
        harness.run_to_end().unwrap();
        assert_eq!(result(&mut harness, &plan), expected);
    }
}

#[test]
fn upserts_by_key_become_retractions() {
    let script =
        "CREATE TABLE s (k INT, v INT, PRIMARY KEY (k) NOT ENFORCED) WITH ('connector' = 'values', 'upserts' = 'true',
        'data' = '+I,1,1; +I,2,2; +I,1,10; +I,3,30; -D,2,; -D,9,'); SELECT SUM(v), COUNT(*) FROM s";
    assert_eq!(query(script).unwrap(), ["40|2"]);
}
