//! Debezium's events as databases produce them: repeated, and with partial rows.

use super::{insert, plan, query, start};
use keystead_sql_streaming::plan::Op;
use keystead_stream::testing::Setup;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use tempfile::NamedTempFile;

const KEYED: &str = "id INT PRIMARY KEY NOT ENFORCED, s STRING";
const SINK: &str = "CREATE TABLE m (id INT PRIMARY KEY NOT ENFORCED, s STRING) WITH ('connector' = 'keystead');";
const UNAVAILABLE: &str = "__debezium_unavailable_value";

/// The table `t` with these events.
fn table(columns: &str, events: &[Json]) -> (NamedTempFile, String) {
    let file = tempfile::Builder::new().prefix("events").tempfile().unwrap();
    std::fs::write(&file, events.iter().map(|event| format!("{event}\n")).collect::<String>()).unwrap();
    let options =
        format!("'connector' = 'filesystem', 'format' = 'debezium-json', 'path' = '{}'", file.path().display());
    (file, format!("CREATE TABLE t ({columns}) WITH ({options});"))
}

fn create(id: u64, s: &str) -> Json {
    json!({ "op": "c", "after": { "id": id, "s": s } })
}

fn delete(id: u64) -> Json {
    json!({ "op": "d", "before": { "id": id, "s": null } })
}

/// Events of a random history with restarts of the connector, and the rows that it leaves.
fn history(mut seed: u64) -> (Vec<Json>, BTreeMap<u64, Json>) {
    let mut below = |limit: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % limit
    };
    let (mut events, mut rows) = (Vec::new(), BTreeMap::<u64, Json>::new());
    for _ in 0..40 {
        let (id, s) = (below(6), [json!("a"), json!("b"), Json::Null][below(3) as usize].clone());
        let Some(old) = rows.remove(&id) else {
            events.push(json!({ "op": "c", "after": { "id": id, "s": s } }));
            rows.insert(id, s);
            continue;
        };
        let before = json!({ "id": id, "s": if below(2) == 0 { old } else { Json::Null } });
        if below(3) == 0 {
            events.extend([json!({ "op": "d", "before": before }), Json::Null]);
        } else {
            let new = Some(below(6)).filter(|new| !rows.contains_key(new)).unwrap_or(id);
            let before = if new == id && below(2) == 0 { Json::Null } else { before };
            events.push(json!({ "op": "u", "before": before, "after": { "id": new, "s": s } }));
            rows.insert(new, s);
        }
        match below(8) {
            0 => events.extend(rows.iter().map(|(id, s)| json!({ "op": "r", "after": { "id": id, "s": s } }))),
            1 | 2 => events.extend_from_within(events.len().saturating_sub(below(6) as usize)..),
            _ => {}
        }
    }
    (events, rows)
}

#[test]
fn repeated_and_partial_events_give_the_rows_of_the_database() {
    for seed in 0..12 {
        let (events, rows) = history(seed);
        let (_file, t) = table(KEYED, &events);
        let lines: Vec<_> = rows.iter().map(|(id, s)| format!("{id}|{}", s.as_str().unwrap_or("NULL"))).collect();
        assert_eq!(query(&format!("{t} SELECT a.id, b.s FROM t a JOIN t b ON a.id = b.id")).unwrap(), lines, "{seed}");
        let mut harness = insert(&format!(
            "{t} {SINK} CREATE TABLE totals LIKE m; EXECUTE STATEMENT SET BEGIN INSERT INTO m SELECT * FROM t;
            INSERT INTO totals SELECT 0, CAST(COUNT(s) AS STRING) FROM t; END"
        ));
        let mut written =
            |map| harness.map::<i64, Json>(map).unwrap().into_iter().map(|(id, row)| (id as u64, row["s"].clone()));
        assert_eq!(BTreeMap::from_iter(written("m")), rows, "{seed}");
        let count = rows.values().filter(|s| !s.is_null()).count().to_string();
        assert_eq!(Vec::from_iter(written("totals")), [(0, json!(count))], "{seed}");
    }
}

#[test]
fn unchanged_large_values_are_kept_and_columns_are_computed_from_whole_rows() {
    let columns = format!("{KEYED} NOT NULL, n INT, c AS UPPER(s), q AS 10 / n");
    let (_file, t) = table(
        &columns,
        &[
            json!({ "op": "c", "after": { "id": 1, "s": "long", "n": 1 } }),
            json!({ "op": "c", "after": { "id": 2, "s": "gone", "n": 1 } }),
            json!({ "op": "u", "after": { "id": 1, "s": UNAVAILABLE, "n": 2 } }),
            json!({ "op": "m", "message": {} }),
            json!({ "op": "d", "before": { "id": 2, "n": 0 } }),
        ],
    );
    assert_eq!(query(&format!("{t} SELECT c, q FROM t")).unwrap(), ["LONG|5"]);
}

