//! A node's periodic maintenance: checkpoints, log purges, leader balancing, and health checks of the disk, the clock
//! and the user code threads.

use super::log_space::LogSpace;
use crate::admin::clock_watch::ClockWatch;
use crate::cluster::directory::Directory;
use crate::cluster::wire::StatusReport;
use crate::leadership::preference::Leading;
use crate::leadership::slowness::Slowness;
use crate::replicas::hosting::{Hosted, Hosting};
use keystead_base::clock::{self, Instant};
use keystead_base::error::Code;
use keystead_base::types::{GroupId, NodeId};
use keystead_storage::log::LogHealth;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

/// Timing and limits of housekeeping.
#[derive(Clone, Debug)]
pub struct HousekeepingConfig {
    /// Interval between rounds.
    pub period: Duration,
    /// A group is checkpointed after this many log bytes have been applied since its last checkpoint.
    pub checkpoint_bytes: u64,
    /// Log bytes that a restart may have to replay, over all groups. A group's share replaces `checkpoint_bytes` if it
    /// is larger; otherwise a peer with few groups would rewrite each row far more often than necessary.
    pub replay_bytes: u64,
    /// Number of trailing entries kept in the log for slightly lagging replicas.
    pub keep_entries: u64,
    /// Maximum size of those trailing entries, in bytes.
    pub keep_bytes: usize,
    /// The log is retained for a replica that lags by up to this many entries; beyond that, the replica gets a
    /// snapshot.
    pub max_lag_entries: u64,
    /// How long a replica leads before it transfers leadership to the preferred leader.
    pub settle: Duration,
}

impl Default for HousekeepingConfig {
    fn default() -> Self {
        HousekeepingConfig {
            period: Duration::from_millis(500),
            checkpoint_bytes: 16 << 20,
            replay_bytes: 256 << 20,
            keep_entries: 1_000,
            keep_bytes: 4 << 20,
            max_lag_entries: 100_000,
            settle: Duration::from_secs(3),
        }
    }
}

/// The reports of the other nodes that were asked in one round; `None` for one that is unfit to lead.
type Reports = BTreeMap<NodeId, Option<StatusReport>>;

/// Runs a node's periodic maintenance.
pub struct Housekeeper {
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// Monitors the offset of the wall clock.
    pub clock: Arc<ClockWatch>,
    /// Timing and limits.
    pub config: HousekeepingConfig,
}

impl Housekeeper {
    /// Announces through gossip whether the disk is full, so that no replicas are placed here while it is.
    async fn announce_disk_full(&self, is_full: bool) {
        let announced = self.directory.live().get(&self.directory.me()).is_none_or(|me| me.is_full == is_full);
        if let Some(gossip) = self.directory.gossip().filter(|_| !announced) {
            gossip.announce_full(is_full).await;
        }
    }

