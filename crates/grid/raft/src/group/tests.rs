//! Tests of heartbeat suppression and catch-up detection.

mod elections;

use super::*;
use crate::network::{GroupNetwork, IncomingSnapshotConfig, IncomingSnapshots, RaftNetworkConfig, RaftTransport, kind};
use crate::rpc_codec::{AppendAnswer, decode_append, encode_append_answer};
use crate::{Committed, LogId, SnapshotChunks, SnapshotMeta, SnapshotSource, StoredMembership};
use keystead_base::clock::SystemThreads;
use keystead_net::peer::Lane;
use keystead_storage::disk::StdDisk;
use keystead_storage::log::{LogConfig, SharedLog};
use openraft::storage::RaftLogReader;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

#[test]
fn heartbeats_are_spared_only_where_a_silence_stays_shorter_than_an_election() {
    let config = |heartbeat, election| GroupConfig {
        heartbeat: Duration::from_millis(heartbeat),
        election: (Duration::from_millis(election), Duration::from_millis(election * 2)),
        ..GroupConfig::default()
    };
    for (config, spared) in [
        (GroupConfig::default(), Some(50)),
        (config(100, 150), Some(25)),
        (config(100, 149), None),
        (config(100, 110), None),
    ] {
        let openraft = config.openraft(GroupId(1)).expect("openraft takes it");
        assert_eq!(openraft.heartbeat_min_interval, spared);
    }
}

/// Tracks the applied log id and stores nothing.
#[derive(Default)]
struct Applied {
    position: Mutex<(Option<LogId>, StoredMembership)>,
    stalls: AtomicBool,
    has_stalled: AtomicBool,
}

#[async_trait::async_trait]
impl Machine for Applied {
    fn apply(&self, log_id: LogId, entry: Committed<'_>) -> Result<Outcome> {
        let mut applied = self.position.lock().expect("lock");
        applied.0 = Some(log_id);
        if let Committed::Membership(members) = entry {
            applied.1 = members;
        }
        Ok(Outcome { took_effect: true, answer: Bytes::new() })
    }

    fn must_wait(&self) -> bool {
        self.stalls.load(Relaxed)
    }

    async fn wait(&self) {
        self.has_stalled.store(true, Relaxed);
        eventually("the stall ends", || !self.must_wait()).await;
    }

    fn applied(&self) -> (Option<LogId>, StoredMembership) {
        self.position.lock().expect("lock").clone()
    }

    async fn checkpoint(&self) -> Result<SnapshotMeta> {
        let (last_log_id, last_membership) = self.applied();
        Ok(SnapshotMeta { last_log_id, last_membership })
    }

    fn snapshot(&self) -> Option<(SnapshotMeta, Arc<dyn SnapshotSource>)> {
        None
    }

    async fn install(&self, _: SnapshotMeta, _: SnapshotChunks, _: Bytes) -> Result<()> {
        Err(Error::internal("nothing is kept"))
    }
}

/// A reachable peer that has no replica of the group until `holds` is set.
#[derive(Default)]
struct JoiningPeer {
    holds: AtomicBool,
    refused: AtomicBool,
}

#[async_trait::async_trait]
impl RaftTransport for JoiningPeer {
    async fn call(&self, _: NodeId, _: Lane, _: GroupId, _: u8, _: Bytes, _: Duration) -> Result<Bytes> {
        if self.holds.load(Relaxed) {
            return Ok(encode_append_answer(&AppendAnswer::Success));
        }
        self.refused.store(true, Relaxed);
        Err(Error::new(Code::NotReady, "this peer holds no replica of the group"))
    }
}

/// Polls until the condition holds, or panics after 10 s.
async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    for _ in 0..1000 {
        if holds() {
            return;
        }
        clock::sleep(Duration::from_millis(10)).await;
    }
    panic!("not within 10 s: {what}");
}

