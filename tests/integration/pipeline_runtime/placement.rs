//! Instances move with their partitions, and partitions are led by peers whose code fits the pipeline.

use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::{PARTITIONS, Peers, report_until, stage};
use keystead::GridBuilder;
use keystead::clock::timeout;
use keystead::error::Code;
use keystead::stream::*;

/// Enough to reach every partition.
const KEYS: u64 = 256;

/// Sums each key's price, looked up in a map, once for every pushed key.
fn spending(builder: GridBuilder) -> GridBuilder {
    builder.pipeline("spending", |p, (): ()| {
        p.push::<u64>("orders")
            .lookup("price", "prices", |key| *key, |key, price: Option<u64>| (key, price.unwrap_or(0)))
            .key_by(|(key, _)| *key)
            .aggregate("spent", sum(|(_, price): &(u64, u64)| *price));
    })
}

#[tokio::test]
async fn no_state_is_read_over_the_network_through_a_join_and_a_drain() {
    let mut peers = Peers::start(3, spending).await;
    let prices = peers.grid(0).map::<u64, u64>("prices").await.expect("creates");
    for key in 0..KEYS {
        prices.put(&key, &(key + 1)).await.expect("puts");
    }
    let client = peers.client().await;
    let running = client.pipelines().launch("spending", &()).await.expect("launches");
    let (mut pusher, mut rounds, mut newest) = (running.pusher("orders", "test"), 0, 0);
    let mut round = async || {
        for key in 0..KEYS {
            pusher.send(&key).await.expect("takes");
        }
        pusher.flush().await.expect("commits");
        rounds += 1;
        let spent: u64 = running.state("spent").get(&0_u64).await.expect("answers").unwrap_or(0);
        assert!((newest..=rounds).contains(&spent), "{spent} after {newest}, in round {rounds}");
        newest = spent;
    };
    round().await;
    peers.add(spending).await;
    until("a leadership on the new peer", async || (round().await, peers.leads(3) > 0).1).await;
    client.drain_member("n1", false).await.expect("drains");
    until("the end of the drain", async || (round().await, peers.leads(0) == 0).1).await;
    round().await;
    pusher.finish().await.expect("ends");
    timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");

    let mut spent: Vec<(u64, u64)> = running.state("spent").scan().collect().await.expect("scans");
    spent.sort_unstable();
    assert_eq!(spent, (0..KEYS).map(|key| (key, (key + 1) * rounds)).collect::<Vec<_>>());
    assert_eq!(peers.living().map(|grid| grid.node().remote_state_reads()).sum::<u64>(), 0);
}

/// Counts pushed keys in a stage with this uid, and names the code's version in a counter.
fn counting(uid: &'static str, version: &'static str) -> impl Fn(GridBuilder) -> GridBuilder {
    move |builder| {
        builder.pipeline("counting", move |p, _: u8| {
            let counts = p.push::<u64>("keys").key_by(|key| *key).aggregate(uid, count());
            counts.inspect(move |_, metrics| metrics.count(version, 1));
        })
    }
}

#[tokio::test]
async fn new_code_with_the_same_graph_takes_partitions_over_and_code_with_another_does_not() {
    let mut peers = Peers::start(3, counting("count", "old")).await;
    let pipelines = peers.client().await.pipelines();
    let running = pipelines.launch("counting", &1).await.expect("launches");
    pipelines.launch("counting", &1).await.expect("launching twice is launching once");
    assert_eq!(pipelines.launch("counting", &2).await.err().map(|error| error.code), Some(Code::ConditionFailed));
    let (mut pusher, mut rounds) = (running.pusher("keys", "test"), 0);
    let mut round = async || {
        for key in 0..KEYS {
            pusher.send(&key).await.expect("takes");
        }
        pusher.flush().await.expect("commits");
        rounds += 1;
        report_until(&running, "the events", |report| stage(report, "count").events_in == rounds * KEYS).await
    };
    round().await;
    peers.add(counting("renamed", "unfit")).await;
    peers.add(counting("count", "new")).await;
    until("the new code's turn", async || stage(&round().await, "count").counters.contains_key("new")).await;
    peers.kill(0);
    let report = round().await;
    let counters = &stage(&report, "count").counters;
    assert_eq!((counters["old"] + counters["new"], counters.get("unfit")), (rounds * KEYS, None));
    until("fit leaders", async || [1, 2, 4].map(|at| peers.leads(at)).iter().sum::<usize>() == PARTITIONS as usize)
        .await;
    let through_new_code = peers.grid(4).pipeline("counting").await.expect("exists");
    assert_eq!(through_new_code.state("count").get(&7_u64).await.expect("answers"), Some(rounds));
}
