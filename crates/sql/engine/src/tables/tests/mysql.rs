//! The connectors `mysql-cdc` and `jdbc` against MariaDB and MySQL.
#![allow(clippy::disallowed_methods)]

use super::*;
use std::time::{Duration, Instant};

/// A database of its own.
struct Db {
    url: String,
    name: String,
}

impl Db {
    fn all(statements: &str) -> impl Iterator<Item = Db> {
        let urls =
            ["KEYSTEAD_TEST_MARIADB", "KEYSTEAD_TEST_MYSQL"].into_iter().filter_map(keystead_testkit::require_server);
        urls.map(|url| Db { url, name: format!("sql_{:x}", rand::random::<u64>()) })
            .inspect(move |db| drop(db.run(statements)))
    }

    fn login(&self) -> [&str; 4] {
        *Vec::from_iter(self.url.split([':', '@', '/'])).last_chunk().unwrap()
    }

    fn run(&self, statements: &str) -> Vec<String> {
        let login = ["user", "password", "host", "port"]
            .into_iter()
            .zip(self.login())
            .map(|(name, it)| format!("--{name}={it}"));
        let statements =
            format!("SET NAMES utf8mb4; CREATE DATABASE IF NOT EXISTS {0}; USE {0}; {statements}", self.name);
        let mut client = std::process::Command::new("mariadb");
        let output = client.args(["--no-defaults", "--ssl", "-BNe", &statements]).args(login).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().lines().map(|line| line.replace('\t', "|")).collect()
    }

    fn captured(&self, table: &str, columns: &str) -> String {
        let ([user, password, host, port], name, id) = (self.login(), &self.name, table.len());
        format!(
            "CREATE TABLE {table} ({columns}) WITH ('connector' = 'mysql-cdc', 'hostname' = '{host}', 'port' = '{port}',
             'username' = '{user}', 'password' = '{password}', 'database-name' = '{name}', 'table-name' = '{table}',
             'server-id' = '{id}');"
        )
    }

    fn jdbc(&self, table: &str, columns: &str) -> String {
        let url = format!("jdbc:{}/{}", self.url, self.name);
        format!(
            "CREATE TABLE {table} ({columns}) WITH ('connector' = 'jdbc', 'url' = '{url}', 'table-name' = '{table}');"
        )
    }

    /// Runs a job until its table `copy` has the rows of a query.
    #[track_caller]
    fn reaches(&self, job: &mut Harness, query: &str) {
        let (deadline, expected) = (Instant::now() + Duration::from_secs(60), self.run(&format!("{query} ORDER BY 1")));
        loop {
            job.read("capture-1", u64::MAX).unwrap();
            job.advance_time(Duration::from_millis(300)).unwrap();
            let rows = self.run("SELECT * FROM copy ORDER BY 1");
            if rows == expected || Instant::now() > deadline {
                return assert_eq!(rows, expected);
            }
        }
    }
}

#[test]
fn a_join_of_captured_tables_is_upserted() {
    const QUERY: &str =
        "SELECT city, COUNT(*), SUM(cents) FROM customers LEFT JOIN visits ON customer = id GROUP BY city";
    for db in Db::all(
        "CREATE TABLE customers (id int PRIMARY KEY, city text); INSERT INTO customers VALUES (1, 'a'), (2, 'b');
         CREATE TABLE visits (customer int, cents int); INSERT INTO visits VALUES (1, 5), (1, 5), (3, 6);
         CREATE TABLE copy (city varchar(9) PRIMARY KEY, n bigint, cents bigint)",
    ) {
        let tables = [
            db.captured("customers", "id INT PRIMARY KEY NOT ENFORCED, city STRING NOT NULL"),
            db.captured("visits", "customer INT, cents INT"),
            db.jdbc("copy", "city STRING PRIMARY KEY NOT ENFORCED, n BIGINT, cents BIGINT"),
        ];
        let plan = plan(&format!("{} INSERT INTO copy {QUERY}", tables.concat())).unwrap();
        probe(&plan).unwrap();
        let mut job = start(&plan, Setup::batched().partitions(3)).unwrap();
        for statements in [
            "",
            "UPDATE visits SET cents = 7 LIMIT 1",
            "ALTER TABLE customers ADD age int FIRST; UPDATE customers SET id = 3, city = 'c' WHERE id = 1",
            "TRUNCATE visits; INSERT INTO visits VALUES (2, 5), (2, 5)",
            "ALTER TABLE customers MODIFY city char(5); DELETE FROM customers WHERE id = 2",
        ] {
            db.run(statements);
            db.reaches(&mut job, QUERY);
        }
    }
}