    /// Runs until the future is dropped or the log fails permanently. Returns the reason for the failure.
    pub async fn work(&self) -> String {
        let mut tick = clock::interval(self.config.period);
        let mut health = self.hosting.parts.log.health();
        let mut led_since: BTreeMap<GroupId, Instant> = BTreeMap::new();
        let mut before = (self.directory.view(), self.directory.live());
        let (mut log_space, mut slowness) = (LogSpace::new(), Slowness::default());
        // Each group's checkpoint index as of the last round that examined it.
        let mut checkpoints: BTreeMap<GroupId, u64> = BTreeMap::new();
        loop {
            let now = health.borrow_and_update().clone();
            self.announce_disk_full(now == LogHealth::DiskFull).await;
            let unfit = match now {
                LogHealth::Failed(error) => return error.to_string(),
                LogHealth::DiskFull => {
                    let dir = self.hosting.parts.data.display();
                    Some(format!(
                        "{}: the disk of {dir} is full; free disk space and the peer resumes automatically",
                        Code::DiskFull
                    ))
                }
                LogHealth::Ok if self.clock.is_unfit() => {
                    let seconds = self.clock.offset_ms() as f64 / 1e3;
                    let code = Code::ClockAhead;
                    Some(format!("{code}: the clock is {seconds:+.1} s off the members' median; set it"))
                }
                LogHealth::Ok if self.hosting.parts.tasks.stuck_threads() >= MAX_STUCK => {
                    Some("too many threads are stuck in user code; restart the peer".to_owned())
                }
                LogHealth::Ok => None,
            };
            if self.directory.set_trouble(unfit.clone()) {
                match &unfit {
                    Some(why) => tracing::warn!("this peer gives up its leaderships: {why}"),
                    None => tracing::info!("this peer may lead again"),
                }
            }
            let slow = slowness.check(&self.hosting);
            if self.directory.set_slowness(slow) {
                match slow {
                    Some(why) => tracing::warn!("this peer hands its leaderships to faster ones: {why}"),
                    None => tracing::info!("this peer is no longer slow"),
                }
            }
            let mut fit = Reports::new();
            let all = self.hosting.all();
            let state_bytes = || all.iter().map(|(_, hosted)| hosted.state.size().1 as u64).sum();
            let needs = log_space.needs(&self.hosting.parts.log, state_bytes);
            let due = self.config.checkpoint_bytes.max(self.config.replay_bytes / all.len().max(1) as u64);
            // A parked group needs no work unless the metadata, the live peers or this peer's health changed.
            let now = (self.directory.view(), self.directory.live());
            let changed = unfit.is_some() || !Arc::ptr_eq(&now.0, &before.0) || !Arc::ptr_eq(&now.1, &before.1);
            before = now;
            let mut due_groups = Vec::new();
            for (group, hosted) in all {
                let pinned = needs.pinned.contains(&(group, hosted.group.replica()));
                if hosted.group.is_parked() && !changed && !pinned && !hosted.has_stopped() {
                    continue;
                }
                if unfit.is_none() && hosted.has_stopped() {
                    if let Err(error) = self.hosting.restart(group).await {
                        tracing::error!(%group, %error, "could not restart a replica");
                    }
                    continue;
                }
                let log_bytes = hosted.state.size().2;
                let checkpoint = hosted.state.checkpoint_index().unwrap_or(0);
                // A checkpoint triggered by memory pressure allows no purge and does not reset `log_bytes`.
                let behind = hosted.group.status().applied > checkpoint || log_bytes > 0;
                // The purge that follows a new checkpoint may already free enough of the log.
                let is_new = checkpoints.insert(group, checkpoint).is_some_and(|before| before != checkpoint);
                let needed = self.needed_by_others(&hosted, needs.lag_bytes.filter(|_| pinned));
                if log_bytes >= due || (pinned && behind && !is_new && needed >= checkpoint) {
                    due_groups.push((log_bytes, hosted.clone()));
                }
                self.purge_log(group, &hosted, pinned, needed.min(checkpoint)).await;
                if !hosted.leadership().is_me {
                    led_since.remove(&group);
                    continue;
                }
                let since = *led_since.entry(group).or_insert_with(Instant::now);
                if let Some(why) = &unfit {
                    tracing::debug!(%group, why, "giving up a leadership");
                    self.transfer_to_successor(&hosted).await;
                } else if hosted.executor.is_unreadable() {
                    tracing::warn!(%group, "giving up a leadership: the replica's state cannot be read");
                    self.transfer_to_successor(&hosted).await;
                } else if slow.is_some() && self.transfer_to_faster(&hosted, &mut slowness, &mut fit).await {
                    tracing::info!(%group, "handing a leadership to a faster peer");
                } else if since.elapsed() >= self.config.settle || Leading::of(&self.directory, &hosted).lacks_tasks() {
                    self.prefer(group, &hosted, &mut fit).await;
                }
            }
            for hosted in select_checkpoints(due_groups, needs.all_at_once) {
                // The next round handles a group that has stopped.
                let _ = hosted.group.checkpoint().await;
            }
            tokio::select! {
                biased;
                () = tick.tick() => {}
                changed = health.changed() => if changed.is_err() { return "the log has shut down".to_owned() },
            }
        }
    }

    /// The index after which the log is retained for replicas that lag or are receiving a snapshot. With `lag_bytes`,
    /// replicas that lag by more than that must catch up by snapshot, and only snapshots for live peers retain the log.
    fn needed_by_others(&self, hosted: &Hosted, lag_bytes: Option<usize>) -> u64 {
        let status = hosted.group.status();
        let matched = status.matched.values().map(|at| at.unwrap_or(0));
        let lagging = matched.filter(|at| at + self.config.max_lag_entries > status.last_log).min();
        let (lagging, held) = (lagging.unwrap_or(u64::MAX), hosted.state.held_from().unwrap_or(u64::MAX));
        let Some(lag_bytes) = lag_bytes else { return lagging.min(held) };
        // Every snapshot attempt retains the log for a while, even an attempt to reach a dead peer.
        let live = self.directory.live();
        let members = status.voters.iter().chain(&status.learners);
        let living = members.filter(|(_, node)| live.contains_key(node)).filter_map(|(id, _)| status.matched.get(id));
        let slowest_living = living.map(|at| at.unwrap_or(0)).min().unwrap_or(u64::MAX);
        lagging.max(hosted.group.log().before_last(u64::MAX, lag_bytes)).min(held.max(slowest_living))
    }