#[tokio::test]
async fn a_replica_that_has_acknowledged_nothing_has_not_caught_up_with_a_short_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let (log, _) =
        SharedLog::open(Arc::new(StdDisk), Arc::new(SystemThreads), dir.path(), LogConfig::default()).expect("opens");
    let (id, joiner) = (GroupId(1), Arc::<JoiningPeer>::default());
    let store = LogStore::new(log.register(id, 1).await.expect("registers"));
    let threads = Arc::new(SystemThreads);
    let network = GroupNetwork::new(id, 1, joiner.clone(), threads, RaftNetworkConfig::default());
    let machine = Arc::<Applied>::default();
    let group = Group::start(id, 1, &GroupConfig::default(), store, network, machine).await.expect("starts");
    group.initialize([(1, NodeId(1))].into()).await.expect("forms");
    eventually("it leads", || group.leadership().borrow().is_me).await;
    // The membership can change only once its entry is committed, which is certain when the next entry is applied.
    eventually("the membership is committed", || group.status().applied > 0).await;
    group.add_learner(2, NodeId(2)).await.expect("is added");
    eventually("the new replica is contacted", || joiner.refused.load(Relaxed)).await;
    let status = group.status();
    assert!(status.settled && status.learners.contains_key(&2), "{status:?}");
    assert_eq!(status.matched.get(&2), Some(&None), "{status:?}");
    assert!(!status.has_caught_up(2) && !status.has_caught_up(3), "{status:?}");
    joiner.holds.store(true, Relaxed);
    eventually("it catches up", || group.status().has_caught_up(2)).await;
    group.shutdown().await;
}

#[tokio::test]
async fn initializing_a_stopped_group_fails_only_if_it_has_not_formed() {
    for has_formed in [false, true] {
        let (dir, members) = (tempfile::tempdir().expect("a directory"), BTreeMap::from([(1, NodeId(1))]));
        let group = start(dir.path(), 1, Arc::<JoiningPeer>::default()).await;
        if has_formed {
            group.initialize(members.clone()).await.expect("forms");
            eventually("it leads", || group.status().applied > 0).await;
        }
        group.shutdown().await;
        assert_eq!(group.initialize(members).await.is_ok(), has_formed);
    }
}

#[tokio::test]
async fn a_replica_that_stops_while_it_waits_for_memory_applies_nothing_more() {
    let (dir, machine) = (tempfile::tempdir().expect("a directory"), Arc::<Applied>::default());
    let (log, wire) = (new_log(dir.path(), 1).await, Arc::<JoiningPeer>::default());
    let network = GroupNetwork::new(GroupId(1), 1, wire, Arc::new(SystemThreads), RaftNetworkConfig::default());
    let config = GroupConfig::default();
    let group = Group::start(GroupId(1), 1, &config, log, network, machine.clone()).await.expect("starts");
    group.initialize([(1, NodeId(1))].into()).await.expect("forms");
    eventually("it leads", || group.status().applied > 0).await;
    machine.stalls.store(true, Relaxed);
    let verdict = group.propose(group.status().term, Bytes::from_static(b"x")).await.expect("proposes");
    eventually("it stalls", || machine.has_stalled.load(Relaxed)).await;

    group.shutdown().await;
    let at_stop = machine.applied().0;
    machine.stalls.store(false, Relaxed);
    let verdict = verdict.wait().await;
    assert_eq!(machine.applied().0, at_stop);
    assert!(matches!(verdict, Verdict::Unknown), "{verdict:?}");
}

#[test]
fn a_replica_has_caught_up_when_it_lacks_few_entries() {
    let status = |last_log| GroupStatus { last_log, matched: [(2, Some(36))].into(), ..GroupStatus::default() };
    assert!(status(36).has_caught_up(2) && status(100).has_caught_up(2));
    assert!(!status(101).has_caught_up(2) && !status(36).has_caught_up(3));
}

/// Starts a replica of group 1 on the node of the same number.
async fn start(dir: &std::path::Path, replica: ReplicaId, transport: Arc<dyn RaftTransport>) -> Arc<Group> {
    start_on(new_log(dir, replica).await, replica, transport, &GroupConfig::default()).await
}

