//! Membership changes during the other faults, one per round. A change is completed after all faults are healed.

use super::{Until, pick, some};
use crate::dice::Dice;
use crate::processes::converge::lacking;
use crate::processes::fleet::Fleet;
use keystead::client::Client;
use keystead::error::Code;
use keystead::types::NodeId;
use keystead_node::MemberState;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Fewer members would hold fewer than three copies.
const FEWEST: usize = 3;
/// More processes would only compete for CPU time.
const MOST: usize = 5;
/// The number of peers at which two can join, one be drained and one die concurrently.
const ALL_AT: usize = 4;
/// Concurrent changes start within this many milliseconds.
const AT_ONCE_MS: u64 = 1500;

/// The kinds of membership changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Join,
    Remove,
    /// A peer dies with its disk, and another takes its place.
    LoseDisk,
    /// A peer dies with its disk, and comes back empty under its own name and address.
    ComeBackEmpty,
    /// One joins and one is removed.
    Exchange,
    /// Two join while a third is drained and a fourth dies permanently.
    All,
    Nothing,
}

pub(super) const KINDS: &[Kind] = &[
    Kind::Join,
    Kind::Remove,
    Kind::LoseDisk,
    Kind::Exchange,
    Kind::All,
    Kind::ComeBackEmpty,
    Kind::Join,
    Kind::Remove,
    Kind::Nothing,
];

/// A change in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// Members to remove.
    pub removed: Vec<String>,
    /// A member to drain and then remove.
    pub drained: Option<String>,
    /// The old node id of a peer that came back empty; that member must be removed.
    pub before: Option<NodeId>,
}

/// Makes one membership change before the fault phase ends, if there are enough members for its kind.
pub(super) async fn change(
    kind: Kind,
    fleet: &Arc<Mutex<Fleet>>,
    mut dice: Dice,
    client: &Client,
    until: Until,
) -> anyhow::Result<Change> {
    // Coming back empty needs all other peers up, so it starts before any other fault.
    if kind != Kind::ComeBackEmpty {
        until.wait(dice.between(0, 9000)).await;
    }
    let names = fleet.lock().await.names();
    let victim = pick(&names, &mut dice);
    let kind = match kind {
        Kind::Remove if names.len() <= FEWEST => Kind::Join,
        Kind::Join if names.len() >= MOST => Kind::Remove,
        Kind::All if names.len() < ALL_AT => Kind::Join,
        Kind::All if names.len() > ALL_AT => Kind::Remove,
        kind => kind,
    };
    let mut change = Change::default();
    match kind {
        Kind::Nothing => {}
        Kind::Join => join(fleet).await?,
        Kind::Remove => change.removed.push(remove(fleet, client, victim).await),
        Kind::Exchange => {
            join(fleet).await?;
            until.wait(dice.between(0, 2000)).await;
            change.removed.push(remove(fleet, client, victim).await);
        }
        Kind::All => return all_at_once(fleet, client, &names, &mut dice, until).await,
        Kind::ComeBackEmpty => change.before = come_back_empty(fleet, client, &victim, &mut dice, until).await?,
        Kind::LoseDisk => {
            die(fleet, &victim).await;
            join(fleet).await?;
            until.wait(dice.between(0, 2000)).await;
            change.removed.push(remove(fleet, client, victim).await);
        }
    }
    Ok(change)
}

/// Kills a peer permanently, with its disk.
async fn die(fleet: &Mutex<Fleet>, victim: &str) {
    let mut fleet = fleet.lock().await;
    fleet.timeline.fault("disk lost", victim);
    fleet.forget(victim).await;
}

/// Two peers join while a third is drained and a fourth dies permanently, almost simultaneously and in any order. The
/// dead peer is not removed until the faults are healed, so the grid must replace it automatically.
async fn all_at_once(
    fleet: &Arc<Mutex<Fleet>>,
    client: &Client,
    names: &[String],
    dice: &mut Dice,
    until: Until,
) -> anyhow::Result<Change> {
    const KIND: &str = "two join, one is drained, one dies";
    let (drained, dies) = match &some(names, 2, dice)[..] {
        [drained, dies] => (drained.clone(), dies.clone()),
        _ => return Ok(Change::default()),
    };
    fleet.lock().await.timeline.begins(KIND, format_args!("{drained} is drained, {dies} dies"));
    let [first, second, third, fourth] = [(); 4].map(|()| dice.below(AT_ONCE_MS));
    let later = |at| until.wait(at);
    let joins = async |at| {
        later(at).await;
        join(fleet).await
    };
    let drains = async {
        later(third).await;
        drain(fleet, client, &drained).await;
    };
    let death = async {
        later(fourth).await;
        die(fleet, &dies).await;
    };
    let (one, other, (), ()) = tokio::join!(joins(first), joins(second), drains, death);
    one.and(other)?;
    fleet.lock().await.timeline.came_of(KIND, true, "begun");
    Ok(Change { removed: vec![dies], drained: Some(drained), before: None })
}

