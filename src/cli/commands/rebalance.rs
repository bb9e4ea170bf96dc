//! `rebalance status`, `rebalance pause`, `rebalance resume`.

use super::grid::state_name;
use super::movement::{repartition, shown_state};
use super::plan;
use crate::cli::args::{PauseArgs, RebalanceArgs, RebalanceCommand, RebalanceStatusArgs};
use crate::cli::render::output;
use crate::cli::render::output::size;
use crate::cli::render::pipe::Pipe;
use crate::cli::security::SecurityArgs;
use crate::client::Client;
use crate::clock;
use crate::error::Result;
use keystead_meta::WhatIf;
use keystead_node::{MemberInfo, MemberState, MoveInfo, MoveStep, PauseInfo, RebalanceInfo};
use keystead_wire::report::Partitioning;
use keystead_wire::view::{MoveView, is_drained};
use serde_json::json;
use std::io::Write;
use std::time::Duration;

/// Refresh interval of `--watch`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn rebalance(
    command: &RebalanceCommand,
    security: &SecurityArgs,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    match command {
        RebalanceCommand::Status(args) => {
            let pipe = Pipe::default();
            pipe.while_open(status(args, security, &mut pipe.writer(out))).await
        }
        RebalanceCommand::Plan(args) => plan::plan(args, security, out).await,
        RebalanceCommand::Pause(args) => pause(args, security, out).await,
        RebalanceCommand::Resume(args) => resume(args, security, out).await,
    }
}

async fn pause(args: &PauseArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let pause = security.connect(&args.connection).await?.pause_rebalance(&args.by, args.repairs_too).await?;
    report(pause.as_ref(), args.connection.json, out)
}

async fn resume(args: &RebalanceArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let pause = security.connect(&args.connection).await?.resume_rebalance().await?;
    report(pause.as_ref(), args.connection.json, out)
}

fn report(pause: Option<&PauseInfo>, as_json: bool, out: &mut (dyn Write + Send)) -> Result<()> {
    match as_json {
        true => output::json(out, &json!({ "pause": pause })),
        false => output::line(out, &pause.map_or_else(|| "data moves".to_owned(), pause_sentence)),
    }
}

fn pause_sentence(pause: &PauseInfo) -> String {
    let repairs = match pause.repairs_too {
        true => "re-creation of lost replicas is also paused",
        false => "lost replicas are still re-created",
    };
    format!("paused by {}; {repairs}", pause.by)
}

/// The rebalance state at one poll.
struct GridStatus {
    info: RebalanceInfo,
    partitions: usize,
    /// Members that are being drained or removed.
    leaving_members: Vec<MemberInfo>,
    missing: u32,
    /// The number of queued moves, and the bytes that they will send.
    later: (usize, u64),
    /// `None` from a peer that cannot split or merge.
    partitioning: Option<Partitioning>,
}

impl GridStatus {
    async fn of(client: &Client) -> Result<GridStatus> {
        let (info, partitions) = (client.rebalance().await?, client.partitions().await?);
        let mut leaving_members = client.members().await?;
        leaving_members.retain(|member| matches!(member.state, MemberState::Draining | MemberState::Removing));
        let missing = partitions.iter().map(|partition| partition.under_replicated).sum();
        let rest = client.plan_rebalance(&WhatIf::default()).await?.moves;
        let later = (rest.len(), rest.iter().filter_map(|planned| planned.bytes).sum());
        let partitioning = client.partitioning().await.ok();
        Ok(GridStatus { info, partitions: partitions.len(), leaving_members, missing, later, partitioning })
    }

    /// Bytes remaining across all moves.
    fn bytes_left(&self) -> u64 {
        let left = |one: &MoveInfo| one.bytes.1.saturating_sub(one.bytes.0);
        self.info.moves.iter().map(left).sum::<u64>() + self.later.1
    }

    /// Estimated seconds until all moves finish at the current transfer rate; `None` if nothing is being sent.
    fn seconds_left(&self) -> Option<u64> {
        let rate: u64 = self.info.moves.iter().filter(|one| !one.paused).map(|one| one.rate).sum();
        (rate > 0).then(|| self.bytes_left().div_ceil(rate))
    }
}

