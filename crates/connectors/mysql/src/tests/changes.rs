//! Snapshots under load, and the changes that follow them.

use super::*;
use keystead_cdc::{Change, FromCdc};
use keystead_connectors::change::Operation;
use keystead_stream::{Next, Source, Timestamp};
use std::sync::Arc;

/// Runs statements with random numbers for `$a` and `$b`, on three connections, while it does some work.
fn under_load(db: &Db, statements: &[String], pause_ms: u64, work: impl FnOnce()) {
    std::thread::scope(|scope| {
        let running = Arc::new(());
        for _ in 0..3 {
            let (running, mut session) = (Arc::downgrade(&running), db.session());
            scope.spawn(move || {
                for statement in statements.iter().cycle().take_while(|_| running.strong_count() > 0) {
                    let [a, b] = [(); 2].map(|()| rand::random_range(0..1_200).to_string());
                    let refused = session.attempt(statement.replace("$a", &a).replace("$b", &b)).unwrap().err();
                    assert!(refused.as_ref().is_none_or(|it| matches!(it.code, 1062 | 1213)), "{refused:?}");
                    std::thread::sleep(std::time::Duration::from_millis(pause_ms));
                }
            });
        }
        work();
    });
}

#[test]
fn an_interrupted_snapshot_under_load_has_each_change_once() {
    on_both(|db| {
        let text = "CONCAT(ELT(1 + $ % 4, 'a', 'B', 'é', 'Z'), $)";
        for (ty, key, modes) in [
            ("int", "$ - 500", ["ON_PERMISSIVE", "OFF_PERMISSIVE"]),
            ("varchar(9) CHARSET latin1", text, ["ON_PERMISSIVE", "ON"]),
        ] {
            for mode in db.pick(&[][..], &modes) {
                db.run(&format!("SET GLOBAL gtid_mode = {mode}"));
            }
            let [i, a, b] = ["i", "$a", "$b"].map(|number| key.replace('$', number));
            db.run(&format!(
                "DROP TABLE IF EXISTS t; CREATE TABLE t (g int, id {ty}, n int, pad text, PRIMARY KEY (g, id));
                 INSERT INTO t SELECT i % 3, {i}, 0, REPEAT('x', 4000) FROM {}",
                numbers(3)
            ));
            let load = [
                format!("UPDATE t SET n = n + 1 WHERE g = $a % 3 AND id = {a}"),
                format!("UPDATE t SET g = $b % 3, id = {b} WHERE g = $a % 3 AND id = {a}"),
                format!("DELETE FROM t WHERE g = $a % 3 AND id = {a}"),
                format!("REPLACE INTO t VALUES ($a % 3, {a}, $b, REPEAT('y', 4000))"),
            ];
            let mut follower = Follower::new(db.settings().chunk_rows(70), &["t"], &[]);
            under_load(db, &load, 2, || {
                for round in 1..10 {
                    follower.until(|it| it.number >= round * 170);
                    follower.commit();
                    follower.until(|it| it.number >= round * 170 + 20);
                    follower.fail_over();
                }
            });
            follower.catch_up(db);
            assert_eq!(follower.truncations(), 0);
        }
    });
}

#[test]
fn a_table_without_an_ordered_key_starts_over() {
    on_both(|db| {
        for key in ["", ", PRIMARY KEY (e, id)"] {
            db.run(&format!(
                "DROP TABLE IF EXISTS t; CREATE TABLE t (e enum('z', 'a'), id int, n int, pad text, KEY (id){key});
                 INSERT INTO t SELECT 1 + i % 2, i, 0, REPEAT('x', 1200) FROM {};
                 INSERT IGNORE INTO t SELECT * FROM t LIMIT 9",
                numbers(3)
            ));
            let mut follower = Follower::new(db.settings().chunk_rows(70), &["t"], &[]);
            under_load(db, &["UPDATE t SET n = n + 1 WHERE id = $a".to_owned()], 20, || {
                follower.until(|it| it.number > 0);
                follower.fail_over();
                follower.until(|it| it.truncations() == 1);
                follower.fail_over();
                follower.until(|it| it.number > 1_500);
            });
            follower.catch_up(db);
            assert_eq!(follower.truncations(), 1);
        }
    });
}

