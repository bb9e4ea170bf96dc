//! SQL jobs on real peers write Iceberg tables, and DuckDB and PyIceberg read them.
//! They need `eval "$(.ci/servers start iceberg s3 kafka registry)"`.
#![allow(clippy::disallowed_methods)]

use crate::common::process::{Peer, keystead, peers};
use keystead::connectors::schemas::{AvroCodec, SchemaRegistry};
use keystead_kafka::{Kafka, KafkaRecord, KafkaWriter};
use keystead_stream::BatchId;
use keystead_testkit::require_server;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

#[track_caller]
fn until(wanted: &str, mut read: impl FnMut() -> String) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while let Some(found) = Some(read()).filter(|found| !found.contains(wanted)) {
        assert!(Instant::now() < deadline, "wanted {wanted}, found {found}");
        std::thread::sleep(Duration::from_millis(300));
    }
}

#[track_caller]
fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn python(database: &str, table: &str, code: &str) -> String {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/connectors/iceberg/tests/lake.py");
    let mut python = Command::new(std::env::var("KEYSTEAD_TEST_ICEBERG_PYTHON").unwrap());
    stdout(python.args([script, &format!("{database}.{table}"), code]).output().unwrap())
}

fn start(peers: &mut [Peer]) {
    peers.iter_mut().for_each(Peer::start);
    peers.iter().for_each(|peer| until("Ok(200)", || format!("{:?}", peer.ask("/readyz").map(|(status, _)| status))));
}

