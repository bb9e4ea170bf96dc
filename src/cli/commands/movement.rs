//! `remove`, `drain`.

pub(crate) mod repartition;

use crate::cli::args::{DrainArgs, RemoveArgs};
use crate::cli::render::{escape, output};
use crate::cli::security::SecurityArgs;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use crate::types::NodeId;
use keystead_meta::WhatIf;
use keystead_node::{MemberInfo, MemberState, PartitionInfo, ReplicaState};
use keystead_wire::view::is_drained;
use serde_json::json;
use std::io::{IsTerminal, Write};
use std::time::Duration;

/// Interval between progress polls.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a person at a terminal has to cancel a removal after a warning.
const TIME_TO_CANCEL: Duration = Duration::from_secs(5);

/// A member's state as text output shows it.
pub(crate) fn shown_state(member: &MemberInfo) -> &'static str {
    if is_drained(member) { "drained" } else { super::grid::state_name(member.state) }
}

/// Redraws the progress line if standard error is a terminal.
fn show_progress(replicas: u32) {
    let mut errors = std::io::stderr();
    if errors.is_terminal() {
        let end = if replicas == 0 { "\n" } else { "" };
        drop(write!(errors, "\r{replicas:>5} replicas to move{end}"));
        drop(errors.flush());
    }
}

/// The state of the grid at one poll.
struct GridStatus {
    members: Vec<MemberInfo>,
    without_data: Vec<MemberInfo>,
    partitions: Vec<PartitionInfo>,
    /// The user who paused movement, if it is paused.
    paused_by: Option<String>,
}

impl GridStatus {
    async fn of(client: &Client) -> Result<GridStatus> {
        // Fetch members first: a member that is leaving here is also leaving in the later partition list.
        let ((members, without_data), partitions) = (client.members_by_data().await?, client.partitions().await?);
        let pause = client.rebalance().await?.pause;
        Ok(GridStatus { members, without_data, partitions, paused_by: pause.map(|pause| pause.by) })
    }

    fn member(&self, node: NodeId) -> Option<&MemberInfo> {
        self.members.iter().chain(&self.without_data).find(|member| member.id == node)
    }

    /// Whether a leaving member's replicas cannot move without reducing the replica count. A removal proceeds without a
    /// replacement as long as any other member remains.
    fn is_stuck(&self, node: NodeId) -> bool {
        let leaves = |member: &&MemberInfo| matches!(member.state, MemberState::Draining | MemberState::Removing);
        let Some(member) = self.member(node).filter(leaves) else { return false };
        let others = self.members.iter().filter(|other| !leaves(other)).count();
        let wanted = |held: &PartitionInfo| if member.state == MemberState::Removing { 1 } else { held.replicas.len() };
        let mut held = self.partitions.iter().filter(|partition| partition.replicas.iter().any(|at| at.node == node));
        !self.partitions.iter().any(moves) && held.any(|partition| others < wanted(partition))
    }
}

/// Waits until `done` accepts the member. Fails with the remaining replica count on timeout, or early if no peer can
/// take the replicas. Failed polls are retried, because the moves continue regardless.
async fn wait<F: Future<Output = Result<GridStatus>>>(
    name: &str,
    node: NodeId,
    within: Duration,
    poll: impl Fn() -> F,
    done: impl Fn(Option<&MemberInfo>) -> bool,
) -> Result<()> {
    let deadline = Instant::now() + within;
    let mut shown = None;
    let mut last = None;
    let mut movement = None;
    loop {
        match poll().await {
            Ok(status) => {
                let member = status.member(node);
                if done(member) {
                    return Ok(());
                }
                let held = member.map_or(0, |member| member.replicas);
                if status.is_stuck(node) {
                    return Err(no_peer_left(name, node, held, member.map(|member| member.state)));
                }
                let before = movement.replace(Movement::of(&status));
                if let Some(Movement::Paused(by)) = movement.as_ref().filter(|now| before.as_ref() != Some(now)) {
                    let resume = "run `keystead rebalance resume` to continue";
                    drop(writeln!(std::io::stderr(), "movement is paused by {}: {resume}", escape::text(by)));
                }
                if shown != Some(held) {
                    shown = Some(held);
                    show_progress(held);
                }
            }
            Err(error) => last = Some(error),
        }
        if Instant::now() >= deadline {
            return Err(match (shown, last) {
                (None, Some(error)) => error,
                (held, _) => still_held(node, held.unwrap_or(0), movement.unwrap_or(Movement::Moves)),
            });
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

/// Whether replicas are moving, and if not, why.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Movement {
    Moves,
    Idle,
    /// Paused by this user.
    Paused(String),
}

impl Movement {
    fn of(status: &GridStatus) -> Movement {
        match &status.paused_by {
            Some(by) => Movement::Paused(by.clone()),
            None if status.partitions.iter().any(moves) => Movement::Moves,
            None => Movement::Idle,
        }
    }
}

fn still_held(node: NodeId, held: u32, movement: Movement) -> Error {
    let (movement, remedy) = match movement {
        Movement::Moves => ("they are still being moved".to_owned(), "`keystead rebalance status` shows the progress"),
        Movement::Idle => ("nothing moves at the moment".to_owned(), "`keystead doctor` shows what blocks them"),
        Movement::Paused(by) => (format!("movement is paused by {by}"), "run `keystead rebalance resume` to continue"),
    };
    let what = format!("the member still holds {held} replicas; {movement}");
    Error::new(Code::DeadlineExceeded, what).at(node.to_string()).remedy(remedy)
}

fn no_peer_left(name: &str, node: NodeId, held: u32, state: Option<MemberState>) -> Error {
    let what = format!("no peer is left to take the {held} replicas of the member, so they stay where they are");
    let remedy = match state {
        Some(MemberState::Removing) => "start another peer to let the removal continue".to_owned(),
        _ => format!("start another peer to let the drain continue, or cancel it with `keystead drain {name} --undo`"),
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

/// Permanently removes a member.
pub(crate) async fn remove(args: &RemoveArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    warn_of_too_few_peers(client, &args.member).await;
    let node = client.remove_member(&args.member).await?;
    if !args.no_wait {
        let within = Duration::from_secs(args.within.into());
        wait(&args.member, node, within, || GridStatus::of(client), |member| member.is_none()).await?;
    }
    let state = if args.no_wait { "removing" } else { "removed" };
    report(out, args.connection.json, &args.member, node, state)?;
    if args.no_wait || args.connection.json {
        return Ok(());
    }
    // A removal proceeds even without a replacement, which the user may not expect, so warn about it. The removal has
    // succeeded even if this check fails.
    let Ok(checkup) = client.doctor().await else { return Ok(()) };
    let missing = checkup.findings.iter().find(|finding| finding.kind == "too_few_replicas");
    missing.map_or(Ok(()), |finding| output::line(out, &format!("{}: {}", finding.what, finding.remedy)))
}

/// Drains a member, or undoes a drain.
pub(crate) async fn drain(args: &DrainArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = &security.connect(&args.connection).await?;
    let node = client.drain_member(&args.member, args.undo).await?;
    if !args.no_wait && !args.undo {
        let is_empty = |member: Option<&MemberInfo>| member.is_none_or(|m| m.replicas == 0 && m.leaders == 0);
        let within = Duration::from_secs(args.within.into());
        wait(&args.member, node, within, || GridStatus::of(client), is_empty).await?;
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

/// Whether a replica of the partition is being added or removed.
fn moves(partition: &PartitionInfo) -> bool {
    partition.replicas.iter().any(|replica| replica.state != ReplicaState::Holding)
}

#[cfg(test)]
mod tests;