    /// Purges the log up to `needed`, which a checkpoint covers.
    async fn purge_log(&self, group: GroupId, hosted: &Hosted, pinned: bool, needed: u64) {
        let HousekeepingConfig { keep_entries, keep_bytes, .. } = self.config;
        let upto = |kept: u64| match pinned {
            true => needed,
            false => needed.min(hosted.group.log().before_last(keep_entries * kept, keep_bytes * kept as usize)),
        };
        // Let twice the retained amount accumulate, so that the log is not purged in every round.
        if needed > 0 && upto(2) > hosted.group.status().purged {
            tracing::debug!(%group, upto = upto(1), "purging the log");
            let _ = hosted.purge_log(upto(1)).await;
        }
    }

    /// Transfers leadership to a preferred replica, if one is fit to lead.
    async fn prefer(&self, group: GroupId, hosted: &Hosted, fit: &mut Reports) {
        let Some((better, node)) = Leading::of(&self.directory, hosted).better() else { return };
        // Wake the group: a parked group is examined only after a change, and the transfer may take several rounds.
        hosted.group.rouse();
        // On a node that is receiving repair snapshots, client requests and snapshots would delay each other.
        let must_move = Leading::of(&self.directory, hosted).lacks_tasks();
        if self.hosting.parts.transfers.hurries_to(node) && !must_move {
            return;
        }
        // A node with a full disk or a wrong clock would transfer the leadership back immediately.
        if self.report_if_fit(node, fit).await.is_some_and(|report| must_move || !report.is_slow) {
            tracing::debug!(%group, %better, "transferring leadership to a preferred replica");
            let _ = hosted.group.transfer_leadership(better).await;
        }
    }

    async fn report_if_fit<'a>(&self, node: NodeId, fit: &'a mut Reports) -> Option<&'a StatusReport> {
        match fit.entry(node) {
            Entry::Occupied(known) => known.into_mut().as_ref(),
            Entry::Vacant(new) => new.insert(self.clock.report_if_fit(node).await).as_ref(),
        }
    }

    /// Transfers leadership to a faster peer. Returns whether there is one.
    async fn transfer_to_faster(&self, hosted: &Hosted, slowness: &mut Slowness, fit: &mut Reports) -> bool {
        for (replica, node) in Leading::of(&self.directory, hosted).alternatives() {
            if self.report_if_fit(node, fit).await.is_some_and(|report| slowness.is_faster(node, report)) {
                return hosted.group.transfer_leadership(replica).await.is_ok();
            }
        }
        false
    }

    /// Transfers leadership to the best live voter. Returns false if there is none.
    pub async fn transfer_to_successor(&self, hosted: &Hosted) -> bool {
        match Leading::of(&self.directory, hosted).successor() {
            Some(id) => hosted.group.transfer_leadership(id).await.is_ok(),
            None => false,
        }
    }

    /// Transfers all leaderships and waits until that is done or the timeout expires.
    pub async fn transfer_all_leaderships(&self, at_most: Duration) {
        let until = Instant::now() + at_most;
        loop {
            let led: Vec<_> = self.hosting.all().into_iter().filter(|(_, hosted)| hosted.leadership().is_me).collect();
            let mut asked = false;
            for (_, hosted) in &led {
                // A group accepts no transfer during a membership change, but will soon: keep trying.
                asked |= self.transfer_to_successor(hosted).await || !hosted.group.status().settled;
            }
            if !asked || Instant::now() >= until {
                return;
            }
            clock::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Selects which of the groups that need a checkpoint get one in this round. After heavy writes, or when the log is too
/// long, nearly all need one at the same time, and clients would wait for the CPU and the disk. Taking an eighth per
/// round covers all of them in about ten seconds. The meta group is small and goes first.
fn select_checkpoints(mut due_groups: Vec<(u64, Arc<Hosted>)>, all: bool) -> impl Iterator<Item = Arc<Hosted>> {
    let most = if all { due_groups.len() } else { due_groups.len().div_ceil(8) + 1 };
    due_groups.sort_by_key(|(log_bytes, hosted)| (hosted.group.id() != GroupId::META, std::cmp::Reverse(*log_bytes)));
    due_groups.into_iter().take(most).map(|(_, hosted)| hosted)
}

/// Number of stuck threads at which a peer gives up its leaderships.
const MAX_STUCK: usize = 8;
