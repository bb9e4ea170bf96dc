//! Avro and Protobuf in SQL. Some tests need `eval "$(.ci/servers start kafka registry)"`.

use super::{insert, plan, query, result, start};
use crate::tables::CONNECTORS;
use keystead_connectors::sql::Table;
use keystead_sql_streaming::plan::Plan;
use keystead_sql_streaming::tables::{derived, values};
use keystead_stream::testing::Setup;
use keystead_stream::{ErrorKind, ErrorPolicy};
use keystead_testkit::require_server as server;
use std::process::Command;

/// What `fastavro` has written, and the script that runs it and Confluent's serializers.
const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../connectors/formats/src/tests/data");
/// The second of the script's orders, as Python prints it.
const ORDER: &str = "{counts:{a:-1,b:2},due:2024-02-29,id:2,note:é,opens:08:15:00,place:{city:Oslo,near:true},price:-1.29,\
    sold:1969-12-31 23:59:59.123000+00:00,state:PAID,steps:[0.5],weight:0.1}";

/// The lines that the script prints, sorted.
fn clients(arguments: &[&str]) -> Vec<String> {
    let mut python = Command::new(server("KEYSTEAD_TEST_REGISTRY_PYTHON").unwrap());
    let output = python.arg(format!("{DATA}/clients.py")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let mut lines = Vec::from_iter(String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned));
    lines.sort();
    lines
}

/// The columns that options imply, as SQL.
fn derive(options: &[(&str, &str)]) -> String {
    let options = options.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let columns =
        derived::columns(&Table { options, ..values("t", Vec::new(), Vec::new()) }, CONNECTORS).unwrap().unwrap();
    Vec::from_iter(columns.iter().map(|it| format!("`{}` {}", it.name, it.ty))).join(", ")
}

fn files(name: &str, columns: &str, path: &str, options: &str) -> String {
    format!(
        "CREATE TABLE {name} ({columns}) WITH ('connector' = 'filesystem', 'format' = 'avro', 'path' = '{path}'{options});"
    )
}

/// The columns of the sample files, and the table `s` on them.
fn samples() -> (String, String) {
    let path = format!("{DATA}/*.avro");
    let columns = derive(&[("connector", "filesystem"), ("format", "avro"), ("path", &path)]);
    (columns.clone(), files("s", &columns, &path, ""))
}

#[test]
fn avro_files_of_two_versions_are_copied_into_partitions_and_merged_files() {
    let (columns, source) = samples();
    let rows = query(&format!("{source} SELECT * FROM s")).unwrap();
    assert_eq!((rows.len(), rows[0].as_str()), (12, &*format!("0|1969-12-31 23:59:59.123000{}", "|NULL".repeat(9))));
    for (options, entries) in [(", 'partition.keys' = 'state'", 2), (", 'auto-compaction' = 'true'", 1)] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let target = files("t", &columns, path, options);
        let copy = plan(&format!("{source} {target} INSERT INTO t SELECT * FROM s")).unwrap();
        start(&copy, Setup::restoring()).unwrap().run_to_end().unwrap();
        assert_eq!(query(&format!("{target} SELECT * FROM t")).unwrap(), rows);
        let visible =
            dir.path().read_dir().unwrap().flatten().filter(|it| it.file_name().as_encoded_bytes()[0] != b'.');
        assert_eq!(visible.count(), entries);
        if entries == 2 {
            let found =
                derive(&[("connector", "filesystem"), ("format", "avro"), ("path", path), ("partition.keys", "state")]);
            assert!(found.ends_with("`weight` DOUBLE, `state` STRING"), "{found}");
        }
    }
}

#[test]
fn a_record_that_does_not_fit_is_a_dead_letter_and_a_foreign_file_stops_the_job() {
    let dir = tempfile::tempdir().unwrap();
    let table = |columns| files("t", columns, dir.path().to_str().unwrap(), ", 'auto-compaction' = 'true'");
    insert(&format!("{} INSERT INTO t VALUES (1), (1000), (2)", table("a INT")));
    let plan =
        Plan { on_error: ErrorPolicy::DeadLetter, ..plan(&format!("{} SELECT * FROM t", table("a TINYINT"))).unwrap() };
    for setup in Setup::both() {
        let mut harness = start(&plan, setup).unwrap();
        harness.run_to_end().unwrap();
        assert_eq!(result(&mut harness, &plan), ["1", "2"]);
        let letters = harness.dead_letters().unwrap();
        assert!(
            matches!(&letters[..], [one] if one.input == "AtAP" && format!("{one:?}").contains("row 2")),
            "{letters:?}"
        );
    }
    let error = query(&format!("{} SELECT * FROM t", table("b INT"))).unwrap_err();
    assert!(error.kind() == ErrorKind::Fatal && error.cause().contains("none of the declared"), "{error}");
}

