//! The handle of one running replica, through which higher layers propose, read and change membership. Payloads are
//! opaque here.

mod config;

pub use config::{GroupConfig, LeaderObserver};

use super::campaign::Campaign;
use super::lease::Lease;
use super::log_store::LogStore;
use super::machine::{ApplyGate, Machine, MachineAdapter, term_of};
use super::network::GroupNetwork;
use super::parking::ParkState;
use super::ticker::HeartbeatSchedule;
use super::types::{LogId, LogPayload, Outcome, ReplicaNode, TypeConfig, Vote};
use super::witness::Watched;
use bytes::Bytes;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::failpoint;
use keystead_base::planted::{self, Bug, Loss};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_storage::log::GroupLog;
use openraft::async_runtime::WatchReceiver;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::{ChangeMembers, Raft, ReadPolicy, ServerState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A group's openraft instance.
pub type RaftHandle = Raft<TypeConfig, MachineAdapter>;

/// The current leader, as known to this replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The term.
    pub term: u64,
    /// The leading replica and its node.
    pub leader: Option<(ReplicaId, NodeId)>,
    /// Whether this replica leads.
    pub is_me: bool,
}

/// The result of a proposal.
#[derive(Debug)]
pub enum Verdict {
    /// Committed and applied; says whether it took effect.
    Applied(Outcome),
    /// Not known to be committed: refused, overwritten, or the group has stopped.
    Unknown,
}

/// Waits for a proposal's verdict.
pub struct VerdictReceiver(openraft::alias::OneshotReceiverOf<TypeConfig, ClientWriteResult<TypeConfig>>);

impl VerdictReceiver {
    /// Waits for the verdict.
    pub async fn wait(self) -> Verdict {
        match self.0.await {
            Ok(Ok(response)) => Verdict::Applied(response.data),
            Ok(Err(_)) | Err(_) => Verdict::Unknown,
        }
    }
}

/// Delay of a proposal that fault injection reports as lost.
const LOST_FOR: Duration = Duration::from_millis(20);

/// A replica counts as reachable if it acknowledged a message sent within this time (several heartbeats).
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);

/// A replica has caught up when it lags by at most this many entries.
const CAUGHT_UP: u64 = 64;

/// A group's status, for operators and metrics.
#[derive(Clone, Debug, Default)]
pub struct GroupStatus {
    /// The term.
    pub term: u64,
    /// Last log index.
    pub last_log: u64,
    /// Last applied index.
    pub applied: u64,
    /// Voters with their nodes.
    pub voters: BTreeMap<ReplicaId, NodeId>,
    /// Learners with their nodes.
    pub learners: BTreeMap<ReplicaId, NodeId>,
    /// On the leader: each replica's match index, or `None` if it has acknowledged nothing to this leader.
    pub matched: BTreeMap<ReplicaId, Option<u64>>,
    /// On the leader: for each other replica, the time since its last acknowledged message was sent.
    pub heard: BTreeMap<ReplicaId, Duration>,
    /// The log is purged up to here.
    pub purged: u64,
    /// The last checkpoint that the group knows of: the log may be purged up to here.
    pub snapshot: u64,
    /// Index of the current membership entry.
    pub members_at: u64,
    /// Whether this membership is committed and not joint.
    pub settled: bool,
    /// Whether a joint change is in progress; `voters` then holds both the old and the new voters.
    pub joint: bool,
}

impl GroupStatus {
    /// On the leader: whether a replica has responded recently, regardless of gossip.
    pub fn hears(&self, replica: ReplicaId) -> bool {
        self.heard.get(&replica).is_some_and(|ago| *ago < CONTACT_TIMEOUT)
    }

    /// On the leader: whether a replica is ready to be a voter. One that has never acknowledged anything is not,
    /// however short the log: it may not be running yet.
    pub fn has_caught_up(&self, replica: ReplicaId) -> bool {
        self.is_close(self.matched.get(&replica).copied().flatten())
    }

    /// Like [`GroupStatus::has_caught_up`], for a given match index.
    pub fn is_close(&self, matched: Option<u64>) -> bool {
        matched.is_some_and(|at| at + CAUGHT_UP >= self.last_log)
    }
}