#[test]
fn a_snapshot_has_a_commit_that_was_logged_before_it_and_not_yet_visible() {
    on_both(|db| {
        db.run(TABLE);
        let [delay, undo] = db.pick(
            [
                "rpl_semi_sync_master_wait_point = AFTER_SYNC, rpl_semi_sync_master_timeout = 1000,
                 rpl_semi_sync_master_enabled = 1",
                "rpl_semi_sync_master_enabled = 0",
            ],
            ["binlog_group_commit_sync_delay = 1000000", "binlog_group_commit_sync_delay = 0"],
        );
        let mut session = db.session();
        let mut end = || session.row(db.pick("SHOW MASTER STATUS", "SHOW BINARY LOG STATUS")).unwrap().text(1);
        let (before, mut follower) = (end(), Follower::new(db.settings(), &["t"], &[]));
        std::thread::scope(|scope| {
            scope.spawn(|| db.run(&format!("SET GLOBAL {delay}; UPDATE t SET n = 9; SET GLOBAL {undo}")));
            while end() == before {}
            follower.until(|it| it.number == 3);
        });
        follower.sees(db, "DELETE FROM t");
    });
}

#[test]
fn tables_are_followed_through_their_alterations() {
    on_both(|db| {
        db.run(&format!(
            "{TABLE}; CREATE TABLE p (id int PRIMARY KEY, n int) PARTITION BY RANGE (id)
             (PARTITION a VALUES LESS THAN (10), PARTITION b VALUES LESS THAN (20)); CREATE TABLE other LIKE t"
        ));
        let user = db.user(&["SELECT ON *", "REPLICATION SLAVE, REPLICATION CLIENT ON *.*"]);
        let mut follower = Follower::new(MySqlCdc::new(user), &["t", "p"], &["ID", "n"]);
        follower.catch_up(db);
        for (truncations, statements) in [
            (0, "INSERT INTO p VALUES (1, 1), (2, 2), (11, 11); UPDATE t, p SET t.n = 7, p.n = 8 WHERE t.id = p.id"),
            (0, "UPDATE p SET id = 12 WHERE id = 2; FLUSH BINARY LOGS; FLUSH BINARY LOGS; UPDATE t SET id = id + 3"),
            (0, "BEGIN; UPDATE t SET n = 0; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; COMMIT"),
            (
                0,
                "CREATE TABLE copy AS SELECT * FROM t; TRUNCATE copy; ALTER TABLE t ADD m int FIRST; UPDATE t SET n = 1",
            ),
            (0, "ALTER TABLE t MODIFY m text AFTER id, ADD INDEX (n); OPTIMIZE TABLE t; UPDATE t SET n = 2, m = 'm'"),
            (
                0,
                "SET GLOBAL binlog_checksum = NONE; UPDATE t SET n = 3;
                 SET GLOBAL binlog_checksum = CRC32; UPDATE t SET n = 4",
            ),
            (0, "ALTER TABLE p ADD PARTITION (PARTITION c VALUES LESS THAN (30)); INSERT INTO p VALUES (21, 21)"),
            (1, "TRUNCATE t; INSERT INTO t (id, n) VALUES (1, 1)"),
            (1, "ALTER TABLE t MODIFY n decimal(5, 2) FIRST"),
            (1, "ALTER TABLE p TRUNCATE PARTITION c"),
            (1, "ALTER TABLE p EXCHANGE PARTITION b WITH TABLE other"),
            (1, "ALTER TABLE p DROP PARTITION a"),
            (1, "RENAME TABLE t TO old, other TO t"),
            (0, "SET GLOBAL binlog_row_metadata = MINIMAL; UPDATE t SET n = 5"),
            (1, "ALTER TABLE t ADD m int DEFAULT 9 AFTER id; UPDATE t SET n = 6"),
            (0, "UPDATE t SET n = 7"),
        ] {
            assert_eq!(follower.sees(db, statements), truncations);
        }
        db.run("ALTER TABLE t DROP n");
        assert_says(&follower.error(), "has no column");
        follower.sees(db, "ALTER TABLE t ADD n int");
    });
}