#[test]
fn fastavro_reads_every_codec() {
    let Some(_) = server("KEYSTEAD_TEST_REGISTRY") else { return };
    let (columns, source) = samples();
    for codec in ["null", "deflate", "snappy", "zstandard"] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().to_str().unwrap();
        let target = files("t", &columns, path, &format!(", 'avro.codec' = '{codec}'"));
        insert(&format!("{source} {target} INSERT INTO t SELECT * FROM s WHERE id = 3"));
        assert_eq!(clients(&["files", path]), [ORDER.replace("id:2", "id:3")]);
    }
}

#[cfg(feature = "kafka")]
mod kafka {
    use super::super::changelog;
    use super::super::servers::kafka::{expect, run, topic};
    use super::*;
    use keystead_testkit::{http_response, serve_http};

    fn confluent(format: &str, url: &str) -> String {
        format!("'connector' = 'kafka', 'format' = '{format}', '{format}.url' = '{url}'")
    }

    fn derive_from(format: &str, url: &str, topic: &str) -> String {
        let named = ("protobuf-confluent.message-class-name", "Order");
        derive(&[("connector", "kafka"), ("topic", topic), ("format", format), (&format!("{format}.url"), url), named])
    }

    #[test]
    fn wrong_options_are_refused_without_their_secrets() {
        let proto = "'connector' = 'kafka', 'format' = 'protobuf', 'protobuf.message-class-name' = 'M'";
        for (options, said) in [
            ("'connector' = 'kafka', 'format' = 'avro-confluent'".to_owned(), "'avro-confluent.url' is missing"),
            (confluent("avro-confluent", "http://u:1/hunter2@127.0.0.1"), "URL is not valid"),
            (
                confluent("avro-confluent", "http://127.0.0.1") + ", 'avro-confluent.schema' = '{'",
                "schema is not valid",
            ),
            (proto.to_owned(), "'schema-file'"),
            (format!("{proto}, 'protobuf.schema' = 'message M {{ optional int32 b = 1; }}'"), "no such field"),
            (format!("{proto}, 'protobuf.schema' = 'message M {{ optional bool a = 1; }}'"), "INT does not match"),
        ] {
            let kafka = "'topic' = 't', 'properties.bootstrap.servers' = '127.0.0.1:1'";
            let error =
                plan(&format!("CREATE TABLE t (a INT) WITH ({kafka}, {options}); SELECT a FROM t")).unwrap_err();
            assert!(error.kind() == ErrorKind::Invalid && error.to_string().contains(said), "{options}: {error}");
            assert!(!error.to_string().contains("hunter2"));
        }
    }

    #[test]
    fn confluents_serializers_get_back_what_they_wrote() {
        let Some(url) = server("KEYSTEAD_TEST_REGISTRY") else { return };
        let proto = "{big:18446744073709551615,card:7,counts:{a:0},id:-2,note:,place:{city:Oslo},\
            sold:1969-12-31T23:59:59.123Z,state:PAID,steps:[-1,0],weight:0.0}";
        let own = format!(
            ", 'protobuf-confluent.schema-file' = '{DATA}/order.proto', 'protobuf-confluent.message-class-name' = 'Order'"
        );
        for (sample, own, expected, ids) in [("avro", "", ORDER, ["1", "2"]), ("protobuf", &own, proto, ["-2", "0"])] {
            let (Some((from, source)), Some((to, target))) = (topic(), topic()) else { return };
            clients(&["produce", sample, &from]);
            let format = format!("{sample}-confluent");
            let (columns, options) =
                (derive_from(&format, &url, &from) + ", headers MAP<STRING, BYTES> METADATA", confluent(&format, &url));
            let tables = source(&columns, &options) + &target(&columns, &(options.clone() + own));
            run(&plan(&format!("{tables} INSERT INTO {to} SELECT * FROM {from}")).unwrap(), &from).unwrap();
            let read = clients(&["consume", sample, &to, "2"]);
            assert!(read.contains(&format!("[null,{expected},[by,b'python'],[none,null]]")), "{read:?}");
            expect(&format!("{} SELECT id FROM {to}", target(&columns, &options)), &to, &ids);
        }
    }

    #[test]
    fn debeziums_events_and_tombstones_give_the_captured_table() {
        let (Some(url), Some((name, table))) = (server("KEYSTEAD_TEST_REGISTRY"), topic()) else { return };
        clients(&["produce", "debezium", &name]);
        let columns = derive_from("debezium-avro-confluent", &url, &name)
            + ", origin STRING METADATA FROM 'value.source.table', ts TIMESTAMP(0) METADATA FROM 'value.source.timestamp',
            PRIMARY KEY (id) NOT ENFORCED";
        for key in
            ["", &format!(", 'key.format' = 'avro-confluent', 'key.avro-confluent.url' = '{url}', 'key.fields' = 'id'")]
        {
            let table = table(&columns, &(confluent("debezium-avro-confluent", &url) + key));
            let expected = ["1|1970-01-02|orders|1970-01-01 00:00:05", "4|NULL|orders|1970-01-01 00:00:05"];
            expect(&format!("{table} SELECT id, due, origin, ts FROM {name}"), &name, &expected);
        }
    }

