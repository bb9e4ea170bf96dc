//! Changes that only the catalogue shows, and how a table is read again.

use super::*;

impl Follower {
    /// Reads on for two comparisons of the definition, and to the end of any snapshot.
    fn try_compare(&mut self) -> Result<()> {
        let then = self.now;
        self.try_until(|it| it.now > then + 5_000 && it.reader.as_ref().is_some_and(|reader| !reader.holds_watermark()))
    }
}

/// No other test may rename a label, since the server counts that for the whole database.
#[test]
fn a_renamed_label_of_a_postgres_enum_is_noticed_and_an_added_one_is_harmless() {
    let enums = ["plain", "listed", "based", "nested", "ranged", "unused"];
    let Some(db) = Db::new(&format!(
        "{} CREATE DOMAIN d AS based; CREATE TYPE pair AS (n int, labels nested[]); CREATE TYPE r AS RANGE (subtype = ranged);
         CREATE TABLE t (id int PRIMARY KEY, a plain, b listed[], c d, e pair[], f r);
         INSERT INTO t VALUES (1, 'old', '{{old}}', 'old', ARRAY[(1, '{{old}}')::pair], '[old,)')",
        enums.map(|name| format!("CREATE TYPE {name} AS ENUM ('old');")).concat()
    )) else {
        return;
    };
    let mut follower = db.follow(db.settings());
    follower.until(|it| it.number == 1);
    let mut latest = db.follow(PostgresCdc::new(db.database.clone()).changes_only());
    latest.try_compare().unwrap();
    db.run("ALTER TYPE plain ADD VALUE 'first' BEFORE 'old'; ALTER TYPE nested ADD VALUE 'last'");
    db.run("INSERT INTO t VALUES (2, 'first')");
    follower.until(|it| it.rows.len() == 2);
    follower.try_compare().unwrap();
    assert_eq!(follower.truncations(), 0);
    latest.try_compare().unwrap();

    // No comparison sees this label's first name.
    let count = "pg_stat_get_tuples_updated('pg_enum'::regclass)";
    let is_counted = format!("SELECT {count} > {}", db.run(&format!("SELECT {count}"))[0]);
    db.run("ALTER TYPE plain ADD VALUE 'tpyo'");
    db.run("INSERT INTO t VALUES (3, 'tpyo')");
    db.run("ALTER TYPE plain RENAME VALUE 'tpyo' TO 'typo'");
    while db.run(&is_counted) != ["t"] {
        std::thread::sleep(Duration::from_millis(50));
    }
    follower.until(|it| it.rows.get("3").is_some_and(|row| row["a"] == "typo"));
    assert_says(&latest.try_compare().unwrap_err(), "may be incomplete");

    for (name, column) in enums.into_iter().zip(["a", "b", "c", "e", "f"]) {
        db.run(&format!("ALTER TYPE {name} RENAME VALUE 'old' TO 'new'"));
        follower.until(|it| it.rows.get("1").is_some_and(|row| row[column].to_string().contains("new")));
    }
    db.run("ALTER TYPE plain RENAME VALUE 'new' TO 'brief'");
    db.run("INSERT INTO t VALUES (4, 'brief')");
    db.run("ALTER TYPE plain RENAME VALUE 'brief' TO 'new'");
    follower.until(|it| it.rows.get("4").is_some_and(|row| row["a"] == "new"));
    db.run("ALTER TYPE pair ADD ATTRIBUTE more int");
    follower.until(|it| it.rows.get("1").is_some_and(|row| row["e"][0] == "(1,{new},)"));

    let truncations = follower.truncations();
    db.run("ALTER TYPE unused RENAME VALUE 'old' TO 'new'");
    follower.try_compare().unwrap();
    assert_eq!(follower.truncations(), truncations);
}

/// PostgreSQL keeps a table logged if a publication names it.
fn published_by_schema(db: &Db) -> PostgresCdc {
    db.run(&format!("CREATE PUBLICATION {0} FOR TABLES IN SCHEMA {0}", db.schema));
    db.settings().publication(&db.schema)
}

