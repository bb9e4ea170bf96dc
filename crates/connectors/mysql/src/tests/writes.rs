//! The sink and lookups.

use super::*;
use crate::ToMySql;
use keystead_stream::{BatchId, ErrorKind, Result, Sink, Timestamp};

fn id(number: u64) -> BatchId {
    BatchId { pipeline: "p".into(), launch: 1, sink: "s".into(), partition: 0, number }
}

fn events(rows: &Value) -> Vec<(Timestamp, Value)> {
    rows.as_array().unwrap().iter().map(|row| (Timestamp(0), row.clone())).collect()
}

fn publish(sink: &ToMySql<Value>, number: u64, rows: &Value) -> Result<()> {
    sink.publish(&id(number), events(rows))
}

/// A row that has only its key is deleted.
fn upserts(db: &Db) -> ToMySql<Value> {
    ToMySql::new(db.table("t")).key(["id"]).delete_if(|row: &Value| row.as_object().unwrap().len() == 1)
}

fn rows(db: &Db) -> Vec<String> {
    db.run("SELECT CONCAT(id, '=', n) FROM t ORDER BY id")
}

#[test]
fn peers_that_publish_the_same_batches_insert_each_once() {
    on_both(|db| {
        db.run("CREATE TABLE t (id int, n int)");
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    let sink = ToMySql::new(db.table("t"));
                    for number in [0, 1, 0, 2, 2] {
                        while let Err(error) = publish(&sink, number, &json!([{"id": number, "n": 1}])) {
                            assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
                        }
                    }
                });
            }
        });
        assert_eq!(rows(db), ["0=1", "1=1", "2=1"]);
    });
}

#[test]
fn an_upsert_never_overwrites_a_row_with_another_key() {
    on_both(|db| {
        db.run(&format!("{TABLE}; ALTER TABLE t ADD UNIQUE (n)"));
        let (sink, conflicting) = (upserts(db), json!([{"id": 3}, {"id": 4, "n": 1}]));
        let errors = Vec::from_iter((0..8).map(|_| publish(&sink, 0, &conflicting).unwrap_err()));
        assert_eq!([errors[6].kind(), errors[7].kind()], [ErrorKind::Unavailable, ErrorKind::Fatal], "{errors:?}");
        assert_says(&errors[7], "another key");
        assert_eq!(rows(db), ["1=1", "2=2"]);
        publish(&sink, 0, &json!([{"id": 1}, {"id": 2}, {"id": 1, "n": 2}, {"id": 2, "n": 1}])).unwrap();
        assert_eq!(rows(db), ["1=2", "2=1"]);
    });
}

#[test]
fn refused_rows_are_found_and_nothing_is_cut_to_fit() {
    on_both(|db| {
        db.run(
            "CREATE TABLE t (id tinyint PRIMARY KEY AUTO_INCREMENT,
             n varchar(2) CHARSET latin1 NOT NULL CHECK (n <> 'no'))",
        );
        let sink = upserts(db);
        publish(&sink, 0, &json!([{"id": 0, "n": "a"}])).unwrap();
        let values = json!([{"id": 0}, {"id": 1, "n": "long"}, {"id": 2, "n": "😀"}, {"id": 3, "n": "ok"},
            {"id": 4, "n": null}, {"id": 500, "n": ""}, {"id": 6, "n": "no"}, {"id": 7}]);
        for (batch, expected) in
            [(values, &[1, 2, 4, 5, 6][..]), (json!([{"id": "zero"}, {"id": null, "n": ""}]), &[0, 1])]
        {
            assert_eq!(publish(&sink, 1, &batch).unwrap_err().kind(), ErrorKind::Fatal);
            assert_eq!(
                Vec::from_iter(sink.find_refused(&id(1), events(&batch)).unwrap().iter().map(|it| it.0)),
                expected
            );
        }
        assert_eq!(rows(db), ["0=a"]);
    });
}

#[test]
fn a_written_value_is_found_by_a_lookup() {
    on_both(|db| {
        db.run(
            "CREATE TABLE t (id bigint unsigned PRIMARY KEY, n varchar(20) CHARSET latin1, f float,
             d decimal(5, 2), b blob, flag bit, bits bit(16), at timestamp(3) NULL, day date,
             j json, `a``?` enum('2', '1'))",
        );
        let row = json!({"id": u64::MAX, "n": "é'\\\0; --", "f": 1.1, "d": 1.25, "b": "\\x00ff", "flag": true,
            "bits": "\\x0102", "at": "2024-01-31T08:15:00.500+00:00", "day": "2024-01-31",
            "j": {"a": [1]}, "a`?": "1"});
        publish(&upserts(db), 0, &json!([{"id": u64::MAX, "n": ""}, row, {"id": 0, "j": "plain", "b": [1]}])).unwrap();
        assert_eq!(db.run("SELECT UNIX_TIMESTAMP(at) FROM t WHERE flag"), ["1706688900.500"]);
        let table = db.table("t");
        for (name, value) in row.as_object().unwrap().iter().filter(|(name, _)| *name != "j") {
            assert_eq!(table.lookup(&json!({name: value})), Ok(vec![row.clone()]), "{name}");
        }
        for key in [
            json!({"id": "zero"}),
            json!({"id": u64::MAX - 1}),
            json!({"n": 0}),
            json!({"n": "😀"}),
            json!({"n": null}),
        ] {
            assert_eq!(table.lookup::<Value>(&key), Ok(vec![]), "{key}");
        }
    });
}

