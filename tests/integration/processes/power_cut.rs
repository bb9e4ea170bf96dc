//! Kills all peers simultaneously and repeatedly under load. No acknowledged write is lost, and the grid serves again.
//! The test prints how soon.

use crate::common::load::{Load, MAP, every_partition_answers, key};
use crate::common::{TIMEOUT, process};
use keystead::client::{Client, ClientConfig};
use keystead::clock::{self, Instant};
use keystead::types::{KeyCodec, Value, ValueCodec};
use keystead_node::ReplicaState;
use std::time::Duration;

/// Reads a size setting from the environment. The defaults suit a debug build on a busy machine; the full run is
/// `KEYSTEAD_CUTS=10 KEYSTEAD_CUT_ENTRIES=100000 KEYSTEAD_CUT_PARTITIONS=64`.
fn setting(name: &str, usually: usize) -> usize {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(usually)
}

async fn connect(endpoints: &[String]) -> Client {
    let config = ClientConfig { connect_deadline: TIMEOUT, ..ClientConfig::default() };
    Client::connect(endpoints.to_vec(), config).await.expect("a peer answers")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: run by .ci/nightly"]
async fn a_grid_serves_after_the_power_is_back_and_has_lost_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let partitions = setting("KEYSTEAD_CUT_PARTITIONS", 16) as u32;
    let mut peers = process::peers(3, dir.path(), &["--partitions", &partitions.to_string()]);
    let endpoints: Vec<String> = peers.iter().map(|peer| peer.address.clone()).collect();
    peers.iter_mut().for_each(process::Peer::start);
    for peer in &peers {
        peer.ready().await;
    }
    let client = connect(&endpoints).await;
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("the map");
    let mut load = Load::fill(&client, setting("KEYSTEAD_CUT_ENTRIES", 20_000)).await;
    for cut in 1..=setting("KEYSTEAD_CUTS", 2) {
        load.work(32, Duration::ZERO, |_| client.clone());
        load.wait_for_progress(5_000).await;
        peers.iter_mut().for_each(process::Peer::send_sigkill);
        load.stop(Duration::ZERO).await;
        peers.iter_mut().for_each(process::Peer::kill);
        peers.iter_mut().for_each(process::Peer::start);
        let started = Instant::now();
        let fresh = connect(&endpoints).await;
        let connected = started.elapsed();
        let answered = every_partition_answers(&fresh, partitions).await;
        let serves = started.elapsed();
        for peer in &peers {
            peer.ready().await;
        }
        println!(
            "cut {cut}: connected after {connected:?}, half of the partitions after {:?}, all after {serves:?}, \
             all peers ready after {:?}",
            connected + answered[answered.len() / 2],
            started.elapsed()
        );
        load.check(&fresh).await;
        // A client created before the outage recovers too.
        clock::timeout(TIMEOUT, every_partition_answers(&client, partitions)).await.expect("the old client recovers");
    }
}

/// Waits until the partition has a leader, no replica on `gone` and no move in flight. Returns the names of its
/// followers.
async fn settled(client: &Client, gone: &str) -> Vec<String> {
    let until = Instant::now() + TIMEOUT;
    loop {
        let partitions = client.partitions().await.unwrap_or_default();
        if let Some(one) = partitions.first()
            && let Some(leader) = one.leader.clone()
            && one.replicas.len() == 3
            && one.replicas.iter().all(|replica| replica.name != gone && replica.state == ReplicaState::Holding)
        {
            let others = one.replicas.iter().map(|replica| replica.name.clone()).filter(|name| *name != leader);
            return others.collect();
        }
        assert!(Instant::now() < until, "{partitions:#?}");
        clock::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_that_moves_between_two_power_cuts_loses_no_replica() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut peers = process::peers(4, dir.path(), &["--partitions", "1"]);
    let endpoints: Vec<String> = peers.iter().map(|peer| peer.address.clone()).collect();
    peers.iter_mut().for_each(process::Peer::start);
    let client = connect(&endpoints).await;
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("the map");
    // Enough data that a new replica gets a snapshot, but too little to trigger a checkpoint, so only the logs hold it.
    let keys: Vec<String> = (0..3000).map(key).collect();
    let value = Value::utf8("v".repeat(1000));
    let entries: Vec<(String, Value)> = keys.iter().map(|key| (key.clone(), value.clone())).collect();
    client.put_many(MAP, entries).await.expect("filled");
    for cut in 0..2 {
        peers.iter_mut().for_each(process::Peer::send_sigkill);
        peers.iter_mut().for_each(process::Peer::kill);
        peers.iter_mut().for_each(process::Peer::start);
        for peer in &peers {
            peer.ready().await;
        }
        let client = connect(&endpoints).await;
        if cut == 0 {
            let others = settled(&client, "nobody").await;
            client.drain_member(&others[0], false).await.expect("is accepted");
            settled(&client, &others[0]).await;
        }
    }
    for peer in &peers {
        assert!(!peer.words().contains("is damaged"), "{}", peer.words());
    }
    let found = connect(&endpoints).await.get_many(MAP, &keys).await.expect("reads");
    assert_eq!(found.iter().flatten().count(), keys.len());
}
