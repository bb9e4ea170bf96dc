//! Kafka and PostgreSQL in SQL, against real servers: `eval "$(.ci/servers start kafka postgres)"`.
#![allow(clippy::disallowed_methods)]

use super::{changelog, insert, query_in};
use keystead_stream::testing::Setup;
pub(super) use keystead_testkit::require_server as server;
use std::process::Command;
use std::time::SystemTime;

/// A name that no earlier run has used. The harness's launch is always the same, so sinks need such names too.
pub(super) fn unique(name: &str) -> String {
    format!("{name}_{}", SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros())
}

#[test]
fn postgres_takes_upserts_of_every_type_and_gives_them_back_in_scans_and_lookups() {
    let Some(url) = server("KEYSTEAD_TEST_POSTGRES") else { return };
    let name = unique("types");
    let create = format!(
        "CREATE TABLE {name} (k int PRIMARY KEY, s varchar(9), d numeric(30, 4), ts timestamptz, x float8, b bytea, due date)"
    );
    assert!(Command::new("psql").args([&url, "-qc", &create]).status().unwrap().success());
    let columns = "K INT, s STRING, d DECIMAL(30, 4), ts TIMESTAMP(6), x DOUBLE, b BYTES, due DATE";
    let data = "+I,1,a,,,,,; +I,2,\"é\\,12345678901234567890.1234,1969-12-31 23:59:59.000001,NaN,AP8=,2024-02-29; \
        +I,3,,,,,,; -U,1,a,,,,,; +U,1,b,,,0.1,,; -D,3,,,,,,";
    let source = changelog("s", columns, data);
    let table = format!(
        "CREATE TABLE {name} ({columns}, PRIMARY KEY (K) NOT ENFORCED)
        WITH ('connector' = 'jdbc', 'url' = 'jdbc:{url}', 'table-name' = '{name}', 'lookup.cache' = 'PARTIAL');"
    );
    insert(&format!("{source} {table} INSERT INTO {name} SELECT * FROM s"));
    let expected = super::query(&format!("{source} SELECT * FROM s")).unwrap();
    assert_eq!(super::query(&format!("{table} SELECT * FROM {name}")).unwrap(), expected);

    let table = table.replace(", PRIMARY KEY (K) NOT ENFORCED", "");
    let keys = changelog("k", "s STRING, p AS PROCTIME()", "+I,b; +I,b; +I,''); --x");
    let join = format!("SELECT k.s, t.K FROM k LEFT JOIN {name} FOR SYSTEM_TIME AS OF k.p AS t ON k.s = t.s");
    let rows = query_in(&format!("{keys} {table} {join}"), Setup::batched()).unwrap();
    assert_eq!(rows, ["')|NULL", "--x|NULL", "b|1", "b|1"]);
}

