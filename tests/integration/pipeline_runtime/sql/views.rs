//! Views and jobs that follow tables of the grid.

use super::{one_peer, pipelines, refusal, rows, run, sorted, text};
use crate::common::{Ahead, until};
use crate::pipeline_runtime::peers::Peers;
use keystead::Client;
use keystead::client::CallOptions;
use keystead::types::{Condition, Eviction, KeyCodec, MapOptions, MapSpec, Op, Value, ValueCodec};
use keystead_node::Ports;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const TABLES: &str = "CREATE TABLE t (id BIGINT PRIMARY KEY NOT ENFORCED, g BIGINT, n BIGINT);
    CREATE TABLE log (id SERIAL, n BIGINT) WITH ('shards' = '3');";
const SUMS: &str = "MATERIALIZED VIEW sums AS SELECT g, SUM(n) AS total FROM t GROUP BY g";
const OTHERS: &str = "CREATE MATERIALIZED VIEW top AS SELECT MAX(total) AS most FROM sums;
    CREATE MATERIALIZED VIEW logged AS SELECT COUNT(*) AS entries, MAX(id) AS last_id FROM log";

/// What the tables should hold.
#[derive(Default)]
struct Model {
    rows: BTreeMap<i64, (i64, i64)>,
    round: i64,
}

impl Model {
    async fn write(&mut self, client: &Client) {
        self.round += 1;
        let new: Vec<_> =
            (0..40).map(|at| ((self.round * 17 + at) % 90, (self.round + at % 3, self.round * at))).collect();
        let values: Vec<String> = new.iter().map(|(id, (g, n))| format!("({id}, {g}, {n})")).collect();
        let (values, gone) = (values.join(", "), self.round % 7);
        let script = format!("INSERT INTO t VALUES {values}; DELETE FROM t WHERE id % 7 = {gone}");
        run(client, &format!("{script}; INSERT INTO log (n) VALUES (1), (1)")).await;
        self.rows.extend(new);
        self.rows.retain(|id, _| id % 7 != gone);
    }

    async fn check(&self, client: &Client) {
        let mut sums = BTreeMap::<i64, i64>::new();
        self.rows.values().for_each(|(g, n)| *sums.entry(*g).or_default() += n);
        let most = *sums.values().max().expect("rows");
        assert_eq!(rows::<(i64,)>(client, "FLUSH; SELECT * FROM top").await, [(most,)]);
        assert_eq!(sorted::<(i64, i64)>(client, "SELECT g, total FROM sums").await, Vec::from_iter(sums));
        assert_eq!(rows::<(i64, i64)>(client, "SELECT * FROM logged").await, [(2 * self.round, 2 * self.round)]);
    }
}

async fn with_views(client: &Client) -> Model {
    let mut model = Model::default();
    run(client, TABLES).await;
    model.write(client).await;
    run(client, &format!("CREATE {SUMS}; {OTHERS}")).await;
    model
}

