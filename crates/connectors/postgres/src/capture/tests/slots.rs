//! The life of a slot, and the tables that are refused.

use super::super::slot::wait_until_free;
use super::*;

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)";

#[test]
fn a_gap_in_the_log_of_postgres_is_an_error_or_a_new_snapshot() {
    for (fault, words) in [
        ("pg_drop_replication_slot(slot_name)", "no longer exists"),
        ("pg_replication_slot_advance(slot_name, pg_current_wal_lsn())", "has moved past"),
    ] {
        let Some(db) = Db::new(TABLE) else { return };
        let mut follower = db.follow(db.settings());
        follower.catch_up(&db);
        // The receivers have an item that no reader can repeat.
        db.run("INSERT INTO t VALUES (2)");
        follower.until(|it| it.rows.len() == 2);
        follower.fail_over();
        wait_until_free(&db.session, &db.schema).unwrap();
        db.run("UPDATE t SET id = 3 WHERE id = 1");
        db.slot(fault);
        assert_says(&follower.error(), words);
        follower.source = db.source(db.settings().snapshot_when_needed());
        follower.catch_up(&db);
    }
}

#[test]
fn a_postgres_slot_advances_when_idle_has_one_owner_and_is_released() {
    let Some(db) = Db::new(TABLE) else { return };
    let mut follower = db.follow(db.settings().warn_at_bytes(1 << 20));
    follower.catch_up(&db);
    assert_says(&db.follow(db.settings()).error(), "exists");
    let old = follower.committed.clone().unwrap().0;

    db.run("CREATE TABLE other AS SELECT repeat('x', 1000) FROM generate_series(1, 2000)");
    let warning = |source: &FromCdc<Event>| source.external_resource().unwrap().warning(&old).unwrap();
    assert_says(&warning(&follower.source).unwrap(), "MiB of WAL");
    assert_eq!(warning(&db.source(db.settings())), None);
    let has_passed = format!("confirmed_flush_lsn >= '{}'", db.run("SELECT pg_current_wal_lsn()")[0]);
    follower.until(|_| db.slot(&has_passed) == ["t"]);

    assert_says(&follower.source.external_resource().unwrap().release(&old).unwrap_err(), "has moved past");
    follower.release().unwrap();
    assert!(
        db.slot("1").is_empty() && db.run("SELECT FROM pg_publication_rel WHERE prrelid = 't'::regclass").is_empty()
    );
    assert_says(&warning(&follower.source).unwrap(), "is lost");
}