async fn start_on(log: LogStore, replica: ReplicaId, wire: Arc<dyn RaftTransport>, config: &GroupConfig) -> Arc<Group> {
    let network = GroupNetwork::new(GroupId(1), replica, wire, Arc::new(SystemThreads), RaftNetworkConfig::default());
    Group::start(GroupId(1), replica, config, log, network, Arc::<Applied>::default()).await.expect("starts")
}

async fn new_log(dir: &std::path::Path, replica: ReplicaId) -> LogStore {
    let (threads, dir) = (Arc::new(SystemThreads), dir.join(replica.to_string()));
    std::fs::create_dir(&dir).expect("a directory");
    let (log, _) = SharedLog::open(Arc::new(StdDisk), threads, &dir, LogConfig::default()).expect("opens");
    let store = LogStore::new(log.register(GroupId(1), replica).await.expect("registers"));
    // The log stops when its last handle is dropped.
    clock::spawn(async move {
        let _open = log;
        std::future::pending::<()>().await;
    });
    store
}

/// A learner that accepts every append, can be slow, and records the previous and the first index of each.
#[derive(Default)]
struct SlowLearner {
    stalls: AtomicBool,
    /// Each call in flight holds a clone.
    calls: Arc<()>,
    appends: Mutex<Vec<(Option<u64>, Option<u64>)>>,
}

#[async_trait::async_trait]
impl RaftTransport for SlowLearner {
    async fn call(&self, _: NodeId, _: Lane, _: GroupId, _: u8, payload: Bytes, _: Duration) -> Result<Bytes> {
        let _in_flight = self.calls.clone();
        let (_, append) = decode_append(payload)?;
        let first = append.entries.first().map(|entry| entry.log_id.index);
        self.appends.lock().expect("lock").push((append.prev_log_id.map(|id| id.index), first));
        while first.is_some() && self.stalls.load(Relaxed) {
            clock::sleep(Duration::from_millis(5)).await;
        }
        Ok(encode_append_answer(&AppendAnswer::Success))
    }
}

#[tokio::test]
async fn a_closed_replication_stream_sends_no_gap_after_a_purge() {
    let (dir, learner) = (tempfile::tempdir().expect("a directory"), Arc::<SlowLearner>::default());
    let group = start(dir.path(), 1, learner.clone()).await;
    group.initialize([(1, NodeId(1))].into()).await.expect("forms");
    eventually("it leads", || group.status().applied > 0).await;
    group.add_learner(2, NodeId(2)).await.expect("is added");
    let write = async || {
        let verdict = group.propose(group.status().term, Bytes::from_static(b"x")).await.expect("proposes");
        assert!(matches!(verdict.wait().await, Verdict::Applied(_)));
    };
    write().await;
    eventually("it catches up", || group.status().matched.get(&2) == Some(&Some(3))).await;
    learner.stalls.store(true, Relaxed);
    write().await;
    eventually("an append stalls", || learner.appends.lock().expect("lock").contains(&(Some(3), Some(4)))).await;
    for _ in 0..10 {
        write().await;
    }
    // From here on the stream, which will read from 5, does not hold back a purge.
    group.remove_learners([2].into()).await.expect("is removed");
    group.checkpoint().await.expect("asked");
    eventually("a checkpoint", || group.status().snapshot >= 8).await;
    group.purge(8).await.expect("asked");
    eventually("the purge", || group.log().extent().entries.start == 9).await;
    // openraft lets an append in flight end, and must then send no other.
    learner.stalls.store(false, Relaxed);
    eventually("the stalled append has ended", || Arc::strong_count(&learner.calls) == 1).await;
    assert!(learner.appends.lock().expect("lock").iter().all(|(previous, _)| *previous < Some(4)));
    // A read that had begun before the cancellation finds nothing, not the entries from 9 on.
    let mut reader = group.log.clone();
    assert!(reader.limited_get_log_entries(5, 12).await.expect("reads").is_empty());
    assert_eq!(reader.limited_get_log_entries(9, 12).await.expect("reads").len(), 3);
    group.shutdown().await;
}