/// Writes 300 orders in Avro. From the third batch on, their schema has a note.
fn produce(writer: &KafkaWriter, topic: &str, registry: &str, number: u64) {
    #[derive(serde::Serialize)]
    #[serde(rename = "Order")]
    struct Old {
        id: i32,
    }
    #[derive(serde::Serialize)]
    struct Order {
        note: Option<&'static str>,
        id: i64,
    }

    let fields = match number {
        ..2 => r#"{"name": "id", "type": "int"}"#,
        _ => r#"{"name": "note", "type": ["null", "string"], "default": null}, {"name": "id", "type": "long"}"#,
    };
    let codec = AvroCodec::new(&format!(r#"{{"type": "record", "name": "Order", "fields": [{fields}]}}"#)).unwrap();
    let codec = codec.confluent(SchemaRegistry::new(registry).unwrap(), format!("{topic}-value"));
    let records = Vec::from_iter((number as i32 * 300..).take(300).map(|id| {
        let value = if number < 2 {
            codec.encode(&Old { id })
        } else {
            codec.encode(&Order { note: Some("new"), id: id.into() })
        };
        KafkaRecord::new(Some(id.to_string().into()), Some(value.unwrap()))
    }));
    let batch = BatchId { pipeline: topic.to_owned(), launch: 1, sink: "in".to_owned(), partition: 0, number };
    until("Ok(", || format!("{:?}", writer.publish(&batch, &records)));
}

#[test]
fn every_avro_row_is_in_the_lake_once_through_schema_changes_a_kill_a_join_and_a_savepoint() {
    let servers = ["KEYSTEAD_TEST_ICEBERG", "KEYSTEAD_TEST_KAFKA", "KEYSTEAD_TEST_REGISTRY"];
    let [Some(uri), Some(broker), Some(registry)] = servers.map(require_server) else { return };
    let name = format!("lake{}", rand::random::<u32>());
    let writer = KafkaWriter::new(Kafka::new(&broker).property("allow.auto.create.topics", "true"), &name);
    until("Ok(", || format!("{:?}", writer.check()));
    let [dir, savepoints] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut peers = peers(4, dir.path(), &["--partitions", "4"]);
    let address = peers[0].address.clone();
    let command = |arguments: &[&str]| stdout(keystead(&[&address], arguments));
    start(&mut peers[..3]);

    let lake = format!(
        "'connector' = 'iceberg', 'uri' = '{uri}', 'catalog-database' = '{name}', 'sink.commit-interval' = '200 ms'"
    );
    let tables = format!(
        "CREATE TABLE events (id BIGINT, note STRING) WITH ('connector' = 'kafka', 'topic' = '{name}',
            'properties.bootstrap.servers' = '{broker}', 'scan.parallelism' = '3',
            'format' = 'avro-confluent', 'avro-confluent.url' = '{registry}');
        CREATE TABLE orders (id BIGINT, note STRING) PARTITIONED BY (note) WITH ({lake});
        CREATE TABLE totals (k BIGINT PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ({lake});"
    );
    let job = "SET 'pipeline.name' = 'lake'; EXECUTE STATEMENT SET BEGIN INSERT INTO orders SELECT * FROM events;
        INSERT INTO totals SELECT MOD(id, 10), COUNT(*) FROM events GROUP BY MOD(id, 10); END;";
    command(&["sql", "-e", &(tables + job)]);
    let files = || {
        std::fs::read_dir(format!(
            "{}/iceberg/warehouse/{name}/orders/data",
            std::env::var("KEYSTEAD_SERVERS_DIR").unwrap()
        ))
        .map_or(0, Iterator::count)
    };
    for number in 0..7 {
        let before = files();
        produce(&writer, &name, &registry, number);
        match number {
            2 => {
                // The kill is to meet commits on their way.
                assert!(
                    (0..20_000).inspect(|_| std::thread::sleep(Duration::from_millis(5))).any(|_| files() > before)
                );
                peers[2].kill();
            }
            3 => start(&mut peers[2..]),
            4 => drop(python(
                &name,
                "orders",
                "table.update_schema().add_column('x', types.DateType()).move_first('x').commit()",
            )),
            5 => {
                command(&["pipeline", "stop", "lake", "--savepoint", savepoints.path().to_str().unwrap()]);
                let path = savepoints.path().read_dir().unwrap().next().unwrap().unwrap().path();
                command(&["sql", "-e", &format!("SET 'execution.state-recovery.path' = '{}'; {job}", path.display())]);
            }
            _ => {}
        }
        until(&format!("{0},{0}", (number + 1) * 300), || {
            python(&name, "orders", "duck('count(*), count(DISTINCT id)')")
        });
    }
    let totals = Vec::from_iter((0..10).map(|k| format!("{k},210"))).join(" ");
    until(&format!("[{totals}]"), || format!("[{}]", python(&name, "totals", "duck()")));
    let orders = Vec::from_iter((0..2_100).map(|id| format!("{id},{}", if id < 600 { "None" } else { "new" })));
    assert_eq!(python(&name, "orders", "scan('id', 'note')"), orders.join(" "));
}

#[test]
fn sql_types_deletes_secrets_and_dead_letters_reach_a_bucket() {
    let [Some(uri), Some(s3)] = ["KEYSTEAD_TEST_ICEBERG", "KEYSTEAD_TEST_S3"].map(require_server) else { return };
    let [_, endpoint, _, user, _, key] = Vec::from_iter(s3.split(['=', '&']))[..] else { panic!("{s3}") };
    let (name, dir) = (format!("lake{}", rand::random::<u32>()), tempfile::tempdir().unwrap());
    let mut peers = peers(3, dir.path(), &["--partitions", "2"]);
    start(&mut peers);
    let sql = |script: &str| keystead(&[&peers[0].address], &["sql", "-e", script]);
    let lake = |table: &str| {
        format!(
            "'connector' = 'iceberg', 'catalog-type' = 'rest', 'uri' = '{uri}', 'catalog-database' = '{name}',
            'catalog-table' = '{table}', 'location' = 's3://keystead/{name}/{table}', 's3.endpoint' = '{endpoint}',
            's3.access-key-id' = '{user}', 's3.secret-access-key' = SECRET lake, 'sink.commit-interval' = '100 ms'"
        )
    };
    let (kinds, copy) = (lake("kinds"), lake("copy"));
    stdout(sql(&format!(
        "CREATE SECRET lake AS '{key}'; SET 'table.local-time-zone' = 'Europe/Berlin';
        CREATE TABLE kinds (n DECIMAL(30, 2), f FLOAT, d DATE, t TIME, ts TIMESTAMP(3), tz TIMESTAMP_LTZ(3),
            l ARRAY<INT>, m MAP<STRING, INT>, r ROW<a BOOLEAN, b STRING>) PARTITIONED BY (ts)
            WITH ({kinds}, 'partition.transform.ts' = 'day');
        INSERT INTO kinds SELECT 1.5, CAST(0.1 AS FLOAT), DATE '2024-02-29', TIME '10:11:12',
            TIMESTAMP '2024-02-29 10:00:00', TO_TIMESTAMP_LTZ(0, 3), ARRAY[1, 2], MAP['a', 1], ROW(TRUE, 'x');
        CREATE TABLE origin (id INT PRIMARY KEY, n INT); INSERT INTO origin VALUES (1, 1), (2, 2), (3, 3);
        CREATE TABLE mirror (id INT PRIMARY KEY NOT ENFORCED, n INT) WITH ({copy}, 'write.upsert.enabled' = 'true');
        INSERT INTO mirror SELECT * FROM origin;"
    )));
    let row =
        "1.50,0.1,2024-02-29,10:11:12,2024-02-29 10:00:00,1970-01-01 00:00:00+00,[1, 2],{a=1},{'a': true, 'b': x}";
    until(row, || python(&name, "kinds", "duck()"));
    let copied = || format!("[{}]", python(&name, "copy", "duck()"));
    until("[1,1 2,2 3,3]", copied);
    stdout(sql(&format!(
        "DELETE FROM origin WHERE id = 1; UPDATE origin SET n = 9 WHERE id = 2;
        SET 'pipeline.on-error' = 'dead-letter'; CREATE TABLE wide (id BIGINT PRIMARY KEY NOT ENFORCED) WITH ({copy});
        INSERT INTO wide VALUES (4), (5000000000);"
    )));
    until("[2,9 3,3 4,None]", copied);
    for (columns, options, query, text) in [
        ("(id STRING)", "", "VALUES ('a')", "another type"),
        ("(id INT, other INT)", "", "VALUES (1, 1)", "no column \"other\""),
        ("(id INT)", ", 'upsert-enabled' = 'true'", "VALUES (1)", "PRIMARY KEY"),
        ("(id INT, n INT)", "", "SELECT * FROM origin", "update"),
    ] {
        let refused =
            sql(&format!("CREATE TEMPORARY TABLE bad {columns} WITH ({copy}{options}); INSERT INTO bad {query}"));
        assert!(String::from_utf8_lossy(&refused.stderr).contains(text), "{refused:?}");
    }
    let shown = stdout(sql("SHOW CREATE TABLE mirror; EXPLAIN INSERT INTO mirror SELECT * FROM origin"));
    assert!(peers.iter().map(Peer::words).chain([shown]).all(|text| !text.contains(key)));
}
