//! Queries over `postgres-cdc` end with the rows that PostgreSQL gives for them.
#![allow(clippy::disallowed_methods)]

use super::*;
use keystead_sql_types::data::Row;
use keystead_stream::engine::Kind;
use std::process::Command;
use std::time::{Duration, Instant};

const LARGE: &str = "(SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 300))";

/// A schema, and the slot of its name.
struct Db {
    url: String,
    name: String,
}

impl Db {
    fn new(statements: &str) -> Option<Db> {
        let url = keystead_testkit::require_server("KEYSTEAD_TEST_POSTGRES")?;
        let db = Db { url, name: format!("cdc_{:x}", rand::random::<u64>()) };
        db.run(&format!("CREATE SCHEMA {}; {statements}", db.name));
        Some(db)
    }

    fn psql(&self, statements: &str) -> std::process::Output {
        let statements = format!("SET search_path = {}; {statements}", self.name);
        Command::new("psql").args([&self.url, "-qAt", "-Pnull=NULL", "-c", &statements]).output().unwrap()
    }

    fn run(&self, statements: &str) -> Vec<String> {
        let output = self.psql(statements);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
    }

    fn table(&self, table: &str, columns: &str) -> String {
        let [.., user, password, host, port, database] = Vec::from_iter(self.url.split([':', '@', '/']))[..] else {
            panic!("the URL lacks a part")
        };
        format!(
            "CREATE TABLE {table} ({columns}) WITH ('connector' = 'postgres-cdc', 'hostname' = '{host}', 'port' = '{port}',
             'username' = '{user}', 'password' = '{password}', 'database-name' = '{database}', 'schema-name' = '{0}',
             'table-name' = '{table}', 'slot.name' = '{0}');",
            self.name
        )
    }
}

impl Drop for Db {
    fn drop(&mut self) {
        (0..10).any(|_| self.psql(&format!("SELECT pg_drop_replication_slot('{}')", self.name)).status.success());
    }
}

struct Job {
    plan: Plan,
    harness: Harness,
    changes: Vec<(Kind, Row)>,
}

impl Job {
    fn new(script: &str, setup: Setup) -> Job {
        let plan = plan(script).unwrap();
        Job { harness: start(&plan, setup.partitions(3)).unwrap(), plan, changes: Vec::new() }
    }

    #[track_caller]
    fn reaches<S: AsRef<str>>(&mut self, expected: &[S]) {
        let (deadline, mut expected) =
            (Instant::now() + Duration::from_secs(60), Vec::from_iter(expected.iter().map(S::as_ref)));
        expected.sort_unstable();
        let columns = &self.plan.nodes.last().unwrap().columns;
        let line =
            |row: Row| Vec::from_iter(row.iter().zip(columns).map(|(value, it)| to_text(value, &it.ty))).join("|");
        loop {
            self.harness.read("capture-1", u64::MAX).unwrap();
            self.changes.extend(testing::take(&mut self.harness, &self.plan).unwrap());
            let mut rows = Vec::from_iter(testing::apply(self.changes.clone()).into_iter().map(line));
            rows.sort();
            if rows == expected || Instant::now() > deadline {
                return assert_eq!(rows, expected);
            }
            std::thread::sleep(Duration::from_millis(20));
            self.harness.advance_time(Duration::from_millis(200)).unwrap();
        }
    }
}