#[test]
fn a_delete_by_key_finds_its_window_and_ends_its_version() {
    let at = |id, minute: u32| create(id, &format!("2024-01-01 00:{minute:02}:00"));
    let time = "ts AS CAST(s AS TIMESTAMP(3)), WATERMARK FOR ts AS ts - INTERVAL '20' MINUTE";
    let events = [at(1, 1), at(2, 2), at(3, 3), at(4, 11), at(4, 11), at(2, 12), delete(4), at(5, 35), delete(3)];
    let (_file, t) = table(&format!("{KEYED}, {time}"), &events);
    let windows = "SELECT MINUTE(window_start), SUM(id) FROM TUMBLE(TABLE t, DESCRIPTOR(ts), INTERVAL '10' MINUTE)
        GROUP BY window_start, window_end";
    // The last delete is late.
    assert_eq!(query(&format!("{t} {windows}")).unwrap(), ["0|4", "10|2", "30|5"]);
    let joined = "CREATE TABLE o (id INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts) WITH ('connector' = 'values',
            'data' = '2,2024-01-01 00:05; 3,2024-01-01 00:06; 2,2024-01-01 00:40; 3,2024-01-01 00:41; 4,2024-01-01 00:42');
        SELECT o.id, MINUTE(t.ts) FROM o JOIN t FOR SYSTEM_TIME AS OF o.ts ON o.id = t.id";
    assert_eq!(query(&format!("{t} {joined}")).unwrap(), ["2|2", "2|12", "3|3"]);
}

#[test]
fn what_cannot_be_applied_is_refused() {
    for (columns, event, said) in [
        ("id INT, s STRING", delete(1), "PRIMARY KEY"),
        ("id INT, s STRING", create(1, UNAVAILABLE), "unchanged value"),
        (KEYED, create(2, UNAVAILABLE), "unchanged value"),
        (KEYED, json!({ "op": "d", "before": { "other": 1 } }), "REPLICA IDENTITY"),
        (KEYED, json!({ "op": "t" }), "truncated"),
    ] {
        let (_file, t) = table(columns, &[create(1, "a"), event]);
        let plan = plan(&format!("{t} {SINK} INSERT INTO m SELECT * FROM t")).unwrap();
        let error = start(&plan, Setup::batched()).unwrap().run_to_end().unwrap_err();
        assert!(error.is_about_one_event() && error.to_string().contains(said), "{error}");
    }
}

#[test]
fn a_delete_of_an_unknown_row_reaches_a_sink_but_no_aggregate() {
    let unknown = json!({ "op": "d", "before": { "id": 7, "s": "old" } });
    for columns in [KEYED, "id INT, s STRING"] {
        let (_file, t) = table(columns, &[create(1, "a"), create(2, "b"), unknown.clone()]);
        assert_eq!(query(&format!("{t} SELECT SUM(id) FROM t")).unwrap(), ["3"]);
        let plan = plan(&format!(
            "{t} {SINK} EXECUTE STATEMENT SET BEGIN INSERT INTO m VALUES (7, 'old'); INSERT INTO m SELECT * FROM t; END"
        ));
        let mut harness = start(&plan.unwrap(), Setup::restoring()).unwrap();
        harness.read("values-1", 1).unwrap();
        assert_eq!(harness.map::<i64, Json>("m").unwrap().len(), 1);
        harness.run_to_end().unwrap();
        assert_eq!(Vec::from_iter(harness.map::<i64, Json>("m").unwrap().into_keys()), [1, 2]);
    }
}

#[test]
fn a_column_that_no_query_reads_need_not_fit_its_type() {
    // Debezium's default forms of a date and a decimal.
    let row = |s| json!({ "born": 19_787, "price": "AJY=", "place": { "since": 1 }, "s": s });
    let events = [("c", "after", "a"), ("c", "after", "b"), ("d", "before", "a")];
    let columns = "born DATE NOT NULL, price DECIMAL(5, 2), place ROW<since DATE>, s STRING";
    let (_file, t) = table(columns, &events.map(|(op, side, s)| json!({ "op": op, side: row(s) })));
    assert_eq!(query(&format!("{t} SELECT s FROM t")).unwrap(), ["b"]);
    assert!(query(&format!("{t} SELECT price FROM t")).unwrap_err().to_string().contains("AJY="));
}

