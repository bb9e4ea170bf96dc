//! Executors on a group of three replicas in memory, whose members can be cut off.

use super::*;
use crate::operations::user_code::{SlotView, TaskCall, TaskOutcome};
use crate::{Memory, ReplicaMachine};
use bytes::Bytes;
use keystead_base::clock::{Inline, SystemClock, SystemRandom, SystemThreads, Threads, timeout};
use keystead_base::types::{
    AckLevel, Condition, GroupId, HybridTime, KeyCodec, MapId, MapSpec, Op, ReadLevel, Reply, ReplyBody, Request,
    SessionId, SessionStamp, Value, ValueCodec,
};
use keystead_net::peer::Lane;
use keystead_raft::network::{
    GroupNetwork, IncomingSnapshotConfig, IncomingSnapshots, RaftNetworkConfig, RaftTransport, kind,
};
use keystead_raft::{GroupConfig, LogStore, answer_questions};
use keystead_storage::backend::{MemoryBackend, ReplicaKey};
use keystead_storage::disk::StdDisk;
use keystead_storage::log::{LogConfig, SharedLog};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};
use tokio::sync::oneshot;

const GROUP: GroupId = GroupId(1);
const TIMEOUT: Duration = Duration::from_secs(20);

/// The groups by node, and the nodes that are cut off.
#[derive(Default)]
struct Wire {
    groups: Mutex<BTreeMap<NodeId, Arc<Group>>>,
    cut: Mutex<BTreeSet<NodeId>>,
    /// Appends with entries, counted by sender and receiver.
    appends: Mutex<BTreeMap<(NodeId, NodeId), usize>>,
    /// Locking this simulates stalled disks: entries wait, heartbeats pass.
    disks: tokio::sync::Mutex<()>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("lock")
}

/// The network as one node sees it.
struct TestTransport(NodeId, Arc<Wire>, IncomingSnapshots);

#[async_trait::async_trait]
impl RaftTransport for TestTransport {
    async fn call(&self, to: NodeId, _: Lane, _: GroupId, asked: u8, bytes: Bytes, _: Duration) -> Result<Bytes> {
        let cut = lock(&self.1.cut).iter().any(|node| *node == to || *node == self.0);
        let there = lock(&self.1.groups).get(&to).filter(|_| !cut).cloned();
        let there = there.ok_or_else(|| Error::new(Code::PeerUnreachable, "cut off"))?;
        if asked == kind::APPEND {
            *lock(&self.1.appends).entry((self.0, to)).or_default() += 1;
            drop(self.1.disks.lock().await);
        }
        match asked {
            kind::CONFIRM => answer_questions(bytes, |_, _| there.saved_vote()),
            asked => there.receive(self.0, &self.2, asked, bytes).await,
        }
    }
}

/// One map, and tasks that never end.
struct Nothing;

impl MapDirectory for Nothing {
    fn map(&self, name: &str) -> Option<MapDescriptor> {
        (name == "m").then(map)
    }
    fn partitions(&self) -> u32 {
        1
    }
    fn slots_of(&self, _: GroupId) -> Option<std::ops::RangeInclusive<u16>> {
        Some(0..=16_383)
    }
}

#[async_trait::async_trait]
impl TaskRunner for Nothing {
    async fn run(&self, _: Arc<dyn SlotView>, _: Vec<TaskCall>) -> Vec<TaskOutcome> {
        std::future::pending().await
    }
    fn names(&self) -> Vec<String> {
        Vec::new()
    }
    fn state_reads(&self) -> u64 {
        0
    }
    fn stuck_threads(&self) -> usize {
        0
    }
}

fn map() -> MapDescriptor {
    MapSpec::new("m", KeyCodec::Utf8, ValueCodec::Utf8).descriptor(MapId(1))
}

