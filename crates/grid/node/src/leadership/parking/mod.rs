//! Parks groups that have been idle for a while, so that they cost nothing, and wakes them again.
//!
//! Replicas are parked (`raft::Group::park`) and woken based on gossip liveness, broken connections, suspected leaders
//! and requests from other leaders. The decisions are in `rules`. A proposal or a Raft message wakes a parked group
//! without involving this module.
//!
//! A leader first sends a park request to the other replicas, in one frame per node for all its groups, while its
//! heartbeats continue. It parks only if every live replica does. If one refuses or its response is lost, the next
//! heartbeats wake the others. A follower that suspects its leader probes that node before it campaigns, because
//! gossip, broken connections and failed forwards can be false alarms.

mod rules;

pub use crate::replicas::suspects::Suspects;

use super::elections::Elections;
use super::preference::Leading;
use crate::cluster::directory::Directory;
use crate::cluster::wire;
use crate::cluster::wire::{LeaderProbe, ParkRequest, kind};
use crate::replicas::hosting::{Hosted, Hosting};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use keystead_base::clock::{self, Instant};
use keystead_base::config::Limits;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_net::peer::{Lane, PeerEvent, PeerIdentity, PeerTransport};
use keystead_partition::rows;
use keystead_raft::Reason;
use parking_lot::Mutex;
use rules::{LiveNodes, ParkDecision, Role, may_follow, to_agree};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;

/// See [`ParkingConfig::look`].
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for a park request. The leader's heartbeats continue in the meantime.
const PARK_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for one leader probe. Much shorter than the time after which a silent leader is considered dead.
const PROBE_TIMEOUT: Duration = Duration::from_millis(120);
/// Number of attempts if a leader probe times out.
const PROBE_ATTEMPTS: usize = 3;
/// Maximum number of groups per frame.
const MAX_PER_FRAME: usize = 1024;
/// Delay between waking two replicas of a group whose leader has failed, to avoid split votes.
const CAMPAIGN_STAGGER: Duration = Duration::from_millis(150);

/// When groups are parked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParkingConfig {
    /// The time without a log entry after which a group is parked; `None` disables parking.
    pub after: Option<Duration>,
    /// Interval between checks for idle groups. Default 500 ms.
    pub look: Duration,
}

impl From<&Limits> for ParkingConfig {
    fn from(limits: &Limits) -> Self {
        let after = (limits.park_after_ms > 0).then(|| Duration::from_millis(limits.park_after_ms));
        ParkingConfig { after, look: POLL_INTERVAL }
    }
}

/// For each unparked group that this node leads: its applied index, its activity count, and since when both are
/// unchanged.
type IdleGroups = BTreeMap<GroupId, (u64, u64, Instant)>;

