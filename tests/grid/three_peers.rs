//! Three peers in one process, over the machine's network and disk.

use crate::common::{self, TIMEOUT, start_peer, start_three, until};
use bytes::Bytes;
use keystead::Grid;
use keystead::client::{CallOptions, Client};
use keystead::clock::{self, SystemThreads};
use keystead::config::Backend;
use keystead::types::{GroupId, KeyCodec, Op, PartitionId, ReadLevel, ReplyBody, Value, ValueCodec, slot_of};
use keystead_meta::ring::partition_of;
use keystead_meta::{Preview, WhatIf};
use keystead_node::{GridService, MemberState, PartitionInfo, Ports};
use keystead_storage::backend::{MemoryBackend, ReplicaKey, Rows, StateBackend};
use keystead_storage::disk::StdDisk;
use keystead_storage::log::{LogConfig, SharedLog};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_peers_form_a_grid_and_keep_what_they_acknowledge() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = start_three(dir.path(), 8).await;
    let client = peers[0].client().await.expect("connects");
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    for i in 0..200 {
        client.put("m", format!("k{i}"), Value::utf8(format!("v{i}"))).await.expect("puts");
    }
    let found = client.get("m", "k7").await.expect("gets").expect("is there");
    assert_eq!(found.value, Value::utf8("v7"));
    assert_eq!(client.members().await.expect("members").len(), 3);

    // With one peer down, the others still have all data and accept writes.
    peers.remove(1).shutdown().await;
    for i in 0..200 {
        let found = client.get("m", format!("k{i}")).await.expect("gets").expect("is there");
        assert_eq!(found.value, Value::utf8(format!("v{i}")));
    }
    client.put("m", "more", Value::utf8("x")).await.expect("puts");

    // The peer restarts on its old disk.
    let back = start_peer(&seeds, 1, dir.path(), 8).await;
    back.wait_ready(TIMEOUT).await.expect("serves again");
    let through = back.client().await.expect("connects");
    assert_eq!(through.get("m", "more").await.expect("gets").expect("is there").value, Value::utf8("x"));
    assert_eq!(back.node().partitions().await.expect("partitions").len(), 8);
    back.shutdown().await;
    for peer in peers {
        peer.shutdown().await;
    }
}

/// Returns the peer's rebalance plan once it considers `away` other peers unreachable.
async fn planned(peer: &Grid, what_if: &WhatIf, away: usize) -> Preview {
    let client = peer.client().await.expect("connects");
    let look = async {
        loop {
            let plan = client.plan_rebalance(what_if).await.expect("a plan");
            if plan.members.iter().filter(|member| member.is_away).count() == away {
                return plan;
            }
            clock::sleep(Duration::from_millis(20)).await;
        }
    };
    clock::timeout(TIMEOUT, look).await.expect("gossip notices in time")
}

