//! What a node does from time to time: checkpoints and purges of its groups, spreading leaders,
//! watching the disk and the threads of user code.

use super::clock_watch::ClockWatch;
use super::directory::Directory;
use super::hosting::{Hosted, Hosting};
use super::leading::Leading;
use super::log_room::LogRoom;
use crate::clock::{self, Instant};
use crate::error::Code;
use crate::storage::log::LogHealth;
use crate::types::{GroupId, NodeId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Timing and bounds of housekeeping.
#[derive(Clone, Debug)]
pub struct HousekeepingConfig {
    /// Between two rounds.
    pub period: Duration,
    /// A group is checkpointed when so many log bytes were applied since the last time...
    pub checkpoint_bytes: u64,
    /// ... or its share of these, if that is more: what a start may have to replay over all groups.
    /// A peer with few groups would write each row much more often than it has to.
    pub replay_bytes: u64,
    /// The last entries stay in the log, for replicas that lag a little: so many...
    pub keep_entries: u64,
    /// ... and of no more bytes.
    pub keep_bytes: usize,
    /// The log is kept for a lagging replica up to so many entries; beyond it gets a snapshot.
    pub max_lag_entries: u64,
    /// A leader hands over to the preferred one when it has led for so long.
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

/// Keeps the node's house.
pub struct Housekeeper {
    /// What the node knows of the grid.
    pub directory: Arc<Directory>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// Compares the clock with the others'.
    pub clock: Arc<ClockWatch>,
    /// Timing and bounds.
    pub config: HousekeepingConfig,
}

impl Housekeeper {
    /// The others are to send no replicas here while the disk is full.
    async fn tell_room(&self, is_full: bool) {
        let told = self.directory.live().get(&self.directory.me()).is_none_or(|me| me.is_full == is_full);
        if let Some(gossip) = self.directory.gossip().filter(|_| !told) {
            gossip.announce_full(is_full).await;
        }
    }

    /// Works until it is dropped, or until the log has failed for good; gives the reason.
    pub async fn work(&self) -> String {
        let mut tick = clock::interval(self.config.period);
        let mut health = self.hosting.parts.log.health();
        let mut led_since: BTreeMap<GroupId, Instant> = BTreeMap::new();
        let mut before = (self.directory.view(), self.directory.live());
        let mut log_room = LogRoom::new();
        // Each group's checkpoint as of the round that last looked at it.
        let mut checkpoints: BTreeMap<GroupId, u64> = BTreeMap::new();
        loop {
            let now = health.borrow_and_update().clone();
            self.tell_room(now == LogHealth::DiskFull).await;
            let unfit = match now {
                LogHealth::Failed(error) => return error.to_string(),
                LogHealth::DiskFull => {
                    let dir = self.hosting.parts.data.display();
                    Some(format!(
                        "{}: the disk of {dir} is full; make room: the peer goes on by itself",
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
            let mut fit: BTreeMap<NodeId, bool> = BTreeMap::new();
            let all = self.hosting.all();
            let state_bytes = || all.iter().map(|(_, hosted)| hosted.state.size().1 as u64).sum();
            let needs = log_room.needs(&self.hosting.parts.log, state_bytes);
            let due = self.config.checkpoint_bytes.max(self.config.replay_bytes / all.len().max(1) as u64);
            // Of a parked group nothing is to be done unless something has changed around it.
            let now = (self.directory.view(), self.directory.live());
            let changed = unfit.is_some() || !Arc::ptr_eq(&now.0, &before.0) || !Arc::ptr_eq(&now.1, &before.1);
            before = now;
            let mut wanting = Vec::new();
            for (group, hosted) in all {
                let pinned = needs.pinned.contains(&(group, hosted.group.replica()));
                if hosted.group.is_parked() && !changed && !pinned && !hosted.group.has_stopped() {
                    continue;
                }
                if unfit.is_none() && hosted.group.has_stopped() {
                    tracing::warn!(%group, "a replica had stopped; it is started again");
                    if let Err(error) = self.hosting.restart(group).await {
                        tracing::error!(%group, %error, "a replica could not be started again");
                    }
                    continue;
                }
                let log_bytes = hosted.state.size().2;
                let checkpoint = hosted.state.checkpoint_index().unwrap_or(0);
                // A checkpoint made for memory lets nothing be purged, and leaves `log_bytes` as it was.
                let behind = hosted.group.status().applied > checkpoint || log_bytes > 0;
                // The purge that follows a new checkpoint may be all that the log needs.
                let is_new = checkpoints.insert(group, checkpoint).is_some_and(|before| before != checkpoint);
                let needed = self.needed_by_others(&hosted, needs.lag_bytes.filter(|_| pinned));
                if log_bytes >= due || (pinned && behind && !is_new && needed >= checkpoint) {
                    wanting.push((log_bytes, hosted.clone()));
                }
                self.forget(group, &hosted, pinned, needed.min(checkpoint)).await;
                if !hosted.leadership().is_me {
                    led_since.remove(&group);
                    continue;
                }
                let since = *led_since.entry(group).or_insert_with(Instant::now);
                if let Some(why) = &unfit {
                    tracing::debug!(%group, why, "giving up a leadership");
                    self.hand_over(&hosted).await;
                } else if hosted.executor.is_unreadable() {
                    tracing::warn!(%group, "giving up a leadership: the replica's state cannot be read");
                    self.hand_over(&hosted).await;
                } else if since.elapsed() >= self.config.settle
                    || Leading::of(&self.directory, &hosted).is_out_of_place()
                {
                    self.prefer(group, &hosted, &mut fit).await;
                }
            }
            for hosted in of_this_round(wanting, needs.all_at_once) {
                // A group that has stopped is found in the next round.
                let _ = hosted.group.checkpoint().await;
            }
            tokio::select! {
                biased;
                () = tick.tick() => {}
                changed = health.changed() => if changed.is_err() { return "the log has ended".to_owned() },
            }
        }
    }

    /// The index after which the log is kept for replicas that lag or are receiving a snapshot. With `lag_bytes`,
    /// those that lag by more than that are left to get a snapshot, and snapshots count for living peers only.
    fn needed_by_others(&self, hosted: &Hosted, lag_bytes: Option<usize>) -> u64 {
        let status = hosted.group.status();
        let matched = status.matched.values().map(|at| at.unwrap_or(0));
        let lagging = matched.filter(|at| at + self.config.max_lag_entries > status.last_log).min();
        let (lagging, held) = (lagging.unwrap_or(u64::MAX), hosted.state.held_from().unwrap_or(u64::MAX));
        let Some(lag_bytes) = lag_bytes else { return lagging.min(held) };
        // Each attempt to send a snapshot holds the log for a while, also one to a dead peer.
        let live = self.directory.live();
        let members = status.voters.iter().chain(&status.learners);
        let living = members.filter(|(_, node)| live.contains_key(node)).filter_map(|(id, _)| status.matched.get(id));
        let slowest_living = living.map(|at| at.unwrap_or(0)).min().unwrap_or(u64::MAX);
        lagging.max(hosted.group.log().before_last(u64::MAX, lag_bytes)).min(held.max(slowest_living))
    }

    /// Lets the log forget entries up to `needed`, which a checkpoint has made unnecessary.
    async fn forget(&self, group: GroupId, hosted: &Hosted, pinned: bool, needed: u64) {
        let HousekeepingConfig { keep_entries, keep_bytes, .. } = self.config;
        let upto = |kept: u64| match pinned {
            true => needed,
            false => needed.min(hosted.group.log().before_last(keep_entries * kept, keep_bytes * kept as usize)),
        };
        // Twice as much may gather, so that the log is not cut all the time.
        if needed > 0 && upto(2) > hosted.group.status().purged {
            tracing::debug!(%group, upto = upto(1), "the log forgets");
            let _ = hosted.forget(upto(1)).await;
        }
    }

    /// Hands leadership to a replica that should rather have it, if one is fit. `fit` holds what
    /// other nodes have said of themselves in this round.
    async fn prefer(&self, group: GroupId, hosted: &Hosted, fit: &mut BTreeMap<NodeId, bool>) {
        let Some((better, node)) = Leading::of(&self.directory, hosted).better() else { return };
        // A parked group is looked at only when something has changed, and this may take several looks.
        hosted.group.rouse();
        // Its clients would wait behind the copies there, and the copies behind them.
        let is_copied_to = self.hosting.parts.transfers.hurries_to(node);
        if (is_copied_to || !self.hosting.flow.may_transfer_leadership())
            && !Leading::of(&self.directory, hosted).is_out_of_place()
        {
            return;
        }
        // One with a full disk or a wrong clock would give it back at once.
        let says = match fit.get(&node) {
            Some(known) => *known,
            None => self.clock.says_fit(node).await,
        };
        fit.insert(node, says);
        if says {
            tracing::debug!(%group, %better, "handing over to a replica that should rather lead");
            let _ = hosted.group.transfer_leadership(better).await;
        }
    }

    /// Hands leadership to the best living voter; none if there is no other.
    pub async fn hand_over(&self, hosted: &Hosted) -> bool {
        match Leading::of(&self.directory, hosted).successor() {
            Some(id) => hosted.group.transfer_leadership(id).await.is_ok(),
            None => false,
        }
    }

    /// Hands over all leaderships, and waits until they are gone or the time is over.
    pub async fn hand_over_all(&self, at_most: Duration) {
        let until = Instant::now() + at_most;
        loop {
            let led: Vec<_> = self.hosting.all().into_iter().filter(|(_, hosted)| hosted.leadership().is_me).collect();
            let mut asked = false;
            for (_, hosted) in &led {
                // While its members change a group takes no other leader, but soon will.
                asked |= self.hand_over(hosted).await || !hosted.group.status().settled;
            }
            if !asked || Instant::now() >= until {
                return;
            }
            clock::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Those of the groups that are to be checkpointed whose turn it is. After much was written, or when the log has
/// got too long, nearly all want to be at once, and clients would wait for the processor and the disk; an eighth
/// a round brings them all within some ten seconds. The grid's own facts are small and first.
fn of_this_round(mut wanting: Vec<(u64, Arc<Hosted>)>, all: bool) -> impl Iterator<Item = Arc<Hosted>> {
    let most = if all { wanting.len() } else { wanting.len().div_ceil(8) + 1 };
    wanting.sort_by_key(|(log_bytes, hosted)| (hosted.group.id() != GroupId::META, std::cmp::Reverse(*log_bytes)));
    wanting.into_iter().take(most).map(|(_, hosted)| hosted)
}

/// Stuck threads at which a peer gives up its leaderships.
const MAX_STUCK: usize = 8;