#[test]
fn a_key_that_no_query_reads_identifies_rows_without_fitting_its_type() {
    let row = |day: u32, s: &str| json!({ "id": 1, "born": day, "s": s });
    let mut events = Vec::from_iter(
        [(1, "a"), (2, "b"), (2, "b"), (3, "c"), (4, "d")].map(|(day, s)| json!({ "op": "c", "after": row(day, s) })),
    );
    events.extend([
        json!({ "op": "d", "before": { "born": 1, "id": 1 } }),
        json!({ "op": "u", "before": row(3, "c"), "after": row(5, "moved") }),
        json!({ "op": "u", "after": row(4, "changed") }),
    ]);
    let columns = "id INT, born DATE, s STRING, PRIMARY KEY (id, born) NOT ENFORCED";
    let (_file, t) = table(columns, &events);
    for hint in ["/*+ OPTIONS('debezium-json.ignore-parse-errors' = 'true') */", ""] {
        assert_eq!(query(&format!("{t} SELECT s FROM t {hint}")).unwrap(), ["b", "changed", "moved"]);
    }
    assert!(query(&format!("{t} SELECT born FROM t")).unwrap_err().to_string().contains("born"));
    let (_file, t) = table(columns, &[json!({ "op": "c", "after": { "born": 1, "s": "a" } })]);
    assert!(query(&format!("{t} SELECT s FROM t")).unwrap_err().to_string().contains("NOT NULL"));
}

#[test]
fn a_repeated_delete_spares_a_row_that_differs_only_in_a_value_of_the_wrong_type() {
    let row = |day: u32| json!({ "born": day, "s": "a" });
    let [first, second] = [1, 2].map(|day| json!({ "op": "c", "after": row(day) }));
    let (update, delete) =
        (json!({ "op": "u", "before": row(2), "after": row(3) }), json!({ "op": "d", "before": row(3) }));
    let (_file, t) = table("born DATE, s STRING", &[first, second, update, delete.clone(), delete]);
    assert_eq!(query(&format!("{t} SELECT s FROM t")).unwrap(), ["a"]);
}

#[test]
fn without_the_setting_a_scan_is_planned_as_it_is_defined() {
    let (_file, t) = table(KEYED, &[]);
    let plan = plan(&format!("SET 'table.exec.source.cdc-events-duplicate' = 'false'; {t} SELECT s FROM t")).unwrap();
    assert!(matches!(&plan.nodes[0].op, Op::Scan(scan) if scan.read == [1] && scan.table.options.len() == 3));
    assert_eq!(plan.nodes.len(), 2);
}

#[test]
fn the_state_has_golden_bytes() {
    let stored = [KEYED, "id INT, s STRING"].map(|columns| {
        let (_file, t) = table(columns, &[create(1, "a")]);
        let rows =
            insert(&format!("{t} {SINK} INSERT INTO m SELECT * FROM t")).state_rows("normalize-1", "rows").unwrap();
        let hex = |bytes: &Vec<u8>| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        rows.iter().map(|(key, sub, value)| [key, sub, value].map(hex).join("/")).collect::<Vec<_>>().join(" ")
    });
    assert_eq!(stored, ["0302//0302060161", "//00 /e7438b1598b8ea44a43e819ca2df23e8/01"]);
}

#[test]
fn a_delete_never_removes_another_row() {
    let whole = json!({ "op": "d", "before": { "id": 1, "s": "x" } });
    let (_file, t) = table(KEYED, &[create(1, "x"), whole.clone(), create(2, "x"), whole, create(2, "x")]);
    let mut harness = insert(&format!("{t} {SINK} INSERT INTO m SELECT CHAR_LENGTH(s), s FROM t"));
    assert_eq!(harness.map::<i64, Json>("m").unwrap().len(), 1);
    assert_eq!(harness.state_rows("normalize-1", "deleted").unwrap(), [(vec![3, 2], vec![], vec![])]);

    let (_file, t) =
        table("id INT, s STRING", &[create(1, "a"), json!({ "op": "c", "after": { "id": 2 } }), delete(1)]);
    assert!(query(&format!("{t} SELECT s FROM t")).unwrap_err().to_string().contains("PRIMARY KEY"));
}