/// A group that can park once the other replicas agree.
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
    /// Creates the component. `elections` monitors the leaders of the same replicas while they are not parked.
    pub fn new(elections: Arc<Elections>, config: ParkingConfig) -> Self {
        let (directory, hosting) = (elections.directory.clone(), elections.hosting.clone());
        let transport = elections.transport.clone();
        Parking { directory, hosting, transport, elections, config, roles: Mutex::default() }
    }

    fn live_nodes(&self) -> Arc<LiveNodes> {
        Arc::new(self.directory.live().iter().map(|(node, peer)| (*node, peer.incarnation)).collect())
    }

    /// Runs until the future is dropped.
    pub async fn work(&self) {
        let Some(gossip) = self.directory.gossip() else { return };
        let (mut live, mut events) = (gossip.live(), self.transport.events());
        let mut tick = clock::interval(self.config.look);
        let mut idle = IdleGroups::new();
        // Requests in flight to other nodes. They run concurrently, so that an unresponsive node blocks nothing.
        let mut asking: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                Some(()) = asking.next(), if !asking.is_empty() => {}
                groups = self.hosting.suspects.take() => asking.extend(self.probe(&groups)),
                changed = live.changed() => match changed {
                    Ok(()) => self.check_parked(),
                    Err(_) => return,
                },
                event = events.recv() => match event {
                    Ok(PeerEvent::Broke(node) | PeerEvent::Lost(node)) => self.suspect_leaders_on(node),
                    Ok(PeerEvent::Connected(..)) => {}
                    // The next periodic check covers the lost events.
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return,
                },
                _ = tick.tick() => {
                    self.check_parked();
                    // Capture liveness first, so that any node that returns from here on is noticed.
                    let live_nodes = self.live_nodes();
                    let candidates = self.idle_candidates(&mut idle, &live_nodes);
                    if !candidates.is_empty() {
                        asking.push(self.park(candidates, live_nodes).boxed());
                    }
                }
            }
        }
    }

    /// Checks the assumptions of each parked replica against the currently live nodes.
    fn check_parked(&self) {
        let live_nodes = self.live_nodes();
        let mut roles = self.roles.lock();
        roles.retain(|group, role| {
            let Some(hosted) = self.hosting.get(*group).filter(|hosted| hosted.group.is_parked()) else { return false };
            match role.check(&live_nodes) {
                ParkDecision::StaysParked => true,
                ParkDecision::Suspects => {
                    self.hosting.suspects.raise(*group);
                    true
                }
                ParkDecision::Wakes => {
                    tracing::debug!(%group, ?role, "waking a parked replica: a node has come back");
                    hosted.group.wake();
                    false
                }
            }
        });
    }

    /// Suspects all leaders on a node, because a connection to it has broken.
    fn suspect_leaders_on(&self, node: NodeId) {
        let follows = |role: &Role| matches!(role, Role::Following { leader, .. } if *leader == node);
        for (group, _) in self.roles.lock().iter().filter(|(_, role)| follows(role)) {
            self.hosting.suspects.raise(*group);
        }
    }

    /// The groups led by this node that have been idle for long enough and are eligible for parking.
    fn idle_candidates(&self, idle: &mut IdleGroups, live_nodes: &LiveNodes) -> Vec<Candidate> {
        let Some(after) = self.config.after else { return Vec::new() };
        let now = Instant::now();
        let mut before = std::mem::take(idle);
        let mut candidates = Vec::new();
        for (group, hosted) in self.hosting.awake() {
            if group == GroupId::META || !*hosted.executor.leads().borrow() {
                continue;
            }
            let (applied, acts) = (hosted.state.applied_now(), hosted.group.acts());
            let known = before.remove(&group).filter(|known| (known.0, known.1) == (applied, acts));
            let mut since = known.map_or(now, |known| known.2);
            if now.saturating_duration_since(since) >= after && candidates.len() < MAX_PER_FRAME {
                // Make at most one attempt per idle period, whatever its outcome.
                since = now;
                candidates.extend(self.candidate(&hosted, acts, live_nodes));
            }
            idle.insert(group, (applied, acts, since));
        }
        candidates
    }

    fn candidate(&self, hosted: &Arc<Hosted>, acts: u64, live_nodes: &LiveNodes) -> Option<Candidate> {
        let view = self.directory.view();
        let row = view.placement_of(hosted.group.id()).filter(|row| row.formed && !row.is_moving())?;
        let wanted: BTreeSet<ReplicaId> = row.target().iter().map(|(id, _)| *id).collect();
        let others = to_agree(&hosted.group.status(), hosted.group.replica(), &wanted, live_nodes)?;
        // Jobs have deadlines and are started by polling, so a group with jobs stays awake.
        let has_jobs = hosted.state.scan(&rows::job_prefix(), None, 1).map_or(true, |jobs| !jobs.is_empty());
        let stays = self.directory.trouble().is_none() && Leading::of(&self.directory, hosted).better().is_none();
        // A leader in a transfer must stay awake to repeat its request.
        (stays && !has_jobs && !hosted.group.is_transferring()).then(|| Candidate {
            hosted: hosted.clone(),
            acts,
            others,
        })
    }

    /// Sends park requests to the other replicas' nodes, and parks the groups whose replicas all agree. `seen` holds
    /// the nodes that were alive when the candidates were chosen.
    async fn park(&self, candidates: Vec<Candidate>, seen: Arc<LiveNodes>) {
        let mut asked: BTreeMap<NodeId, Vec<ParkRequest>> = BTreeMap::new();
        for candidate in &candidates {
            let group = &candidate.hosted.group;
            let (status, leader) = (group.status(), group.replica());
            for (replica, node) in &candidate.others {
                let (group, replica) = (group.id(), *replica);
                let park_request = ParkRequest { group, replica, term: status.term, leader, last: status.last_log };
                asked.entry(*node).or_default().push(park_request);
            }
        }
        let ask = |(node, groups): (NodeId, Vec<ParkRequest>)| async move {
            let agreed: Vec<bool> = self.ask(node, kind::PARK, &groups, PARK_TIMEOUT).await.unwrap_or_default();
            let agreed = groups.into_iter().zip(agreed).filter(|(_, agreed)| *agreed);
            agreed.map(|(park_request, _)| (park_request.group, park_request.replica)).collect::<Vec<_>>()
        };
        let agreed = futures::future::join_all(asked.into_iter().map(ask)).await;
        let agreed: BTreeSet<(GroupId, ReplicaId)> = agreed.into_iter().flatten().collect();
        let mut roles = self.roles.lock();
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
        tracing::debug!(parked, "parked idle groups");
    }

    /// Handles park requests from leaders: parks each eligible local replica, and returns which ones were parked.
    pub fn park_request(&self, from: &PeerIdentity, asked: &[ParkRequest]) -> Vec<bool> {
        let live_nodes = self.live_nodes();
        let from = (from.node, from.incarnation);
        let park_request = |asked: &ParkRequest| {
            let hosted = self.hosting.get(asked.group).filter(|hosted| hosted.group.replica() == asked.replica);
            let Some(hosted) = hosted.filter(|_| asked.group != GroupId::META) else { return false };
            let acts = hosted.group.acts();
            if !may_follow(asked, from, &hosted.leadership(), &hosted.group.status(), &live_nodes) {
                return false;
            }
            // Do both under the lock, so that every parked replica is seen to have a role.
            let mut roles = self.roles.lock();
            roles.insert(asked.group, Role::Following { leader: from.0, incarnation: from.1 });
            hosted.group.park(acts)
        };
        asked.iter().take(MAX_PER_FRAME).map(park_request).collect()
    }

    /// Probes the nodes of suspected leaders. If a leader is alive, nothing happens; otherwise the local replica wakes
    /// and campaigns.
    fn probe(&self, groups: &BTreeSet<GroupId>) -> Vec<BoxFuture<'_, ()>> {
        let mut asked: BTreeMap<NodeId, Vec<LeaderProbe>> = BTreeMap::new();
        for group in groups {
            let Some(hosted) = self.hosting.get(*group).filter(|hosted| hosted.group.is_parked()) else { continue };
            let leadership = hosted.leadership();
            match leadership.leader.filter(|_| !leadership.is_me) {
                Some((leader, node)) => {
                    asked.entry(node).or_default().push(LeaderProbe { group: *group, leader, term: leadership.term });
                }
                None => drop(hosted.group.wake()),
            }
        }
        let frames = asked.into_iter().flat_map(|(node, mut groups)| {
            let mut frames = Vec::new();
            while !groups.is_empty() {
                let tail = groups.split_off(groups.len().min(MAX_PER_FRAME));
                frames.push((node, std::mem::replace(&mut groups, tail)));
            }
            frames
        });
        let probe = |(node, groups): (NodeId, Vec<LeaderProbe>)| {
            async move {
                let present = self.probe_leaders(node, &groups).await.into_iter().chain(std::iter::repeat(false));
                let missed =
                    groups.into_iter().zip(present).filter(|(_, present)| !present).map(|(probe, _)| probe.group);
                self.campaign(node, missed.collect()).await;
            }
            .boxed()
        };
        frames.map(probe).collect()
    }

    /// Probes a node, and returns which of the given leaders it still has. Empty if the node is unreachable.
    async fn probe_leaders(&self, node: NodeId, groups: &[LeaderProbe]) -> Vec<bool> {
        for _ in 0..PROBE_ATTEMPTS {
            let begun = Instant::now();
            let present = self.ask(node, kind::LEADER_PROBE, groups, PROBE_TIMEOUT).await;
            if present.is_some() || begun.elapsed() < PROBE_TIMEOUT {
                return present.unwrap_or_default();
            }
        }
        Vec::new()
    }

    /// Wakes the replicas whose leader probe failed, so that they campaign. In each group, the first replica in the
    /// campaign order wakes first, and the others only if its campaign has not woken them.
    async fn campaign(&self, failed_node: NodeId, mut groups: Vec<GroupId>) {
        // From now on these replicas no longer rely on a leader, and may also vote for others.
        self.roles.lock().retain(|group, _| !groups.contains(group));
        for rank in 0.. {
            groups.retain(|group| {
                let Some(hosted) = self.hosting.get(*group).filter(|hosted| hosted.group.is_parked()) else {
                    return false;
                };
                let waits = self.elections.rank(*group, &|node| node == failed_node).is_some_and(|own| own > rank);
                if !waits {
                    tracing::debug!(%group, %failed_node, "waking a parked replica: its leader has failed");
                    hosted.group.wake();
                    self.elections.take_over(*group, Reason::Connection);
                }
                waits
            });
            if groups.is_empty() {
                return;
            }
            clock::sleep(CAMPAIGN_STAGGER).await;
        }
    }

    /// Whether the local replica is parked and either leads or still trusts its leader. No other replica may take over
    /// the group then.
    pub fn trusts_leader(&self, group: GroupId) -> bool {
        let roles = self.roles.lock();
        roles.contains_key(&group) && self.hosting.get(group).is_some_and(|hosted| hosted.group.is_parked())
    }

    /// Responds to leader probes with whether each replica still leads here. The leaders stay parked until a client
    /// request or a vote request wakes them.
    pub fn answer(&self, probes: &[LeaderProbe]) -> Vec<bool> {
        let is_here = |probe: &LeaderProbe| {
            let hosted = self.hosting.get(probe.group).filter(|hosted| hosted.group.replica() == probe.leader);
            let leads = |hosted: &Arc<Hosted>| hosted.leadership().is_me && hosted.leadership().term == probe.term;
            hosted.filter(leads).is_some()
        };
        probes.iter().take(MAX_PER_FRAME).map(is_here).collect()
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