/// With one replica per partition, a peer's partitions need no other peer. The meta group has three voters.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grid_without_a_meta_leader_serves_its_maps_and_says_what_would_move() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = common::addresses(&common::free_ports(3));
    let mut peers = Vec::new();
    for (at, listen) in seeds.iter().enumerate() {
        let name = format!("n{}", at + 1);
        let peer = Grid::builder().name(&name).listen(listen).seeds(seeds.clone()).data(dir.path().join(&name));
        peers.push(peer.partitions(12).replicas(1).start().await.expect("starts"));
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    let client = peers[0].client().await.expect("connects");
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    let what_if = WhatIf { add: 1, weight: 1, ..WhatIf::default() };
    // The planner considers a partition only after its placement row is marked as formed.
    let mut facts = peers[0].node().watch_facts();
    let formed = facts.wait_for(|view| view.placement.values().all(|placed| placed.row.formed));
    drop(clock::timeout(TIMEOUT, formed).await.expect("all are formed in time").expect("the peer runs"));
    let mut plans = Vec::new();
    for peer in &peers {
        let plan = planned(peer, &what_if, 0).await;
        plans.push(plan.moves.into_iter().map(|planned| (planned.partition, planned.leaving)).collect::<Vec<_>>());
    }
    assert!(!plans[0].is_empty() && plans.iter().all(|plan| *plan == plans[0]), "{plans:?}");

    let last = peers.pop().expect("the third");
    futures::future::join_all(peers.into_iter().map(Grid::shutdown)).await;
    let client = last.client().await.expect("connects");
    let table = last.node().watch_facts().borrow().table();
    let here = |key: &String| table[partition_of(slot_of(key.as_bytes()), 12).0 as usize] == [last.node().id()];
    // Its partitions are random, and some have only three of the first hundred keys.
    let keys: Vec<String> = (0..1_000).map(|key| format!("k{key}")).filter(here).take(30).collect();
    assert_eq!(keys.len(), 30, "{table:?}");
    for key in &keys {
        client.put("m", key.as_str(), Value::utf8(key.as_str())).await.expect("puts");
        let found = client.get("m", key.as_str()).await.expect("gets").expect("is there");
        assert_eq!(found.value, Value::utf8(key.as_str()));
    }
    let created = client.create_map("other", KeyCodec::Utf8, ValueCodec::Utf8, 0).await;
    let (facts, votes) = (last.node().watch_facts(), last.node().votes_in(GroupId::META));
    let known = facts.borrow().map("other").is_some();
    assert!(created.is_err(), "the meta group cannot decide: {created:?}, known here: {known}, voters {votes:?}");
    let from_its_own_copy = planned(&last, &what_if, 2).await;
    assert_eq!(from_its_own_copy.members.len(), 4);
    last.shutdown().await;
}