/// One replica of one group.
pub struct Group {
    group: GroupId,
    replica: ReplicaId,
    raft: RaftHandle,
    log: LogStore,
    pub(super) machine: Arc<dyn Machine>,
    apply_gate: ApplyGate,
    leadership: watch::Receiver<Leadership>,
    watcher: clock::JoinHandle<()>,
    pub(super) campaign: Arc<Campaign>,
    pub(super) network: GroupNetwork,
    /// How long a promise to the leader lasts.
    pub(super) lease: Duration,
    pub(super) write_lease: Duration,
    pub(super) election: (Duration, Duration),
    pub(super) read_lease: Duration,
    pub(super) lease_state: Arc<Lease>,
    pub(super) rest: ParkState,
    pub(super) heartbeat: Duration,
    pub(super) beats: HeartbeatSchedule,
}

fn fatal(group: GroupId, error: impl std::fmt::Display) -> Error {
    Error::new(Code::ShuttingDown, format!("group {group} has stopped: {error}"))
}

impl Group {
    /// Starts a replica on its log and state.
    ///
    /// # Errors
    /// An unusable configuration, or a log that cannot be read.
    pub async fn start(
        group: GroupId,
        replica: ReplicaId,
        config: &GroupConfig,
        log: LogStore,
        network: GroupNetwork,
        machine: Arc<dyn Machine>,
    ) -> Result<Arc<Self>> {
        let lease = config.election.1;
        let lease_state = network.lease();
        network.set_heartbeat(config.heartbeat);
        if let Some(vote) = log.saved_vote().filter(|_| !planted::planted(Bug::VoteAtOnce)) {
            network.promise().give(vote.leader_id.term, lease)?;
        }
        let watched = Watched::new(config.witness.as_ref(), group, replica);
        let log = log.watched(watched.clone());
        let adapter = MachineAdapter::new(machine.clone(), log.clone(), watched);
        let apply_gate = adapter.gate.clone();
        let raft = Raft::new(replica, config.openraft(group)?, network.clone(), log.clone(), adapter)
            .await
            .map_err(|error| fatal(group, error))?;
        let (sender, leadership) = watch::channel(Leadership::default());
        let mut metrics = raft.server_metrics();
        let observer = config.on_leader.clone();
        let campaign = Campaign::new(config.elections.clone());
        let told_of = campaign.clone();
        let watcher = clock::spawn(async move {
            loop {
                let now = {
                    let metrics = metrics.borrow_watched();
                    let members = metrics.membership_config.membership();
                    // A new replica learns the leader's id before it has a membership, so it cannot name the leader's
                    // node yet.
                    let placed = |id: ReplicaId| members.get_node(&id).map(|node| (id, node.node));
                    Leadership {
                        term: metrics.vote.leader_id.term,
                        leader: metrics.current_leader.and_then(placed),
                        is_me: metrics.state == ServerState::Leader && metrics.current_leader == Some(replica),
                    }
                };
                if let Some(LeaderObserver(told)) = observer.as_ref().filter(|_| now.is_me) {
                    told(group, now.term, replica);
                }
                told_of.led(group, *sender.borrow(), now);
                sender.send_if_modified(|known| std::mem::replace(known, now) != now);
                if metrics.changed().await.is_err() {
                    sender.send_replace(Leadership::default());
                    return;
                }
            }
        });
        let started = Arc::new(Group {
            group,
            replica,
            raft,
            log,
            machine,
            apply_gate,
            leadership,
            watcher,
            campaign,
            network,
            lease,
            write_lease: config.write_lease(),
            election: config.election,
            read_lease: config.read_lease.min(super::lease::lease_for(lease)),
            lease_state,
            rest: ParkState::default(),
            heartbeat: config.heartbeat,
            beats: HeartbeatSchedule::default(),
        });
        started.start_own_timer();
        Ok(started)
    }

    /// The group id.
    pub fn id(&self) -> GroupId {
        self.group
    }

    /// The replica id.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// openraft itself, for the network's receiving side.
    pub fn raft(&self) -> &RaftHandle {
        &self.raft
    }

    /// Subscribes to leader changes.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// The current leader.
    pub fn leadership_now(&self) -> Leadership {
        *self.leadership.borrow()
    }

