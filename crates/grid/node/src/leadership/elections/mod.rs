//! Fast failover: detects leaders whose peers appear to have failed, and makes the right replica campaign as soon as
//! its lease expires.
//!
//! The signals are broken connections, gossip, and the last contact of each local replica with its leader. Replicas
//! campaign (`Group::stand`) in placement order, to avoid split votes. The decision logic is in `plan`. This module
//! never overrides a lease; without it, Raft's own timeouts reach the same result later.

mod plan;

use crate::cluster::directory::Directory;
use crate::replicas::hosting::{Hosted, Hosting};
use keystead_base::clock::{self, Instant};
use keystead_base::types::{GroupId, NodeId};
use keystead_net::membership::LivePeers;
use keystead_net::peer::{PeerEvent, PeerTransport};
use keystead_raft::Reason;
use plan::{Candidate, FailureDetector, Follower, rank_of};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::{broadcast, mpsc, watch};

/// Capacity of the queue of groups whose leaders were reported as failed. Further groups are left to Raft's own
/// timeouts.
const MAX_REPORTED: usize = 65_536;

/// Monitors the leaders of the groups that this node follows.
pub struct Elections {
    /// This node's view of the grid.
    pub directory: Arc<Directory>,
    /// The node's replicas.
    pub hosting: Arc<Hosting>,
    /// Reports broken connections.
    pub transport: Arc<PeerTransport>,
    reported: mpsc::Sender<(GroupId, Reason)>,
    reports: tokio::sync::Mutex<mpsc::Receiver<(GroupId, Reason)>>,
}

impl Elections {
    /// Creates the monitor; [`Elections::work`] runs it.
    pub fn new(directory: Arc<Directory>, hosting: Arc<Hosting>, transport: Arc<PeerTransport>) -> Self {
        let (reported, reports) = mpsc::channel(MAX_REPORTED);
        Elections { directory, hosting, transport, reported, reports: reports.into() }
    }

    /// Reports that a group's leader has failed and that no voter holds a lease for it, as in a parked group. The
    /// replicas campaign immediately, in their order.
    pub fn take_over(&self, group: GroupId, reason: Reason) {
        let _ = self.reported.try_send((group, reason));
    }

    /// Runs until the future is dropped.
    pub async fn work(&self) {
        let mut reports = self.reports.lock().await;
        let mut events = self.transport.events();
        let mut live = self.directory.gossip().map(|gossip| gossip.live());
        let mut alive = self.directory.live();
        let mut watch = FailureDetector::new(Instant::now());
        loop {
            let followers = self.followers();
            let poll = watch.poll(&followers, |group, is_suspected| self.rank(group, is_suspected), Instant::now());
            for hosted in followers.iter().filter_map(|follower| self.hosting.get(follower.group)) {
                hosted.group.set_leader_suspected(watch.is_orphaned(hosted.group.id()));
            }
            for node in poll.silent {
                self.suspect(node);
            }
            for (group, reason) in poll.campaign {
                let Some(hosted) = self.hosting.get(group) else { continue };
                tracing::debug!(%group, why = reason.text(), "campaigning for leadership");
                // Housekeeping restarts a replica that has stopped.
                drop(hosted.group.stand(reason).await);
            }
            tokio::select! {
                biased;
                event = events.recv() => match event {
                    Ok(PeerEvent::Broke(node)) => watch.hint(node, Reason::Connection, Instant::now()),
                    Ok(PeerEvent::Lost(node)) => watch.hint(node, Reason::Silence, Instant::now()),
                    Ok(PeerEvent::Connected(node, incarnation)) => watch.connected(node, incarnation, Instant::now()),
                    Err(broadcast::error::RecvError::Lagged(_)) => {}
                    Err(broadcast::error::RecvError::Closed) => return,
                },
                now = changed(&mut live) => {
                    for node in alive.keys().filter(|node| !now.contains_key(node)) {
                        watch.hint(*node, Reason::Gossip, Instant::now());
                    }
                    alive = now;
                }
                Some(first) = reports.recv() => {
                    // Drain the queue: a failed peer orphans many groups at once, and each pass examines all of them.
                    let mut next = Some(first);
                    while let Some((group, reason)) = next {
                        let leader = self.hosting.get(group).and_then(|hosted| hosted.leadership().leader);
                        if let Some((_, leader)) = leader {
                            watch.orphaned(group, leader, reason, Instant::now());
                        }
                        next = reports.try_recv().ok();
                    }
                }
                () = until(poll.next) => {}
            }
        }
    }

    /// Makes the parked replicas that follow a silent node probe it. They expect no heartbeats, so they cannot notice
    /// the silence.
    fn suspect(&self, node: NodeId) {
        let follows = |hosted: &Hosted| hosted.leadership().leader.is_some_and(|(_, leader)| leader == node);
        for (group, _) in self.hosting.all().iter().filter(|(_, hosted)| hosted.group.is_parked() && follows(hosted)) {
            self.hosting.suspects.raise(*group);
        }
    }

    /// The local followers that expect heartbeats from their leaders, which excludes parked ones.
    fn followers(&self) -> Vec<Follower> {
        let follower = |(group, hosted): (GroupId, Arc<Hosted>)| {
            let leadership = hosted.leadership();
            let contact = hosted.group.standing();
            (!leadership.is_me).then(|| Follower {
                group,
                leader: leadership.leader.map(|(_, node)| node),
                heard: contact.heard,
                spoke: contact.spoke,
                lease: hosted.group.lease(),
                promised_until: hosted.group.promised_until(),
                patience: hosted.group.patience(),
                round_trip: hosted.group.round_trip(),
                voted: contact.voted.filter(|_| leadership.leader.is_none()),
            })
        };
        self.hosting.awake().into_iter().filter_map(follower).collect()
    }

    /// How many other replicas campaign before the local one.
    pub(crate) fn rank(&self, group: GroupId, is_suspected: &dyn Fn(NodeId) -> bool) -> Option<usize> {
        let voters: BTreeSet<NodeId> = self.hosting.get(group)?.group.status().voters.into_values().collect();
        let view = self.directory.view();
        let placed = view.placement_of(group).map(|row| row.target()).unwrap_or_default();
        let placed: Vec<NodeId> =
            placed.into_iter().map(|(_, node)| node).filter(|node| voters.contains(node)).collect();
        // Replicas that are being moved away come last, but may have to lead for a while.
        let rest = voters.iter().copied().filter(|node| !placed.contains(node));
        let me = self.directory.me();
        let is_fit = |node| node != me || self.directory.trouble().is_none();
        let has_tasks = |node| {
            let may_lead = |member| view.may_lead(member, |node| self.directory.counts(node));
            group == GroupId::META || view.member(node).is_none_or(may_lead)
        };
        let candidate = |node| Candidate {
            node,
            alive: self.directory.is_alive(node) && !is_suspected(node),
            may_lead: is_fit(node) && has_tasks(node),
        };
        let candidates: Vec<Candidate> = placed.iter().copied().chain(rest).map(candidate).collect();
        rank_of(me, &candidates)
    }
}

/// Waits for the set of live peers to change and returns it. Never completes without gossip.
async fn changed(live: &mut Option<watch::Receiver<Arc<LivePeers>>>) -> Arc<LivePeers> {
    if let Some(live) = live
        && live.changed().await.is_ok()
    {
        return live.borrow_and_update().clone();
    }
    std::future::pending().await
}

async fn until(at: Option<Instant>) {
    match at {
        Some(at) => clock::sleep_until(at).await,
        None => std::future::pending().await,
    }
}