#[test]
fn a_join_follows_two_postgres_tables_on_one_slot() {
    let Some(db) = Db::new(&format!(
        "CREATE TABLE people (id int PRIMARY KEY, city text, story text); INSERT INTO people VALUES (1, 'a', {LARGE}), (2, 'b', 's');
         CREATE TABLE visits (person int, cents int, unread text); ALTER TABLE visits REPLICA IDENTITY FULL;
         INSERT INTO visits SELECT 1 + n % 3, 5, n FROM generate_series(1, 30) n"
    )) else {
        return;
    };
    let query = "SELECT city, MD5(story), COUNT(*), SUM(cents) FROM people LEFT JOIN visits ON person = id GROUP BY city, MD5(story)";
    let people = db.table("people", "id INT PRIMARY KEY NOT ENFORCED, city STRING NOT NULL, story STRING");
    let setting = "SET 'table.exec.source.cdc-events-duplicate' = 'false';";
    let mut job =
        Job::new(&[setting, &people, &db.table("visits", "person INT, cents INT"), query].concat(), Setup::batched());
    for statements in [
        "",
        "UPDATE people SET city = 'c' WHERE id = 1",
        "UPDATE visits SET cents = 7 WHERE unread < '2'; UPDATE visits SET unread = '' WHERE person = 1",
        "UPDATE people SET id = 3, city = 'd' WHERE id = 1",
        "ALTER TABLE people ADD age int DEFAULT 1; DELETE FROM people WHERE id = 2",
        "TRUNCATE visits; INSERT INTO visits VALUES (3, 5), (3, 5)",
        "ALTER TABLE visits ALTER cents TYPE int USING cents * 100",
        "TRUNCATE people, visits; INSERT INTO people VALUES (3, 'e')",
    ] {
        db.run(statements);
        job.reaches(&db.run(query));
    }
}

#[test]
fn postgres_types_and_metadata_are_converted_and_a_misfit_is_a_dead_letter() {
    let values =
        r#"true, 1.25, '\x6869', '2024-01-31', '08:15:01', '2024-01-31 08:15:00.5+02', '{"x": 1}', '{a b,NULL}'"#;
    let Some(db) = Db::new(&format!(
        "CREATE TABLE t (id int PRIMARY KEY, a bool, b numeric, c bytea, d date, e time, f timestamptz, g jsonb, h text[]);
         INSERT INTO t VALUES (1, {values})"
    )) else {
        return;
    };
    let columns =
        "id BIGINT PRIMARY KEY NOT ENFORCED, a BOOLEAN, b DECIMAL(5, 2), c BYTES, d DATE, e TIME, f TIMESTAMP_LTZ(3),
        g ROW<x INT>, h ARRAY<STRING>, table_name STRING METADATA VIRTUAL, op_ts TIMESTAMP_LTZ(3) METADATA VIRTUAL";
    let query = "SELECT id, op_ts > f, a, b, DECODE(c, 'UTF-8'), d, e, f, t.g.x, h[1], h[2], table_name FROM t";
    let script = ["SET 'pipeline.on-error' = 'dead-letter';", &db.table("t", columns), query].concat();
    let (mut job, row) = (
        Job::new(&script, Setup::restoring()),
        "TRUE|1.25|hi|2024-01-31|08:15:01|2024-01-31 06:15:00.500|1|a b|NULL|t",
    );
    job.reaches(&[format!("1|FALSE|{row}")]);
    db.run(&format!("INSERT INTO t (id, b) VALUES (2, 1000); DELETE FROM t; INSERT INTO t VALUES (3, {values})"));
    job.reaches(&[format!("3|TRUE|{row}")]);
    let letters = job.harness.dead_letters().unwrap();
    assert!(letters.len() == 1 && format!("{letters:?}").contains("'1000' is not a valid DECIMAL"), "{letters:?}");
}

#[test]
fn a_postgres_truncation_of_many_equal_rows_is_retracted_in_pieces() {
    let create = "CREATE TABLE t AS SELECT 7 AS n FROM generate_series(1, 70000); ALTER TABLE t REPLICA IDENTITY FULL";
    let Some(db) = Db::new(create) else { return };
    let mut job = Job::new(&(db.table("t", "n INT") + "SELECT SUM(n) FROM t"), Setup::batched());
    job.reaches(&["490000"]);
    db.run("TRUNCATE t; INSERT INTO t VALUES (7), (7)");
    job.reaches(&["14"]);
    let golden = (vec![3, 192, 8], vec![0x81, 7], vec![3, 14, 3, 192, 8, 0, 3, 4]);
    assert_eq!(job.harness.state_rows("normalize-1", "rows").unwrap(), [golden]);
}