    /// Proposes a payload if this replica is still the leader of `term`. Proposals from one task reach the log in call
    /// order.
    ///
    /// # Errors
    /// `ShuttingDown` when the group has stopped. A rejection is reported in the verdict.
    pub async fn propose(&self, term: u64, payload: Bytes) -> Result<VerdictReceiver> {
        self.act().await;
        let (responder, receiver) = ProgressResponder::complete_only();
        let leader = openraft::alias::CommittedLeaderIdOf::<TypeConfig>::new(term);
        if self.group != GroupId::META
            && let Some(loss) = planted::lost_proposal()
        {
            let raft = self.raft.clone();
            clock::spawn(async move {
                if loss == Loss::ForAWhile {
                    drop(responder);
                    clock::sleep(LOST_FOR).await;
                    let (unheard, _) = ProgressResponder::complete_only();
                    let _ = raft.write(LogPayload(payload)).with_leader(leader).responder(unheard).await;
                } else {
                    clock::sleep(LOST_FOR / 4).await;
                    drop(responder);
                }
            });
            return Ok(VerdictReceiver(receiver));
        }
        self.raft
            .write(LogPayload(payload))
            .with_leader(leader)
            .responder(responder)
            .await
            .map_err(|error| fatal(self.group, error))?;
        Ok(VerdictReceiver(receiver))
    }

    /// The vote that this replica has saved last.
    pub fn saved_vote(&self) -> Option<Vote> {
        self.log.saved_vote()
    }

    /// The replica's log.
    pub fn log(&self) -> &GroupLog {
        self.log.log()
    }

    /// Whether this entry is in the log, and not only in a snapshot.
    pub(super) async fn has_entry(&self, id: &LogId) -> bool {
        self.log.has(id).await
    }

    /// Whether the last append failed for lack of disk space, leaving the log shorter than openraft assumes.
    pub(super) fn has_refused_entries(&self) -> bool {
        self.log().refused()
    }

    /// Confirms leadership with heartbeats sent after this call, which also renew the write lease. Returns the
    /// confirmed term.
    ///
    /// # Errors
    /// `NotLeader`, or `NoLeader` when no quorum responds.
    pub async fn confirm_leadership(&self) -> Result<u64> {
        self.rouse();
        self.prove().await
    }

    pub(super) async fn prove(&self) -> Result<u64> {
        let linearizer = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
        let linearizer = linearizer.map_err(|error| Error::new(Code::NoLeader, error.to_string()))?;
        Ok(linearizer.read_log_id().log_id().committed_leader_id().term)
    }

    /// Initializes a new group. Does nothing if it is already initialized.
    ///
    /// # Errors
    /// When the group has stopped with an empty log, or the membership is rejected.
    pub async fn initialize(&self, members: BTreeMap<ReplicaId, NodeId>) -> Result<()> {
        self.act().await;
        let is_formed = async || self.raft.is_initialized().await.map_err(|error| fatal(self.group, error));
        // On a full disk, a sole voter stops at its first election, which may come before this call.
        let log = self.log().extent();
        let has_entries = log.purged.is_some() || !log.entries.is_empty();
        if is_formed().await.or_else(|stopped| if has_entries { Ok(true) } else { Err(stopped) })? {
            return Ok(());
        }
        let members: BTreeMap<_, _> = members.into_iter().map(|(id, node)| (id, ReplicaNode { node })).collect();
        match self.raft.initialize(members).await {
            // Another member initialized the group concurrently and requested this replica's vote.
            Err(_) if is_formed().await? => Ok(()),
            formed => formed.map_err(|error| Error::internal(format!("group {}: {error}", self.group))),
        }
    }

    /// On the leader: adds a learner without waiting for it to catch up.
    ///
    /// # Errors
    /// `RowChanged` when another change is in progress, `NotLeader`.
    pub async fn add_learner(&self, replica: ReplicaId, node: NodeId) -> Result<()> {
        self.act().await;
        failpoint::reach("learner-before-ask");
        let added = self.raft.add_learner(replica, ReplicaNode { node }, false).await;
        failpoint::reach("learner-after-ask");
        added.map(drop).map_err(|error| self.refused(error))
    }

    /// On the leader: replaces the voters in one joint change. The old voters leave the group, or become learners with
    /// `keep_old`.
    ///
    /// # Errors
    /// See [`Group::add_learner`].
    pub async fn change_voters(&self, voters: BTreeSet<ReplicaId>, keep_old: bool) -> Result<()> {
        self.act().await;
        failpoint::reach("voters-before-ask");
        let changed = self.raft.change_membership(voters, keep_old).await;
        failpoint::reach("voters-after-ask");
        changed.map(drop).map_err(|error| self.refused(error))
    }

    /// At the leader: removes learners.
    ///
    /// # Errors
    /// As [`Group::add_learner`].
    pub async fn remove_learners(&self, learners: BTreeSet<ReplicaId>) -> Result<()> {
        self.act().await;
        let change = ChangeMembers::RemoveNodes(learners);
        self.raft.change_membership(change, false).await.map(drop).map_err(|error| self.refused(error))
    }

