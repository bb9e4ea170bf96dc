//! `remove`, `drain`.

use super::args::{DrainArgs, RemoveArgs};
use super::{escape, output};
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use crate::meta::WhatIf;
use crate::node::{MemberInfo, MemberState, PartitionInfo, ReplicaState};
use crate::types::NodeId;
use serde_json::json;
use std::io::{IsTerminal, Write};
use std::time::Duration;

/// Between two looks at how far it is.
const LOOK: Duration = Duration::from_millis(200);

/// How long a person at a terminal has to cancel a removal after a warning.
const TIME_TO_CANCEL: Duration = Duration::from_secs(5);

/// Whether a member's drain is complete. The API has no state for this.
pub(super) fn is_drained(member: &MemberInfo) -> bool {
    member.state == MemberState::Draining && member.replicas == 0 && member.leaders == 0
}

/// A member's state as text output shows it.
pub(super) fn shown_state(member: &MemberInfo) -> &'static str {
    if is_drained(member) { "drained" } else { super::grid::state_name(member.state) }
}

/// A line for people; nothing where no person looks on.
fn show_progress(replicas: u32) {
    let mut errors = std::io::stderr();
    if errors.is_terminal() {
        let end = if replicas == 0 { "\n" } else { "" };
        drop(write!(errors, "\r{replicas:>5} replicas to move{end}"));
        drop(errors.flush());
    }
}

/// What is seen of the grid at one look.
struct Sight {
    members: Vec<MemberInfo>,
    partitions: Vec<PartitionInfo>,
    /// Who has paused movement, if somebody has.
    paused_by: Option<String>,
}

impl Sight {
    async fn of(client: &Client) -> Result<Sight> {
        // The members first: who goes among them goes in the later look, too.
        let (members, partitions) = (client.members().await?, client.partitions().await?);
        let pause = client.rebalance().await?.pause;
        Ok(Sight { members, partitions, paused_by: pause.map(|pause| pause.by) })
    }

    fn member(&self, node: NodeId) -> Option<&MemberInfo> {
        self.members.iter().find(|member| member.id == node)
    }

    /// Whether what a leaving member holds cannot move: it would leave fewer replicas than there are.
    /// A removal goes without a replacement, as long as anybody is left at all.
    fn is_stuck(&self, node: NodeId) -> bool {
        let leaves = |member: &&MemberInfo| matches!(member.state, MemberState::Draining | MemberState::Removing);
        let Some(member) = self.member(node).filter(leaves) else { return false };
        let others = self.members.iter().filter(|other| !leaves(other)).count();
        let wanted = |held: &PartitionInfo| if member.state == MemberState::Removing { 1 } else { held.replicas.len() };
        let mut held = self.partitions.iter().filter(|partition| partition.replicas.iter().any(|at| at.node == node));
        !self.partitions.iter().any(moves) && held.any(|partition| others < wanted(partition))
    }
}

/// Waits until the member is as wanted; says how much it still holds when the time is over, and why
/// where nobody can take it. A look that fails is no end: the grid moves on without being looked at.
async fn wait(
    name: &str,
    node: NodeId,
    within: Duration,
    look: impl AsyncFn() -> Result<Sight>,
    done: impl Fn(Option<&MemberInfo>) -> bool,
) -> Result<()> {
    let give_up = Instant::now() + within;
    let mut shown = None;
    let mut last = None;
    let mut how = None;
    loop {
        match look().await {
            Ok(sight) => {
                let member = sight.member(node);
                if done(member) {
                    return Ok(());
                }
                let held = member.map_or(0, |member| member.replicas);
                if sight.is_stuck(node) {
                    return Err(nobody_left(name, node, held, member.map(|member| member.state)));
                }
                let before = how.replace(How::of(&sight));
                if let Some(How::Paused(by)) = how.as_ref().filter(|now| before.as_ref() != Some(now)) {
                    let resume = "`keystead rebalance resume` lets it go on";
                    drop(writeln!(std::io::stderr(), "movement is paused by {}: {resume}", escape::text(by)));
                }
                if shown != Some(held) {
                    shown = Some(held);
                    show_progress(held);
                }
            }
            Err(error) => last = Some(error),
        }
        if Instant::now() >= give_up {
            return Err(match (shown, last) {
                (None, Some(error)) => error,
                (held, _) => still_held(node, held.unwrap_or(0), how.unwrap_or(How::Moves)),
            });
        }
        clock::sleep(LOOK).await;
    }
}

/// Whether anything moves, and why not.
#[derive(Clone, Debug, PartialEq, Eq)]
enum How {
    Moves,
    Rests,
    /// By whom.
    Paused(String),
}

impl How {
    fn of(sight: &Sight) -> How {
        match &sight.paused_by {
            Some(by) => How::Paused(by.clone()),
            None if sight.partitions.iter().any(moves) => How::Moves,
            None => How::Rests,
        }
    }
}