/// Replica 1 with an executor, in a group of three.
struct Three {
    wire: Arc<Wire>,
    executor: Executor,
    memory: Arc<Memory>,
    pacer: Arc<Pacer>,
    stats: Arc<ExecutorStats>,
    states: Vec<Arc<ReplicaState>>,
    disk: Arc<misses::SlowDisk>,
    _dirs: Vec<tempfile::TempDir>,
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let wait = async {
        while !holds() {
            clock::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TIMEOUT, wait).await.unwrap_or_else(|_| panic!("timed out waiting for: {what}"));
}

impl Three {
    /// Replica 1 leads, and its run has begun.
    async fn start(config: ExecutorConfig) -> Self {
        Self::start_with(config, Arc::new(Nothing), Arc::new(Nothing)).await
    }

    async fn start_with(config: ExecutorConfig, maps: Arc<dyn MapDirectory>, tasks: Arc<dyn TaskRunner>) -> Self {
        Self::start_on(Arc::new(SystemThreads), config, maps, tasks).await
    }

    /// For a paused clock, which would skip ahead while another thread writes the log. Cold reads and checkpoints
    /// still use threads.
    async fn start_inline(config: ExecutorConfig, tasks: Arc<dyn TaskRunner>) -> Self {
        Self::start_on(Arc::new(Inline), config, Arc::new(Nothing), tasks).await
    }

    async fn start_on(
        threads: Arc<dyn Threads>,
        config: ExecutorConfig,
        maps: Arc<dyn MapDirectory>,
        tasks: Arc<dyn TaskRunner>,
    ) -> Self {
        let (wire, memory) = (Arc::<Wire>::default(), Memory::new(Some(16 << 20)));
        let (mut dirs, mut states) = (Vec::new(), Vec::new());
        let (mut first, slow) = (None, Arc::<misses::SlowDisk>::default());
        for id in 1..=3 {
            let dir = tempfile::tempdir().expect("a directory");
            let threads = threads.clone();
            let (disk, path) = (Arc::new(StdDisk), dir.path());
            let (log, _) =
                SharedLog::open(disk.clone(), threads.clone(), &path.join("log"), LogConfig::default()).expect("opens");
            let log = LogStore::new(log.register(GROUP, id).await.expect("registers"));
            let backend = Arc::new(MemoryBackend::open(disk.clone(), path.join("state")).expect("opens"));
            let key = ReplicaKey { group: GROUP, replica: id };
            let account = if id == 1 { memory.clone() } else { Memory::new(None) };
            account.keep_store(crate::open_store(disk, &path.join("trees"), 1 << 20).expect("opens"));
            let state = ReplicaState::load(key, backend, slow.clone(), account).expect("loads");
            let seen = Arc::new(TestTransport(
                NodeId(id),
                wire.clone(),
                IncomingSnapshots::new(IncomingSnapshotConfig::default()),
            ));
            let network = GroupNetwork::new(GROUP, id, seen.clone(), threads, RaftNetworkConfig::default());
            let network = network.knowing(log.clone());
            let machine = Arc::new(ReplicaMachine(state.clone()));
            let group = Group::start(GROUP, id, &GroupConfig::default(), log, network, machine).await.expect("starts");
            lock(&wire.groups).insert(NodeId(id), group.clone());
            states.push(state.clone());
            first = first.or(Some((group, state, seen)));
            dirs.push(dir);
        }
        let (group, replica, seen) = first.expect("the first");
        group.initialize((1..=3).map(|id| (id, NodeId(id))).collect()).await.expect("initializes");
        let (stats, pacer) = (Arc::<ExecutorStats>::default(), Pacer::new(&config));
        let executor = Executor::start(ExecutorParts {
            heat: Arc::default(),
            group,
            confirmer: Arc::new(Confirmer::new(seen)),
            pacer: pacer.clone(),
            replica,
            maps,
            tasks,
            cancelled: Arc::default(),
            clock: Arc::new(SystemClock),
            random: Arc::new(SystemRandom),
            node: NodeId(1),
            config,
            stats: stats.clone(),
        });
        let mut leads = executor.leads();
        timeout(TIMEOUT, leads.wait_for(|leads| *leads)).await.expect("a run").expect("an executor");
        Three { wire, executor, memory, pacer, stats, states, disk: slow, _dirs: dirs }
    }

