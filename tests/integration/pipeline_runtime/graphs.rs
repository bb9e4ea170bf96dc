//! Iterations on a grid: supersteps through faults and backpressure, maps as bounded input, and `keystead graph`.

use super::peers::{Peers, report_until, stage};
use crate::common::{TIMEOUT, until};
use keystead::client::{Client, RunningPipeline};
use keystead::clock::timeout;
use keystead::graph::{Iterate, Iteration, Limit, Superstep};
use keystead::stream::{ErrorPolicy, Generator, Pipeline, PipelineReport, Restore, Result, Subscription};
use keystead::types::{KeyCodec, ValueCodec};
use keystead::{Grid, GridBuilder};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};

const KEYS: u64 = 40;
/// Lets the test decide when the relay ends.
static LAST_SUPERSTEP: AtomicU32 = AtomicU32::new(u32::MAX);
static HAS_STARTED_OVER: AtomicBool = AtomicBool::new(false);
static LATEST_SUPERSTEP: AtomicU32 = AtomicU32::new(0);

/// Every key sends the superstep's number to two others, with ballast. A state counts supersteps without a flaw.
struct Relay {
    ballast: usize,
    supersteps: Option<u32>,
}

impl Iteration<u64> for Relay {
    type State = u32;
    type Message = (u32, String);
    type Total = u64;

    fn step(
        &self,
        state: &mut Option<u32>,
        messages: Vec<(u32, String)>,
        cx: &mut Superstep<u64, (u32, String), u64>,
    ) -> Result<()> {
        let (number, key) = (cx.number(), *cx.key());
        let numbers = Vec::from_iter(messages.iter().map(|(number, _)| number + 1));
        assert_eq!(*state, Some(number));
        assert!(number == 0 || numbers == [number; 2] && *cx.total() % 1_000 == KEYS, "{numbers:?} and {}", cx.total());
        if self.supersteps.is_none() && number + 2 < LATEST_SUPERSTEP.fetch_max(number, Relaxed) {
            HAS_STARTED_OVER.store(true, Relaxed);
        }
        [1, 17].iter().for_each(|step| cx.send(&((key + step) % KEYS), (number, "x".repeat(self.ballast))));
        cx.add(1 + 1_000 * u64::from(number + 1 >= self.supersteps.unwrap_or(LAST_SUPERSTEP.load(Relaxed))));
        *state = Some(number + 1);
        Ok(())
    }

    fn has_converged(&self, total: &u64) -> bool {
        *total >= 1_000
    }
}

fn relay(p: &Pipeline, (ballast, supersteps): (usize, Option<u32>)) {
    let states = match supersteps {
        Some(_) => p.source("keys", Generator::new(Some(KEYS), |key| (key, 0))).into(),
        None => p.entries::<u64, u32>("keys", "keys"),
    };
    states
        .iterate("relay", Limit::FailAfter(100_000).blocks(12), Relay { ballast, supersteps })
        .sink("out", Subscription::new());
}

/// Its results grow behind the stage, so that a block has many more bytes of them than a step takes.
fn padded(p: &Pipeline, (keys, bytes): (u64, usize)) {
    let states = p.on_error(ErrorPolicy::DeadLetter).source("keys", Generator::new(Some(keys), |key| (key, 0)));
    let results = states.iterate("relay", Limit::StopAfter(0).blocks(1), Relay { ballast: 0, supersteps: None });
    results.flat_map(move |(key, _)| vec![(key, "x".repeat(bytes / 4)); 4]).sink("out", Subscription::new());
}

/// Its subscription fills up, so that the scan stops halfway until it is read.
fn copy(p: &Pipeline, (): ()) {
    p.entries::<String, String>("entries", "wide").sink("out", Subscription::new());
}

fn register(builder: GridBuilder) -> GridBuilder {
    builder.partitions(2).pipeline("relay", relay).pipeline("padded", padded).pipeline("copy", copy)
}

fn supersteps(report: &PipelineReport) -> u64 {
    stage(report, "relay").counters.get("supersteps").copied().unwrap_or(0)
}

