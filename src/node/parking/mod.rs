//! Idle partitions cost nothing: parks groups that have been quiet for a while, and wakes them.
//!
//! In: the replicas held here, gossip's living nodes, broken connections, doubts of whoever misses a
//! leader, and what other leaders ask. Out: replicas parked and woken (`raft::Group::park`). The
//! decisions are in `rules`; whatever is proposed to a parked group, and each of Raft's messages to it,
//! wakes it without this module.
//!
//! A leader asks the others first, all its groups in one frame a node, while its heartbeats go on; it
//! rests only when each living replica does. Where one refuses, or its answer is lost, the next
//! heartbeats wake the others. A follower that has reason to miss its leader asks that node once before
//! it stands for election: gossip, broken connections and failed forwards may be wrong.

mod doubts;
mod rules;

pub use doubts::Doubts;

use super::directory::Directory;
use super::elections::Elections;
use super::hosting::{Hosted, Hosting};
use super::leading::Leading;
use super::wire::{self, Knock, RestAsked, kind};
use crate::clock::{self, Instant};
use crate::config::Limits;
use crate::net::peer::{Lane, PeerEvent, PeerIdentity, PeerTransport};
use crate::partition::rows;
use crate::raft::Reason;
use crate::types::{GroupId, NodeId, ReplicaId};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use rules::{Fate, Lives, Role, may_follow, to_agree};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;

/// See [`ParkingConfig::look`].
const LOOK: Duration = Duration::from_millis(500);
/// How long another node may take to agree to a rest: its leader's heartbeats go on meanwhile.
const AGREED: Duration = Duration::from_secs(1);
/// How long another node may take to say that a leader is there. Much shorter than the time after which a
/// silent leader is taken for dead...
const ANSWER: Duration = Duration::from_millis(120);
/// ... and one that only takes its time is asked so often.
const ASKS: usize = 3;
/// Groups that one frame speaks of.
const AT_ONCE: usize = 1024;
/// Between two replicas of a group that wake because their leader is gone, so that votes are not split.
const TURN: Duration = Duration::from_millis(150);

/// When groups are parked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParkingConfig {
    /// After so long without an entry; `None`: never.
    pub after: Option<Duration>,
    /// Between two looks at what is quiet. Default 500 ms.
    pub look: Duration,
}

impl From<&Limits> for ParkingConfig {
    fn from(limits: &Limits) -> Self {
        let after = (limits.park_after_ms > 0).then(|| Duration::from_millis(limits.park_after_ms));
        ParkingConfig { after, look: LOOK }
    }
}

/// A group that is led here and awake: where its log was, what it had been asked, and since when.
type Quiet = BTreeMap<GroupId, (u64, u64, Instant)>;

/// A group that may rest once the others agree.
struct Candidate {
    hosted: Arc<Hosted>,
    acts: u64,
    others: Vec<(ReplicaId, NodeId)>,
}

/// Parks and wakes the replicas of a node.
pub struct Parking {
    directory: Arc<Directory>,
    hosting: Arc<Hosting>,
    transport: Arc<PeerTransport>,
    elections: Arc<Elections>,
    config: ParkingConfig,
    roles: Mutex<BTreeMap<GroupId, Role>>,
}

impl Parking {
    /// Parks nothing yet; `elections` watches over the leaders of the same replicas while they are awake.
    pub fn new(elections: Arc<Elections>, config: ParkingConfig) -> Self {
        let (directory, hosting) = (elections.directory.clone(), elections.hosting.clone());
        let transport = elections.transport.clone();
        Parking { directory, hosting, transport, elections, config, roles: Mutex::default() }
    }

    fn roles(&self) -> MutexGuard<'_, BTreeMap<GroupId, Role>> {
        self.roles.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lives(&self) -> Arc<Lives> {
        Arc::new(self.directory.live().iter().map(|(node, peer)| (*node, peer.incarnation)).collect())
    }