/// Requests a drain. The request is repeated after healing, whatever the response.
async fn drain(fleet: &Mutex<Fleet>, client: &Client, name: &str) {
    if let Some(peer) = fleet.lock().await.peer(name) {
        peer.drained = true;
    }
    let told = client.drain_member(name, false).await.map_err(|error| error.code);
    fleet.lock().await.timeline.fault("drain", format_args!("{name}: {told:?}"));
}

/// Drains and undrains one member after another, to keep partitions moving during the faults. Remaining drains are
/// undone after healing.
pub(super) async fn churn(fleet: &Mutex<Fleet>, client: &Client, mut dice: Dice, until: Until) {
    while !until.is_over() {
        let names = {
            let mut fleet = fleet.lock().await;
            let mut names = fleet.names();
            names.retain(|name| fleet.peer(name).is_some_and(|peer| !peer.drained));
            names
        };
        let name = pick(&names, &mut dice);
        for undo in [false, true] {
            let told = client.drain_member(&name, undo).await.map_err(|error| error.code);
            fleet.lock().await.timeline.note(format_args!("drain of {name}, undo {undo}: {told:?}"));
            until.wait(dice.between(700, 2500)).await;
        }
    }
}

/// Retries until only the intended members are drained.
///
/// # Errors
/// The member that is still drained, and why.
pub async fn finish_drains(fleet: &Mutex<Fleet>, client: &Client) -> Option<String> {
    let members = match client.members().await {
        Ok(members) => members,
        Err(error) => return Some(format!("no members: {error}")),
    };
    for member in members {
        let to_be = fleet.lock().await.peer(&member.name).is_some_and(|peer| peer.drained);
        let wrong = match member.state {
            MemberState::Draining => !to_be,
            MemberState::Alive => to_be,
            _ => false,
        };
        if wrong && let Err(error) = client.drain_member(&member.id.to_string(), !to_be).await {
            return Some(format!("{} is {:?}: {error}", member.name, member.state));
        }
    }
    None
}

async fn join(fleet: &Mutex<Fleet>) -> anyhow::Result<()> {
    let mut fleet = fleet.lock().await;
    let name = fleet.add().await?;
    fleet.timeline.fault("join", name);
    Ok(())
}

/// Restarts a peer without its data, provided that the placement has converged and all other peers are up. Returns its
/// old node id, whose removal is requested.
async fn come_back_empty(
    fleet: &Mutex<Fleet>,
    client: &Client,
    victim: &str,
    dice: &mut Dice,
    until: Until,
) -> anyhow::Result<Option<NodeId>> {
    const KIND: &str = "a peer comes back empty";
    let lacks = lacking(fleet, client).await;
    let members = client.members().await.unwrap_or_default();
    let before = members.iter().find(|member| member.name == victim).map(|member| member.id);
    {
        let mut fleet = fleet.lock().await;
        let (None, Some(_)) = (&lacks, before) else {
            fleet.timeline.came_of(KIND, false, format_args!("{victim}: {lacks:?}"));
            return Ok(None);
        };
        fleet.come_back_empty(victim).await?;
        fleet.timeline.begins(KIND, victim);
    }
    // No move is in progress at this point; its replicas are missing until they are rebuilt.
    until.wait(dice.between(0, 4000)).await;
    fleet.lock().await.timeline.fault(KIND, victim);
    if let Some(id) = before {
        let told = client.remove_member(&id.to_string()).await.map_err(|error| error.code);
        fleet.lock().await.timeline.note(format_args!("removal of {id}, which was {victim}: {told:?}"));
    }
    Ok(before)
}

/// Requests a removal. The request is repeated after healing, whatever the response.
async fn remove(fleet: &Mutex<Fleet>, client: &Client, name: String) -> String {
    {
        let mut fleet = fleet.lock().await;
        fleet.timeline.fault("removal", &name);
        if let Some(peer) = fleet.peer(&name) {
            peer.leaving = true;
        }
    }
    let answer = client.remove_member(&name).await;
    fleet.lock().await.timeline.note(format_args!("removal of {name}: {:?}", answer.map_err(|error| error.code)));
    name
}

/// Retries a removal until the member is gone or leaving.
///
/// # Errors
/// The reason why it cannot be removed.
pub async fn finish_removal(client: &Client, name: &str) -> Option<String> {
    match client.remove_member(name).await {
        Ok(_) => None,
        Err(error) if error.code == Code::NoSuchMember => None,
        Err(error) => Some(format!("{name} cannot be removed: {error}")),
    }
}
