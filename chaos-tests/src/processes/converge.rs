//! Conditions that must hold within a bounded time after all faults are healed.

use super::clients::Common;
use super::fleet::Fleet;
use super::nemesis::{Change, finish_drains, finish_removal};
use super::pulse::Pulse;
use crate::checks::Violation;
use keystead::client::Client;
use keystead_node::{MemberInfo, MemberState, PartitionInfo, ReplicaState};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::Mutex;

/// The replication factor.
const COPIES: usize = 3;
/// Convergence timeout: there is little data, but also little CPU.
const WITHIN: Duration = Duration::from_secs(120);
/// How long the clients may take to make progress.
const GOING_ON_WITHIN: Duration = Duration::from_secs(30);
/// Operations per client that count as progress.
const GOES_ON: u64 = 10;

/// Waits until exactly the expected members hold their replicas; returns the elapsed time.
///
/// # Errors
/// The conditions still unmet.
pub async fn converged(
    fleet: &Arc<Mutex<Fleet>>,
    client: &Client,
    change: &Change,
    pulse: &Pulse,
) -> Result<Duration, Violation> {
    let mut removals = change.removed.clone();
    removals.extend(change.before.map(|id| id.to_string()));
    let took = in_place(fleet, client, removals, pulse).await?;
    let Some(drained) = &change.drained else { return Ok(took) };
    // It holds no replicas, so it can be stopped and removed.
    if let Some(peer) = fleet.lock().await.peer(drained) {
        peer.leaving = true;
    }
    Ok(took + in_place(fleet, client, vec![drained.clone()], pulse).await?)
}

/// Waits until these members have left and the placement has converged.
async fn in_place(
    fleet: &Arc<Mutex<Fleet>>,
    client: &Client,
    removals: Vec<String>,
    pulse: &Pulse,
) -> Result<Duration, Violation> {
    let asked = std::cell::Cell::new(0);
    let lacks = || async {
        while let Some(member) = removals.get(asked.get()) {
            if let Some(what) = finish_removal(client, member).await {
                return Some(what);
            }
            asked.set(asked.get() + 1);
        }
        match finish_drains(fleet, client).await {
            Some(what) => Some(what),
            None => lacking(fleet, client).await,
        }
    };
    let violation = |what| Violation { check: "convergence", what: format!("after {WITHIN:?}: {what}") };
    pulse.until(WITHIN, lacks).await.map_err(violation)
}

/// Describes what has not converged: members, replicas, or peers that are not ready.
pub async fn lacking(fleet: &Mutex<Fleet>, client: &Client) -> Option<String> {
    let members = match client.members().await {
        Ok(members) => members,
        Err(error) => return Some(format!("no members: {error}")),
    };
    let partitions = match client.partitions().await {
        Ok(partitions) => partitions,
        Err(error) => return Some(format!("no partitions: {error}")),
    };
    let mut fleet = fleet.lock().await;
    if let Err(error) = fleet.look().await {
        return Some(format!("{error:#}"));
    }
    let names = fleet.names();
    let drained: Vec<String> =
        fleet.peers().filter(|peer| peer.drained).map(|peer| peer.identity.name.clone()).collect();
    if let Some(what) = wrong_members(&members, &names, &drained).or_else(|| wrong_placement(&members, &partitions)) {
        return Some(what);
    }
    for peer in fleet.peers().filter(|peer| !peer.leaving) {
        if let Some(what) = peer.not_ready().await {
            return Some(what);
        }
    }
    None
}

fn wrong_members(members: &[MemberInfo], names: &[String], drained: &[String]) -> Option<String> {
    let known: BTreeSet<&str> = members.iter().map(|member| member.name.as_str()).collect();
    let wanted: BTreeSet<&str> = names.iter().map(String::as_str).collect();
    if known != wanted || members.len() != names.len() {
        let told: Vec<String> = members.iter().map(|member| format!("{} ({})", member.name, member.id)).collect();
        return Some(format!("members {told:?}, wanted {wanted:?}"));
    }
    let as_wanted = |member: &&MemberInfo| match drained.contains(&member.name) {
        true => member.state == MemberState::Draining && (member.replicas, member.leaders) == (0, 0),
        false => member.state == MemberState::Alive,
    };
    let other = members.iter().find(|member| !as_wanted(member))?;
    Some(format!("{} is {:?}, with {} replicas", other.name, other.state, other.replicas))
}

fn wrong_placement(members: &[MemberInfo], partitions: &[PartitionInfo]) -> Option<String> {
    let copies = COPIES.min(members.len());
    let whole = |partition: &&PartitionInfo| {
        partition.replicas.len() == copies
            && partition.leader.is_some()
            && partition.under_replicated == 0
            && partition.replicas.iter().all(|replica| replica.state == ReplicaState::Holding)
    };
    let broken = partitions.iter().find(|partition| !whole(partition))?;
    Some(format!("partition {} wants {copies} copies: {broken:?}", broken.id))
}

/// Waits until each client has completed more operations.
///
/// # Errors
/// The clients that have not.
pub async fn going_on(common: &Common) -> Result<(), Violation> {
    let counts = || common.answered.iter().map(|answered| answered.load(Ordering::Relaxed));
    let before: Vec<u64> = counts().collect();
    let lacks = || async {
        let still: Vec<usize> = (0..)
            .zip(counts().zip(&before))
            .filter(|(_, (now, before))| *now < *before + GOES_ON)
            .map(|(at, _)| at)
            .collect();
        (!still.is_empty()).then(|| format!("clients {still:?} are not answered"))
    };
    let violation = |what| Violation { check: "clients get on", what: format!("after {GOING_ON_WITHIN:?}: {what}") };
    common.pulse.until(GOING_ON_WITHIN, lacks).await.map(drop).map_err(violation)
}

/// Waits until all removed peers have exited on their own, and deletes them.
///
/// # Errors
/// If one is still running.
pub async fn departed(fleet: &Arc<Mutex<Fleet>>, change: &Change, pulse: &Pulse) -> Result<(), Violation> {
    let mut all = Ok(());
    for name in change.removed.iter().chain(&change.drained) {
        all = all.and(has_departed(fleet, name, pulse).await);
    }
    all
}

async fn has_departed(fleet: &Arc<Mutex<Fleet>>, name: &str, pulse: &Pulse) -> Result<(), Violation> {
    let lacks = || async {
        let mut fleet = fleet.lock().await;
        let runs = fleet.peer(name).is_some_and(|peer| peer.runs() && peer.ended().is_none());
        runs.then(|| format!("{name} is no member any more, and still runs"))
    };
    let gone = pulse.until(WITHIN, lacks).await;
    fleet.lock().await.forget(name).await;
    gone.map(drop).map_err(|what| Violation { check: "the removed end", what })
}