async fn fill(client: &Client, map: &str, count: usize) {
    client.create_map(map, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
    for i in 0..count {
        client.put(map, format!("k{i}"), Value::utf8(format!("value-to-be-found-{i}"))).await.expect("puts");
    }
}

async fn check(client: &Client, map: &str, count: usize) {
    for i in 0..count {
        let found = client.get(map, format!("k{i}")).await.expect("gets").expect("is there");
        assert_eq!(found.value, Value::utf8(format!("value-to-be-found-{i}")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_without_weight_is_a_member_that_forwards() {
    let dir = tempfile::tempdir().expect("a directory");
    let (mut seeds, peers) = start_three(dir.path(), 4).await;
    let before = peers[0].client().await.expect("connects");
    fill(&before, "m", 10).await;
    seeds.extend(common::addresses(&common::free_ports(1)));
    let joiner = Grid::builder()
        .name("n4")
        .listen(&seeds[3])
        .seeds(seeds.iter().take(3).cloned())
        .data(dir.path().join("n4"))
        .adjust(|settings| settings.weight = 0)
        .start()
        .await
        .expect("starts");
    joiner.wait_ready(TIMEOUT).await.expect("serves");
    let members = joiner.node().members().await.expect("members");
    assert_eq!(members.len(), 4, "{members:?}");
    let own = members.iter().find(|member| member.name == "n4").expect("the joiner");
    assert_eq!((own.replicas, own.state), (0, MemberState::Alive));

    // Send the request to the joining peer rather than to the leader; it must forward it.
    let read = |key: &str| {
        let op = Op::Get { map: "m".into(), key: key.to_owned().into() };
        let request = keystead::types::Request {
            affinity: None,
            op,
            read: ReadLevel::Linearizable,
            ack: Default::default(),
            stamp: None,
            deadline_ms: 10_000,
        };
        let node = joiner.node().clone();
        async move { node.execute(request, 0).await.expect("is forwarded") }
    };
    let reply = read("k3").await;
    assert_eq!(reply.served.hops, 1);
    assert!(matches!(reply.body, ReplyBody::Entry(Some(entry)) if entry.value == Value::utf8("value-to-be-found-3")));
    joiner.shutdown().await;
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_local_read_names_its_applied_index() {
    let peer = Grid::builder().listen("127.0.0.1:0").partitions(2).memory().start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    let client = peer.client().await.expect("connects");
    fill(&client, "m", 3).await;
    let options = CallOptions { read: ReadLevel::Local, ..CallOptions::default() };
    let reply = client.execute(Op::Get { map: "m".into(), key: "k1".into() }, options).await.expect("reads");
    assert!(reply.served.applied > 0 && reply.served.term == 0, "{:?}", reply.served);
    let partitions = peer.node().partitions().await.expect("partitions");
    assert!(partitions.iter().all(|partition| partition.under_replicated == 2), "one peer cannot hold three replicas");
    peer.shutdown().await;
}

/// Corrupts one byte of a log entry that was already durable.
fn damage(data: &Path) {
    let needle = b"value-to-be-found-7";
    let log = data.join("log");
    let mut hit = false;
    for entry in std::fs::read_dir(&log).expect("the log's directory") {
        let path = entry.expect("an entry").path();
        let mut bytes = std::fs::read(&path).expect("a segment");
        if let Some(at) = bytes.windows(needle.len()).position(|window| window == needle) {
            bytes[at] ^= 0x40;
            std::fs::write(&path, &bytes).expect("writes");
            hit = true;
        }
    }
    assert!(hit, "the entry is in the log");
}

async fn partitions_when(peer: &Grid, what: &str, holds: impl Fn(&[PartitionInfo]) -> bool) -> Vec<PartitionInfo> {
    let until = clock::Instant::now() + TIMEOUT;
    loop {
        let partitions = peer.node().partitions().await.unwrap_or_default();
        if holds(&partitions) {
            return partitions;
        }
        assert!(clock::Instant::now() < until, "{what}: {partitions:?}");
        clock::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_is_replaced_on_its_own_node_under_a_new_id() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = start_three(dir.path(), 2).await;
    fill(&peers[0].client().await.expect("connects"), "m", 40).await;
    let before = peers[0].node().partitions().await.expect("partitions");
    let ids = |partitions: &[PartitionInfo]| -> Vec<u64> {
        partitions.iter().flat_map(|partition| partition.replicas.iter().map(|replica| replica.replica)).collect()
    };
    peers.remove(1).shutdown().await;
    damage(&dir.path().join("n2"));
    let back = start_peer(&seeds, 1, dir.path(), 2).await;
    let replaced = |partitions: &[PartitionInfo]| !partitions.is_empty() && ids(partitions) != ids(&before);
    let after = partitions_when(&peers[0], "the placement names a new id", replaced).await;
    let changed = ids(&after).iter().zip(ids(&before)).filter(|(new, old)| *new != old).count();
    assert_eq!(changed, 1, "only the damaged replica is replaced: {before:?} {after:?}");
    back.wait_ready(TIMEOUT).await.expect("serves again");

    // The replica votes under its new id: the grid still works with another peer down.
    let new_id = ids(&after).into_iter().max().expect("an id");
    let group = after.iter().find(|partition| partition.replicas.iter().any(|replica| replica.replica == new_id));
    let group = group.expect("its partition").id.group();
    let votes = |peer: &Grid| peer.node().votes_in(group).contains(&new_id);
    until("the new replica's vote", async || peers.iter().chain([&back]).any(votes)).await;
    peers.remove(0).shutdown().await;
    let client = back.client().await.expect("connects");
    check(&client, "m", 40).await;
    client.put("m", "after", Value::utf8("x")).await.expect("puts");
    back.shutdown().await;
    peers.remove(0).shutdown().await;
}

/// Starts a peer that checkpoints and purges immediately, so that after a few writes the data exists only in
/// checkpoints.
async fn start_eager(seeds: &[String], at: usize, dir: &Path) -> keystead::error::Result<Grid> {
    Grid::builder()
        .name(&format!("n{}", at + 1))
        .listen(&seeds[at])
        .seeds(seeds.iter().cloned())
        .data(dir.join(format!("n{}", at + 1)))
        .partitions(2)
        .adjust(|settings| {
            settings.housekeeping.checkpoint_bytes = 1;
            settings.housekeeping.replay_bytes = 0;
            settings.housekeeping.keep_entries = 0;
            settings.housekeeping.period = Duration::from_millis(50);
        })
        .start()
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_state_is_gone_is_replaced_and_a_lost_log_stops_the_peer() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = common::addresses(&common::free_ports(3));
    let mut peers = Vec::new();
    for at in 0..3 {
        peers.push(start_eager(&seeds, at, dir.path()).await.expect("starts"));
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    fill(&peers[0].client().await.expect("connects"), "m", 60).await;
    let groups = [PartitionId(0).group(), PartitionId(1).group()];
    let forgets = |group: &GroupId| peers[2].node().purged_to(*group) > 0;
    until("the log purge", async || groups.iter().all(forgets)).await;
    let before = peers[0].node().partitions().await.expect("partitions");

    // Delete the state and keep the log: every replica of the peer gets a new id and its data is restored.
    peers.remove(2).shutdown().await;
    std::fs::remove_dir_all(dir.path().join("n3/state")).expect("the state's directory");
    let back = start_eager(&seeds, 2, dir.path()).await.expect("starts");
    let replaced = |partitions: &[PartitionInfo]| {
        partitions.len() == before.len()
            && partitions.iter().zip(&before).all(|(new, old)| new.replicas != old.replicas)
            && partitions.iter().all(|partition| {
                let newest = partition.replicas.iter().map(|replica| replica.replica).max();
                newest.is_some_and(|newest| back.node().votes_in(partition.id.group()).contains(&newest))
            })
    };
    partitions_when(&peers[0], "new replicas vote", replaced).await;
    peers.remove(0).shutdown().await;
    check(&back.client().await.expect("connects"), "m", 60).await;

    // Delete the log and keep the identity: the peer must not vote again, and reports an error.
    back.shutdown().await;
    for entry in std::fs::read_dir(dir.path().join("n3/log")).expect("the log's directory") {
        std::fs::File::create(entry.expect("an entry").path()).expect("truncates");
    }
    let refused = start_eager(&seeds, 2, dir.path()).await.err().expect("is refused");
    assert_eq!(refused.code, keystead::error::Code::CorruptLog, "{refused}");
    peers.remove(0).shutdown().await;
}

/// Starts a single-peer grid whose checkpoints are files.
async fn alone(data: &Path) -> Grid {
    let ports = Ports::with_backend(Backend::Memory, None);
    let peer = Grid::builder().name("n1").listen("127.0.0.1:0").data(data).partitions(1).ports(ports);
    let peer = peer.start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    peer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leftover_state_of_a_retired_replica_is_removed_after_a_crash() {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("n1");
    alone(&data).await.shutdown().await;
    // Simulate a crash between writing a tombstone and removing the state. Also add state that the log has no record
    // of.
    let (group, retired, unknown) = (GroupId(1), 99, 98);
    {
        let threads = Arc::new(SystemThreads);
        let (log, _) =
            SharedLog::open(Arc::new(StdDisk), threads, &data.join("log"), LogConfig::default()).expect("opens");
        log.tombstone(group, retired).await.expect("is retired");
        log.shutdown().await;
        let backend = MemoryBackend::open(Arc::new(StdDisk), data.join("state")).expect("opens");
        for replica in [retired, unknown] {
            let none = Rows::All(&mut std::iter::empty());
            backend.checkpoint(ReplicaKey { group, replica }, none, &mut Bytes::new).expect("writes");
        }
    }
    let peer = alone(&data).await;
    let state = |replica| data.join("state").join(format!("snap-{}", ReplicaKey { group, replica }));
    until("the removal", async || !state(retired).exists()).await;
    assert!(state(unknown).exists(), "its replica id was never retired");
    peer.shutdown().await;
}