#[test]
fn a_table_that_cannot_be_written_exactly_once_is_refused() {
    on_both(|db| {
        db.run(&format!("{TABLE}; CREATE TABLE plain (id int) ENGINE = MyISAM"));
        assert_says(&db.table("plain").check_writable(&[]).unwrap_err(), "InnoDB");
        assert_says(&db.table("t").check_writable(&["n".into()]).unwrap_err(), "not unique");
        let limited = MySqlTable::new(db.user(&["INSERT ON t"]), "t").unwrap();
        assert_says(&limited.check_writable(&[]).unwrap_err(), "CREATE TABLE");
        publish(&ToMySql::new(limited.at_least_once()), 0, &json!([{"id": 4, "n": 4}])).unwrap();
        assert_eq!(rows(db).len(), 4);
    });
}

#[test]
fn keys_that_only_a_collation_makes_equal_never_overwrite_or_delete_each_other() {
    on_both(|db| {
        for (ty, key, other) in [
            ("varchar(9)", "a", "A"),
            ("varchar(9) COLLATE utf8mb4_bin", "a", "a "),
            ("char(3) CHARSET latin1", "é  ", "E"),
        ] {
            db.run(&format!(
                "DROP TABLE IF EXISTS t, keystead_sink_positions; CREATE TABLE t (id {ty} PRIMARY KEY, n int)"
            ));
            let (sink, conflicting) = (upserts(db), json!([{"id": other, "n": 3}]));
            publish(&sink, 0, &json!([{"id": key, "n": 1}, {"id": key, "n": 2}, {"id": other}])).unwrap();
            assert_eq!(rows(db), [format!("{}=2", key.trim())]);
            assert_says(&publish(&sink, 1, &conflicting).unwrap_err(), "collation");
            // A key that changes its case is a delete and an upsert, which may arrive in either order.
            publish(&sink, 1, &json!([{"id": key}])).unwrap();
            publish(&sink, 2, &conflicting).unwrap();
            assert_eq!(rows(db), [format!("{other}=3")]);
        }
    });
}

#[test]
fn a_key_that_would_be_stored_as_another_is_refused_and_deletes_nothing() {
    on_both(|db| {
        for (ty, key, other) in [
            ("datetime", json!("2024-01-31 01:02:03.000"), json!("2024-01-31 01:02:03.250")),
            ("timestamp(1)", json!("2024-01-31T01:02:03.2Z"), json!("2024-01-31T01:02:03.21Z")),
            ("date", json!("2024-01-31 00:00:00"), json!("2024-01-31 01:00:00")),
            ("int", json!(1.0), json!(1.25)),
            ("decimal(9, 7)", json!(1e-7), json!(1.2e-7)),
            ("varchar(2)", json!("ab"), json!("ab ")),
            ("enum('a', 'b')", json!("a"), json!("A")),
        ] {
            db.run(&format!(
                "DROP TABLE IF EXISTS t, keystead_sink_positions; CREATE TABLE t (id {ty} PRIMARY KEY, n int)"
            ));
            let sink = upserts(db);
            publish(&sink, 0, &json!([{"id": key, "n": 1}, {"id": other}])).unwrap();
            assert_says(&publish(&sink, 1, &json!([{"id": other, "n": 2}])).expect_err(ty), "exactly");
            assert_eq!(db.run("SELECT n FROM t"), ["1"], "{ty}");
            publish(&sink, 1, &json!([{"id": key}])).unwrap();
            assert!(rows(db).is_empty(), "{ty}");
        }
    });
}