fn still_held(node: NodeId, held: u32, how: How) -> Error {
    let (how, remedy) = match how {
        How::Moves => ("the grid goes on moving them".to_owned(), "`keystead rebalance status` shows how far it is"),
        How::Rests => ("nothing moves at the moment".to_owned(), "`keystead doctor` says what they wait for"),
        How::Paused(by) => (format!("movement is paused by {by}"), "`keystead rebalance resume` lets it go on"),
    };
    let what = format!("the member still holds {held} replicas; {how}");
    Error::new(Code::DeadlineExceeded, what).at(node.to_string()).remedy(remedy)
}

fn nobody_left(name: &str, node: NodeId, held: u32, state: Option<MemberState>) -> Error {
    let what = format!("no peer is left to take the {held} replicas of the member, so they stay where they are");
    let remedy = match state {
        Some(MemberState::Removing) => "start another peer: the removal then goes on".to_owned(),
        _ => format!("start another peer: the drain then goes on; or take it back with `keystead drain {name} --undo`"),
    };
    Error::new(Code::NotReady, what).at(node.to_string()).remedy(remedy)
}

/// Warns before a removal that leaves too few peers. It does not prompt, because scripts run at terminals too.
async fn warn_of_too_few_peers(client: &Client, member: &str) {
    let what_if = WhatIf { remove: vec![member.to_owned()], ..WhatIf::default() };
    // If there is no plan, the removal itself reports why.
    let missing = client.plan_rebalance(&what_if).await.map_or(0, |plan| plan.missing);
    if missing == 0 {
        return;
    }
    let mut errors = std::io::stderr();
    drop(writeln!(
        errors,
        "warning: without {member:?} there are too few peers: {missing} replicas will be missing until another peer \
         joins, and a removal cannot be undone"
    ));
    if errors.is_terminal() {
        drop(writeln!(errors, "removing in {} s; press Ctrl-C to cancel", TIME_TO_CANCEL.as_secs()));
        clock::sleep(TIME_TO_CANCEL).await;
    }
}

/// Removes a member for good.
pub(super) async fn remove(client: &Client, args: &RemoveArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    warn_of_too_few_peers(client, &args.member).await;
    let node = client.remove_member(&args.member).await?;
    if !args.no_wait {
        let within = Duration::from_secs(args.within.into());
        wait(&args.member, node, within, async || Sight::of(client).await, |member| member.is_none()).await?;
    }
    let state = if args.no_wait { "removing" } else { "removed" };
    report(out, args.connection.json, &args.member, node, state)?;
    if args.no_wait || args.connection.json {
        return Ok(());
    }
    // A removal goes without a replacement where there is none: whoever asked for it may not have meant that.
    // It has been done, whether anybody can say that or not.
    let Ok(checkup) = client.doctor().await else { return Ok(()) };
    let missing = checkup.findings.iter().find(|finding| finding.kind == "too_few_replicas");
    missing.map_or(Ok(()), |finding| output::line(out, &format!("{}: {}", finding.what, finding.remedy)))
}

/// Empties a member, or lets it hold its share again.
pub(super) async fn drain(client: &Client, args: &DrainArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let node = client.drain_member(&args.member, args.undo).await?;
    if !args.no_wait && !args.undo {
        let is_empty = |member: Option<&MemberInfo>| member.is_none_or(|m| m.replicas == 0 && m.leaders == 0);
        let within = Duration::from_secs(args.within.into());
        wait(&args.member, node, within, async || Sight::of(client).await, is_empty).await?;
    }
    let (state, may_stop) = match (args.undo, args.no_wait) {
        (true, _) => ("active", false),
        (false, true) => ("draining", false),
        (false, false) => ("drained", true),
    };
    if args.connection.json {
        let fields = json!({
            "member": args.member, "id": node.to_string(), "state": state, "may_be_switched_off": may_stop,
        });
        return output::json(out, &fields);
    }
    report(out, false, &args.member, node, state)?;
    let name = &args.member;
    match state {
        "drained" => output::line(
            out,
            &format!("{name} holds nothing any more: it may be switched off now, for as long as you like"),
        ),
        "draining" => output::line(
            out,
            &format!("{name} may not be switched off yet: `keystead drain {name}` waits until it may"),
        ),
        _ => Ok(()),
    }
}

fn report(out: &mut (dyn Write + Send), as_json: bool, member: &str, node: NodeId, state: &str) -> Result<()> {
    if as_json {
        return output::json(out, &json!({ "member": member, "id": node.to_string(), "state": state }));
    }
    output::line(out, &format!("{member} ({node}) {state}"))
}

/// Whether a replica of the partition comes or goes.
fn moves(partition: &PartitionInfo) -> bool {
    partition.replicas.iter().any(|replica| replica.state != ReplicaState::Holding)
}

#[cfg(test)]
#[path = "movement_tests.rs"]
mod tests;