async fn advances(pipeline: &RunningPipeline) {
    let before = supersteps(&report_until(pipeline, "a report", |_| true).await);
    let report =
        report_until(pipeline, "supersteps", |it| supersteps(it) > before + 3 || it.info.error.is_some()).await;
    assert_eq!((&report.info.error, stage(&report, "relay").watermark), (&None, None));
}

async fn outputs<T: serde::de::DeserializeOwned + Ord>(pipeline: &RunningPipeline) -> Vec<T> {
    let (mut subscriber, mut all) = (pipeline.subscribe::<T>("out"), Vec::new());
    let read = async {
        while let Some(batch) = subscriber.next_batch().await? {
            all.extend(batch);
            subscriber.acknowledge().await?;
        }
        Ok(())
    };
    timeout(TIMEOUT, futures::future::try_join(read, pipeline.wait())).await.expect("ends").expect("finishes");
    all.sort();
    all
}

async fn assert_relayed(pipeline: &RunningPipeline) {
    let states = outputs::<(u64, u64)>(pipeline).await;
    let report = report_until(pipeline, "a report", |_| true).await;
    assert_eq!(states, Vec::from_iter((0..KEYS).map(|key| (key, supersteps(&report)))));
    assert_eq!(stage(&report, "relay").state_bytes, 0);
}