/// Prints the moves in flight, the leaving members and the number of missing replicas.
async fn status(args: &RebalanceStatusArgs, security: &SecurityArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = security.connect(&args.connection).await?;
    loop {
        let grid = GridStatus::of(&client).await?;
        match args.connection.json {
            true => output::json(out, &status_json(&grid))?,
            false => print(&grid, out)?,
        }
        if !args.watch {
            return Ok(());
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

fn status_json(grid: &GridStatus) -> serde_json::Value {
    let member = |m: &MemberInfo| {
        json!({
            "name": m.name,
            "state": state_name(m.state),
            "drained": is_drained(m),
            "replicas": m.replicas,
            "leaders": m.leaders,
        })
    };
    let budgets = grid.info.budgets.iter().map(|budget| (budget.peer.clone(), json!(budget.rate)));
    json!({
        "moves": grid.info.moves.iter().map(MoveView::of).collect::<Vec<_>>(),
        "members": grid.leaving_members.iter().map(member).collect::<Vec<_>>(),
        "missing": grid.missing,
        "moves_to_follow": grid.later.0,
        "bytes_left": grid.bytes_left(),
        "seconds_left": grid.seconds_left(),
        "pause": grid.info.pause,
        "partitioning": grid.partitioning,
        "budgets": budgets.collect::<serde_json::Map<_, _>>(),
    })
}

fn row(one: &MoveInfo) -> Vec<String> {
    let copied = || format!("{} of {}", size(one.bytes.0), size(one.bytes.1));
    let step = match one.step {
        MoveStep::Copying if one.paused => format!("paused at {}", copied()),
        _ if one.paused => "paused".to_owned(),
        MoveStep::Following => "follows the log".to_owned(),
        MoveStep::Copying => copied(),
        MoveStep::Switching => "changes the voters".to_owned(),
    };
    let rate = if one.rate > 0 { format!("{}/s", size(one.rate)) } else { String::new() };
    let left = one.seconds_left().map(|seconds| format!("{seconds} s")).unwrap_or_default();
    let (coming, leaving) = (one.coming.join(","), one.leaving.join(","));
    let sender = one.from.clone().unwrap_or_default();
    vec![one.partition.to_string(), leaving, coming, sender, step, rate, left, one.why.to_string()]
}

fn print(grid: &GridStatus, out: &mut (dyn Write + Send)) -> Result<()> {
    let moves = &grid.info.moves;
    if let Some(state) = grid.partitioning.as_ref().filter(|state| !state.is_settled()) {
        repartition::print(state, out)?;
    }
    if !moves.is_empty() {
        let head = ["PARTITION", "LEAVES", "COMES TO", "SENT BY", "STEP", "RATE", "LEFT", "WHY"];
        output::table(out, &head, &["PARTITION", "RATE", "LEFT"], &moves.iter().map(row).collect::<Vec<_>>())?;
    }
    for member in &grid.leaving_members {
        let held = format!("{} replicas, {} leaderships", member.replicas, member.leaders);
        output::line(out, &format!("{} is {}: {held}", member.name, shown_state(member)))?;
    }
    let mut sentence = format!("{} of {} partitions move", moves.len(), grid.partitions);
    if grid.later.0 > 0 {
        sentence.push_str(&format!(", {} are queued", grid.later.0));
    }
    if grid.bytes_left() > 0 {
        sentence.push_str(&format!("; {} are left to copy", size(grid.bytes_left())));
    }
    if let Some(seconds) = grid.seconds_left() {
        sentence.push_str(&format!(", about {seconds} s"));
    }
    if grid.missing > 0 {
        sentence.push_str(&format!("; {} replicas are missing or unreachable", grid.missing));
        if moves.is_empty() {
            sentence.push_str(" (`keystead doctor` shows what blocks them)");
        }
    }
    if let Some(pause) = &grid.info.pause {
        sentence.push_str(&format!("; {}", pause_sentence(pause)));
    }
    output::line(out, &sentence)
}
