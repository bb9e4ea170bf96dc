//! Starts, looks up and stops the replicas that this node hosts.

mod force_recovery;

use super::changes::Changes;
use super::rollback::{Gate, REBUILDING};
use crate::cluster::directory::Directory;
use crate::cluster::ports::Ports;
use crate::leadership::parking::Suspects;
use keystead_base::clock::{self, GridClock, Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_base::flow::FlowControl;
use keystead_base::flow::RunQueueProbe;
use keystead_base::types::{GroupId, ReplicaId};
use keystead_net::peer::PeerTransport;
use keystead_partition::executor::{Executor, ExecutorConfig, ExecutorParts, ExecutorStats, Pacer};
use keystead_partition::{Cancelled, FeedPool, MapDirectory, Memory, ReplicaMachine, ReplicaState, TaskRunner};
use keystead_raft::network::{GroupNetwork, IncomingSnapshots, RaftNetworkConfig, Transfers};
use keystead_raft::{Confirmer, Group, GroupConfig, Leadership, LogStore, TICK_INTERVAL};
use keystead_storage::backend::{ReplicaKey, StateBackend};
use keystead_storage::log::{GroupLog, SharedLog};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Leaders ask for a short promise while at most this many replicas are unparked, and peers are this near. Otherwise
/// short read leases would need too many heartbeats, or expire on the way.
const FEW_AWAKE: usize = 16;
const NEAR: Duration = Duration::from_millis(20);

/// Tick interval while only the meta group, which has longer timeouts, is unparked. Wake-ups are most of the work of an
/// idle peer.
const IDLE_TICK: Duration = TICK_INTERVAL.saturating_mul(2);

/// After removing a replica's state, the cleanup sleeps for this multiple of the time that the removal took.
const CLEANUP_PAUSE_FACTOR: u32 = 3;
/// Backoff after a failed removal.
const CLEANUP_BACKOFF: Duration = Duration::from_secs(1);

/// A replica hosted on this node.
pub struct Hosted {
    /// Its Raft group.
    pub group: Arc<Group>,
    /// Its state.
    pub state: Arc<ReplicaState>,
    /// Its executor.
    pub executor: Executor,
}

impl Hosted {
    /// The group's leadership, as known to this replica.
    pub fn leadership(&self) -> Leadership {
        *self.group.leadership().borrow()
    }

    /// Whether its group has stopped on an error, or its rows cannot be read.
    pub(crate) fn has_stopped(&self) -> bool {
        self.group.has_stopped() || self.state.check().is_err()
    }

    /// Purges the log up to an index, but never beyond the last durable checkpoint. Only the state knows that
    /// checkpoint: after a restart, the Raft group treats everything replayed from the log as covered by a snapshot.
    ///
    /// # Errors
    /// If the group has stopped.
    pub async fn purge_log(&self, upto: u64) -> Result<()> {
        match self.state.checkpoint_index().map_or(0, |durable| durable.min(upto)) {
            0 => Ok(()),
            upto => self.group.purge(upto).await,
        }
    }
}

/// The dependencies shared by all replicas.
pub struct HostingParts {
    /// The node's ports.
    pub ports: Ports,
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// The node's data directory, for messages.
    pub data: PathBuf,
    /// The node's log.
    pub log: SharedLog,
    /// The node's state backend.
    pub backend: Arc<dyn StateBackend>,
    /// Accounts for the RAM used by all replicas.
    pub memory: Arc<Memory>,
    /// Connections to the other peers.
    pub transport: Arc<PeerTransport>,
    /// The same for Raft's messages.
    pub gate: Arc<Gate>,
    /// Outgoing snapshot transfers and their rate limit.
    pub transfers: Arc<Transfers>,
    /// Incoming snapshot transfers.
    pub receptions: IncomingSnapshots,
    /// Runs user code.
    pub tasks: Arc<dyn TaskRunner>,
    /// Raft timing.
    pub group_config: GroupConfig,
    /// Limits on Raft messages.
    pub network_config: RaftNetworkConfig,
    /// Executor limits.
    pub executor_config: ExecutorConfig,
    /// The replicas' change feeds.
    pub feeds: Arc<FeedPool>,
    /// Maximum number of concurrent replica starts and stops.
    pub max_concurrent_changes: usize,
}

/// The replicas hosted on this node.
pub struct Hosting {
    /// Their shared dependencies.
    pub parts: HostingParts,
    /// Counters summed over all executors.
    pub stats: Arc<ExecutorStats>,
    /// The ids of cancelled tasks.
    pub cancelled: Arc<Cancelled>,
    /// Parked groups whose leaders are suspected to have failed.
    pub suspects: Suspects,
    /// Queries other nodes for the leaders that their replicas follow.
    pub confirmer: Arc<Confirmer>,
    /// The clock in `parts.ports`, which stands in for the machine's.
    pub(crate) clock: Arc<GridClock>,
    /// The load monitor and the flow-control policies.
    pub(crate) flow: Arc<FlowControl>,
    /// Notified whenever an executor begins a run.
    pub(crate) run_began: Arc<Notify>,
    pacer: Arc<Pacer>,
    hosted: RwLock<BTreeMap<GroupId, Arc<Hosted>>>,
    changes: Changes,
    /// Notified when the backend may still hold the state of a retired replica.
    cleanup_needed: Notify,
}

impl Hosting {
    /// Creates a host without replicas.
    pub fn new(mut parts: HostingParts) -> Self {
        let clock = Arc::new(GridClock::new(parts.ports.clock.clone()));
        parts.ports.clock = clock.clone();
        let confirmer = Arc::new(Confirmer::new(parts.transport.clone()));
        let flow = Arc::<FlowControl>::default();
        let pacer = parts.executor_config.pacer(flow.clone());
        let changes = Changes::new(parts.max_concurrent_changes);
        Hosting {
            parts,
            stats: Arc::default(),
            cancelled: Arc::default(),
            suspects: Suspects::default(),
            confirmer,
            clock,
            flow,
            run_began: Arc::default(),
            pacer,
            hosted: RwLock::default(),
            changes,
            cleanup_needed: Notify::new(),
        }
    }

    /// Maximum number of concurrent replica starts and stops.
    pub fn max_concurrent_changes(&self) -> usize {
        self.changes.max_concurrent()
    }

    /// The local replica of a group, if there is one.
    pub fn get(&self, group: GroupId) -> Option<Arc<Hosted>> {
        self.hosted.read().get(&group).cloned()
    }

    /// Whether a replica has all rows of some moment. A follower of a child may still be applying its parents' rows.
    pub(crate) fn may_serve(&self, hosted: &Hosted) -> bool {
        (!self.parts.directory.is_child(hosted.group.id()) || hosted.state.is_filled()) && hosted.state.may_serve()
    }

    /// All replicas, by group.
    pub fn all(&self) -> Vec<(GroupId, Arc<Hosted>)> {
        let hosted = self.hosted.read();
        hosted.iter().map(|(group, hosted)| (*group, hosted.clone())).collect()
    }

    /// Marks a group's leader as suspected. If the local replica is parked, it probes the leader.
    pub fn suspect(&self, group: GroupId) {
        if self.get(group).is_some_and(|hosted| hosted.group.is_parked()) {
            self.suspects.raise(group);
        }
    }

    /// The replicas that are not parked. Only these can need periodic work without an external event.
    pub fn awake(&self) -> Vec<(GroupId, Arc<Hosted>)> {
        let hosted = self.hosted.read();
        let awake = hosted.iter().filter(|(_, hosted)| !hosted.group.is_parked());
        awake.map(|(group, hosted)| (*group, hosted.clone())).collect()
    }

    /// Starts a replica unless it is already running. An older replica of the same group is stopped and its id retired.
    ///
    /// # Errors
    /// `InvalidRequest` for a retired id, `CorruptLog` for a damaged replica; `ShuttingDown`; disk errors.
    pub async fn ensure(&self, group: GroupId, replica: ReplicaId) -> Result<Arc<Hosted>> {
        let _change = self.changes.begin(group).await?;
        if let Some(hosted) = self.get(group) {
            if hosted.group.replica() == replica {
                return Ok(hosted);
            }
            if hosted.group.replica() > replica {
                return Err(Error::new(Code::InvalidRequest, "a newer replica of the group is running on this peer"));
            }
            let old = hosted.group.replica();
            self.stop(group).await;
            self.retire_id(group, old).await?;
        }
        let hosted = Arc::new(self.start(group, replica).await?);
        self.hosted.write().insert(group, hosted.clone());
        Ok(hosted)
    }

    async fn start(&self, group: GroupId, replica: ReplicaId) -> Result<Hosted> {
        let parts = &self.parts;
        let log = parts.log.register(group, replica).await?;
        // After registering: a fence that is set from here on finds the replica in the log, and stops it.
        if parts.directory.is_fenced(group, replica) {
            return Err(Error::new(Code::NotReady, REBUILDING));
        }
        let key = ReplicaKey { group, replica };
        let state = self.load(key).await?;
        let started = self.start_on(key, log, state.clone()).await;
        if started.is_err() {
            state.close().await;
        }
        started
    }

    /// The state must be closed before the replica is loaded again, because the keepers may write its files.
    async fn load(&self, key: ReplicaKey) -> Result<Arc<ReplicaState>> {
        let (backend, memory) = (self.parts.backend.clone(), self.parts.memory.clone());
        let threads = self.parts.ports.threads.clone();
        let load = move || ReplicaState::load(key, backend, threads, memory);
        run_on(&self.parts.ports.threads, ThreadKind::Backend, load).await?
    }

    async fn start_on(&self, key: ReplicaKey, log: GroupLog, state: Arc<ReplicaState>) -> Result<Hosted> {
        let (parts, ReplicaKey { group, replica }) = (&self.parts, key);
        check_state_complete(&log, &state)?;
        if let Some(trees) = parts.memory.store().filter(|trees| trees.had_runs() && !state.is_on_disk()).cloned() {
            run_on(&parts.ports.threads, ThreadKind::Backend, move || trees.remove_abandoned(key)).await??;
        }
        if group != GroupId::META {
            state.keep_feed(parts.feeds.feed());
        }
        let log = LogStore::new(log);
        let network = GroupNetwork::new(
            group,
            replica,
            parts.gate.clone(),
            parts.ports.threads.clone(),
            parts.network_config.clone(),
        )
        .counted(parts.transfers.clone())
        .knowing(log.clone());
        let machine = Arc::new(ReplicaMachine(state.clone()));
        let config = if group == GroupId::META { parts.group_config.unhurried() } else { parts.group_config.clone() };
        let started = Group::start(group, replica, &config, log, network, machine).await?;
        let executor = ExecutorParts {
            group: started.clone(),
            confirmer: self.confirmer.clone(),
            // The meta group has its own pacer, so that metadata writes never queue behind data writes.
            pacer: if group == GroupId::META { Pacer::new(&parts.executor_config) } else { self.pacer.clone() },
            replica: state.clone(),
            maps: parts.directory.clone(),
            tasks: parts.tasks.clone(),
            cancelled: self.cancelled.clone(),
            clock: parts.ports.clock.clone(),
            random: parts.ports.random.clone(),
            node: parts.directory.me(),
            config: parts.executor_config.clone(),
            stats: self.stats.clone(),
            heat: Arc::default(),
        };
        let executor = Executor::start_notifying(executor, self.run_began.clone());
        Ok(Hosted { group: started, state, executor })
    }

    /// Restarts a replica that has stopped on an error, such as a full disk.
    ///
    /// # Errors
    /// As [`Hosting::ensure`].
    pub async fn restart(&self, group: GroupId) -> Result<()> {
        let _change = self.changes.begin(group).await?;
        let Some(hosted) = self.get(group).filter(|hosted| hosted.has_stopped()) else { return Ok(()) };
        tracing::warn!(%group, "restarting a replica that had stopped");
        let replica = hosted.group.replica();
        self.stop(group).await;
        let hosted = Arc::new(self.start(group, replica).await?);
        self.hosted.write().insert(group, hosted);
        Ok(())
    }

    async fn stop(&self, group: GroupId) {
        let hosted = self.hosted.write().remove(&group);
        if let Some(hosted) = hosted {
            hosted.executor.stop();
            hosted.state.end_soon();
            hosted.group.shutdown().await;
            hosted.state.close().await;
        }
        self.parts.receptions.forget(group);
    }

    /// Stops a replica that is no longer a member of its group, if it is running, and retires its id.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn retire(&self, group: GroupId, replica: ReplicaId) -> Result<()> {
        let _change = self.changes.begin(group).await?;
        if self.get(group).is_some_and(|hosted| hosted.group.replica() == replica) {
            self.stop(group).await;
        }
        self.retire_id(group, replica).await
    }

    /// Retires a replica id permanently: writes its tombstone, drops its log, and schedules the removal of its state.
    ///
    /// # Errors
    /// Disk errors.
    pub async fn retire_id(&self, group: GroupId, replica: ReplicaId) -> Result<()> {
        failpoint::reach("replica-before-tombstone");
        self.parts.log.tombstone(group, replica).await?;
        self.cleanup_needed.notify_one();
        Ok(())
    }

    /// Drives the unparked replicas from one shared tick. Runs until the future is dropped.
    pub async fn run_ticks(&self) {
        let mut pause = TICK_INTERVAL;
        // A simulation must not depend on the machine's load.
        let mut probe = (!self.parts.ports.threads.inline()).then(RunQueueProbe::open).flatten();
        loop {
            let due = Instant::now() + pause;
            clock::sleep_until(due).await;
            self.flow.on_tick(due.elapsed());
            probe = probe.and_then(|probe| self.flow.monitor.sample_run_queue(probe));
            let awake = self.awake();
            let all_parked = awake.iter().all(|(group, _)| *group == GroupId::META);
            pause = if all_parked { IDLE_TICK } else { TICK_INTERVAL };
            let is_short = !all_parked && awake.len() <= FEW_AWAKE && self.parts.transport.longest_round_trip() < NEAR;
            for (group, hosted) in &awake {
                hosted.group.set_short_promise(is_short && *group != GroupId::META);
                hosted.group.pulse();
            }
        }
    }

    /// Removes the backend state of retired replicas. Only replicas with a tombstone are removed: state that the log
    /// does not know at all may be the last surviving data of a replica. Removes one replica at a time, with pauses,
    /// because large ones take a while and nothing waits for the result. Runs until the future is dropped.
    pub async fn remove_retired_states(&self) {
        loop {
            // Also runs at startup: the process may have crashed between writing a tombstone and the removal.
            loop {
                let begun = Instant::now();
                match self.remove_leftover().await {
                    Ok(None) => break,
                    Ok(Some(key)) => {
                        tracing::debug!(%key, "removed the state of a retired replica");
                        clock::sleep(begun.elapsed() * CLEANUP_PAUSE_FACTOR).await;
                    }
                    Err(error) if error.code == Code::ShuttingDown => return,
                    Err(error) => {
                        tracing::warn!(%error, "could not remove the state of retired replicas");
                        clock::sleep(CLEANUP_BACKOFF).await;
                    }
                }
            }
            self.cleanup_needed.notified().await;
        }
    }

    /// Removes the state of one retired replica; `None` if there is none.
    async fn remove_leftover(&self) -> Result<Option<ReplicaKey>> {
        let (backend, retired) = (self.parts.backend.clone(), self.parts.log.tombstones());
        let trees = self.parts.memory.store().cloned();
        let work = move || {
            let is_left = |key: &ReplicaKey| retired.binary_search(&(key.group, key.replica)).is_ok();
            let on_disk = trees.as_ref().map_or(Ok(Vec::new()), |trees| trees.replicas())?;
            let left = backend.replicas()?.into_iter().chain(on_disk).find(is_left);
            if let Some(key) = left {
                failpoint::reach("replica-before-remove");
                backend.remove(key)?;
                trees.map_or(Ok(()), |trees| trees.remove(key))?;
                failpoint::reach("replica-after-remove");
            }
            Ok(left)
        };
        run_on(&self.parts.ports.threads, ThreadKind::Bulk, work).await?
    }

    /// Waits for starts and stops in progress, then stops all replicas permanently. Logs and states stay on disk.
    pub async fn stop_all(&self) {
        self.changes.end().await;
        for (group, _) in self.all() {
            self.stop(group).await;
        }
    }
}

/// Detects lost state. The log is purged only up to a durable checkpoint, so a gap between the state and the start of
/// the log means that a checkpoint is missing.
fn check_state_complete(log: &GroupLog, state: &ReplicaState) -> Result<()> {
    let Some((purged_to, _)) = log.extent().purged else { return Ok(()) };
    let applied = state.checkpoint_index().unwrap_or(0);
    if state.checkpoint_index().is_some_and(|index| purged_to <= index) {
        return Ok(());
    }
    let what = format!("the replica's state ends at {applied}, its log begins after {purged_to}: the state was lost");
    Err(Error::new(Code::CorruptLog, what))
}