    #[test]
    fn only_the_key_of_an_old_row_must_fit() {
        let Some((name, table)) = topic() else { return };
        let schema = r#"{"type": "record", "name": "Envelope", "fields": [
            {"name": "before", "type": ["null", {"type": "record", "name": "Value", "fields": [
                {"name": "id", "type": "int"}, {"name": "price", "type": "string"}]}]},
            {"name": "after", "type": ["null", "Value"]}, {"name": "op", "type": "string"}]}"#;
        let answer = serde_json::json!({ "schema": schema }).to_string();
        let url = serve_http(move |_| http_response(200, &[], &answer)).unwrap();
        // The inserts of (1, '7') and (2, '7'), and the delete of (1, '').
        let events = ["00020202370263", "00020402370263", "020200000264"].map(|it| format!("('k', X'0000000001{it}')"));
        let raw = "'connector' = 'kafka', 'format' = 'raw', 'key.format' = 'raw', 'key.fields' = 'k',
            'value.fields-include' = 'EXCEPT_KEY'";
        insert(&format!("{} INSERT INTO {name} VALUES {}", table("k STRING, v BYTES", raw), events.join(", ")));
        let columns = "id INT PRIMARY KEY NOT ENFORCED, price DECIMAL(3, 0)";
        let table = table(columns, &confluent("debezium-avro-confluent", &url));
        expect(&format!("{table} SELECT * FROM {name}"), &name, &["2|7"]);
    }

    #[test]
    fn updates_are_written_as_upserts_and_as_debeziums_events() {
        let Some(url) = server("KEYSTEAD_TEST_REGISTRY") else { return };
        let part = |part| format!("'{part}.format' = 'avro-confluent', '{part}.avro-confluent.url' = '{url}'");
        let plain = "'connector' = 'upsert-kafka', 'key.format' = 'avro', 'value.format' = 'protobuf',
            'value.protobuf.schema' = 'message M { required int32 k = 1; optional int32 v = 2; }'";
        for (options, delete) in [
            (format!("'connector' = 'upsert-kafka', {}, {}", part("key"), part("value")), Some(("4", "[{k:2},null]"))),
            (
                format!("{}, {}, 'key.fields' = 'k'", confluent("debezium-avro-confluent", &url), part("key")),
                Some(("5", "[{k:2},{after:null,before:{k:2,v:2},op:d}]")),
            ),
            (plain.to_owned(), None),
        ] {
            let Some((name, table)) = topic() else { return };
            let table = table("k INT PRIMARY KEY NOT ENFORCED, v INT", &options);
            let source = changelog("s", "k INT, v INT", "+I,1,1; +I,2,2; -U,1,1; +U,1,10; -D,2,2");
            let copy = plan(&format!("{source} {table} INSERT INTO {name} SELECT * FROM s")).unwrap();
            start(&copy, Setup::restoring()).unwrap().run_to_end().unwrap();
            expect(&format!("{table} SELECT * FROM {name}"), &name, &["1|10"]);
            if let Some((count, delete)) = delete {
                let read = clients(&["consume", "avro", &name, count]);
                assert!(read.contains(&delete.to_owned()), "{read:?}");
            }
        }
    }

    #[test]
    fn a_registry_that_is_down_skips_no_message() {
        let Some((name, table)) = topic() else { return };
        let url = serve_http(|_| http_response(503, &[], "")).unwrap();
        let key = "'key.fields' = 'k', 'value.fields-include' = 'EXCEPT_KEY', 'key.format'";
        let raw = table("k BYTES, v BYTES", &format!("'connector' = 'kafka', 'format' = 'raw', {key} = 'raw'"));
        let framed = "X'000000000100'";
        // The last value is the JSON `[{}]`.
        insert(&format!(
            "{raw} INSERT INTO {name} VALUES ({framed}, NULL), ({framed}, {framed}), ({framed}, X'5b7b7d5d')"
        ));
        expect(&format!("{raw} SELECT COUNT(*) FROM {name}"), &name, &["3"]);
        let keyed =
            format!("'connector' = 'kafka', {key} = 'avro-confluent', 'key.avro-confluent.url' = '{url}', 'format'");
        for (constraint, options) in [
            ("", confluent("avro-confluent", &url)),
            ("", confluent("protobuf-confluent", &url) + ", 'protobuf-confluent.ignore-parse-errors' = 'true'"),
            ("", format!("{keyed} = 'json', 'json.ignore-parse-errors' = 'true', 'json.read-arrays' = 'true'")),
            ("PRIMARY KEY NOT ENFORCED", format!("{keyed} = 'debezium-json'")),
        ] {
            let query =
                plan(&format!("{} SELECT * FROM {name}", table(&format!("k INT {constraint}, v INT"), &options)));
            let failure = run(&Plan { on_error: ErrorPolicy::DeadLetter, ..query.unwrap() }, &name).err();
            assert_eq!(failure.map(|it| it.kind()), Some(ErrorKind::Unavailable), "{options}");
        }
    }
}