#[test]
fn values_survive_capture_a_sink_and_a_lookup() {
    const COLUMNS: &str = "id INT PRIMARY KEY NOT ENFORCED, u DECIMAL(20, 0), b BOOLEAN, flag BOOLEAN, f FLOAT, d DATE, \
        tm TIME(3), dt TIMESTAMP(6), ts TIMESTAMP_LTZ(3), raw BYTES, e STRING, j STRING, a ARRAY<INT>";
    for db in Db::all(
        r#"CREATE TABLE t (id int PRIMARY KEY, u bigint unsigned, b bool, flag bit, f float, d date, tm time(3),
         dt datetime(6), ts timestamp(3) NULL, raw binary(2), e enum('é'), j json, a json); CREATE TABLE copy LIKE t;
         INSERT INTO t VALUES (1, 18446744073709551615, true, 1, 1.1, '2024-01-31', '01:02:03.5',
         '2024-01-31 01:02:03.000004', '2024-01-31 05:30:00', 'a', 'é', '{"a": "b"}', '[7]');
         INSERT INTO t (id) VALUES (2)"#,
    ) {
        let copy = db.jdbc("copy", COLUMNS);
        let plan = plan(&format!("{} {copy} INSERT INTO copy SELECT * FROM t", db.captured("t", COLUMNS))).unwrap();
        let mut job = start(&plan, Setup::batched()).unwrap();
        db.reaches(&mut job, "SELECT * FROM t");
        db.run("UPDATE t SET id = id + 2");
        db.reaches(&mut job, "SELECT * FROM t");
        let found = query(&format!(
            "{copy} CREATE TABLE s (n INT) WITH ('connector' = 'values', 'data' = '1; 3');
             SELECT n, u, HOUR(ts), e, a[1] FROM s LEFT JOIN copy FOR SYSTEM_TIME AS OF PROCTIME() ON n = id AND b"
        ));
        assert_eq!(found.unwrap(), ["1|NULL|NULL|NULL|NULL", "3|18446744073709551615|0|é|7"]);
    }
}

#[test]
fn two_strings_for_one_time_do_not_share_a_row() {
    for db in Db::all("CREATE TABLE copy (at datetime PRIMARY KEY, n int)") {
        let write = |row: &str| {
            let copy = db.jdbc("copy", "`at` STRING PRIMARY KEY NOT ENFORCED, n INT");
            let plan = plan(&format!("{copy} INSERT INTO copy VALUES ({row})")).unwrap();
            start(&plan, Setup::batched())?.run_to_end()
        };
        let error = write("'2024-01-31', 1").unwrap_err();
        assert!(error.to_string().contains("exactly"), "{error}");
        write("'2024-01-31 00:00:00', 2").unwrap();
        assert_eq!(db.run("SELECT n FROM copy"), ["2"]);
    }
}

#[test]
fn what_mysql_tables_cannot_do_is_refused_in_the_plan() {
    let db = Db { url: "mariadb://u:hunter2@db.invalid:3306".to_owned(), name: "d".to_owned() };
    let with = |option: &str| db.captured("t", "n INT").replace("'server-id'", &format!("{option}, 'server-id'"));
    for (table, words) in [
        (db.jdbc("t", "n INT"), "cannot be read as a stream"),
        (with("'server-time-zone' = 'Asia/Shanghai'"), "UTC"),
        (with("'scan.startup.mode' = 'earliest-offset'"), "latest-offset"),
        (with("'jdbc.properties.sslMode' = 'maybe'"), "VERIFY_IDENTITY"),
    ] {
        let error = plan(&format!("{table} SELECT * FROM t")).unwrap_err().to_string();
        assert!(error.contains(words) && !error.contains("hunter2"), "{error}");
    }
}