#[test]
fn a_large_transaction_is_resumed_in_its_middle_even_if_compressed() {
    on_both(|db| {
        db.run("CREATE TABLE t (id int PRIMARY KEY, n text)");
        let mut follower = Follower::new(db.settings().changes_only(), &["t", "t"], &[]);
        follower.catch_up(db);
        let compression = db.pick("SET GLOBAL log_bin_compress", "SET binlog_transaction_compression");
        for is_on in [0, 1] {
            db.run(&format!(
                "{compression} = {is_on}; TRUNCATE /*{:300}*/ t; BEGIN; INSERT INTO t SELECT i, REPEAT('x', 300) FROM {};
                 UPDATE t SET id = id + 1000; DELETE FROM t WHERE id > 1500; COMMIT; {compression} = 0",
                "",
                numbers(3)
            ));
            for _ in 0..6 {
                let from = follower.number;
                follower.until(|it| it.number == from + 1_111);
                follower.commit();
                follower.until(|it| it.number == from + 1_200);
                follower.fail_over();
            }
            follower.catch_up(db);
        }
        assert_eq!(follower.items.len(), 2 * 2 * (1 + 3_000 + 499));
        let committed = follower.items.iter().flatten().last().unwrap().committed.unwrap();
        assert!(committed.0.abs_diff(db.run("SELECT UNIX_TIMESTAMP() * 1000")[0].parse().unwrap()) < 3_600_000);
    });
}

#[test]
fn a_row_that_is_too_large_for_a_page_is_a_bad_item() {
    on_both(|db| {
        db.run(
            "CREATE TABLE t (id int PRIMARY KEY, n longtext); INSERT INTO t VALUES (1, REPEAT('x', 1000000)), (2, '')",
        );
        let mut follower = Follower::new(db.settings(), &["t"], &["n"]);
        follower.until(|it| it.number == 2);
        db.run("UPDATE t SET n = REPEAT('x', 9000000) WHERE id = 2");
        follower.until(|it| it.number == 3);
        assert!(follower.items[0].as_ref().is_err_and(|it| it.contains("900 KiB") && it.ends_with(r#"{"id":1}"#)));
        assert!(follower.items[2].as_ref().is_ok_and(|it| matches!(it.operation, Operation::Update(..))));
    });
}

#[test]
fn the_typed_source_needs_only_the_documented_grants_and_resumes_at_its_checkpoint() {
    on_both(|db| {
        db.run(TABLE);
        let user = db.user(&["SELECT ON t", "REPLICATION SLAVE, REPLICATION CLIENT ON *.*"]);
        let source = FromCdc::new(MySqlCdc::new(user)).table(DATABASE, "t", &["n"], |it: Change<Value, Value>| it);
        source.check().unwrap();
        let read = |checkpoint: Option<&[u8]>, count| {
            let mut reader = source.open(0, checkpoint).unwrap();
            let changes = (0..30_000).filter_map(|_| {
                std::thread::sleep(std::time::Duration::from_millis(2));
                if let Next::Event(change) = reader.next(Timestamp(0)).unwrap() { Some(change) } else { None }
            });
            (Vec::from_iter(changes.take(count)), reader.checkpoint().unwrap())
        };
        let (row, (copied, checkpoint)) = (|id: i32, n: i32| json!({"id": id, "n": n}), read(None, 2));
        assert_eq!(copied, [row(1, 1), row(2, 2)].map(Change::Insert));
        db.run("UPDATE t SET n = 9 WHERE id = 3; DELETE FROM t WHERE id = 1; TRUNCATE t");
        assert_eq!(
            read(Some(&checkpoint), 4).0,
            [
                Change::Insert(row(3, 3)),
                Change::Update(row(3, 3), row(3, 9)),
                Change::Delete(row(1, 1)),
                Change::Truncate
            ]
        );
    });
}