/// Runs statements in which `@` stands for a name, and returns what `psql` prints.
fn psql(url: &str, name: &str, statements: &str) -> String {
    let output = Command::new("psql").args([url, "-XqAtc", &statements.replace('@', name)]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn jdbc(url: &str, name: &str, columns: &str) -> String {
    format!("CREATE TABLE {name} ({columns}) WITH ('connector' = 'jdbc', 'url' = '{url}', 'table-name' = '{name}');")
}

#[test]
fn postgres_documents_are_copied_as_they_are() {
    let Some(url) = server("KEYSTEAD_TEST_POSTGRES") else { return };
    let name = unique("documents");
    let values = r#"VALUES ('"123"'::jsonb), ('null'), ('{"a": 1}'), (NULL)"#;
    psql(
        &url,
        &name,
        &format!("CREATE TABLE @ AS SELECT v, ARRAY[v] AS list FROM ({values}) s(v); CREATE TABLE @_c (LIKE @)"),
    );
    let tables = [&name, &format!("{name}_c")].map(|name| jdbc(&url, name, "v STRING, list ARRAY<STRING>")).concat();
    insert(&format!("{tables} INSERT INTO {name}_c SELECT * FROM {name}"));
    assert_eq!(psql(&url, &name, "SELECT count(*) FROM (TABLE @ INTERSECT TABLE @_c) s"), "4\n");

    psql(&url, &name, "CREATE TABLE @_s (LIKE @)");
    let table = jdbc(&url, &format!("{name}_s"), "v ARRAY<STRING>, list ARRAY<STRING>");
    insert(&format!("{table} INSERT INTO {name}_s VALUES (ARRAY['a'], ARRAY['no document'])"));
    assert_eq!(super::query(&format!("{table} SELECT * FROM {name}_s")).unwrap(), [r#"[a]|["no document"]"#]);
}

#[test]
fn postgres_finds_padded_keys() {
    let Some(url) = server("KEYSTEAD_TEST_POSTGRES") else { return };
    let name = unique("padded");
    psql(&url, &name, "CREATE TABLE @ (code char(4), n int); INSERT INTO @ VALUES ('ab', 1), ('abcd', 2)");
    let (keys, table) =
        (changelog("k", "s STRING, p AS PROCTIME()", "+I,ab; +I,abcde"), jdbc(&url, &name, "code STRING, n INT"));
    let join = format!("SELECT s, n FROM k LEFT JOIN {name} FOR SYSTEM_TIME AS OF k.p AS t ON s = code");
    assert_eq!(query_in(&format!("{keys} {table} {join}"), Setup::batched()).unwrap(), ["ab|1", "abcde|NULL"]);
}

#[test]
fn postgres_gets_the_changes_of_different_keys_in_order_and_its_refusals_are_dead_letters() {
    let Some(url) = server("KEYSTEAD_TEST_POSTGRES") else { return };
    let name = unique("seats");
    psql(
        &url,
        &name,
        "CREATE TABLE @ (k int PRIMARY KEY, seat varchar(1) UNIQUE); INSERT INTO @ VALUES (1, 'a'), (2, 'b')",
    );
    let source = changelog("s", "k INT, seat STRING", "-U,1,a; +U,1,x; -U,2,b; +U,2,a; +I,3,long; -U,1,x; +U,1,b");
    let table = jdbc(&url, &name, "k INT PRIMARY KEY NOT ENFORCED, seat STRING");
    let plan = super::plan(&format!("{source} {table} INSERT INTO {name} SELECT * FROM s")).unwrap();
    let plan = keystead_sql_streaming::plan::Plan { on_error: keystead_stream::ErrorPolicy::DeadLetter, ..plan };
    let mut harness = super::start(&plan, Setup::batched().partitions(1)).unwrap();
    harness.run_to_end().unwrap();
    assert_eq!(psql(&url, &name, "TABLE @ ORDER BY k"), "1|b\n2|a\n");
    let letters = harness.dead_letters().unwrap();
    assert!(matches!(&letters[..], [one] if one.input.contains("long") && one.error.contains("22001")), "{letters:?}");
}

#[cfg(feature = "kafka")]
pub(super) mod kafka {
    use super::super::{plan, result, start};
    use super::*;
    use keystead_kafka::{Kafka, KafkaWriter};
    use keystead_stream::testing::Harness;
    use std::time::{Duration, Instant};

    /// The name of a new topic, and a function that defines a table of that name on it.
    pub(crate) fn topic() -> Option<(String, impl Fn(&str, &str) -> String)> {
        let (servers, name) = (server("KEYSTEAD_TEST_KAFKA")?, unique("sql"));
        let creating = KafkaWriter::new(Kafka::new(&servers).property("allow.auto.create.topics", "true"), &name);
        assert!(
            (0..600).any(|_| creating.check().inspect_err(|_| std::thread::sleep(Duration::from_millis(100))).is_ok()),
            "the topic is not created"
        );
        Some((name.clone(), move |columns: &str, options: &str| {
            let common = format!("'topic' = '{name}', 'properties.bootstrap.servers' = '{servers}'");
            format!(
                "CREATE TABLE {name} ({columns}) WITH ({common}, 'scan.bounded.mode' = 'latest-offset', {options});"
            )
        }))
    }

    /// Runs a plan to the end of a topic.
    pub(crate) fn run(plan: &keystead_sql_streaming::plan::Plan, topic: &str) -> keystead_stream::Result<Harness> {
        let (mut harness, deadline) = (start(plan, Setup::batched())?, Instant::now() + Duration::from_secs(60));
        let scan = format!("scan-{topic}");
        while harness.watermark(&scan)? < keystead_stream::Timestamp::MAX {
            harness.read(&scan, 100)?;
            std::thread::sleep(Duration::from_millis(10));
            assert!(Instant::now() < deadline, "the source does not end");
        }
        harness.run_to_end().map(|_| harness)
    }

    /// Waits until a query gives these rows: a transaction becomes visible a moment after its commit.
    pub(crate) fn expect(script: &str, topic: &str, expected: &[&str]) {
        let (plan, deadline) = (plan(script).unwrap(), Instant::now() + Duration::from_secs(60));
        loop {
            match result(&mut run(&plan, topic).unwrap(), &plan) {
                rows if rows == expected => return,
                rows => assert!(Instant::now() + Duration::from_secs(45) < deadline, "{rows:?}"),
            }
        }
    }

    #[test]
    fn kafka_messages_carry_keys_timestamps_and_headers() {
        let Some((name, table)) = topic() else { return };
        let columns =
            "k_id INT, s STRING, ts TIMESTAMP(3) METADATA FROM 'timestamp', headers MAP<STRING, STRING> METADATA";
        let table = table(
            &format!("{columns}, `offset` BIGINT METADATA VIRTUAL"),
            "'connector' = 'kafka', 'format' = 'csv', 'key.format' = 'json', 'key.fields' = 'k_id',
            'key.fields-prefix' = 'k_', 'value.fields-include' = 'EXCEPT_KEY'",
        );
        let source = "CREATE TABLE s (id INT, s STRING) WITH ('connector' = 'values', 'data' = '1,a; 1,b');";
        insert(&format!(
            "{source} {table} INSERT INTO {name} SELECT id, s, TIMESTAMP '2024-01-31 08:00:00.123', MAP['h', s] FROM s"
        ));
        let query = format!("{table} SELECT k_id, s, ts, headers['h'], `offset` FROM {name}");
        expect(&query, &name, &["1|a|2024-01-31 08:00:00.123|a|0", "1|b|2024-01-31 08:00:00.123|b|1"]);
    }

    #[test]
    fn kafka_tombstones_delete_rows_whose_delete_events_were_compacted_away() {
        let Some((name, table)) = topic() else { return };
        let raw = "'connector' = 'kafka', 'format' = 'raw', 'key.format' = 'raw', 'key.fields' = 'k',
            'value.fields-include' = 'EXCEPT_KEY', 'sink.partitioner' = 'fixed'";
        let created = (1..4).map(|id| format!(r#"('x', '{{"op":"c","after":{{"id":{id}}}}}'), "#)).collect::<String>();
        let tombstones = r#"('{"id":1}', NULL), ('{"schema":{},"payload":{"id":2}}', NULL), ('other', NULL)"#;
        insert(&format!("{} INSERT INTO {name} VALUES {created}{tombstones}", table("k STRING, v STRING", raw)));
        let table = table("id INT PRIMARY KEY NOT ENFORCED", "'connector' = 'kafka', 'format' = 'debezium-json'");
        expect(&format!("{table} SELECT * FROM {name}"), &name, &["3"]);
    }

    #[test]
    fn kafka_carries_updates_as_upserts_and_as_debezium_events() {
        for (key, options) in [
            (
                ", PRIMARY KEY (k) NOT ENFORCED",
                "'connector' = 'upsert-kafka', 'key.format' = 'raw', 'value.format' = 'json'",
            ),
            ("", "'connector' = 'kafka', 'format' = 'canal-json', 'key.format' = 'csv', 'key.fields' = 'k'"),
            ("", "'connector' = 'kafka', 'format' = 'debezium-json', 'key.format' = 'csv', 'key.fields' = 'k'"),
        ] {
            let Some((name, table)) = topic() else { return };
            let table = table(&format!("k INT, v INT{key}"), options);
            let source = changelog("s", "k INT, v INT", "+I,-1,1; +I,2,2; +I,3,3; -U,-1,1; +U,-1,10; -D,2,2");
            let mut harness = start(
                &plan(&format!("{source} {table} INSERT INTO {name} SELECT * FROM s")).unwrap(),
                Setup::restoring(),
            );
            harness.as_mut().unwrap().run_to_end().unwrap();
            expect(&format!("{table} SELECT * FROM {name}"), &name, &["-1|10", "3|3"]);
        }
    }
}