    fn group(&self, node: u64) -> Arc<Group> {
        lock(&self.wire.groups)[&NodeId(node)].clone()
    }

    fn cut(&self, node: u64, cut: bool) {
        let mut all = lock(&self.wire.cut);
        match cut {
            true => all.insert(NodeId(node)),
            false => all.remove(&NodeId(node)),
        };
    }

    /// Submits a command and returns the receiver of its reply.
    fn ask(&self, request: Request, expires: Instant) -> Result<oneshot::Receiver<Result<Reply>>> {
        let (sender, answer) = oneshot::channel();
        self.executor.enqueue(job(request, expires, ReplyTo::Caller(sender)))?;
        Ok(answer)
    }

    /// Submits a write and waits until it is in the leader's log, but not for its commit.
    async fn propose_write(&self, number: u64, expires: Instant) -> oneshot::Receiver<Result<Reply>> {
        let before = self.group(1).status().last_log;
        let answer = self.ask(put(number), expires).expect("taken");
        until("the write in the log", || self.group(1).status().last_log > before).await;
        answer
    }
}

fn job(request: Request, expires: Instant, reply: ReplyTo) -> QueuedJob {
    QueuedJob { request, map: Some(map()), hops: 0, expires, flown: false, has_passed: false, reply }
}

fn request(op: Op, stamp: Option<SessionStamp>) -> Request {
    let (read, ack) = (ReadLevel::Linearizable, AckLevel::default());
    Request { affinity: None, op, read, ack, stamp, deadline_ms: 1000 }
}

fn put(number: u64) -> Request {
    let (key, value) = (Bytes::from(format!("k{number}")), Value::utf8("v"));
    let op = Op::Put { map: "m".into(), key, value, condition: Condition::Always, previous: false, ttl_ms: None };
    let first_sent = HybridTime::from_ms(SystemClock.unix_ms());
    let stamp = SessionStamp {
        session: SessionId(9),
        number,
        lowest_unanswered: 1,
        previous: None,
        first_sent,
        given_up: Vec::new(),
    };
    request(op, Some(stamp))
}

#[tokio::test]
async fn a_running_task_is_given_back_when_the_leadership_moves() {
    let three = Three::start(ExecutorConfig::default()).await;
    let payload = keystead_base::types::TaskPayload { codec: ValueCodec::Json, data: "1".into() };
    let op = Op::Task { name: "endless".into(), key: "k".into(), payload, id: 0 };
    let answer = three.ask(request(op, put(1).stamp), Instant::now() + TIMEOUT).expect("taken");
    tokio::task::yield_now().await;
    let moved = async {
        while three.group(1).leadership_now().is_me {
            three.group(1).transfer_leadership(2).await.expect("runs");
            clock::sleep(Duration::from_millis(50)).await;
        }
        answer.await
    };
    let error = timeout(TIMEOUT, moved).await.expect("in time").expect("answered").expect_err("not run here");
    assert!(matches!(error.code, Code::NotLeader | Code::NoLeader), "{error}");
}

fn get() -> Request {
    get_of(1)
}

fn get_of(number: u64) -> Request {
    request(Op::Get { map: "m".into(), key: Bytes::from(format!("k{number}")) }, None)
}

fn later() -> Instant {
    Instant::now() + Duration::from_secs(60)
}

async fn answer(receiver: oneshot::Receiver<Result<Reply>>) -> Result<Reply> {
    timeout(TIMEOUT, receiver).await.expect("in time").expect("an answer")
}

#[tokio::test]
async fn an_in_flight_write_is_never_reported_as_not_executed() {
    let three = Three::start(ExecutorConfig::default()).await;
    let first = answer(three.ask(put(1), later()).expect("taken")).await;
    assert!(matches!(first.expect("written").body, ReplyBody::Written { .. }));
    three.cut(1, true);
    let flown = three.propose_write(2, later()).await;
    until("another leader", || (2..=3).any(|node| three.group(node).leadership().borrow().is_me)).await;
    three.cut(1, false);
    let error = answer(flown).await.expect_err("the outcome is unknown");
    assert_eq!(error.code, Code::OutcomeUnknown, "{error}");
    let refused = answer(three.ask(put(3), later()).expect("taken")).await.expect_err("led elsewhere");
    assert!(matches!(refused.code, Code::NotLeader | Code::NoLeader), "{refused}");
}

/// A leader whose lease has expired cannot write until a quorum has responded again.
#[tokio::test(start_paused = true)]
async fn the_first_write_after_parking_is_not_refused_for_an_expired_lease() {
    let three = Three::start_inline(ExecutorConfig::default(), Arc::new(Nothing)).await;
    answer(three.ask(put(1), later()).expect("taken")).await.expect("written");
    let refused = three.stats.fenced.load(Ordering::Relaxed);
    for node in [2, 3, 1] {
        let group = three.group(node);
        assert!(group.park(group.acts()), "{node} is parked");
    }
    // Longer than the write lease.
    clock::sleep(three.group(1).lease() * 7).await;
    answer(three.ask(put(2), later()).expect("taken")).await.expect("written");
    assert_eq!(three.stats.fenced.load(Ordering::Relaxed), refused, "a proposal was refused");
}

/// openraft finds the point where logs diverge by bisection: about ten appends for 300 entries.
#[tokio::test]
async fn a_new_leader_does_not_search_for_what_the_votes_have_said() {
    let three = Three::start(ExecutorConfig::default()).await;
    for number in 1..=300 {
        answer(three.ask(put(number), later()).expect("taken")).await.expect("written");
    }
    let last = three.group(1).status().last_log;
    assert!(last >= 300);
    until("all have all of it", || (2..=3).all(|node| three.group(node).status().last_log == last)).await;
    three.group(1).transfer_leadership(2).await.expect("asked");
    until("the next leads", || three.group(2).status().applied > last).await;
    // The first vote elected the leader. The other vote can arrive after the first append, so that follower is probed.
    let appends = lock(&three.wire.appends);
    let to = |node| appends.get(&(NodeId(2), NodeId(node))).copied().unwrap_or(0);
    let fewest = to(1).min(to(3));
    assert!(fewest <= 3, "{} and {} appends until a quorum had one more entry", to(1), to(3));
}

#[tokio::test]
async fn a_late_retry_is_not_refused_for_memory_while_the_original_is_in_flight() {
    let three = Three::start(ExecutorConfig::default()).await;
    three.cut(1, true);
    let first = three.propose_write(1, later()).await;
    three.memory.account_dirty(0, 16 << 20);
    assert!(three.memory.is_stalled());
    let again = three.ask(put(1), Instant::now()).expect("taken");
    let other = three.ask(put(2), Instant::now()).expect("taken");
    let refused = answer(other).await.expect_err("no memory");
    assert_eq!(refused.code, Code::MemoryFull);
    three.memory.account_dirty(16 << 20, 0);
    three.cut(1, false);
    // This holds even if leadership changes meanwhile.
    for said in [answer(first).await, answer(again).await] {
        assert!(said.as_ref().map_or_else(|error| error.code == Code::OutcomeUnknown, |_| true), "{said:?}");
    }
}

#[tokio::test]
async fn a_replica_that_cannot_read_its_state_says_so_and_may_be_relieved() {
    use super::super::entry::{Batch, RowWrite};
    use super::super::rows;
    let three = Three::start(ExecutorConfig::default()).await;
    let (group, run) = (three.group(1), RunId(77));
    let term = group.leadership().borrow().term;
    // Another run's batch writes an unreadable session row.
    let writes = vec![RowWrite::put(rows::session_row(SessionId(5)), Bytes::from_static(b"\x09"))];
    for entry in
        [PartitionEntry::Marker(Marker { term, run }), PartitionEntry::Batch(Batch { term, run, number: 1, writes })]
    {
        let verdict = group.propose(term, entry.encode()).await.expect("it leads").wait().await;
        assert!(matches!(&verdict, Verdict::Applied(outcome) if outcome.took_effect), "{verdict:?}");
    }
    // The executor's run is fenced, and no new run can begin.
    let _waits = three.ask(put(1), later()).expect("taken");
    until("nothing can be read", || three.executor.is_unreadable()).await;
    let refused = answer(three.ask(put(2), later()).expect("taken")).await.expect_err("not here");
    assert_eq!(refused.code, Code::NotReady, "{refused}");
    assert!(refused.what.contains("the row of session"), "{refused}");
    group.transfer_leadership(2).await.expect("another takes over");
    until("it leads no more", || !three.group(1).leadership().borrow().is_me).await;
    until("nothing is expected of it", || !three.executor.is_unreadable()).await;
}

#[tokio::test]
async fn the_mailbox_bounds_what_waits_for_the_log() {
    let config = ExecutorConfig { mailbox: 64, max_turn: 4, max_in_flight: 1, ..ExecutorConfig::default() };
    let three = Three::start(config).await;
    three.cut(1, true);
    let before = three.group(1).status().last_log;
    let _waiting: Vec<_> = (1..=64).map(|number| three.ask(put(number), later()).expect("room")).collect();
    until("the first batch", || three.group(1).status().last_log > before).await;
    let taken = (65..=128).map_while(|number| three.ask(put(number), later()).ok()).count();
    assert!(taken <= 12, "{taken} more were taken, though nothing was answered");
    let error = three.ask(put(200), later()).expect_err("no room");
    assert_eq!(error.code, Code::Overloaded);
}

#[tokio::test(start_paused = true)]
async fn an_expired_stream_read_does_not_wait_for_a_quorum() {
    let three = Three::start_inline(ExecutorConfig::default(), Arc::new(Nothing)).await;
    three.cut(1, true);
    clock::sleep(three.group(1).lease()).await;
    let (sender, mut answers) = mpsc::unbounded_channel();
    let read = |ticket, expires| job(get(), expires, ReplyTo::Stream(StreamReply::new(ticket, sender.clone())));
    three.executor.enqueue(read(1, Instant::now() + Duration::from_millis(300))).expect("taken");
    three.executor.enqueue(read(2, later())).expect("taken");
    let dropped = timeout(TIMEOUT, answers.recv()).await.expect("it is let go").expect("a stream");
    assert!(matches!(dropped, StreamAnswer { ticket: 1, outcome: StreamOutcome::Dropped }), "{dropped:?}");
    assert!(answers.try_recv().is_err(), "the other has time");
}

#[tokio::test]
async fn stopping_an_executor_fails_pending_commands_with_retryable_errors() {
    let three = Three::start(ExecutorConfig { max_in_flight: 1, ..ExecutorConfig::default() }).await;
    three.cut(1, true);
    let (sender, mut answers) = mpsc::unbounded_channel();
    let streamed = |ticket, request| {
        let reply = ReplyTo::Stream(StreamReply::new(ticket, sender.clone()));
        three.executor.enqueue(job(request, later(), reply)).expect("taken");
    };
    let before = three.group(1).status().last_log;
    streamed(1, put(1));
    until("the write in the log", || three.group(1).status().last_log > before).await;
    streamed(2, put(2));
    streamed(3, get());
    three.executor.stop();
    let mut codes = BTreeMap::new();
    for _ in 1..=3 {
        let said = timeout(TIMEOUT, answers.recv()).await.expect("in time").expect("a stream");
        let StreamOutcome::Failed(error, _) = said.outcome else { panic!("not to be repeated: {said:?}") };
        codes.insert(said.ticket, error.code);
    }
    let expected = [(1, Code::OutcomeUnknown), (2, Code::ShuttingDown), (3, Code::ShuttingDown)];
    assert_eq!(codes, BTreeMap::from(expected));
}

mod misses;
mod overload;
mod reading;
mod refusals;
mod steps;
mod transactions;
