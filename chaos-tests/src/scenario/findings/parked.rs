//! On complete peers: a parked partition sends no heartbeats, so it must detect a dead leader or a lagging replica
//! in another way.
//!
//! Schedules: the partition is written to and left idle until all replicas are parked. A fault then hits one peer. No
//! client sends requests, unless the scenario is about one.
//!
//! Must hold: the group elects a leader and every replica catches up, automatically and promptly.

use super::peers::{MAP, Peers, direct};
use super::steps::ScriptResult;
use crate::checks::Violation;
use crate::nemesis::{Death, Fault};
use keystead::clock::{Instant, sleep};
use keystead::types::{GroupId, Value};
use std::time::Duration;

const GROUP: GroupId = GroupId(1);
/// Timeout for an election or for a replica to catch up.
const SOON: Duration = Duration::from_secs(4);
/// Shorter than gossip's failure detection time.
const BLINK: Duration = Duration::from_millis(150);
/// Longer than that.
const AWAY: Duration = Duration::from_millis(2500);

/// Gossip that reports only deaths: the leader restarts before it is suspected.
pub(super) fn incarnation_ignored(seed: u64) -> Vec<Violation> {
    direct(seed, |peers| async move {
        let leader = peers.rest(1).await?;
        let terms = peers.terms();
        peers.strike(Fault::Crash(leader, Death::Kill), BLINK);
        peers.until("a new term has a leader", SOON, |peers| peers.leads_since(terms)).await
    })
}

/// Replicas that start parked: after all lose power, none would ever campaign.
pub(super) fn parked_after_restart(seed: u64) -> Vec<Violation> {
    direct(seed, |peers| async move {
        peers.rest(1).await?;
        let terms = peers.terms();
        peers.strike(Fault::CrashAll(Death::PowerHard), BLINK);
        peers.until("a new term has a leader", SOON, |peers| peers.leads_since(terms)).await
    })
}

/// A parked leader that ignores a replica that comes back: it lacks what was written meanwhile.
pub(super) fn return_ignored(seed: u64) -> Vec<Violation> {
    direct(seed, |peers| async move {
        let leader = peers.rest(1).await?;
        let away = (leader + 1) % 3;
        // Long enough for gossip to suspect it, and for the others to accept a write and park again.
        peers.strike(Fault::Crash(away, Death::Kill), 2 * AWAY);
        peers.until("gossip misses a peer", AWAY, |peers| !peers.all_alive(leader)).await?;
        let before = peers.applied(away);
        peers.put(&[leader], 2).await?;
        let rests = |peers: &Peers| peers.is_parked(leader) && peers.node(away).is_none();
        peers.until("the others rest without it", AWAY, rests).await?;
        peers.until("it is back", 2 * AWAY, |peers| peers.applied(away) > before).await?;
        peers.until("it has everything", SOON, |peers| peers.applied(away) == peers.applied(leader)).await
    })
}

/// Parking while a living replica is behind.
pub(super) fn parks_too_early(seed: u64) -> Vec<Violation> {
    direct(seed, |peers| async move {
        let leader = peers.rest(1).await?;
        let behind = (leader + 1) % 3;
        // Only its gossip gets through.
        peers.strike(Fault::LeaderCut(behind as u64), AWAY);
        sleep(BLINK).await;
        peers.put(&[leader], 2).await?;
        let start = Instant::now();
        let lacks = |peers: &Peers| peers.applied(behind) < peers.applied(leader);
        if !lacks(&peers) {
            return Err("the scenario's moment did not come: a replica that is behind".to_owned());
        }
        while start.elapsed() < AWAY / 2 {
            if (0..3).any(|at| at != behind && peers.is_parked(at) && peers.leads(at)) && lacks(&peers) {
                return Err("a leader rests while a living replica lacks an entry".to_owned());
            }
            sleep(Duration::from_millis(5)).await;
        }
        let whole = |peers: &Peers| (0..3).all(|at| peers.applied(at) == peers.applied(behind));
        peers.until("it has everything", AWAY + SOON, whole).await
    })
}

/// Forwarding to a parked leader fails while gossip reports it alive, so nothing else would detect the fault.
pub(super) fn forward_fails(seed: u64) -> Vec<Violation> {
    direct(seed, |peers| async move {
        let leader = peers.rest(1).await?;
        let terms = peers.terms();
        peers.strike(Fault::LeaderCut(leader as u64), 3 * AWAY);
        sleep(BLINK).await;
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        if !peers.all_alive(others[0]) {
            return Err("the scenario's moment did not come: gossip was to call the leader's node alive".to_owned());
        }
        peers.put(&others, 2).await?;
        match peers.leads_since(terms) {
            true => Ok(()),
            false => Err("the write was to go to another leader".to_owned()),
        }
    })
}

impl Peers {
    /// Writes to the partition and waits until all replicas are parked; returns the leader.
    async fn rest(&self, value: i64) -> Result<usize, String> {
        let client = self.connect(&[0, 1, 2]).await;
        self.leader(&client).await?;
        drop(client);
        self.put(&[0, 1, 2], value).await?;
        self.until("all replicas are parked", Duration::from_secs(8), |peers| (0..3).all(|at| peers.is_parked(at)))
            .await?;
        (0..3).find(|at| self.leads(*at)).ok_or_else(|| "a group that rests has no leader".to_owned())
    }

    async fn put(&self, at: &[usize], value: i64) -> ScriptResult {
        let client = self.connect(at).await;
        let start = Instant::now();
        while let Err(error) = client.put(MAP, "k", Value::i64(value)).await {
            crate::event!("director", "a put failed: {error}");
            if start.elapsed() > SOON {
                return Err(format!("a write is not answered: {error}"));
            }
        }
        Ok(())
    }

    async fn until(&self, what: &str, within: Duration, holds: impl Fn(&Peers) -> bool) -> ScriptResult {
        let start = Instant::now();
        while !holds(self) {
            if start.elapsed() > within {
                return Err(format!("it does not come about: {what}"));
            }
            sleep(Duration::from_millis(5)).await;
        }
        crate::event!("director", "{what}");
        Ok(())
    }

    fn is_parked(&self, at: usize) -> bool {
        self.node(at).is_some_and(|node| node.parked().iter().any(|(group, _)| *group == GROUP))
    }

    fn leads(&self, at: usize) -> bool {
        self.node(at).is_some_and(|node| node.leads(GROUP).is_some())
    }

    /// The highest term with a leader.
    fn terms(&self) -> u64 {
        (0..3).filter_map(|at| self.node(at)?.leads(GROUP)).max().unwrap_or(0)
    }

    fn leads_since(&self, terms: u64) -> bool {
        self.terms() > terms
    }

    fn applied(&self, at: usize) -> u64 {
        self.node(at).and_then(|node| node.replica_rows(GROUP)).map_or(0, |(_, applied, _)| applied)
    }

    /// Whether a peer's gossip calls all alive.
    fn all_alive(&self, at: usize) -> bool {
        self.node(at).is_some_and(|node| node.living() == 3)
    }
}
