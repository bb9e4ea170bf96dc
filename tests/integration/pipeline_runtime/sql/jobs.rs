//! SQL jobs and streaming queries: failover, their lifetime, and embedders' functions.

use super::{TICKS, numbers, one_peer, pipelines, refusal, rows, run, sorted, text};
use crate::common::until;
use crate::pipeline_runtime::peers::Peers;
use keystead::error::Code;
use keystead::grid::sql::{AggregateFunction, SqlType, Value};
use keystead::stream::{self, PipelineState};
use serde_json::json;

const EVENTS: i64 = 3_000;
const USERS: i64 = 7;

fn amount(id: i64) -> i64 {
    id * id % 101
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_a_top_n_and_a_pattern_survive_a_kill_and_a_join() {
    let mut peers = Peers::start(3, |builder| builder).await;
    let client = peers.client().await;
    let script = format!(
        "CREATE TABLE events (id BIGINT, who AS MOD(id, {USERS}), amount AS MOD(id * id, 101),
           ts AS TO_TIMESTAMP_LTZ(id * 1000, 3), WATERMARK FOR ts AS ts - INTERVAL '1' SECOND)
         WITH ('connector' = 'datagen', 'rows-per-second' = '200',
           'fields.id.kind' = 'sequence', 'fields.id.start' = '1', 'fields.id.end' = '{EVENTS}');
         CREATE MATERIALIZED VIEW joined AS
           SELECT a.id AS id, b.amount AS amount FROM events a LEFT JOIN events b ON a.id * 2 = b.id;
         CREATE MATERIALIZED VIEW best AS SELECT who, id, place FROM (
           SELECT who, id, ROW_NUMBER() OVER (PARTITION BY who ORDER BY amount DESC, id DESC) AS place FROM events)
           WHERE place <= 3;
         CREATE MATERIALIZED VIEW jumps AS SELECT low_id, high_id FROM events MATCH_RECOGNIZE (
           PARTITION BY who ORDER BY ts MEASURES low.id AS low_id, high.id AS high_id AFTER MATCH SKIP PAST LAST ROW
           PATTERN (low high) DEFINE low AS low.amount < 30, high AS high.amount > 60)"
    );
    run(&client, &script).await;
    until("the first matches", async || rows::<(i64,)>(&client, "SELECT COUNT(*) FROM jumps").await[0].0 > 0).await;
    peers.kill(1);
    peers.add(|builder| builder).await;
    let jobs = client.pipelines().list().await.expect("listed");
    assert!(jobs.len() == 3 && jobs.iter().all(|job| job.state == PipelineState::Running), "{jobs:?}");
    until("the new peer leads", async || peers.leads(3) > 0).await;
    for job in jobs {
        client.pipelines().get(&job.name).wait().await.expect("finishes");
    }

    let joined: Vec<_> = (1..=EVENTS).map(|id| (id, (id * 2 <= EVENTS).then(|| amount(id * 2)))).collect();
    assert_eq!(sorted::<(i64, Option<i64>)>(&client, "SELECT * FROM joined").await, joined);
    let best = (0..USERS).flat_map(|who| {
        let mut ids: Vec<i64> = (1..=EVENTS).filter(|id| id % USERS == who).collect();
        ids.sort_by_key(|id| (-amount(*id), -id));
        ids.into_iter().zip(1..=3).map(move |(id, place)| (who, place, id))
    });
    assert_eq!(sorted::<(i64, i64, i64)>(&client, "SELECT who, place, id FROM best").await, best.collect::<Vec<_>>());
    let jumps =
        (1..=EVENTS - USERS).map(|id| (id, id + USERS)).filter(|(low, high)| amount(*low) < 30 && amount(*high) > 60);
    assert_eq!(sorted::<(i64, i64)>(&client, "SELECT * FROM jumps").await, jumps.collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_streaming_query_ends_with_its_client_or_its_peer() {
    let mut peers = Peers::start(3, |builder| builder).await;
    let client = peers.client().await;
    run(&client, TICKS).await;
    let open = async || {
        let mut result = client.sql("SELECT COUNT(*) FROM ticks").await.expect("starts");
        assert!(result.is_updating() && !result.is_bounded());
        assert!(result.next_rows().await.expect("rows").is_some());
        assert_eq!(pipelines(&client).await.len(), 1);
        result
    };
    drop(open().await);
    until("the dropped query is cancelled", async || pipelines(&client).await.is_empty()).await;

    let mut result = open().await;
    let owner = client.pipelines().list().await.expect("listed")[0].arguments["owner"].clone();
    peers.kill((0..3).find(|at| owner == peers.grid(*at).node().id().to_string()).expect("a peer owns it"));
    let error = loop {
        if let Err(error) = result.next_rows().await {
            break error;
        }
    };
    assert_eq!(error.code, Code::OutcomeUnknown, "{error}");
    until("the orphan is cancelled", async || client.pipelines().list().await.is_ok_and(|all| all.is_empty())).await;
    assert_eq!(rows::<(i32,)>(&client, "SELECT 1").await, [(1,)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_that_has_written_is_not_called_refused_when_its_peer_stops() {
    let (grid, client) = one_peer(|builder| builder).await;
    run(&client, &format!("{TICKS} CREATE TABLE t (id INT PRIMARY KEY)")).await;
    let mut result = client.sql("INSERT INTO t VALUES (1); SELECT COUNT(*) FROM ticks").await.expect("starts");
    assert!(result.next_rows().await.expect("rows").is_some());
    let read_to_error = async {
        loop {
            if let Err(error) = result.next_rows().await {
                return error;
            }
        }
    };
    let (error, ()) = tokio::join!(read_to_error, grid.node().shutdown());
    // The peer says so itself. The client's error for a broken connection has the same code.
    assert!(error.code == Code::OutcomeUnknown && error.what.contains("shutting down"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_insert_is_a_named_job_until_it_is_stopped() {
    let (grid, client) = one_peer(|builder| builder).await;
    let script = "CREATE TABLE latest (n INT PRIMARY KEY NOT ENFORCED) WITH ('connector' = 'keystead');
        SET 'pipeline.name' = 'copy ticks'; INSERT INTO latest SELECT n FROM ticks";
    let launched = grid.sql(&format!("{TICKS} {script}")).await.expect("launched");
    assert_eq!((launched.tag(), launched.job()), ("INSERT", Some("copy-ticks")));
    drop(launched);
    until("rows arrive", async || rows::<(i64,)>(&client, "SELECT COUNT(*) FROM latest").await[0].0 > 5).await;
    let jobs: Vec<serde_json::Value> = rows(&client, "SHOW JOBS").await;
    assert_eq!((jobs.len(), &jobs[0]["job name"], &jobs[0]["status"]), (1, &json!("copy-ticks"), &json!("RUNNING")));
    let shown = client.pipelines().get("copy-ticks").show().await.expect("shown").info.arguments;
    let expected = json!({
        "reads": ["ticks"], "writes": ["latest"], "secret_plan": "******", "secret_fingerprint": "******",
        "statement": "INSERT INTO `latest` SELECT n FROM ticks",
    });
    assert_eq!(shown, expected);
    assert!(refusal(&client, "STOP JOB 'copy-tick'").await.contains("did you mean 'copy-ticks'"));
    run(&client, "STOP JOB 'copy-ticks'").await;
    assert_eq!(rows::<(i32,)>(&client, "SELECT n FROM ticks LIMIT 3").await.len(), 3);
    assert!(refusal(&client, "SELECT * FROM ticks").await.contains("never ends"));
    assert!(refusal(&client, &format!("{} SELECT 1 / (id - 3) FROM numbers", numbers(5))).await.contains("zero"));
    until("no pipeline is left", async || pipelines(&client).await.is_empty()).await;
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_continues_from_the_savepoint_that_stopped_it() {
    let ((grid, client), dir) = (one_peer(|builder| builder).await, tempfile::tempdir().expect("a directory"));
    let tables = "CREATE TABLE total (one INT PRIMARY KEY NOT ENFORCED, n BIGINT) WITH ('connector' = 'keystead');";
    let insert = "SET 'pipeline.name' = 'counting'; INSERT INTO total SELECT 1, COUNT(*) FROM ticks";
    run(&client, &format!("{TICKS} {tables} {insert}")).await;
    let count = async || rows::<(i64,)>(&client, "SELECT n FROM total").await.first().map(|row| row.0);
    until("some are counted", async || count().await > Some(60)).await;
    let directory = dir.path().display();
    let running = text(&client, &format!("CREATE SAVEPOINT FOR JOB 'counting' TO '{directory}'")).await;
    let stop = format!("SET 'state.savepoints.dir' = '{directory}'; STOP JOB 'counting' WITH SAVEPOINT");
    let stopped = text(&client, &stop).await;
    assert!(stopped != running && pipelines(&client).await.is_empty(), "{stopped}");

    let before = count().await;
    run(&client, &format!("SET 'execution.state-recovery.path' = '{}'; {insert}", stopped.trim_end())).await;
    until("the count changes", async || count().await != before).await;
    assert!(count().await > before, "it started again");
    grid.shutdown().await;
}

struct Product;

impl AggregateFunction for Product {
    fn initial(&self) -> Value {
        Value::Int(1)
    }

    fn add(&self, state: &mut Value, arguments: &[Value]) -> stream::Result<()> {
        self.merge(state, &arguments[0])
    }

    fn merge(&self, state: &mut Value, other: &Value) -> stream::Result<()> {
        *state = Value::Int(state.as_int().unwrap_or(1) * other.as_int().unwrap_or(1));
        Ok(())
    }

    fn result(&self, state: &Value) -> stream::Result<Value> {
        Ok(state.clone())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn embedders_functions_work_in_streaming_and_batch_queries() {
    let twice = |values: &[Value]| Ok(values[0].as_int().map_or(Value::Null, |number| Value::Int(number * 2)));
    let (grid, client) = one_peer(|builder| {
        let builder = builder.sql_function("twice", &[SqlType::BigInt], SqlType::BigInt, twice);
        builder.sql_aggregate("product", &[SqlType::BigInt], SqlType::BigInt, Product)
    })
    .await;
    let copy = "SET 'table.dml-sync' = 'true'; CREATE MATERIALIZED VIEW stored AS SELECT id FROM numbers";
    run(&client, &(numbers(4) + copy)).await;
    for table in ["numbers", "stored"] {
        let query = format!("SELECT product(twice(id)) FROM {table} WHERE twice(id) > 2");
        assert_eq!(rows::<(i64,)>(&client, &query).await, [(4 * 6 * 8,)]);
    }
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_committed_directory_has_each_row_once_through_a_kill() {
    let (mut peers, directory) = (Peers::start(3, |builder| builder).await, tempfile::tempdir().expect("a directory"));
    let (client, path) = (peers.client().await, directory.path().display());
    let script = format!(
        "CREATE TABLE events (id INT, ts AS TO_TIMESTAMP_LTZ(id * 864, 0), WATERMARK FOR ts AS ts)
         WITH ('connector' = 'datagen', 'rows-per-second' = '100',
           'fields.id.kind' = 'sequence', 'fields.id.start' = '0', 'fields.id.end' = '399');
         SET 'pipeline.name' = 'write';
         CREATE TABLE days PARTITIONED BY (d, k) WITH ('connector' = 'filesystem', 'path' = '{path}', 'format' = 'csv',
           'auto-compaction' = 'true', 'sink.partition-commit.policy.kind' = 'success-file',
           'sink.partition-commit.trigger' = 'partition-time', 'sink.partition-commit.delay' = '2 d')
         AS SELECT id, DATE_FORMAT(ts, 'yyyy-MM-dd') AS d, MOD(id, 5) AS k FROM events"
    );
    run(&client, &script).await;
    until("the first parts", async || directory.path().join("d=1970-01-01").exists()).await;
    peers.kill(1);
    for (day, k) in (0..4).flat_map(|day| (0..5).map(move |k| (day, k))) {
        let folder = directory.path().join(format!("d=1970-01-0{}/k={k}", day + 1));
        until("the commit", async || folder.join("_SUCCESS").exists()).await;
        let files = folder.read_dir().expect("listed").map(|it| it.expect("an entry").path());
        let files = files.filter(|it| it.extension().is_some_and(|it| it == "csv"));
        let lines: String = files.map(|it| std::fs::read_to_string(it).expect("read")).collect();
        let mut ids = Vec::from_iter(lines.lines().map(|id| id.parse::<i32>().expect("a number")));
        ids.sort_unstable();
        assert_eq!(ids, Vec::from_iter((day * 100 + k..day * 100 + 100).step_by(5)));
    }
    client.pipelines().get("write").wait().await.expect("finishes");
    assert_eq!(rows::<(i64,)>(&client, "SELECT COUNT(*) FROM days").await, [(400,)]);
}