const UNLOGGED_WRITE: &str = "ALTER TABLE t SET UNLOGGED; UPDATE t SET id = id + 1; ALTER TABLE t SET LOGGED";

#[test]
fn a_postgres_table_that_was_unlogged_for_a_moment_is_read_again() {
    // Only the first has a TOAST table.
    for (ty, after_vacuum) in [("text", 1), ("int", 2)] {
        let Some(db) = Db::new(&format!("CREATE TABLE t (id int PRIMARY KEY, v {ty}); INSERT INTO t VALUES (1)"))
        else {
            return;
        };
        let mut follower = db.follow(published_by_schema(&db));
        follower.catch_up(&db);
        for (statements, truncations) in [(UNLOGGED_WRITE, 1), ("VACUUM FULL t", after_vacuum)] {
            db.run(statements);
            follower.catch_up(&db);
            follower.try_compare().unwrap();
            assert_eq!(follower.truncations(), truncations, "{ty}: {statements}");
        }
    }
}

#[test]
fn a_source_without_snapshots_stops_if_its_postgres_table_was_unlogged() {
    let Some(db) = Db::new("CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1)") else { return };
    let mut follower = db.follow(published_by_schema(&db).changes_only());
    for statements in ["", "TRUNCATE t; INSERT INTO t VALUES (2)", "VACUUM FULL t"] {
        db.run(statements);
        follower.try_compare().unwrap();
    }
    db.run(UNLOGGED_WRITE);
    assert_says(&follower.try_compare().unwrap_err(), "may be incomplete");
}

#[test]
fn a_source_without_snapshots_continues_after_a_postgres_partition_is_truncated() {
    let tables = "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE p PARTITION OF t DEFAULT";
    let Some(db) = Db::new(tables) else { return };
    let mut follower = db.follow(db.settings().changes_only());
    for statements in ["", "TRUNCATE p", "TRUNCATE t", "VACUUM FULL p"] {
        db.run(statements);
        follower.try_compare().unwrap();
    }
    db.run("INSERT INTO t VALUES (1)");
    follower.until(|it| it.rows.len() == 1);
}

#[test]
fn a_postgres_table_that_is_published_by_name_is_not_read_again_for_a_new_file() {
    let Some(db) = Db::new("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)") else { return };
    db.run(&format!("CREATE PUBLICATION {}_older FOR TABLE t", db.schema));
    let mut follower = db.follow(db.settings());
    follower.catch_up(&db);
    assert!(db.session.rows(UNLOGGED_WRITE).is_err());
    db.run(&format!("DROP PUBLICATION {}_older", db.schema));
    db.run("VACUUM FULL t");
    follower.try_compare().unwrap();
    assert_eq!(follower.truncations(), 0);
}

#[test]
fn old_rows_stay_while_a_new_snapshot_waits_for_the_open_transactions_of_postgres() {
    let Some(db) = Db::new("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1)") else { return };
    let mut follower = db.follow(db.settings());
    follower.catch_up(&db);
    // The first snapshot must not be what waits.
    follower.try_compare().unwrap();
    let open = Session::open(&db.database).unwrap();
    open.row("BEGIN; SELECT pg_current_xact_id()").unwrap();
    db.run("ALTER TABLE t ALTER n TYPE bigint USING n + 1");
    let deadline = Instant::now() + Duration::from_secs(120);
    let error = loop {
        assert!(Instant::now() < deadline, "the snapshot did not wait");
        if let Err(error) = follower.try_step() {
            break error;
        }
    };
    assert_says(&error, "waits for PostgreSQL's open transactions");
    assert_eq!((follower.truncations(), follower.rows.len()), (0, 1));
    open.rows("COMMIT").unwrap();
    follower.fail_over();
    follower.catch_up(&db);
    assert_eq!(follower.truncations(), 1);
}