    /// Works until it is dropped.
    pub async fn work(&self) {
        let Some(gossip) = self.directory.gossip() else { return };
        let (mut live, mut events) = (gossip.live(), self.transport.events());
        let mut tick = clock::interval(self.config.look);
        let mut quiet = Quiet::new();
        // What is asked of other nodes; who does not answer holds nothing else up.
        let mut asking: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = asking.next(), if !asking.is_empty() => {}
                groups = self.hosting.doubts.take() => asking.extend(self.knock(&groups)),
                changed = live.changed() => match changed {
                    Ok(()) => self.look(),
                    Err(_) => return,
                },
                event = events.recv() => match event {
                    Ok(PeerEvent::Broke(node) | PeerEvent::Lost(node)) => self.miss(node),
                    Ok(PeerEvent::Connected(..)) => {}
                    // What was missed is found at the next look.
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return,
                },
                _ = tick.tick() => {
                    self.look();
                    // Whoever comes back from here on is seen to have come.
                    let lives = self.lives();
                    let candidates = self.quiet_for_long(&mut quiet, &lives);
                    if !candidates.is_empty() {
                        asking.push(self.park(candidates, lives).boxed());
                    }
                }
            }
        }
    }

    /// Compares what each parked replica relies on with the nodes that live now.
    fn look(&self) {
        let lives = self.lives();
        let mut roles = self.roles();
        roles.retain(|group, role| {
            let Some(hosted) = self.hosting.get(*group).filter(|hosted| hosted.group.is_parked()) else { return false };
            match role.look(&lives) {
                Fate::Rests => true,
                Fate::Doubts => {
                    self.hosting.doubts.raise(*group);
                    true
                }
                Fate::Wakes => {
                    tracing::debug!(%group, ?role, "a parked replica wakes: a node has come back");
                    hosted.group.wake();
                    false
                }
            }
        });
    }

    /// A connection to a node has broken: a hint that the leaders there are gone.
    fn miss(&self, node: NodeId) {
        let follows = |role: &Role| matches!(role, Role::Following { leader, .. } if *leader == node);
        for (group, _) in self.roles().iter().filter(|(_, role)| follows(role)) {
            self.hosting.doubts.raise(*group);
        }
    }

    /// The groups led here that have been quiet for long enough, and that nothing speaks against.
    fn quiet_for_long(&self, quiet: &mut Quiet, lives: &Lives) -> Vec<Candidate> {
        let Some(after) = self.config.after else { return Vec::new() };
        let now = Instant::now();
        let mut before = std::mem::take(quiet);
        let mut candidates = Vec::new();
        for (group, hosted) in self.hosting.awake() {
            if group == GroupId::META || !*hosted.executor.leads().borrow() {
                continue;
            }
            let (applied, acts) = (hosted.state.applied_now(), hosted.group.acts());
            let known = before.remove(&group).filter(|known| (known.0, known.1) == (applied, acts));
            let mut since = known.map_or(now, |known| known.2);
            if now.saturating_duration_since(since) >= after && candidates.len() < AT_ONCE {
                // Asked once in such a time, whatever comes of it.
                since = now;
                candidates.extend(self.candidate(&hosted, acts, lives));
            }
            quiet.insert(group, (applied, acts, since));
        }
        candidates
    }

    fn candidate(&self, hosted: &Arc<Hosted>, acts: u64, lives: &Lives) -> Option<Candidate> {
        let view = self.directory.view();
        let row = view.placement_of(hosted.group.id()).filter(|row| row.formed && !row.is_moving())?;
        let wanted: BTreeSet<ReplicaId> = row.target().iter().map(|(id, _)| *id).collect();
        let others = to_agree(&hosted.group.status(), hosted.group.replica(), &wanted, lives)?;
        // Jobs have time limits, and are begun by whoever looks for them.
        let has_jobs = hosted.state.scan(&rows::job_prefix(), None, 1).map_or(true, |jobs| !jobs.is_empty());
        let stays = self.directory.trouble().is_none() && Leading::of(&self.directory, hosted).better().is_none();
        // A leader in a transfer must stay awake to repeat its request.
        (stays && !has_jobs && !hosted.group.is_transferring()).then(|| Candidate {
            hosted: hosted.clone(),
            acts,
            others,
        })
    }

    /// Asks the other replicas' nodes, and parks the groups where all agree. `seen` is who lived when they were chosen.
    async fn park(&self, candidates: Vec<Candidate>, seen: Arc<Lives>) {
        let mut asked: BTreeMap<NodeId, Vec<RestAsked>> = BTreeMap::new();
        for candidate in &candidates {
            let group = &candidate.hosted.group;
            let (status, leader) = (group.status(), group.replica());
            for (replica, node) in &candidate.others {
                let (group, replica) = (group.id(), *replica);
                let rest = RestAsked { group, replica, term: status.term, leader, last: status.last_log };
                asked.entry(*node).or_default().push(rest);
            }
        }
        let ask = |(node, groups): (NodeId, Vec<RestAsked>)| async move {
            let agreed: Vec<bool> = self.ask(node, kind::REST, &groups, AGREED).await.unwrap_or_default();
            let agreed = groups.into_iter().zip(agreed).filter(|(_, agreed)| *agreed);
            agreed.map(|(rest, _)| (rest.group, rest.replica)).collect::<Vec<_>>()
        };
        let agreed = futures::future::join_all(asked.into_iter().map(ask)).await;
        let agreed: BTreeSet<(GroupId, ReplicaId)> = agreed.into_iter().flatten().collect();
        let mut roles = self.roles();
        let mut parked = 0;
        for Candidate { hosted, acts, others } in candidates {
            let group = hosted.group.id();
            if others.iter().all(|(replica, _)| agreed.contains(&(group, *replica))) {
                let voters = hosted.group.status().voters.into_values();
                let others = voters.filter(|node| *node != self.directory.me()).collect();
                roles.insert(group, Role::Leading { others, seen: seen.clone() });
                parked += usize::from(hosted.group.park(acts));
            }
        }
        tracing::debug!(parked, "quiet groups are parked");
    }

    /// Whether replicas here may rest, as their leaders ask; those that may do so from now on.
    pub fn rest(&self, from: &PeerIdentity, asked: &[RestAsked]) -> Vec<bool> {
        let lives = self.lives();
        let from = (from.node, from.incarnation);
        let rest = |asked: &RestAsked| {
            let hosted = self.hosting.get(asked.group).filter(|hosted| hosted.group.replica() == asked.replica);
            let Some(hosted) = hosted.filter(|_| asked.group != GroupId::META) else { return false };
            let acts = hosted.group.acts();
            if !may_follow(asked, from, &hosted.leadership(), &hosted.group.status(), &lives) {
                return false;
            }
            // Both under the lock: whoever looks finds the role of each parked replica.
            let mut roles = self.roles();
            roles.insert(asked.group, Role::Following { leader: from.0, incarnation: from.1 });
            hosted.group.park(acts)
        };
        asked.iter().take(AT_ONCE).map(rest).collect()
    }

    /// Asks the nodes of missed leaders whether they are there. Where one is, nothing else is to be done;
    /// where it is not, the replica here wakes and stands for election.
    fn knock(&self, groups: &BTreeSet<GroupId>) -> Vec<BoxFuture<'_, ()>> {
        let mut asked: BTreeMap<NodeId, Vec<Knock>> = BTreeMap::new();
        for group in groups {
            let Some(hosted) = self.hosting.get(*group).filter(|hosted| hosted.group.is_parked()) else { continue };
            let leadership = hosted.leadership();
            match leadership.leader.filter(|_| !leadership.is_me) {
                Some((leader, node)) => {
                    asked.entry(node).or_default().push(Knock { group: *group, leader, term: leadership.term });
                }
                None => drop(hosted.group.wake()),
            }
        }
        let frames = asked.into_iter().flat_map(|(node, mut groups)| {
            let mut frames = Vec::new();
            while !groups.is_empty() {
                let rest = groups.split_off(groups.len().min(AT_ONCE));
                frames.push((node, std::mem::replace(&mut groups, rest)));
            }
            frames
        });
        let knock = |(node, groups): (NodeId, Vec<Knock>)| {
            async move {
                let there = self.are_there(node, &groups).await.into_iter().chain(std::iter::repeat(false));
                let missed = groups.into_iter().zip(there).filter(|(_, there)| !there).map(|(knock, _)| knock.group);
                self.stand(node, missed.collect()).await;
            }
            .boxed()
        };
        frames.map(knock).collect()
    }

    /// Which of these leaders their node has; none where it cannot be reached.
    async fn are_there(&self, node: NodeId, groups: &[Knock]) -> Vec<bool> {
        for _ in 0..ASKS {
            let begun = Instant::now();
            let there = self.ask(node, kind::KNOCK, groups, ANSWER).await;
            if there.is_some() || begun.elapsed() < ANSWER {
                return there.unwrap_or_default();
            }
        }
        Vec::new()
    }

    /// Wakes replicas whose leader's node does not have it, to stand for election: of each group first the
    /// replica whose turn is first, and the others only if it wakes them not.
    async fn stand(&self, gone: NodeId, mut groups: Vec<GroupId>) {
        // From now on the replicas here rely on nobody, and may vote for others, too.
        self.roles().retain(|group, _| !groups.contains(group));
        for turn in 0.. {
            groups.retain(|group| {
                let Some(hosted) = self.hosting.get(*group).filter(|hosted| hosted.group.is_parked()) else {
                    return false;
                };
                let waits = self.elections.turn(*group, &|node| node == gone).is_some_and(|own| own > turn);
                if !waits {
                    tracing::debug!(%group, %gone, "a parked replica wakes: its leader is gone");
                    hosted.group.wake();
                    self.elections.take_over(*group, Reason::Connection);
                }
                waits
            });
            if groups.is_empty() {
                return;
            }
            clock::sleep(TURN).await;
        }
    }

    /// Whether a replica here rests, and relies on its leader or leads: then nobody is to take the group over.
    pub fn relies(&self, group: GroupId) -> bool {
        let roles = self.roles();
        roles.contains_key(&group) && self.hosting.get(group).is_some_and(|hosted| hosted.group.is_parked())
    }

    /// Which of these leaders are here. They go on resting: a request wakes them, and so does a replica
    /// that asks for votes.
    pub fn answer(&self, knocks: &[Knock]) -> Vec<bool> {
        let is_here = |knock: &Knock| {
            let hosted = self.hosting.get(knock.group).filter(|hosted| hosted.group.replica() == knock.leader);
            let leads = |hosted: &Arc<Hosted>| hosted.leadership().is_me && hosted.leadership().term == knock.term;
            hosted.filter(leads).is_some()
        };
        knocks.iter().take(AT_ONCE).map(is_here).collect()
    }

    async fn ask<Q: serde::Serialize>(
        &self,
        node: NodeId,
        kind: u8,
        groups: &[Q],
        within: Duration,
    ) -> Option<Vec<bool>> {
        let payload = wire::encode(&groups).ok()?;
        let answer = self.transport.call(node, Lane::Control, GroupId::META, kind, payload, within).await;
        wire::decode(&answer.ok()?).ok()
    }
}