#[test]
fn keys_of_another_type_than_their_column_never_share_a_row() {
    on_both(|db| {
        let uuid = "0f0e0d0c-0b0a-4908-8706-050403020100";
        // The column, whether the key is text, its one form, and others that the server would convert to that.
        let mut cases = vec![
            ("int", false, json!("1"), json!(["01", "+1", "1.0", "1e0"])),
            ("int", true, json!("0"), json!(["-0", "00"])),
            ("decimal(5, 2)", false, json!("-0.50"), json!(["-0.5", "-.50", "-0.500", "-00.50"])),
            ("float", false, json!(1.1_f64), json!([1.100_000_01, "1.1"])),
            ("float", false, json!(16_777_216), json!([16_777_217])),
            ("double", false, json!(1_u64 << 53), json!([(1_u64 << 53) + 1])),
            ("year", false, json!(2001), json!([1, 2001.25])),
            ("bit(8)", false, json!([1]), json!([[0, 1], 1.25, "01"])),
            ("time", false, json!("01:02:03"), json!(["2024-01-31 01:02:03"])),
            ("time(1)", true, json!("01:02:03.0"), json!(["1:2:3", "01:02:03"])),
            ("time", true, json!("-100:00:00"), json!(["-0100:00:00", "-4 04:00:00"])),
            ("time", true, json!("00:00:00"), json!(["-00:00:00", "000:00:00"])),
            ("date", false, json!("2001-02-03"), json!(["01:02:03", "2001-2-3"])),
            ("date", true, json!("2024-01-31"), json!(["2024-01-31 00:00:00"])),
            ("datetime", true, json!("2024-01-31 00:00:00"), json!(["2024-01-31", "2024-01-31T00:00:00Z"])),
            ("varbinary(9)", true, json!("A"), json!(["\\x41"])),
            ("set('a', 'b')", false, json!("a,b"), json!(["b,a", "A,b", "a,a,b"])),
        ];
        if db.server == "mariadb" {
            cases.push(("uuid", false, json!(uuid), json!([uuid.to_uppercase(), uuid.replace('-', "")])));
            cases.push(("inet6", false, json!("::a"), json!(["::A", "0::a"])));
        }
        for (ty, is_text, key, others) in cases {
            db.run(&format!(
                "DROP TABLE IF EXISTS t, keystead_sink_positions; CREATE TABLE t (id {ty} PRIMARY KEY, n int)"
            ));
            let table = db.table("t").text_keys(Vec::from_iter(is_text.then(|| "id".to_owned())));
            let sink = ToMySql::new(table).key(["id"]).delete_if(|row: &Value| row.get("n").is_none());
            publish(&sink, 0, &json!([{"id": key, "n": 1}])).unwrap();
            for (other, number) in others.as_array().unwrap().iter().zip(1..) {
                let written = publish(&sink, number, &json!([{"id": other, "n": 2}]));
                assert_says(&written.expect_err(&format!("{other} in {ty}")), "exactly");
                publish(&sink, number, &json!([{"id": other}])).unwrap();
                assert_eq!(db.run("SELECT n FROM t"), ["1"], "{other} in {ty}");
            }
            publish(&sink, 9, &json!([{"id": key}])).unwrap();
            assert!(db.run("SELECT n FROM t").is_empty(), "{ty}");
        }
        if db.server == "mariadb" {
            db.run("CREATE TABLE documents (id json UNIQUE)");
            assert_says(&db.table("documents").check_writable(&["id".into()]).unwrap_err(), "JSON");
        }
    });
}

#[test]
fn digits_are_not_taken_as_the_number_of_a_label() {
    on_both(|db| {
        db.run("CREATE TABLE t (id int PRIMARY KEY, n enum('5', '10'), s set('a', 'b'))");
        let batch = json!([{"id": 1, "n": "2"}, {"id": 2, "n": 5, "s": "a,b"}, {"id": 3, "s": "3"}]);
        let refused = upserts(db).find_refused(&id(0), events(&batch)).unwrap();
        assert_eq!(Vec::from_iter(refused.iter().map(|it| it.0)), [0, 2]);
    });
}

#[test]
fn the_captured_text_of_a_value_finds_its_row() {
    on_both(|db| {
        db.run("CREATE TABLE t (at timestamp NULL, flag bit, j json); INSERT INTO t VALUES ('2024-01-31', 1, '[1]')");
        let keys = [json!({"at": "2024-01-31 00:00:00+00"}), json!({"flag": "t"}), json!({"j": "[1]"})];
        assert_eq!(keys.map(|key| db.table("t").lookup::<Value>(&key).unwrap().len()), [1; 3]);
    });
}

#[test]
fn a_conflict_that_its_own_batch_makes_and_removes_is_not_refused() {
    on_both(|db| {
        db.run("CREATE TABLE t (id int PRIMARY KEY, n int UNIQUE)");
        let (sink, batch) = (upserts(db), json!([{"id": 1, "n": 1}, {"id": 2, "n": 1}, {"id": 1}]));
        assert!((0..8).any(|_| publish(&sink, 0, &batch).is_ok()));
        assert_eq!(rows(db), ["2=1"]);
    });
}
