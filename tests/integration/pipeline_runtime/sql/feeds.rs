//! Rows that are pushed to tables or come from Redis streams, and subscriptions to tables.

use super::{one_peer, refusal, rows, run, sorted};
use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::Peers;
use grid_proto::keystead::v1::PushRowsRequest;
use grid_proto::keystead::v1::tables_client::TablesClient;
use keystead::client::TableChanges;
use keystead::config::{Limits, NodeConfig};
use keystead::error::Code;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const TABLES: &str = "CREATE TABLE log (n BIGINT NOT NULL, note TEXT DEFAULT 'none') WITH ('shards' = '2');
    CREATE TABLE latest (k BIGINT PRIMARY KEY, n BIGINT)";

/// What a subscriber has made of its changes.
#[derive(Default)]
struct Copy {
    rows: BTreeMap<String, Value>,
    ops: Vec<String>,
}

impl Copy {
    async fn follow(&mut self, changes: &mut TableChanges, is_done: impl Fn(&Copy) -> bool) {
        while !is_done(self) {
            let page = keystead::clock::timeout(TIMEOUT, changes.next_rows()).await;
            for row in page.unwrap_or_else(|_| panic!("only {:?}", self.rows)).expect("changes") {
                let row: serde_json::Map<_, _> = row.read().expect("an object");
                let (op, key) =
                    (row["__op"].as_str().expect("text"), row["__key"].as_str().unwrap_or_default().to_owned());
                match op {
                    "insert" => assert_eq!(self.rows.insert(key, row["n"].clone()), None, "a row is repeated"),
                    "upsert" => drop(self.rows.insert(key, row["n"].clone())),
                    "delete" => drop(self.rows.remove(&key)),
                    "reset" => self.rows.clear(),
                    _ => {}
                }
                self.ops.push(op.to_owned());
            }
        }
    }

    fn has(&self, op: &str) -> bool {
        self.ops.iter().any(|seen| seen == op)
    }

    fn sum(&self) -> i64 {
        self.rows.values().filter_map(Value::as_i64).sum()
    }
}

