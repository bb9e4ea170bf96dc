//! What the log lacks is an error, or makes a table be read again.

use super::*;
use keystead_connectors::change::{ChangeLog, Identity};
use keystead_stream::engine::ExternalResource;

/// The follower stops with these words, and recovers once it may take new snapshots.
#[track_caller]
fn assert_gap(db: &Db, mut follower: Follower, words: &str) {
    assert_says(&follower.error(), words);
    follower.settings = db.settings().snapshot_when_needed();
    follower.sees(db, "UPDATE t SET n = NULL WHERE id = 1");
    assert_eq!(follower.truncations(), 1);
}

fn purge(db: &Db) {
    // The server keeps a file while a connection or its own recovery needs it.
    while let [_, .., last] = &db.run("SHOW BINARY LOGS")[..] {
        db.run(&format!("PURGE BINARY LOGS TO '{last}'"));
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
}

#[test]
fn an_idle_position_advances_and_a_purged_one_is_a_gap() {
    on_both(|db| {
        db.run(TABLE);
        let mut follower = db.follow(db.settings());
        let warning = |it: &Follower| it.settings.warning(&it.committed.as_ref().unwrap().0).unwrap();
        db.run("FLUSH BINARY LOGS");
        purge(db);
        follower.now += 2_000;
        follower.until(|it| warning(it).is_none());
        follower.sees(db, "DELETE FROM t WHERE id = 2");
        follower.fail_over();
        db.run("DELETE FROM t WHERE id = 3; FLUSH BINARY LOGS");
        purge(db);
        assert_says(&warning(&follower).unwrap(), "purged");
        assert_gap(db, follower, "purged");
    });
}

#[test]
fn a_reset_log_with_the_same_offsets_and_another_server_are_gaps() {
    let earlier = Mutex::new(None::<Follower>);
    on_both(|db| {
        let reset = || {
            // MariaDB refuses while it has not noticed that a reader is gone.
            while db.session().attempt(db.pick("RESET MASTER", "RESET BINARY LOGS AND GTIDS")).unwrap().is_err() {
                db.run("DO SLEEP(0.2)");
            }
        };
        db.run(TABLE);
        reset();
        let mut follower = db.follow(db.settings());
        follower.fail_over();
        db.run("DELETE FROM t WHERE id = 2; DO SLEEP(1)");
        reset();
        assert_gap(db, follower, "reset");
        if let Some(mut follower) = earlier.lock().replace(db.follow(db.settings())) {
            follower.fail_over();
            follower.settings = db.settings();
            assert_gap(db, follower, "another server");
        }
    });
}

#[test]
fn a_restart_of_the_server_is_no_gap() {
    on_both(|db| {
        db.run(TABLE);
        let mut follower = db.follow(db.settings());
        db.run("UPDATE t SET n = 0");
        for action in ["stop", "start"] {
            let mut servers = std::process::Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.ci/servers"));
            assert!(servers.args([action, db.server]).output().unwrap().status.success());
        }
        assert_eq!(follower.sees(db, "DELETE FROM t WHERE id = 2"), 0);
    });
}

#[test]
fn changes_without_whole_rows_are_gaps() {
    on_both(|db| {
        db.run(
            "CREATE TABLE t (id int PRIMARY KEY, n json); CREATE VIEW v AS SELECT * FROM t;
                INSERT INTO t VALUES (1, '1'), (2, JSON_ARRAY(0, REPEAT('x', 99)))",
        );
        let as_statement = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ; SET binlog_format = STATEMENT";
        let cases = [
            ("SET binlog_row_value_options = PARTIAL_JSON", "", "PARTIAL_JSON"),
            (as_statement, "", "binlog_format"),
            ("SET binlog_row_image = MINIMAL", "", "binlog_row_image"),
            ("XA START 'x'", "; XA END 'x'; XA PREPARE 'x'; XA COMMIT 'x'", "XA"),
        ];
        for (at, (before, after, words)) in cases.iter().enumerate().skip(db.pick(1, 0)) {
            let (follower, table) = (db.follow(db.settings()), if at == 0 { "t" } else { "v" });
            db.run(&format!("{before}; UPDATE {table} SET n = JSON_SET(n, '$[0]', {at} + 1) WHERE id = 2{after}"));
            assert_gap(db, follower, words);
        }
    });
}

#[test]
fn late_commits_and_logged_rollbacks_make_a_table_be_read_again() {
    on_both(|db| {
        db.run(&format!("{TABLE}; CREATE TABLE other (n int); CREATE TABLE plain (n int) ENGINE = MyISAM"));
        let mut session = db.session();
        session.rows("XA START 'x'; DELETE FROM t WHERE id = 3; XA END 'x'; XA PREPARE 'x'").unwrap();
        let mut follower = db.follow(db.settings());
        for end in ["XA PREPARE 'y'; XA COMMIT 'y'", "XA PREPARE 'y'; XA ROLLBACK 'y'", "XA COMMIT 'y' ONE PHASE"] {
            let unrelated = format!("XA START 'y'; INSERT INTO other VALUES (1); XA END 'y'; {end}");
            assert_eq!(follower.sees(db, &format!("{unrelated}; UPDATE t SET n = n + 1 WHERE id = 1")), 0);
        }
        session.rows("XA COMMIT 'x'").unwrap();
        assert_eq!(follower.sees(db, "DO 0"), 1);
        let undone =
            "BEGIN; UPDATE t SET n = 0; SAVEPOINT s; DELETE FROM t; INSERT INTO plain VALUES (1); ROLLBACK TO s";
        // With GTIDs, MySQL refuses such a transaction.
        if db.server == "mariadb" {
            assert_eq!(follower.sees(db, &format!("{undone}; INSERT INTO t VALUES (7, 7); COMMIT")), 1);
        }
    });
}

#[test]
fn what_cannot_be_captured_is_refused() {
    on_both(|db| {
        db.run(&format!(
            "{TABLE}; CREATE VIEW v AS SELECT * FROM t; CREATE TABLE plain (id int) ENGINE = MyISAM;
             CREATE TABLE computed (id int, n int AS (id) VIRTUAL);
             CREATE TABLE child (id int PRIMARY KEY, n int, FOREIGN KEY (n) REFERENCES t (id) ON DELETE CASCADE)"
        ));
        let error = |database: &MySql, table| Follower::new(MySqlCdc::new(database.clone()), &[table], &[]).error();
        for (table, words) in [("v", "InnoDB"), ("plain", "InnoDB"), ("computed", "virtual"), ("t.*", "not a pattern")]
        {
            assert_says(&error(&db.database, table), words);
        }
        assert_says(&error(&db.user(&["SELECT ON *", "REPLICATION CLIENT ON *.*"]), "t"), "grant REPLICATION SLAVE");
        db.run("SET GLOBAL binlog_format = MIXED");
        let mixed = error(&db.database, "t");
        db.run("SET GLOBAL binlog_format = ROW");
        assert_says(&mixed, "binlog_format is MIXED");

        let mut follower = Follower::new(db.settings().ignore_cascades(), &["child"], &[]);
        follower.sees(db, "INSERT INTO child VALUES (1, 1), (2, 2)");
        if db.server == "mariadb" {
            assert_says(&error(&db.user(&["SELECT ON *", "REPLICATION CLIENT ON *.*"]), "child"), "foreign key");
            let resumed = db.settings().open(&follower.captures, Some(&follower.committed.as_ref().unwrap().0));
            assert_says(&resumed.err().unwrap(), "foreign keys");
        } else {
            db.settings().check(&follower.captures[0]).unwrap();
            assert_eq!(follower.sees(db, "DELETE FROM t WHERE id = 1"), 0);
        }
        follower.captures[0].identity = Identity::Key(vec!["n".into()]);
        assert_says(&follower.settings.check(&follower.captures[0]).unwrap_err(), "declared primary key");
    });
}
