//! The maps and tasks of an embedded peer bypass gRPC and keep the guarantees of a network client.

use crate::common::{TIMEOUT, start_peer, start_three, until};
use futures::future::{join, join_all};
use keystead::client::{CallOptions, Codec, Msgpack, TypedOptions};
use keystead::clock;
use keystead::compute::{TaskContext, TaskError};
use keystead::config::NodeConfig;
use keystead::error::Code;
use keystead::types::{AckLevel, Condition, Op, Value};
use keystead::{Grid, GridBuilder};
use keystead_node::GridService;
use std::time::Duration;

/// Adds to the number under the task's key and returns the sum.
fn add(context: &mut TaskContext<'_>, amount: u64) -> Result<u64, TaskError> {
    let key = context.key().to_vec();
    let sum = context.get::<u64>("numbers", &key)?.unwrap_or(0) + amount;
    context.put("numbers", &key, &sum)?;
    Ok(sum)
}

async fn start_alone(builder: GridBuilder) -> Grid {
    let grid = builder.listen("127.0.0.1:0").partitions(2).memory().task("add", add).start().await.expect("starts");
    grid.wait_ready(TIMEOUT).await.expect("serves");
    grid
}

fn metric(grid: &Grid, name: &str) -> u64 {
    let text = grid.node().metrics();
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.expect("the metric exists")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_calls_use_no_grpc_stream_and_gets_skip_the_executor() {
    let mut config = NodeConfig::default();
    config.limits.max_streams = 1;
    let grid = start_alone(Grid::builder().config(config)).await;
    let numbers = grid.map::<str, u64>("numbers").await.expect("opens");
    let remote = grid.client().await.expect("connects");
    assert_eq!(remote.get("numbers", "a").await.expect("takes the only stream"), None);

    numbers.put("a", &1).await.expect("puts");
    assert_eq!(grid.submit::<u64, u64>("add", "a", &2).await.expect("runs"), 3);
    let (rounds, commands) = (metric(&grid, "keystead_read_rounds_total"), metric(&grid, "keystead_commands_total"));
    for _ in 0..500 {
        assert_eq!(numbers.get("a").await.expect("gets"), Some(3));
    }
    assert!(metric(&grid, "keystead_read_rounds_total") - rounds < 50, "the executor starts a round for each get");
    assert!(metric(&grid, "keystead_commands_total") - commands >= 500, "direct gets are counted");
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_get_sees_the_writes_that_began_before_it() {
    let grid = start_alone(Grid::builder()).await;
    let numbers = grid.map::<str, u64>("numbers").await.expect("opens");
    for round in 0..20_u64 {
        let values: Vec<u64> = (0..10).map(|at| round * 10 + at).collect();
        let (puts, got) = join(join_all(values.iter().map(|value| numbers.put("a", value))), numbers.get("a")).await;
        let revisions: Vec<u64> = puts.into_iter().map(|put| put.expect("puts")).collect();
        assert!(revisions.is_sorted(), "writes take effect in the order of their calls");
        assert_eq!(got.expect("gets"), values.last().copied());
    }
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_get_sees_a_write_that_was_acknowledged_before_it_was_applied() {
    let grid = start_alone(Grid::builder()).await;
    let numbers = grid.map::<str, u64>("numbers").await.expect("opens");
    let other = grid.client().await.expect("connects");
    for number in 0..200_u64 {
        let data = <Msgpack as Codec<u64>>::encode(&number).expect("encodes");
        let value = Value { codec: <Msgpack as Codec<u64>>::CODEC, schema: 0, data };
        let (map, condition) = ("numbers".to_owned(), Condition::Always);
        let put = Op::Put { map, key: "a".into(), value, condition, previous: false, ttl_ms: None };
        other.execute(put, CallOptions { ack: AckLevel::Accepted, ..CallOptions::default() }).await.expect("puts");
        assert_eq!(numbers.get("a").await.expect("gets"), Some(number));
    }
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_expiry_and_dropped_maps_apply_to_local_calls() {
    let mut config = NodeConfig::default();
    (config.limits.max_key_bytes, config.limits.max_value_bytes) = (16, 64);
    let grid = start_alone(Grid::builder().config(config)).await;
    let texts = grid.map_with::<str, String, Msgpack>("texts", TypedOptions::default()).await.expect("opens");
    assert_eq!(texts.get(&"k".repeat(17)).await.expect_err("a long key").code, Code::TooLarge);
    assert_eq!(texts.put("k", &"v".repeat(65)).await.expect_err("a long value").code, Code::TooLarge);

    texts.put_with_ttl("brief", &"v".to_owned(), Duration::from_millis(20)).await.expect("puts");
    clock::sleep(Duration::from_millis(30)).await;
    assert_eq!(texts.get("brief").await.expect("gets"), None);

    grid.node().drop_map("texts", None).await.expect("drops");
    assert_eq!(texts.get("k").await.expect_err("the map is gone").code, Code::NoSuchMap);
    grid.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_map_outlives_its_peer_and_applies_each_write_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = start_three(dir.path(), 6).await;
    let own = peers.remove(0);
    let numbers = own.map::<u64, u64>("numbers").await.expect("opens");
    let stopped = std::cell::Cell::new(false);
    // A conditional write that ran twice would report that it was refused.
    let count = async |key: u64| {
        let (mut revision, mut last) = (numbers.put(&key, &0).await.expect("puts"), 0);
        while !stopped.get() || last < 10 {
            last += 1;
            assert!(numbers.compare_and_set(&key, revision, &last).await.expect("writes"), "key {key}, write {last}");
            let entry = numbers.entry(&key).await.expect("gets").expect("exists");
            assert_eq!(entry.value, last);
            revision = entry.revision;
        }
    };
    let stop = async {
        until("a few writes", async || numbers.get(&0).await.expect("gets") > Some(3)).await;
        own.shutdown().await;
        stopped.set(true);
    };
    join(join_all((0..24).map(count)), stop).await;

    // The handle does not keep the data directory locked.
    let again = start_peer(&seeds, 0, dir.path(), 6).await;
    again.wait_ready(TIMEOUT).await.expect("serves");
    for key in 0..24 {
        assert!(numbers.get(&key).await.expect("gets") >= Some(10));
    }
    join_all(peers.into_iter().chain([again]).map(Grid::shutdown)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_quorum_stops_answering_gets() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_, mut peers) = start_three(dir.path(), 1).await;
    let group = keystead::types::PartitionId(0).group();
    let leader = peers.iter().position(|peer| peer.node().leads(group).is_some()).expect("a leader");
    let own = peers.remove(leader);
    let numbers = own.map::<str, u64>("numbers").await.expect("opens");
    numbers.put("a", &1).await.expect("puts");
    assert_eq!(numbers.get("a").await.expect("gets"), Some(1));
    join_all(peers.into_iter().map(Grid::shutdown)).await;
    let is_unanswered = async || !matches!(clock::timeout(Duration::from_secs(1), numbers.get("a")).await, Ok(Ok(_)));
    until("the end of the lease", is_unanswered).await;
    own.shutdown().await;
}
