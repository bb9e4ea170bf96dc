//! The captured rows end as the table's, and each change comes once.

use super::*;
use keystead_connectors::change::{Capture, ChangeLog, Identity, Operation};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Text that does not compress, and so is stored outside its row.
const LARGE: &str = "(SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 300))";

#[test]
fn each_change_comes_once_while_postgres_snapshots_and_transactions_are_interrupted() {
    // The order of the second key is not that of its bytes.
    let text = "(ARRAY['a', 'B', 'c''', E'D\\\\'])[1 + n % 4] || n";
    for (seed, ty, id) in [(1, "int", "n - 2000"), (2, r#"text COLLATE "und-x-icu""#, text)] {
        let Some(db) = Db::new(&format!(
            "CREATE TABLE t (id {ty} PRIMARY KEY, n int, version int DEFAULT 0, pad text DEFAULT repeat('x', 1000));
             INSERT INTO t SELECT {id}, n FROM generate_series(0, 3999) n"
        )) else {
            return;
        };
        let (mut follower, mut random) = (db.follow(db.settings().chunk_rows(300)), StdRng::seed_from_u64(seed));
        follower.until(|it| it.number > 0);
        for round in 1..=12 {
            let [updated, deleted, moved] =
                [11, 97, 89].map(|step| format!("n % {step} = {}", random.random_range(0..step)));
            let elsewhere = format!("(SELECT {id} FROM (SELECT t.n + {round} * 10001 AS n) moved)");
            // A transaction that is open while the next reader takes its snapshot, and has a subtransaction.
            db.run(&format!(
                "BEGIN; SAVEPOINT s; UPDATE t SET version = version + 1 WHERE {updated}; RELEASE s;
                 DELETE FROM t WHERE {deleted}; UPDATE t SET id = {elsewhere} WHERE {moved};
                 INSERT INTO t SELECT {id}, n FROM (SELECT 4000 + {round} AS n) added; {}",
                if round == 2 { "" } else { "COMMIT" }
            ));
            // A later transaction puts it among those that a snapshot lists as running.
            Session::open(&db.database).unwrap().row("SELECT pg_current_xact_id()").unwrap();
            let (commit, stop) = (follower.number + random.random_range(300..450), random.random_range(450..600));
            let stop = follower.number + if round == 2 { 1_200 } else { stop };
            follower.until(|it| it.number == commit);
            follower.commit();
            follower.until(|it| it.number == stop);
            follower.fail_over();
            db.run("COMMIT");
        }
        follower.catch_up(&db);
        assert_eq!(follower.truncations(), 0, "the snapshot was resumed");
        assert!(follower.items.iter().filter(|it| matches!(it, Ok(Change::Update(..)))).count() > 2_000);
    }
}

#[test]
fn postgres_keys_are_copied_across_gaps_and_up_to_the_end_of_their_type() {
    for (ty, most) in [("smallint", i16::MAX.into()), ("bigint", i64::MAX)] {
        let Some(db) = Db::new(&format!(
            "CREATE TABLE t (id {ty} PRIMARY KEY); INSERT INTO t SELECT unnest(ARRAY[-{most} - 1 + n, 9 * n, {most} - n])
             FROM generate_series(0, 150) n"
        )) else {
            return;
        };
        db.follow(db.settings().chunk_rows(7)).catch_up(&db);
    }
}

#[test]
fn values_are_those_of_postgres_in_the_snapshot_and_in_the_log() {
    let values = r#"true, 1.5e300, 'NaN', 12345.678, E'a\tb\n\\N"é\r\b\f\013', '\x00ff', '2024-01-31', '2024-01-31 08:15:00.5',
        '2024-01-31 08:15+02', '{"a": [1, null]}', '{{1,NULL},{3,4}}', ARRAY['a b', 'NULL', NULL, '"\'], 7, '1 day'"#;
    let Some(db) = Db::new(&format!(
        r#"CREATE DOMAIN small AS int;
           CREATE TABLE t (id int, a bool, b float8, c float4, d numeric, "E ""x" text, f bytea, g date, h timestamp,
             i timestamptz, j jsonb, k int[], l text[], m small, n interval, PRIMARY KEY (id) INCLUDE (a));
           INSERT INTO t VALUES (1, {values}); INSERT INTO t VALUES (2)"#
    )) else {
        return;
    };
    let mut follower = db.follow(db.settings().chunk_rows(1));
    follower.catch_up(&db);
    db.run(&format!("INSERT INTO t VALUES (3, {values}); INSERT INTO t VALUES (4); DELETE FROM t WHERE id = 1"));
    follower.catch_up(&db);
    assert_eq!(follower.items.last(), Some(&Ok(Change::Delete(serde_json::json!({"id": 1})))));
}

#[test]
fn a_value_that_postgres_leaves_out_is_fetched_once() {
    let create = format!("CREATE TABLE t (id int PRIMARY KEY, n int, body text); INSERT INTO t VALUES (1, 0, {LARGE})");
    let Some(db) = Db::new(&create) else { return };
    let mut follower = db.follow(db.settings());
    follower.catch_up(&db);
    db.run("UPDATE t SET n = 1");
    follower.catch_up(&db);
    db.run("UPDATE t SET id = 2");
    follower.until(|it| it.rows.contains_key("2"));
    assert_eq!(follower.rows["2"]["body"], db.run("SELECT body FROM t")[0]);
    db.run(&format!("UPDATE t SET body = {LARGE}"));
    follower.fail_over();
    follower.catch_up(&db);
    db.run("UPDATE t SET n = 2; UPDATE t SET id = 3; UPDATE t SET id = 4");
    follower.catch_up(&db);
    assert!(!format!("{:?}", follower.items).contains("Null"), "a value was made up for a row that is gone");
}

#[test]
fn a_key_of_a_postgres_extension_is_compared_in_its_own_order() {
    let Some(db) = Db::new(
        "CREATE SCHEMA IF NOT EXISTS extensions; CREATE EXTENSION IF NOT EXISTS citext SCHEMA extensions;
         CREATE TABLE t (id extensions.citext PRIMARY KEY); INSERT INTO t VALUES ('a'), ('B'), ('c'), ('D')",
    ) else {
        return;
    };
    let mut follower = db.follow(db.settings().chunk_rows(1));
    follower.catch_up(&db);
    assert_eq!(follower.items, ["a", "B", "c", "D"].map(|id| Ok(Change::Insert(serde_json::json!({"id": id})))));
}

#[test]
fn what_postgres_does_not_log_is_read_again() {
    let Some(db) = Db::new(
        "CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
         CREATE TABLE a PARTITION OF t FOR VALUES FROM (0) TO (10); CREATE TABLE b PARTITION OF t FOR VALUES FROM (10) TO (20);
         INSERT INTO t VALUES (1, 1), (2, 2), (11, 11)",
    ) else {
        return;
    };
    let mut follower = db.follow(db.settings());
    follower.catch_up(&db);
    for (statements, truncations) in [
        ("UPDATE t SET id = 12 WHERE id = 2; CREATE TABLE e PARTITION OF t FOR VALUES FROM (90) TO (99)", 0),
        ("TRUNCATE a", 1),
        ("ALTER TABLE t DETACH PARTITION b", 2),
        ("ALTER TABLE t ATTACH PARTITION b FOR VALUES FROM (10) TO (20)", 3),
        ("CREATE TABLE c PARTITION OF t DEFAULT; INSERT INTO t VALUES (30), (3); DROP TABLE c", 4),
        ("ALTER TABLE t ALTER n TYPE text; INSERT INTO t VALUES (4, 'four')", 5),
        ("ALTER TABLE t ADD m int DEFAULT 7", 6),
        ("ALTER TABLE t DETACH PARTITION b; UPDATE b SET m = 8; ALTER TABLE t ATTACH PARTITION b DEFAULT", 7),
    ] {
        db.run(statements);
        follower.catch_up(&db);
        assert_eq!(follower.truncations(), truncations, "{statements}");
    }
    db.run("DROP TABLE t");
    assert_says(&follower.error(), "has no table");
}

#[test]
fn the_truncation_of_a_postgres_snapshot_that_starts_over_is_replayed_with_the_same_columns() {
    let Some(db) = Db::new(
        "CREATE TABLE t (id int, pad text); ALTER TABLE t REPLICA IDENTITY FULL;
         INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(1, 2000) n",
    ) else {
        return;
    };
    let (schema, table) = (db.schema.clone(), "t".to_owned());
    let captures = [Capture { schema, table, columns: None, identity: Identity::Any, signature: String::new() }];
    let (mut checkpoint, deadline) = (None, Instant::now() + Duration::from_secs(120));
    // Each call has a new reader, as after a failover.
    let mut read_until = |is_wanted: fn(&Operation) -> bool| {
        let mut reader = db.settings().open(&captures, checkpoint.as_deref()).unwrap();
        loop {
            assert!(Instant::now() < deadline, "timed out");
            match reader.next(Timestamp(0)) {
                Ok(Next::Event(change)) if is_wanted(&change.operation) => return change,
                Ok(Next::Commit) => reader.checkpoint(checkpoint.insert(Vec::new())).unwrap(),
                Err(error) => assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}"),
                Ok(_) => {}
            }
        }
    };
    read_until(|_| true);
    let [first, replayed] = [(); 2].map(|()| read_until(|it| *it == Operation::Truncate));
    assert_eq!(first, replayed);
}

#[test]
fn a_postgres_table_without_a_key_starts_over_and_a_huge_row_is_set_aside() {
    let Some(db) = Db::new(
        "CREATE TABLE t (id int, pad text); ALTER TABLE t REPLICA IDENTITY FULL;
         INSERT INTO t SELECT n, repeat('x', 1000) FROM generate_series(1, 2000) n",
    ) else {
        return;
    };
    let mut follower = db.follow(db.settings());
    follower.until(|it| it.number == 10);
    follower.fail_over();
    db.run("DELETE FROM t WHERE id % 100 > 0");
    follower.catch_up(&db);
    db.run("TRUNCATE t; INSERT INTO t VALUES (1), (2); UPDATE t SET id = 3 WHERE id = 1");
    follower.catch_up(&db);
    assert_eq!(follower.truncations(), 2);
    db.run("ALTER TABLE t ALTER pad TYPE text USING repeat('x', id * 400000)");
    follower.until(|it| it.truncations() == 3 && it.rows.len() == 1 && it.items.iter().any(Result::is_err));
    assert!(follower.items.iter().any(|it| it.as_ref().is_err_and(|text| text.contains("more than 900 KiB"))));
}