#[test]
fn no_row_of_a_postgres_snapshot_is_late() {
    let Some(db) = Db::new(
        "CREATE TABLE t (id int PRIMARY KEY, ts timestamp);
         INSERT INTO t VALUES (1, '2024-01-01 03:10'), (2, '2024-01-01 01:10'), (3, '2024-01-01 01:20'), (4, '2024-01-01 03:20')",
    ) else {
        return;
    };
    let table = db.table("t", "id INT PRIMARY KEY NOT ENFORCED, ts TIMESTAMP(3), WATERMARK FOR ts AS ts");
    let query = "SELECT HOUR(window_start), COUNT(*) FROM TABLE(TUMBLE(TABLE t, DESCRIPTOR(ts), INTERVAL '1' HOUR))
        GROUP BY window_start, window_end";
    let mut job = Job::new(&(table + query), Setup::batched());
    job.reaches(&["1|2"]);
    db.run("DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (5, '2024-01-01 05:00')");
    job.reaches(&["1|2", "3|1"]);
}

#[test]
fn a_declared_key_must_be_that_of_postgres() {
    let Some(db) = Db::new("CREATE TABLE t (id int PRIMARY KEY, n int)") else { return };
    for (columns, words) in [
        ("id INT, n INT PRIMARY KEY NOT ENFORCED", "has another key"),
        ("id INT, n INT", "declare its PRIMARY KEY"),
        ("id INT PRIMARY KEY NOT ENFORCED, m INT", "has no column"),
    ] {
        let error = probe(&plan(&(db.table("t", columns) + "SELECT * FROM t")).unwrap()).unwrap_err();
        assert!(error.to_string().contains(words), "{error}");
    }
    db.run("ALTER TABLE t DROP CONSTRAINT t_pkey, REPLICA IDENTITY FULL");
    let plan = plan(&(db.table("t", "id INT PRIMARY KEY NOT ENFORCED") + "SELECT * FROM t")).unwrap();
    assert!(probe(&plan).unwrap_err().cause().contains("has no key in PostgreSQL"));
}

#[test]
fn a_postgres_row_that_is_refused_leaves_no_outdated_or_merged_row() {
    let create =
        "CREATE TABLE t (id numeric PRIMARY KEY, n text); INSERT INTO t VALUES (1.10, '1'), (1.11, '2'), (2, '3')";
    let Some(db) = Db::new(create) else { return };
    let table = db.table("t", "id DECIMAL(3, 1) PRIMARY KEY NOT ENFORCED, n INT");
    let mut job =
        Job::new(&format!("SET 'pipeline.on-error' = 'dead-letter'; {table} SELECT * FROM t"), Setup::batched());
    job.reaches(&["1.1|1", "2.0|3"]);
    db.run("UPDATE t SET n = 'three' WHERE id = 2");
    job.reaches(&["1.1|1"]);
    assert_eq!(job.harness.dead_letters().unwrap().len(), 2);
}

#[test]
fn a_temporal_join_finds_the_postgres_rows_that_follow_a_truncation() {
    let Some(db) = Db::new(
        "CREATE TABLE rates (id int PRIMARY KEY, n int, ts timestamp);
         INSERT INTO rates VALUES (1, 10, '2024-01-01'), (2, 0, '2024-01-03')",
    ) else {
        return;
    };
    let rates = db.table("rates", "id INT PRIMARY KEY NOT ENFORCED, n INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts");
    let query =
        "CREATE TABLE orders (id INT, rate INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts) WITH ('connector' = 'values',
            'data' = '+I,1,1,2024-01-02 00:00:00; +I,2,1,2024-01-04 00:00:00');
        SELECT o.id, r.n FROM orders o JOIN rates FOR SYSTEM_TIME AS OF o.ts r ON r.id = o.rate";
    let mut job = Job::new(&(rates + query), Setup::batched());
    job.harness.read("scan-orders", u64::MAX).unwrap();
    job.reaches(&["1|10"]);
    db.run("TRUNCATE rates; INSERT INTO rates VALUES (1, 20, '2024-01-01'), (2, 0, '2024-01-05')");
    job.reaches(&["1|10", "2|20"]);
}
