//! `repartition`: shows or sets the number of partitions.

use super::POLL_INTERVAL;
use crate::cli::args::Connection;
use crate::cli::render::output::{self, size};
use crate::cli::security::SecurityArgs;
use crate::client::Client;
use crate::clock::{self, Instant};
use crate::error::{Code, Error, Result};
use clap::Args;
use keystead_wire::report::Partitioning;
use serde_json::json;
use std::io::{IsTerminal, Write};
use std::time::Duration;

#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  keystead repartition 24\n  keystead repartition auto\n  keystead repartition --json"
)]
pub(crate) struct RepartitionArgs {
    /// A multiple or divisor of the present count, or auto to let the grid choose; without it, shows the count
    #[arg(value_parser = parse_count)]
    count: Option<Count>,
    /// Return at once; the grid goes on by itself
    #[arg(long)]
    no_wait: bool,
    /// Stop waiting after this many seconds; the changes continue
    #[arg(long, value_name = "SECONDS", default_value_t = 3_600)]
    within: u32,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `None` is the automatic count.
#[derive(Clone, Copy, Debug)]
struct Count(Option<u32>);

fn parse_count(text: &str) -> Result<Count, &'static str> {
    match text {
        "auto" => Ok(Count(None)),
        _ => text.parse().map(|count| Count(Some(count))).map_err(|_| "give a number of partitions, or auto"),
    }
}

pub(crate) async fn repartition(
    args: &RepartitionArgs,
    security: &SecurityArgs,
    out: &mut (dyn Write + Send),
) -> Result<()> {
    let client = security.connect(&args.connection).await?;
    let mut state = match args.count {
        Some(Count(Some(count))) => client.set_partitions(count).await?,
        Some(Count(None)) => client.set_automatic_partitions().await?,
        None => client.partitioning().await?,
    };
    if args.count.is_some() && !args.no_wait {
        state = settled(&client, state, Duration::from_secs(args.within.into())).await?;
    }
    match args.connection.json {
        true => output::json(out, &json!(state)),
        false => print(&state, out),
    }
}

/// Polls until the count is reached. Failed polls are retried, because the changes go on regardless.
async fn settled(client: &Client, mut state: Partitioning, within: Duration) -> Result<Partitioning> {
    let (deadline, mut errors) = (Instant::now() + within, std::io::stderr());
    while !state.is_settled() && state.obstacle.is_none() && Instant::now() < deadline {
        if errors.is_terminal() {
            let copied: u64 = state.changes.iter().map(|change| change.bytes_copied).sum();
            drop(write!(errors, "\r\x1b[K{} partitions to replace, {} being copied", state.left, size(copied)));
        }
        clock::sleep(POLL_INTERVAL).await;
        state = client.partitioning().await.unwrap_or(state);
    }
    if errors.is_terminal() {
        drop(write!(errors, "\r\x1b[K"));
    }
    if state.is_settled() {
        return Ok(state);
    }
    let why = state.obstacle.or(state.failure).map_or(String::new(), |why| format!(": {why}"));
    let what = format!("the grid has {} partitions, and not yet {}{why}", state.count, state.wanted);
    Err(Error::new(Code::NotReady, what).remedy("it goes on by itself; `keystead repartition` shows the progress"))
}

pub(crate) fn print(state: &Partitioning, out: &mut (dyn Write + Send)) -> Result<()> {
    for change in &state.changes {
        output::line(out, &format!("{change}: {} of {} copied", size(change.bytes_copied), size(change.bytes)))?;
    }
    let count = format!("{} partition{}", state.count, if state.count == 1 { "" } else { "s" });
    let goal = if state.is_settled() { String::new() } else { format!(", on the way to {}", state.wanted) };
    let mode = if state.automatic { "automatic" } else { "pinned" };
    output::line(out, &format!("{count}{goal}; {mode}: {}", state.reason))?;
    state.obstacle.iter().try_for_each(|why| output::line(out, &format!("held up: {why}")))?;
    state.failure.iter().try_for_each(|why| output::line(out, &format!("the last attempt failed: {why}")))
}