async fn split_to(client: &Client, count: u32) {
    client.set_partitions(count).await.unwrap();
    until("the split", async || client.partitioning().await.is_ok_and(|it| it.is_settled() && it.count == count)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supersteps_continue_through_a_kill_a_join_splits_and_a_restore() {
    let (mut peers, store) = (Peers::start(3, register).await, tempfile::tempdir().unwrap());
    let client = peers.client().await;
    let keys = peers.grid(0).map::<u64, u32>("keys").await.unwrap();
    for key in 0..KEYS {
        keys.put(&key, &0).await.unwrap();
    }
    let pipeline = client.pipelines().launch("relay", &(2_000, None::<u32>)).await.unwrap();
    advances(&pipeline).await;
    drop((keys, client.drop_map("keys").await.unwrap()));
    peers.kill((0..3).find(|at| peers.leads(*at) > 0).unwrap());
    peers.add(register).await;
    advances(&pipeline).await;
    for count in [4, 12] {
        split_to(&client, count).await;
        advances(&pipeline).await;
    }
    let savepoint = pipeline.savepoint(store.path().to_str()).await.unwrap();
    LAST_SUPERSTEP.store(0, Relaxed);
    assert_relayed(&pipeline).await;
    assert!(!HAS_STARTED_OVER.load(Relaxed));
    drop(peers);

    LAST_SUPERSTEP.store(u32::MAX, Relaxed);
    let other = Peers::start(1, |builder| register(builder).partitions(5)).await;
    let restored = other.client().await.pipelines().restore(&Restore::from_savepoint(&savepoint.url)).await.unwrap();
    advances(&restored).await;
    LAST_SUPERSTEP.store(0, Relaxed);
    assert_relayed(&restored).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shards_whose_windows_are_full_still_take_each_others_messages() {
    let peers = Peers::start(1, register).await;
    assert_relayed(&peers.client().await.pipelines().launch("relay", &(200_000, Some(3))).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supersteps_go_on_at_the_memory_limit() {
    let grid = register(Grid::builder().listen("127.0.0.1:0").memory().memory_limit(16 << 20)).start().await.unwrap();
    grid.wait_ready(TIMEOUT).await.unwrap();
    assert_relayed(&grid.launch("relay", &(200_000, Some(3))).await.unwrap()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn results_that_grow_behind_the_stage_all_arrive() {
    let peers = Peers::start(1, register).await;
    for (keys, bytes) in [(5_000, 2_000), (2, 3_000_000)] {
        let pipeline = peers.client().await.pipelines().launch("padded", &(keys, bytes)).await.unwrap();
        assert_eq!(outputs::<(u64, String)>(&pipeline).await.len(), 4 * keys);
        pipeline.cancel().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_maps_entries_are_read_once_across_a_split_and_a_restore() {
    let (peers, store) = (Peers::start(1, register).await, tempfile::tempdir().unwrap());
    let (client, keys) =
        (peers.client().await, Vec::from_iter((0..1_000).map(|key| format!("{{{}}}{key:04}", key % 50))));
    client.create_map("wide", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.unwrap();
    let fill = async |letter: &str| {
        let value = keystead::types::Value::utf8(letter.repeat(16 << 10));
        for keys in keys.chunks(50) {
            futures::future::try_join_all(keys.iter().map(|key| client.put("wide", key.clone(), value.clone())))
                .await
                .unwrap();
        }
    };
    fill("a").await;
    let pipeline = client.pipelines().launch("copy", &()).await.unwrap();
    report_until(&pipeline, "backpressure", |report| stage(report, "entries").backpressure >= 1.0).await;
    fill("b").await;
    let savepoint = pipeline.savepoint(store.path().to_str()).await.unwrap();
    client.set_partitions(4).await.unwrap();
    let restored = client.pipelines().restore(&Restore::from_savepoint(&savepoint.url).name("again")).await.unwrap();
    let mut expected = keys.clone();
    expected.sort();
    for pipeline in [pipeline, restored] {
        let (found, values): (Vec<String>, Vec<String>) =
            outputs::<(String, String)>(&pipeline).await.into_iter().unzip();
        assert_eq!(found, expected);
        assert!(['a', 'b'].iter().all(|letter| values.iter().any(|value| value.starts_with(*letter))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_prints_or_stores_a_result_and_leaves_no_job() {
    let (peers, dir) = (Peers::start(1, register).await, tempfile::tempdir().unwrap());
    let (client, path) = (peers.client().await, dir.path());
    std::fs::write(path.join("e.csv"), "from,to\na,\"b\t\u{1b}\"\n7,a\n7,\n").unwrap();
    let graph = async |arguments: &str| {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_keystead"));
        command.arg("graph").args(arguments.split(' ')).args(["--endpoint", peers.grid(0).address()]);
        let output = command.current_dir(path).stdin(Stdio::null()).output().await.expect("starts");
        let mut lines = Vec::from_iter(String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned));
        lines.sort();
        assert_eq!(client.pipelines().list().await.unwrap().len(), 0);
        if output.status.success() { Ok(lines) } else { Err(String::from_utf8(output.stderr).unwrap()) }
    };
    let file = "--file e.csv --source from --target to";
    let printed = graph(&format!("shortest-paths {file} --start 7")).await.unwrap();
    assert_eq!(printed, ["7\t0.0\t", "a\t1.0\t7", "b\\t\\u{1b}\t2.0\ta", "vertex\tdistance\tprevious"]);

    let store = format!("connected-components {file} --into parts --json");
    let summary: serde_json::Value = serde_json::from_str(&graph(&store).await.unwrap()[0]).unwrap();
    assert_eq!(["vertices", "edges", "skipped"].map(|name| summary[name].as_u64()), [Some(3), Some(2), Some(1)]);
    assert!(graph(&store).await.unwrap_err().contains("already"));
    let input = serde_json::json!({ "files": { "path": path.join("e.csv") } });
    let left = serde_json::json!({ "algorithm": "degrees", "input": input, "options": { "source": "from", "target": "to" }, "into": "gone" });
    client.pipelines().launch_as("graph-gone", "graph-algorithm", &left).await.unwrap().wait().await.unwrap();
    client.drop_map("gone").await.unwrap();
    graph(&format!("degrees {file} --into gone")).await.unwrap();
    client.drop_map("gone").await.expect("the command has written it again");
    let degrees = graph("degrees --map parts --source vertex --target component --json").await.unwrap();
    assert_eq!(degrees[0], r#"{"vertex":"7","out_degree":1,"in_degree":3}"#);

    assert!(graph("degrees --map parts").await.unwrap_err().contains("no column \"source\""));
    assert!(graph("degrees --file e.csv --into failed").await.unwrap_err().contains("--source"));
    assert_eq!(Vec::from_iter(client.maps().await.unwrap().into_iter().map(|map| map.name)), ["parts"]);
}
