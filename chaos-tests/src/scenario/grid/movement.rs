//! Removes and drains peers, and checks the placement after healing: every partition's replicas are on remaining
//! members, no move is in progress, and all replicas of each partition and of the meta group hold the same rows.

use super::clients::{connect, until_answered};
use super::shape::{COPIES, Shape};
use super::{Kind, Records, survey};
use crate::checks::{self, Copied, Violation};
use crate::machine::Life;
use keystead::client::Client;
use keystead::clock::{Instant, sleep, sleep_until};
use keystead::types::{GroupId, NodeId, ReplicaId};
use keystead_node::{MemberInfo, MemberState, Node, PartitionInfo, ReplicaState};
use std::collections::BTreeSet;
use std::time::Duration;

/// How long the placement may take once everything works.
const SETTLES_WITHIN: Duration = Duration::from_secs(25);
/// How long the planner may take to answer a change of the members.
const PLANS_WITHIN: Duration = Duration::from_secs(1);
/// How long a converged placement must stay unchanged: longer than planning takes.
const STAYS_FOR: Duration = Duration::from_secs(3);
/// Voters of the meta group that may be replaced after that.
const STEPS_OF_META: usize = 4;

/// Removes or drains a peer under load. If later peers would be left without a seed, they join first, because joining
/// needs a live seed.
pub(super) async fn remove(life: Life, endpoints: Vec<String>, at: usize, shape: Shape, records: Records) {
    let (name, drains, leaving) = (shape.leaving()[at].clone(), shape.drains, shape.leaving());
    // The first peer that the client tries may be dead by then; failing over to another must not delay the removal.
    let from = Instant::now() + Duration::from_millis(shape.removals[at].1);
    let client = connect(&life, &endpoints).await;
    sleep_until(from).await;
    let names = shape.names();
    let (seeds, joining) = names.split_at(shape.founders);
    let is_last = seeds.contains(&name) && seeds.iter().all(|seed| leaving.contains(seed));
    while is_last && !have_joined(joining, &records) {
        sleep(Duration::from_millis(200)).await;
    }
    if !drains {
        count_who_stays(&client, &name, &shape, &records).await;
    }
    loop {
        let told = match drains {
            true => client.drain_member(&name, false).await,
            false => client.remove_member(&name).await,
        };
        match told {
            Ok(id) => {
                crate::event!("operator", "{name} ({id}) is to go");
                records.granted.borrow_mut().insert(name);
                return;
            }
            // It has not joined yet, or the grid is unavailable. Removing an already removed peer succeeds.
            Err(error) => crate::event!("operator", "{name} cannot go yet: {error}"),
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// Requests the removal of the permanently dead peer.
pub(super) async fn bury(life: Life, endpoints: Vec<String>, at_ms: u64, shape: Shape, records: Records) {
    sleep(Duration::from_millis(at_ms)).await;
    let client = connect(&life, &endpoints).await;
    let name = shape.dead().unwrap_or_default();
    while !records.lost.borrow().contains(&name) {
        sleep(Duration::from_millis(100)).await;
    }
    let id = until_answered(|| client.remove_member(&name)).await;
    crate::event!("undertaker", "{name} ({id}) is to go");
    records.granted.borrow_mut().insert(name);
}

/// Whether all of these have joined, and know it; one whose removal was granted had.
fn have_joined(names: &[String], records: &Records) -> bool {
    let knows = |node: std::sync::Arc<Node>| node.watch_facts().borrow().member(node.id()).is_some();
    let running = |name: &String| records.nodes.borrow().get(name).and_then(std::sync::Weak::upgrade);
    names.iter().all(|name| records.granted.borrow().contains(name) || running(name).is_some_and(knows))
}

/// Members present before a removal is requested can take over its replicas, because the planner knows them and all
/// earlier removals. Under faults, a late joiner may be unreachable for too long to be waited for.
async fn count_who_stays(client: &Client, name: &str, shape: &Shape, records: &Records) {
    records.asked.borrow_mut().insert(name.to_owned());
    let members = until_answered(|| members_with_data(client)).await;
    let asked = records.asked.borrow();
    let stays = |member: &&MemberInfo| {
        matches!(member.state, MemberState::Alive | MemberState::Unreachable) && !asked.contains(&member.name)
    };
    let stay: BTreeSet<&str> = members.iter().filter(stays).map(|member| member.name.as_str()).collect();
    crate::event!("operator", "before {name} goes, {stay:?} stay");
    let sure = if matches!(records.kind, Kind::Moves | Kind::SlowJoins) { stay.len() } else { shape.sure_to_stay() };
    records.witnessed.promise(COPIES.min(stay.len()).min(sure));
}

async fn members_with_data(client: &Client) -> keystead::error::Result<Vec<MemberInfo>> {
    Ok(client.members().await?.into_iter().filter(|member| member.name != super::peer::VISITOR).collect())
}

/// Removes members that lost their disks, once they have rejoined under new ids.
pub(super) async fn remove_lost(life: Life, endpoints: Vec<String>, records: Records) {
    let mut client = None;
    while !*records.settled.borrow() {
        sleep(Duration::from_millis(300)).await;
        let lost: Vec<String> = records.lost.borrow().iter().cloned().collect();
        if lost.is_empty() {
            continue;
        }
        if client.is_none() {
            client = Some(connect(&life, &endpoints).await);
        }
        let Some(client) = &client else { continue };
        let members = client.members().await.unwrap_or_default();
        for name in lost {
            let now = records.nodes.borrow().get(&name).and_then(std::sync::Weak::upgrade).map(|node| node.id());
            let Some(now) = now.filter(|now| members.iter().any(|member| member.id == *now)) else { continue };
            for old in members.iter().filter(|member| member.name == name && member.id != now) {
                let removed = client.remove_member(&old.id.to_string()).await;
                crate::event!(&life.name, "{name} was {} before it lost its disk: {:?}", old.id, removed.map(drop));
            }
        }
    }
}

/// Waits until the placement converges; otherwise reports the difference.
pub(super) async fn converge(client: &Client, shape: &Shape, records: &Records) {
    let until = Instant::now() + SETTLES_WITHIN;
    loop {
        let wrong = match (members_with_data(client).await, client.partitions().await) {
            (Ok(members), Ok(partitions)) => {
                wrong_members(&members, shape).or_else(|| wrong_placement(&members, &partitions, shape, records))
            }
            (Err(error), _) | (_, Err(error)) => Some(error.to_string()),
        };
        let wrong = match wrong {
            None if shape.continuous_moves => begins_to_move(records).await,
            wrong => wrong,
        };
        let Some(what) = wrong else {
            crate::event!("judge", "every replica is where it should be");
            records.reached("every replica is in its place", SETTLES_WITHIN + super::READS_WITHIN);
            return stays(records).await;
        };
        if Instant::now() >= until {
            records.violations.borrow_mut().push(Violation { check: "placement", what });
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Where even shares are not checked, the moves that the last undrain causes may not have been planned yet.
async fn begins_to_move(records: &Records) -> Option<String> {
    let placement = || survey::facts(records).map(|view| view.placement.clone());
    let before = placement();
    sleep(PLANS_WITHIN).await;
    (placement() != before).then(|| "the placement still changes".to_owned())
}

/// Checks that the placement is stable: a planner that never settles would move data forever. The meta group's voters
/// may still be replaced one by one, and a faulty peer may only now be seen again and get its share.
async fn stays(records: &Records) {
    if !matches!(records.kind, Kind::Moves | Kind::SlowJoins | Kind::Elastic | Kind::HarshMoving) {
        return;
    }
    let placement = || survey::facts(records).map(|view| view.placement.clone()).unwrap_or_default();
    let mut moved = None;
    for step in 0..STEPS_OF_META {
        let before = placement();
        sleep(STAYS_FOR).await;
        let after = placement();
        let changed = after.iter().filter(|(group, row)| before.get(group) != Some(*row));
        let Some((group, row)) = changed.max_by_key(|(group, _)| **group) else { return };
        moved = Some(format!("{group} was in its place, and is changed: {:?}, then {row:?}", before.get(group)));
        let comes_back = step == 0 && records.kind == Kind::HarshMoving;
        if *group != GroupId::META && !comes_back {
            break;
        }
    }
    let violation = |what| Violation { check: "placement", what };
    records.violations.borrow_mut().extend(moved.map(violation));
}

fn wrong_members(members: &[MemberInfo], shape: &Shape) -> Option<String> {
    // A peer that lost its disk is listed twice until its old id is removed.
    let mut known: Vec<String> = members.iter().map(|member| member.name.clone()).collect();
    known.sort();
    let (removed, mut wanted) = (shape.removed(), shape.names());
    wanted.retain(|name| !removed.contains(name));
    (known != wanted).then(|| format!("members {known:?}, wanted {wanted:?}"))
}

fn wrong_placement(
    members: &[MemberInfo],
    partitions: &[PartitionInfo],
    shape: &Shape,
    records: &Records,
) -> Option<String> {
    if let Some(what) = differing_meta(members, shape, records) {
        return Some(what);
    } else if survey::facts(records).is_some_and(|view| view.is_repartitioning()) {
        return Some("partitions are still being split or merged".to_owned());
    }
    let (dead, living): (Vec<&MemberInfo>, Vec<&MemberInfo>) =
        members.iter().partition(|member| shape.dead().is_some_and(|dead| dead == member.name));
    let copies = COPIES.min(living.len());
    let leaving = shape.drained();
    let (drained, staying): (Vec<&MemberInfo>, Vec<&MemberInfo>) =
        living.into_iter().partition(|member| leaving.contains(&member.name));
    // A replica on a drained peer is kept while no other peer can take it, but is not re-created.
    let fewest = copies.min(staying.len());
    for partition in partitions {
        let whole = (fewest..=copies).contains(&partition.replicas.len())
            && partition.leader.is_some()
            && partition.replicas.iter().all(|replica| replica.state == ReplicaState::Holding);
        if !whole {
            return Some(format!("partition {} wants {fewest} to {copies} copies: {partition:?}", partition.id));
        }
        if let Some(what) = differing(partition, records) {
            return Some(what);
        }
    }
    let holds = |name: &str| partitions.iter().any(|at| at.replicas.iter().any(|replica| replica.name == name));
    for drained in drained {
        if drained.state != MemberState::Draining || (holds(&drained.name) && staying.len() >= copies) {
            return Some(format!("{} is to hold nothing: {drained:?}", drained.name));
        }
    }
    if let Some(dead) = dead.into_iter().find(|dead| dead.state != MemberState::Unreachable || holds(&dead.name)) {
        return Some(format!("{} is dead, and was to be replaced: {dead:?}", dead.name));
    }
    uneven(&staying, shape, (partitions.len(), fewest))
}

/// Whether a member holds or leads more than its share, or much less. Shares by weight are the planner's matter.
fn uneven(staying: &[&MemberInfo], shape: &Shape, (partitions, copies): (usize, usize)) -> Option<String> {
    let members = staying.len().max(1);
    if shape.continuous_moves {
        return None;
    }
    // One tenth more than the mean, rounded up.
    let most = |all: usize| (all * 11).div_ceil(members * 10);
    let above = |member: &&&MemberInfo| {
        member.replicas as usize > most(partitions * copies) || member.leaders as usize > most(partitions)
    };
    if let Some(member) = staying.iter().find(above).filter(|_| shape.plain.is_none()) {
        return Some(format!("of {partitions} partitions one member has too much: {member:?}"));
    }
    let share = partitions * copies / members;
    // One tenth less than its share, and one for the rounding.
    let idle = staying.iter().find(|member| (member.replicas as usize) + 1 + share / 10 < share)?;
    Some(format!("a member holds much less than its share of {share}: {idle:?}"))
}

/// Whether a partition's replicas hold different rows, or are not where they should be.
fn differing(partition: &PartitionInfo, records: &Records) -> Option<String> {
    let mut copies = Vec::new();
    for replica in &partition.replicas {
        let Some((_, id, copy)) = copy_at(&replica.name, partition.id.group(), records) else {
            return Some(format!("{} holds no replica of partition {}", replica.name, partition.id));
        };
        if id != replica.replica {
            return Some(format!("{} holds replica {id} of partition {}", replica.name, partition.id));
        }
        if let Some(voters) = other_voters(partition, &replica.name, records) {
            return Some(format!("{} knows the voters {voters:?} of {partition:?}", replica.name));
        }
        copies.push(copy);
    }
    checks::equal(&format!("partition {}", partition.id), &copies).map(|violation| violation.to_string())
}

/// A partition's committed voters on one peer, if they differ from the placement, which only states intent.
fn other_voters(partition: &PartitionInfo, name: &str, records: &Records) -> Option<BTreeSet<ReplicaId>> {
    let node = records.nodes.borrow().get(name).and_then(std::sync::Weak::upgrade)?;
    let voters: BTreeSet<ReplicaId> = node.votes_in(partition.id.group()).into_iter().collect();
    let wanted: BTreeSet<ReplicaId> = partition.replicas.iter().map(|replica| replica.replica).collect();
    (voters != wanted).then_some(voters)
}

/// Whether a member's meta group rows are missing or differ. Every member has a replica (voter or learner, drained or
/// not), all apply the same log, and gossip state is not stored in rows. Removed members are skipped, because their
/// replicas stopped at removal.
fn differing_meta(members: &[MemberInfo], shape: &Shape, records: &Records) -> Option<String> {
    let mut copies = Vec::new();
    for member in members.iter().filter(|member| Some(&member.name) != shape.dead().as_ref()) {
        let Some((node, _, copy)) = copy_at(&member.name, GroupId::META, records) else {
            return Some(format!("{} holds no replica of the meta group", member.name));
        };
        if node != member.id {
            return Some(format!("{} is {node} now, and no member as that", member.name));
        }
        copies.push(copy);
    }
    checks::equal("the meta group", &copies).map(|violation| violation.to_string())
}

/// The named peer's node id, replica id and state for a group.
fn copy_at(name: &str, group: GroupId, records: &Records) -> Option<(NodeId, ReplicaId, Copied)> {
    let node = records.nodes.borrow().get(name).and_then(std::sync::Weak::upgrade)?;
    let (replica, applied, rows) = node.replica_rows(group)?;
    Some((node.id(), replica, Copied { host: name.to_owned(), applied, rows }))
}