#[test]
fn a_publication_of_the_postgres_user_must_be_whole_and_is_kept() {
    let Some(db) = Db::new(TABLE) else { return };
    let name = format!("It's {}", db.schema);
    db.run(&format!(r#"CREATE PUBLICATION "{name}" FOR TABLE t WITH (publish = 'insert')"#));
    let mut follower = db.follow(db.settings().publication(&name).changes_only());
    assert_says(&follower.source.check().unwrap_err(), "lacks changes");
    db.run(&format!(r#"ALTER PUBLICATION "{name}" SET (publish = 'insert, update, delete, truncate')"#));
    follower.until(|_| db.slot("active") == ["t"]);
    db.run("INSERT INTO t VALUES (2)");
    follower.until(|it| it.number == 1);
    assert!(follower.rows.keys().eq(["2"]));
    db.run(&format!(
        r#"ALTER PUBLICATION "{name}" DROP TABLE t; DELETE FROM t; ALTER PUBLICATION "{name}" ADD TABLE t"#
    ));
    assert_says(&follower.error(), "may be incomplete");
    follower.release().unwrap();
    db.run(&format!(r#"DROP PUBLICATION "{name}""#));
}

#[test]
fn a_table_whose_changes_postgres_would_not_give_is_refused_and_left_alone() {
    for (create, words) in [
        ("CREATE TABLE t (id int)", "REPLICA IDENTITY FULL"),
        ("CREATE TABLE t (id int PRIMARY KEY DEFERRABLE)", "REPLICA IDENTITY FULL"),
        ("CREATE TABLE t (id int PRIMARY KEY); ALTER TABLE t REPLICA IDENTITY NOTHING", "REPLICA IDENTITY FULL"),
        ("CREATE TABLE t (id int) PARTITION BY LIST (id); ALTER TABLE t REPLICA IDENTITY FULL", "has no key"),
        ("CREATE UNLOGGED TABLE t (id int PRIMARY KEY)", "does not log"),
        ("CREATE TABLE u (id int); CREATE VIEW t AS TABLE u", "does not log"),
        ("CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE u () INHERITS (t)", "inherit"),
        ("CREATE TABLE t (id int PRIMARY KEY, n int GENERATED ALWAYS AS (id) STORED)", "generated"),
    ] {
        let Some(db) = Db::new(create) else { return };
        let mut follower = db.follow(db.settings());
        assert_says(&follower.source.check().unwrap_err(), words);
        assert_says(&follower.error(), words);
        assert!(db.run("DELETE FROM t").is_empty() && db.slot("1").is_empty(), "{create}");
        follower.committed = None;
    }
}

#[test]
fn a_postgres_job_that_failed_to_start_leaves_the_slot_of_the_next_alone() {
    let Some(db) = Db::new(TABLE) else { return };
    let user = &db.schema;
    db.run(&format!("CREATE USER {user} PASSWORD 'x' IN ROLE pg_read_all_data; CREATE PUBLICATION {user} FOR TABLE t"));
    let settings = PostgresCdc::new(db.database.clone().user(user).password("x")).slot(user).publication(user);
    let (mut failed, mut next) = (db.follow(settings), db.follow(db.settings()));
    assert_says(&failed.error(), "needs REPLICATION");
    db.run(&format!("ALTER USER {user} REPLICATION"));
    next.until(|it| it.number == 1);
    failed.release().unwrap();
    next.catch_up(&db);
    db.run("ALTER TABLE t ENABLE ROW LEVEL SECURITY");
    assert_says(&failed.source.check().unwrap_err(), "row security");
}

#[test]
fn a_copy_of_a_running_postgres_job_gets_a_slot_of_its_own() {
    let Some(db) = Db::new(TABLE) else { return };
    let settings = PostgresCdc::new(db.database.clone()).snapshot_when_needed();
    let (mut original, mut copy) = (db.follow(settings.clone()), db.follow(settings.clone()));
    original.catch_up(&db);
    (copy.committed, copy.items) = (original.committed.clone(), original.items.clone());
    copy.source = FromCdc::new(settings).table(&db.schema, "t", &["id"], |change| change);
    copy.fail_over();
    db.run("INSERT INTO t VALUES (2)");
    copy.catch_up(&db);
    original.catch_up(&db);
    assert_eq!((original.truncations(), copy.truncations()), (0, 1));
}

#[test]
fn a_postgres_table_that_was_not_published_for_a_moment_is_read_again() {
    let Some(db) = Db::new(TABLE) else { return };
    let (name, tables) = (&db.schema, format!("TABLES IN SCHEMA {}", db.schema));
    let create = format!("CREATE PUBLICATION {name} FOR {tables}");
    db.run(&create);
    let mut follower = db.follow(db.settings().publication(name).snapshot_when_needed());
    follower.catch_up(&db);
    let [remove, add] = ["DROP", "ADD"].map(|action| format!("ALTER PUBLICATION {name} {action} {tables}"));
    for (before, after) in [(remove, add), (format!("DROP PUBLICATION {name}"), create)] {
        follower.fail_over();
        for statement in [&before, "UPDATE t SET id = id + 1", &after] {
            db.run(statement);
        }
        follower.catch_up(&db);
    }
    assert_eq!(follower.truncations(), 2);
}