    fn refused(&self, error: impl std::fmt::Display) -> Error {
        Error::new(Code::RowChanged, format!("group {} rejected a membership change: {error}", self.group))
    }

    /// At the leader: hands leadership to another voter; [`Group::pulse`] repeats the request until the term ends.
    /// Does nothing and returns `false` while an election started by an earlier call may still be in progress.
    ///
    /// # Errors
    /// When the group has stopped.
    pub async fn transfer_leadership(&self, to: ReplicaId) -> Result<bool> {
        if !self.campaign.try_start_transfer(self.leadership_now().term, to) {
            return Ok(false);
        }
        // Does not wait for a quorum, because the caller may be transferring many groups.
        self.rouse();
        self.raft.trigger().transfer_leader(to).await.map(|()| true).map_err(|error| fatal(self.group, error))
    }

    /// Whether this leader has begun a leadership transfer. It accepts no more writes in its term.
    pub fn is_transferring(&self) -> bool {
        let leadership = self.leadership_now();
        leadership.is_me && self.campaign.successor(leadership.term).is_some()
    }

    /// Triggers a checkpoint without waiting for it.
    ///
    /// # Errors
    /// When the group has stopped.
    pub async fn checkpoint(&self) -> Result<()> {
        self.raft.trigger().snapshot().await.map_err(|error| fatal(self.group, error))
    }

    /// Purges the log up to this index. The caller must ensure that a durable checkpoint covers it: after a restart,
    /// the group treats all reapplied entries as checkpointed.
    ///
    /// # Errors
    /// When the group has stopped.
    pub async fn purge(&self, upto: u64) -> Result<()> {
        self.raft.trigger().purge_log(upto).await.map_err(|error| fatal(self.group, error))
    }

    /// Whether any entries have been purged, waiting up to `within` for a purge.
    pub async fn has_forgotten(&self, within: Duration) -> bool {
        self.raft.wait(Some(within)).metrics(|metrics| metrics.purged.is_some(), "a purged log").await.is_ok()
    }

    /// Whether this replica knows the voters. A new replica does not until it receives entries or a snapshot.
    pub fn knows_members(&self) -> bool {
        self.raft.metrics().borrow_watched().membership_config.membership().voter_ids().next().is_some()
    }

    /// Whether the replica stopped because its log or state machine failed.
    pub fn has_stopped(&self) -> bool {
        self.raft.metrics().borrow_watched().running_state.is_err()
    }

    /// The group's status.
    pub fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let voters: BTreeSet<ReplicaId> = members.voter_ids().collect();
        let (mut voting, mut learning) = (BTreeMap::new(), BTreeMap::new());
        for (id, node) in members.nodes() {
            let kind = if voters.contains(id) { &mut voting } else { &mut learning };
            kind.insert(*id, node.node);
        }
        let matched = metrics.replication.iter().flatten();
        let heard = metrics.heartbeat.iter().flatten();
        let changed_at = metrics.membership_config.log_id().as_ref().map_or(0, |id| id.index);
        let applied = metrics.last_applied.as_ref().map_or(0, |id| id.index);
        GroupStatus {
            members_at: changed_at,
            settled: members.get_joint_config().len() == 1 && changed_at <= applied,
            joint: members.get_joint_config().len() > 1,
            term: metrics.current_term,
            last_log: metrics.last_log_index.unwrap_or(0),
            applied: metrics.last_applied.map_or(0, |id| id.index),
            voters: voting,
            learners: learning,
            matched: matched.map(|(id, at)| (*id, at.as_ref().map(|at| at.index))).collect(),
            heard: heard.filter_map(|(id, at)| Some((*id, at.as_ref()?.into_inner().elapsed()))).collect(),
            purged: metrics.purged.map_or(0, |id| id.index),
            snapshot: metrics.snapshot.map_or(0, |id| id.index),
        }
    }

    /// The term in which a log id was proposed.
    pub fn term_of(log_id: &super::LogId) -> u64 {
        term_of(log_id)
    }

    /// Stops the replica; its log and state stay. It applies no entry after this returns.
    pub async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(group = %self.group, %error, "a group did not stop cleanly");
        }
        self.apply_gate.close();
        self.watcher.abort();
    }
}

#[cfg(test)]
mod tests;