#[tokio::test(flavor = "multi_thread")]
async fn views_of_views_follow_their_tables_through_a_pause_a_kill_and_a_join() {
    let mut peers = Peers::start(3, |builder| builder).await;
    let client = peers.grid(0).client().await.expect("connects");
    let (mut model, sums) = (with_views(&client).await, client.pipelines().get("view-sums"));
    model.check(&client).await;
    sums.pause().await.expect("pauses");
    model.write(&client).await;
    assert!(client.doctor().await.expect("runs").findings.iter().any(|finding| finding.kind == "journal_grows"));
    assert!(refusal(&client, "FLUSH top").await.contains("is paused"));
    for statement in ["FLUSH", "SELECT * FROM top"] {
        assert!(client.sql(statement).await.expect("runs").warnings()[0].contains("view-sums"), "{statement}");
    }
    peers.kill(2);
    model.write(&client).await;
    sums.resume().await.expect("resumes");
    peers.add(|builder| builder).await;
    for _ in 0..5 {
        model.check(&client).await;
        model.write(&client).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_savepoint_and_a_backup_continue_after_the_tables_have_changed() {
    let (dir, (grid, client)) = (tempfile::tempdir().expect("a directory"), one_peer(|builder| builder).await);
    let (mut model, path) = (with_views(&client).await, dir.path().display());
    let early = text(&client, &format!("CREATE SAVEPOINT FOR JOB 'view-sums' TO '{path}'")).await;
    let stop = format!("SET 'execution.checkpointing.savepoint-dir' = '{path}'; STOP JOB 'view-sums' WITH SAVEPOINT");
    let last = text(&client, &stop).await;
    model.write(&client).await;
    model.write(&client).await;
    let replace =
        |saved: &str| format!("SET 'execution.state-recovery.path' = '{}'; CREATE OR REPLACE {SUMS}", saved.trim());
    assert!(refusal(&client, &replace(&early)).await.contains("only from its savepoint"));
    run(&client, &replace(&last)).await;
    let later = text(&client, &stop).await;
    assert!(refusal(&client, &replace(&last)).await.contains("only from its savepoint"));
    run(&client, &replace(&later)).await;
    model.check(&client).await;

    // Each of these rows makes a group that lasts for a moment.
    let churn = async {
        for group in 1_000..i32::MAX {
            run(&client, &format!("INSERT INTO t VALUES (-1, {group}, 0)")).await;
        }
    };
    let (backup, backups) = (format!("{path}/backup"), client.backups());
    tokio::select! { saved = backups.create(&backup) => drop(saved.expect("saved")), () = churn => {} }
    grid.shutdown().await;
    let (grid, client) = one_peer(|builder| builder.partitions(3)).await;
    client.backups().restore(&backup).await.expect("restored");
    run(&client, "DELETE FROM t WHERE id = -1").await;
    model.write(&client).await;
    model.check(&client).await;
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dependencies_are_listed_and_guard_drop() {
    let (grid, client) = one_peer(|builder| builder).await;
    with_views(&client).await;
    run(&client, "CREATE TABLE copy LIKE t; SET 'pipeline.name' = 'copier'; INSERT INTO copy SELECT * FROM t").await;
    let all = async |table: &str| sorted::<(i64, i64, i64)>(&client, &format!("SELECT * FROM {table}")).await;
    assert_eq!(all("copy").await, all("t").await);
    let shown = client.pipelines().get("copier").info().await.expect("exists").arguments;
    assert_eq!(shown["statement"], "INSERT INTO `copy` SELECT * FROM t");
    let (listed, view) = (rows::<(String, String, String)>(&client, "SHOW DEPENDENCIES").await, "materialized view");
    assert_eq!(
        json!(listed),
        json!([["copier", "job", "t"], ["logged", view, "log"], ["sums", view, "t"], ["top", view, "sums"]])
    );
    for (statement, cause) in [
        ("DROP MATERIALIZED VIEW sums", "top depends on sums"),
        ("DROP TABLE t CASCADE", "STOP JOB 'copier'"),
        ("TRUNCATE log", "would keep its rows"),
        ("CREATE MATERIALIZED VIEW bad AS SELECT id, 1 / (n - n) AS x FROM t", "zero"),
    ] {
        let said = refusal(&client, statement).await;
        assert!(said.contains(cause), "{statement}: {said}");
    }
    assert_eq!(text(&client, "STOP JOB 'copier'; DROP TABLE t, log CASCADE; SHOW TABLES").await, "copy\n");
    assert_eq!(pipelines(&client).await, [""; 0]);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_of_a_map_follows_eviction_and_expiry() {
    let (grid, client) = one_peer(|builder| builder).await;
    let options = MapOptions { max_entries: 64, eviction: Eviction::Lru, ..MapOptions::default() };
    client
        .create_map_as(&MapSpec::new("cache", KeyCodec::Utf8, ValueCodec::I64).options(options))
        .await
        .expect("a map");
    client.put("cache", "first", Value::i64(1)).await.expect("written");
    run(&client, "CREATE MATERIALIZED VIEW v AS SELECT __value AS n FROM cache").await;
    for n in 0..200 {
        let (map, key, ttl_ms) = ("cache".into(), n.to_string().into(), (n == 199).then_some(100));
        let put = Op::Put { map, key, value: Value::i64(n), condition: Condition::Always, previous: false, ttl_ms };
        client.execute(put, CallOptions::default()).await.expect("written");
    }
    until("it expires", async || client.get("cache", "199").await.expect("read").is_none()).await;
    let kept: Vec<(i64,)> = sorted(&client, "FLUSH v; SELECT n FROM v").await;
    assert!((1..64).contains(&kept.len()));
    assert_eq!(kept, sorted(&client, "SELECT __value FROM cache").await);

    client.drop_map("cache").await.expect("dropped");
    let job = client.pipelines().get("view-v");
    until("the view fails", async || job.info().await.expect("exists").error.is_some()).await;
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writers_wait_at_the_limit_of_the_backlog_and_the_journal_is_freed() {
    let (grid, client) = one_peer(|builder| builder.partitions(16)).await;
    client.create_map("big", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("a map");
    run(&client, "CREATE MATERIALIZED VIEW v AS SELECT COUNT(*) AS n FROM big").await;
    client.pipelines().get("view-v").pause().await.expect("pauses");
    let put = |seconds| {
        let (map, key, value) = ("big".into(), "k".into(), Value::utf8("x".repeat(500 << 10)));
        let options = CallOptions { deadline: Some(Duration::from_secs(seconds)), ..CallOptions::default() };
        client
            .execute(Op::Put { map, key, value, condition: Condition::Always, previous: false, ttl_ms: None }, options)
    };
    // 64 MiB, and what the pipeline may have taken while it paused.
    for _ in 0..131 {
        put(60).await.expect("written");
    }
    let mut further = 0;
    while put(2).await.is_ok() {
        further += 1;
        assert!(further < 20, "the backlog has no limit");
    }
    run(&client, "DROP MATERIALIZED VIEW v").await;
    put(60).await.expect("written");
    let stored = async || rows::<(i64,)>(&client, "SELECT SUM(byte_count) FROM system.partitions").await[0].0;
    until("the journal is deleted", async || stored().await < 2 << 20).await;
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_has_one_watermark_that_waits_for_its_scan() {
    let (grid, client) = one_peer(|builder| builder).await;
    let quiet = "WITH ('scan.watermark.clock-lag' = '1 s')";
    for (name, key, options) in [("keyed", "PRIMARY KEY", ""), ("appended", "", ""), ("quiet", "", quiet)] {
        let values = Vec::from_iter((0..30).map(|n| format!("({n}, '2025-01-01 00:00:{n:02}')"))).join(", ");
        let script = format!(
            "CREATE TABLE {name} (n INT {key}, ts TIMESTAMP(3), WATERMARK FOR ts AS ts) {options};
             INSERT INTO {name} VALUES {values};
             CREATE MATERIALIZED VIEW {name}_v AS SELECT window_start, SUM(n) AS total
             FROM TUMBLE(TABLE {name}, DESCRIPTOR(ts), INTERVAL '10' SECOND) GROUP BY window_start, window_end"
        );
        run(&client, &script).await;
        let totals = async || sorted::<(i64,)>(&client, &format!("SELECT total FROM {name}_v")).await;
        if options.is_empty() {
            assert_eq!(totals().await, [(45,), (145,)], "{name}");
            run(&client, &format!("INSERT INTO {name} VALUES (40, '2025-01-01 00:00:40'); FLUSH")).await;
        } else {
            until("the clock closes the last window", async || totals().await.len() == 3).await;
        }
        assert_eq!(totals().await, [(45,), (145,), (245,)], "{name}");
    }
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_enter_and_leave_a_view_as_time_passes() {
    let (grid, client) = one_peer(|builder| builder).await;
    let script = "CREATE TABLE pay (n INT PRIMARY KEY, ts TIMESTAMP);
        CREATE MATERIALIZED VIEW v AS SELECT SUM(n) FILTER (WHERE ts > NOW() - INTERVAL '1' HOUR) AS in_hour, SUM(n) AS in_day
        FROM pay WHERE ts BETWEEN NOW() - INTERVAL '1' DAY AND NOW();
        INSERT INTO pay VALUES (1, NOW()), (2, NOW() - INTERVAL '3598' SECOND), (4, NOW() - INTERVAL '86398' SECOND),
            (8, NOW() + INTERVAL '2' SECOND), (16, NULL), (32, NOW() + INTERVAL '1' DAY), (64, '2020-01-01'); FLUSH";
    run(&client, script).await;
    until("the deadlines pass", async || rows::<(i64, i64)>(&client, "SELECT * FROM v").await == [(9, 11)]).await;
    let change =
        "DELETE FROM pay WHERE n IN (2, 4, 32); UPDATE pay SET ts = NOW() WHERE n = 64; FLUSH; SELECT * FROM v";
    assert_eq!(rows::<(i64, i64)>(&client, change).await, [(73, 73)]);
    let by_date = "CREATE TABLE log (d DATE); CREATE MATERIALIZED VIEW w AS SELECT * FROM log WHERE d = CURRENT_DATE";
    assert!(refusal(&client, by_date).await.contains("would not change with NOW()"));
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_waits_for_rows_stamped_by_a_clock_that_is_ahead() {
    // Only the first peer's, and by less than the grid corrects.
    let lead_ms = std::cell::Cell::new(800);
    let peers = Peers::start(3, |builder| {
        let ports = Ports::with_backend(keystead::config::Backend::Sled, None);
        let clock = Arc::new(Ahead(Arc::new(lead_ms.take().into()), ports.clock.clone()));
        builder.ports(Ports { clock, ..ports })
    })
    .await;
    let client = peers.grid(0).client().await.expect("connects");
    let script = "CREATE TABLE t (n INT PRIMARY KEY, ts TIMESTAMP);
        CREATE MATERIALIZED VIEW v AS SELECT COUNT(*) AS n FROM t WHERE ts <= NOW()";
    run(&client, script).await;
    for round in 1..=3 {
        let values = Vec::from_iter((0..40).map(|n| format!("({}, NOW())", 40 * round + n))).join(", ");
        let script = format!("INSERT INTO t VALUES {values}; FLUSH; SELECT * FROM v");
        assert_eq!(rows::<(i64,)>(&client, &script).await, [(40 * round,)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_is_replaced_without_a_gap_through_a_kill() {
    let mut peers = Peers::start(3, |builder| builder).await;
    let client = peers.grid(0).client().await.expect("connects");
    let (mut model, is_done) = (with_views(&client).await, std::cell::Cell::new(false));
    let reads = async {
        while !is_done.get() {
            model.write(&client).await;
            model.check(&client).await;
        }
    };
    let replace = |added: &str| format!("CREATE OR REPLACE {}", SUMS.replace(" FROM", &format!(", {added} FROM")));
    let changes = async {
        run(&client, &replace("COUNT(*) AS entries")).await;
        let second = replace("COUNT(*) AS entries, MIN(n) AS least");
        let kill = async {
            until("a standby runs", async || pipelines(&client).await.len() == 4).await;
            peers.kill(2);
        };
        tokio::join!(run(&client, &second), kill);
        is_done.set(true);
    };
    tokio::join!(reads, changes);
    assert_eq!(
        rows::<(usize,)>(&client, "SELECT SUM(entries) FROM sums WHERE least >= 0").await,
        [(model.rows.len(),)]
    );
    assert_eq!(pipelines(&client).await, ["view-logged", "view-sums", "view-top"]);
    assert_eq!(client.maps().await.expect("listed").len(), 5);
}