async fn end_of(mut changes: TableChanges) -> Code {
    loop {
        if let Err(error) = keystead::clock::timeout(TIMEOUT, changes.next_rows()).await.expect("an end") {
            return error.code;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pushed_rows_arrive_once_and_are_followed_through_a_kill_and_a_join() {
    let mut peers = Peers::start(3, |builder| builder).await;
    let client = peers.client().await;
    run(&client, &format!("{TABLES}; CREATE MATERIALIZED VIEW total AS SELECT SUM(n) AS n FROM log")).await;
    let mut subscriptions = Vec::new();
    // Calls take turns, so one of these loses its peer.
    for name in ["log", "log", "log", "latest", "total"] {
        subscriptions.push((name, client.table(name).subscribe().await.expect("subscribed")));
    }
    // Each round sends all rows so far again, as a program does after a crash.
    for end in [300, 600, 900] {
        let (mut log, mut latest) =
            (client.table("log").pusher("p").starting_at(0), client.table("latest").pusher("p").starting_at(0));
        for n in 0..end {
            log.send(&json!({ "n": n })).await.expect("buffered");
            latest.send(&json!({ "k": n % 50, "n": n })).await.expect("buffered");
        }
        match end {
            600 => peers.kill(1),
            900 => peers.add(|builder| builder).await,
            _ => {}
        }
        futures::try_join!(log.flush(), latest.flush()).expect("committed");
    }
    run(&client, "DELETE FROM latest WHERE k > 0").await;
    let mut replay = client.table("latest").pusher("p").starting_at(899);
    replay.send(&json!({ "k": 49, "n": 899 })).await.expect("buffered");
    replay.flush().await.expect("skipped");
    assert_eq!(rows::<(i64, i64)>(&client, "SELECT * FROM latest").await, [(0, 850)]);
    assert_eq!(
        sorted::<(i64,)>(&client, "SELECT n FROM log WHERE note = 'none'").await,
        Vec::from_iter((0..900).map(|n| (n,)))
    );
    for (name, mut changes) in subscriptions {
        let (count, sum) = match name {
            "log" => (900, 899 * 450),
            "latest" => (1, 850),
            _ => (1, 899 * 450),
        };
        Copy::default().follow(&mut changes, |copy| (copy.rows.len(), copy.sum()) == (count, sum)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_with_a_bad_row_or_a_gap_writes_nothing() {
    let (grid, client) = one_peer(|builder| builder).await;
    run(&client, TABLES).await;
    for (table, first, row, code, words) in [
        ("log", 0, json!({ "n": "x" }), Code::ValueMismatch, "the column `n`"),
        ("log", 0, json!({ "note": "x" }), Code::ValueMismatch, "`n` is NOT NULL"),
        ("log", 0, json!({ "n": 1, "m": 1 }), Code::ValueMismatch, "no column"),
        ("log", 0, json!([1]), Code::ValueMismatch, "not a JSON object"),
        ("latest", 0, json!({ "n": 1 }), Code::ValueMismatch, "the key column `k` is missing"),
        ("log", 1, json!({ "n": 1 }), Code::ResendFrom, "next row is number 0"),
        ("latest", 5, json!({ "k": 1 }), Code::ResendFrom, "next row is number 0"),
        ("lgo", 0, json!({}), Code::NoSuchMap, "lgo"),
    ] {
        let mut pusher = client.table(table).pusher("p").starting_at(first);
        pusher.send(&if table == "log" { json!({ "n": 0 }) } else { json!({ "k": 0 }) }).await.expect("buffered");
        pusher.send(&row).await.expect("buffered");
        let error = pusher.flush().await.expect_err("refused");
        assert!(error.code == code && error.what.contains(words), "{row}: {error}");
        assert_eq!(error.place == "row 2", code == Code::ValueMismatch, "{error}");
    }
    assert_eq!(rows::<(i64,)>(&client, "SELECT n FROM log UNION ALL SELECT k FROM latest").await, []);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_that_has_lost_its_place_is_reset_or_skips_what_it_has() {
    let limits = Limits { feed_bytes_per_partition: 2_000, ..Limits::default() };
    let config = NodeConfig { limits, ..NodeConfig::default() };
    let (grid, client) = one_peer(|builder| builder.config(config).listen("127.0.0.1:0").partitions(4).memory()).await;
    run(&client, &format!("{TABLES}; INSERT INTO log (n) VALUES (1000); INSERT INTO latest VALUES (-1, 1000)")).await;
    let (log, latest) = (client.table("log"), client.table("latest"));
    let (mut appended, mut keyed, mut tokens) = (Copy::default(), Copy::default(), Vec::new());
    for (copy, changes) in
        [(&mut appended, log.subscribe_without_snapshot().await), (&mut keyed, latest.subscribe().await)]
    {
        let mut changes = changes.expect("subscribed");
        copy.follow(&mut changes, |copy| copy.has("live")).await;
        tokens.push(changes.token().expect("a token").to_owned());
    }
    assert_eq!((appended.sum(), keyed.sum()), (0, 1_000));
    run(&client, "DELETE FROM latest").await;
    for round in 0..20 {
        let values = Vec::from_iter((0..30).map(|at| format!("({}, 1)", round * 30 + at))).join(", ");
        run(
            &client,
            &format!("INSERT INTO latest VALUES {values}; INSERT INTO log (n) SELECT n FROM latest WHERE k < 30"),
        )
        .await;
    }
    let mut changes = log.resume(&tokens[0]).await.expect("resumed");
    appended.follow(&mut changes, |copy| copy.rows.len() == 600).await;
    keyed.follow(&mut latest.resume(&tokens[1]).await.expect("resumed"), |copy| copy.rows.len() == 600).await;
    assert_eq!((appended.sum(), appended.has("reset"), appended.has("gap")), (600, false, false));
    assert_eq!((keyed.sum(), keyed.has("reset")), (600, true));

    run(&client, "CREATE TABLE empty (n BIGINT)").await;
    let (mut late, mut changes) = (Copy::default(), client.table("empty").subscribe().await.expect("subscribed"));
    late.follow(&mut changes, |copy| copy.has("live")).await;
    let insert = format!("INSERT INTO empty VALUES {};", ["(1)"; 600].join(", "));
    run(&client, &format!("{} TRUNCATE empty", insert.repeat(3))).await;
    let mut changes = client.table("empty").resume(changes.token().expect("a token")).await.expect("resumed");
    late.follow(&mut changes, |copy| copy.has("gap")).await;
    assert_eq!(latest.resume(&tokens[0]).await.err().map(|error| error.code), Some(Code::InvalidToken));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_follows_a_replaced_view_and_ends_with_a_dropped_one() {
    let (grid, client) = one_peer(|builder| builder).await;
    let view = |columns| format!("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT {columns} FROM latest");
    run(&client, &format!("{TABLES}; INSERT INTO latest VALUES (1, 1), (2, 2); {}", view("k, n"))).await;
    let (mut copy, mut changes) = (Copy::default(), client.table("v").subscribe().await.expect("subscribed"));
    copy.follow(&mut changes, |copy| copy.sum() == 3).await;
    run(&client, &format!("{}; DELETE FROM latest WHERE k = 1", view("k, 0 AS more, n * 10 AS n"))).await;
    copy.follow(&mut changes, |copy| copy.sum() == 20).await;
    assert!(copy.has("reset"));
    run(&client, "DROP MATERIALIZED VIEW v; CREATE VIEW plain AS SELECT k FROM latest").await;
    assert_eq!(end_of(changes).await, Code::NoSuchMap);
    assert!(refusal(&client, "SUBSCRIBE plain").await.contains("has no rows in the grid"));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_grid_has_the_indexes_producers_and_streams_of_its_tables() {
    let dir = tempfile::tempdir().expect("a directory");
    let (backup, mut token) = (dir.path().join("backup").display().to_string(), None::<String>);
    for (partitions, count) in [(4, 1), (3, 2)] {
        let (grid, client) = one_peer(|builder| builder.partitions(partitions).redis("127.0.0.1:0")).await;
        if count == 1 {
            let stream = "CREATE TABLE added (n BIGINT) WITH ('redis.stream' = 's')";
            run(&client, &format!("{TABLES}; CREATE INDEX ON log (n); {stream}")).await;
        } else {
            client.backups().restore(&backup).await.expect("restored");
        }
        let mut redis = TcpStream::connect(grid.redis_address().expect("enabled")).await.expect("connects");
        redis.write_all(b"XADD s * n 1\r\n").await.expect("sent");
        assert_eq!(redis.read_u8().await.expect("a reply"), b'$');
        let mut pusher = client.table("log").pusher("p").starting_at(0);
        for n in 0..count {
            pusher.send(&json!({ "n": n })).await.expect("buffered");
        }
        pusher.flush().await.expect("committed");
        until("the index is built", async || rows::<[String; 4]>(&client, "SHOW INDEXES").await[0][3] == "ready").await;
        for query in ["SELECT n FROM log WHERE n >= 0", "SELECT n FROM added"] {
            assert_eq!(rows::<(i64,)>(&client, query).await.len(), count, "{query}");
        }
        let (log, mut copy) = (client.table("log"), Copy::default());
        let changes = if let Some(token) = &token { log.resume(token).await } else { log.subscribe().await };
        let mut changes = changes.expect("subscribed");
        copy.follow(&mut changes, |copy| copy.rows.len() == count).await;
        assert_eq!(copy.has("reset"), token.replace(changes.token().expect("a token").to_owned()).is_some());
        if count == 1 {
            client.backups().create(&backup).await.expect("saved");
        }
        grid.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_was_forgotten_loses_no_new_row() {
    let (grid, client) = one_peer(|builder| builder.listen("127.0.0.1:0").partitions(4).memory()).await;
    run(&client, "CREATE TABLE t (k INT PRIMARY KEY, s TEXT)").await;
    let tables = TablesClient::connect(format!("http://{}", grid.address())).await.expect("connects");
    let push = async |producer: usize, first: u64, k: usize, s: &str| {
        let (table, producer, rows_json) =
            ("t".into(), producer.to_string(), vec![json!({ "k": k, "s": s }).to_string()]);
        let request = PushRowsRequest { table, producer, first, rows_json, remember_seconds: 1, ..Default::default() };
        tables.clone().push(request).await.map(|reply| reply.into_inner().written)
    };
    let count = async |s: &str| rows::<(u64,)>(&client, &format!("SELECT COUNT(*) FROM t WHERE s = '{s}'")).await[0].0;
    for k in 1..9 {
        push(k, 0, k, "first").await.expect("answered");
        // Tells the row's partition that row 0 is confirmed. A slow machine may have forgotten the producer already.
        push(k, 1, k, "second").await.ok();
    }
    keystead::clock::sleep(Duration::from_millis(1_100)).await;
    // These sweep the expired marks that confirm rows. They write to one partition, so the others keep their marks.
    for producer in 100..160 {
        push(producer, 0, 0, "other").await.expect("answered");
    }
    let mut written = 0;
    for k in 1..9 {
        written += push(k, 0, k, "again").await.expect("answered");
    }
    assert!(written > 0);
    assert_eq!(count("again").await, written);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_ends_when_its_table_no_longer_has_its_columns() {
    let (grid, client) = one_peer(|builder| builder).await;
    let table =
        |columns| format!("CREATE OR REPLACE TABLE t (k INT PRIMARY KEY, {columns}) WITH ('connector' = 'keystead')");
    for (change, code) in [(table("m INT"), Code::InvalidRequest), ("DROP TABLE t".to_owned(), Code::NoSuchMap)] {
        run(&client, &table("n INT")).await;
        let (mut copy, mut changes) = (Copy::default(), client.table("t").subscribe().await.expect("subscribed"));
        run(&client, "ALTER TABLE t ADD more INT; TRUNCATE t; INSERT INTO t VALUES (1, 7, 0)").await;
        copy.follow(&mut changes, |copy| copy.sum() == 7).await;
        assert!(!copy.has("reset"));
        run(&client, &change).await;
        assert_eq!(end_of(changes).await, code);
    }
    grid.shutdown().await;
}
