//! `rebalance status`, `rebalance pause`, `rebalance resume`.

use super::args::{PauseArgs, RebalanceArgs, RebalanceCommand, RebalanceStatusArgs};
use super::grid::state_name;
use super::movement::{is_drained, shown_state};
use super::output::size;
use super::pipe::Pipe;
use super::{connect, output, plan};
use crate::client::Client;
use crate::clock;
use crate::error::Result;
use crate::meta::WhatIf;
use crate::node::{MemberInfo, MemberState, MoveInfo, MoveStep, PauseInfo, RebalanceInfo};
use serde_json::json;
use std::io::Write;
use std::time::Duration;

/// Between two looks with `--watch`.
const LOOK: Duration = Duration::from_secs(1);

pub(super) async fn rebalance(command: &RebalanceCommand, out: &mut (dyn Write + Send)) -> Result<()> {
    match command {
        RebalanceCommand::Status(args) => {
            let pipe = Pipe::default();
            pipe.while_open(status(args, &mut pipe.writer(out))).await
        }
        RebalanceCommand::Plan(args) => plan::plan(args, out).await,
        RebalanceCommand::Pause(args) => pause(args, out).await,
        RebalanceCommand::Resume(args) => resume(args, out).await,
    }
}

async fn pause(args: &PauseArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let pause = connect(&args.connection).await?.pause_rebalance(&args.by, args.repairs_too).await?;
    report(pause.as_ref(), args.connection.json, out)
}

async fn resume(args: &RebalanceArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let pause = connect(&args.connection).await?.resume_rebalance().await?;
    report(pause.as_ref(), args.connection.json, out)
}

fn report(pause: Option<&PauseInfo>, as_json: bool, out: &mut (dyn Write + Send)) -> Result<()> {
    match as_json {
        true => output::json(out, &json!({ "pause": pause.map(pause_json) })),
        false => output::line(out, &pause.map_or_else(|| "data moves".to_owned(), pause_sentence)),
    }
}

fn pause_json(pause: &PauseInfo) -> serde_json::Value {
    json!({ "by": pause.by, "since_ms": pause.since_ms, "repairs_too": pause.repairs_too })
}

fn pause_sentence(pause: &PauseInfo) -> String {
    let repairs = match pause.repairs_too {
        true => "what was lost is not created anew, either",
        false => "what was lost is created anew all the same",
    };
    format!("paused by {}; {repairs}", pause.by)
}

/// What one look shows.
struct Sight {
    info: RebalanceInfo,
    partitions: usize,
    /// Members that are to be empty.
    going: Vec<MemberInfo>,
    missing: u32,
    /// Moves that are to follow, and the bytes that they will send.
    later: (usize, u64),
}

impl Sight {
    async fn of(client: &Client) -> Result<Sight> {
        let (info, partitions) = (client.rebalance().await?, client.partitions().await?);
        let mut going = client.members().await?;
        going.retain(|member| matches!(member.state, MemberState::Draining | MemberState::Removing));
        let missing = partitions.iter().map(|partition| partition.under_replicated).sum();
        let rest = client.plan_rebalance(&WhatIf::default()).await?.moves;
        let later = (rest.len(), rest.iter().filter_map(|planned| planned.bytes).sum());
        Ok(Sight { info, partitions: partitions.len(), going, missing, later })
    }

    /// Bytes that are still to be sent, of all moves.
    fn bytes_left(&self) -> u64 {
        let left = |one: &MoveInfo| one.bytes.1.saturating_sub(one.bytes.0);
        self.info.moves.iter().map(left).sum::<u64>() + self.later.1
    }

    /// The seconds that all of them will take at the rate of those under way, if that can be said.
    fn seconds_left(&self) -> Option<u64> {
        let rate: u64 = self.info.moves.iter().filter(|one| !one.paused).map(|one| one.rate).sum();
        (rate > 0).then(|| self.bytes_left().div_ceil(rate))
    }
}

/// The moves under way, the members that are to be empty, and how much is missing.
async fn status(args: &RebalanceStatusArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    let client = connect(&args.connection).await?;
    loop {
        let sight = Sight::of(&client).await?;
        match args.connection.json {
            true => output::json(out, &sight_json(&sight))?,
            false => print(&sight, out)?,
        }
        if !args.watch {
            return Ok(());
        }
        clock::sleep(LOOK).await;
    }
}

fn sight_json(sight: &Sight) -> serde_json::Value {
    let one = |one: &MoveInfo| {
        json!({
            "partition": one.partition.0,
            "why": one.why.name(),
            "coming": one.coming,
            "leaving": one.leaving,
            "from": one.from,
            "step": one.step,
            "bytes_done": one.bytes.0,
            "bytes_total": one.bytes.1,
            "bytes_per_second": one.rate,
            "seconds_left": one.seconds_left(),
            "paused": one.paused,
        })
    };
    let member = |m: &MemberInfo| {
        json!({
            "name": m.name,
            "state": state_name(m.state),
            "drained": is_drained(m),
            "replicas": m.replicas,
            "leaders": m.leaders,
        })
    };
    let budgets = sight.info.budgets.iter().map(|budget| (budget.peer.clone(), json!(budget.rate)));
    json!({
        "moves": sight.info.moves.iter().map(one).collect::<Vec<_>>(),
        "members": sight.going.iter().map(member).collect::<Vec<_>>(),
        "missing": sight.missing,
        "moves_to_follow": sight.later.0,
        "bytes_left": sight.bytes_left(),
        "seconds_left": sight.seconds_left(),
        "pause": sight.info.pause.as_ref().map(pause_json),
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

fn print(sight: &Sight, out: &mut (dyn Write + Send)) -> Result<()> {
    let moves = &sight.info.moves;
    if !moves.is_empty() {
        let head = ["PARTITION", "LEAVES", "COMES TO", "SENT BY", "STEP", "RATE", "LEFT", "WHY"];
        output::table(out, &head, &["PARTITION", "RATE", "LEFT"], &moves.iter().map(row).collect::<Vec<_>>())?;
    }
    for member in &sight.going {
        let held = format!("{} replicas, {} leaderships", member.replicas, member.leaders);
        output::line(out, &format!("{} is {}: {held}", member.name, shown_state(member)))?;
    }
    let mut sentence = format!("{} of {} partitions move", moves.len(), sight.partitions);
    if sight.later.0 > 0 {
        sentence.push_str(&format!(", {} are to follow", sight.later.0));
    }
    if sight.bytes_left() > 0 {
        sentence.push_str(&format!("; {} are left to copy", size(sight.bytes_left())));
    }
    if let Some(seconds) = sight.seconds_left() {
        sentence.push_str(&format!(", about {seconds} s"));
    }
    if sight.missing > 0 {
        sentence.push_str(&format!("; {} replicas are missing or away", sight.missing));
        if moves.is_empty() {
            sentence.push_str(" (`keystead doctor` says what they wait for)");
        }
    }
    if let Some(pause) = &sight.info.pause {
        sentence.push_str(&format!("; {}", pause_sentence(pause)));
    }
    output::line(out, &sentence)
}
