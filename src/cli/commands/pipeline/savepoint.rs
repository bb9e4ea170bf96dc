//! `savepoint`, and the commands of `pipeline` that take or schedule savepoints.

use super::follow::Display;
use super::{Out, print_json, print_line, show};
use crate::cli::args::Connection;
use crate::cli::render::{escape, output};
use crate::cli::security::SecurityArgs;
use crate::client::Pipelines;
use crate::clock::{SystemClock, WallClock};
use crate::error::Result;
use crate::stream::{Checkpoints, SavepointInfo};
use clap::{Args, Subcommand};
use keystead_connectors::store::is_url;
use parking_lot::Mutex;
use serde_json::json;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub(crate) enum SavepointCommand {
    /// Take a savepoint of a pipeline, which continues
    #[command(after_help = "Example:\n  keystead savepoint create rolling-total s3://bucket/savepoints")]
    Create(CreateArgs),
    /// List the savepoints and checkpoints in a directory
    #[command(after_help = "Example:\n  keystead savepoint list s3://bucket/savepoints")]
    List(ListArgs),
    /// Show what a savepoint holds
    #[command(after_help = "Example:\n  keystead savepoint show /backup/savepoint-orders-3fa09c12d4e7 --verify")]
    Show(ShowArgs),
    /// Delete a savepoint
    #[command(after_help = "Example:\n  keystead savepoint dispose /backup/savepoint-orders-3fa09c12d4e7")]
    Dispose(UrlArgs),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The pipeline's name
    name: String,
    /// A store's URL, or a path that all peers share [default: the peers' savepoint_dir]
    directory: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// A store's URL, or a path that all peers share [default: the peers' savepoint_dir]
    directory: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct UrlArgs {
    /// The savepoint's folder
    url: String,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Args)]
pub(crate) struct ShowArgs {
    #[command(flatten)]
    target: UrlArgs,
    /// Read every file and check its checksum
    #[arg(long)]
    verify: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "\
The pipeline drains, is saved and is removed. If the savepoint fails, it continues.

Example:
  keystead pipeline stop rolling-total --savepoint s3://bucket/savepoints")]
pub(crate) struct StopArgs {
    /// The pipeline's name
    name: String,
    /// The directory for the savepoint [default: the peers' savepoint_dir]
    #[arg(long, value_name = "URL", num_args = 0..=1)]
    savepoint: Option<Option<String>>,
    #[command(flatten)]
    pub(super) connection: Connection,
}

#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  keystead pipeline checkpoints rolling-total --every 30s --dir s3://bucket/checkpoints"
)]
pub(crate) struct CheckpointsArgs {
    /// The pipeline's name
    name: String,
    /// The time between two checkpoints, from 100ms to 24h
    #[arg(long, value_name = "TIME", value_parser = crate::config::parse_duration, required_unless_present = "off")]
    every: Option<Duration>,
    /// Where they are stored [default: the peers' savepoint_dir]
    #[arg(long, value_name = "URL")]
    dir: Option<String>,
    /// How many are kept, from 1 to 100
    #[arg(long, value_name = "COUNT", default_value_t = 3)]
    keep: u32,
    /// Take no more checkpoints; those that exist stay
    #[arg(long, conflicts_with_all = ["every", "dir", "keep"])]
    off: bool,
    #[command(flatten)]
    pub(super) connection: Connection,
}

/// A handle that shows the progress of savepoints on standard error, until it is dropped.
pub(super) fn with_progress(pipelines: &Pipelines) -> Pipelines {
    let display = Mutex::new(Display::new());
    pipelines.clone().on_savepoint_progress(move |progress| {
        let count =
            if progress.total > 0 { format!(": {} of {}", progress.done, progress.total) } else { String::new() };
        display.lock().show(&format!("{}{count}", progress.activity));
    })
}

/// A URL as it is; a path as an absolute one.
pub(super) fn location(text: &str) -> Result<String> {
    if is_url(text) { Ok(text.to_owned()) } else { super::run::absolute(text.as_ref()) }
}

fn directory(text: Option<&String>) -> Result<Option<String>> {
    text.map(|text| location(text)).transpose()
}

pub(crate) async fn savepoint(command: &SavepointCommand, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    let connection = match command {
        SavepointCommand::Create(CreateArgs { connection, .. })
        | SavepointCommand::List(ListArgs { connection, .. })
        | SavepointCommand::Show(ShowArgs { target: UrlArgs { connection, .. }, .. })
        | SavepointCommand::Dispose(UrlArgs { connection, .. }) => connection,
    };
    let pipelines = security.connect(connection).await?.pipelines();
    let (info, lines) = match command {
        SavepointCommand::Create(args) => {
            let directory = directory(args.directory.as_ref())?;
            let info = with_progress(&pipelines).get(&args.name).savepoint(directory.as_deref()).await?;
            let lines = vec![info.url.clone()];
            (info, lines)
        }
        SavepointCommand::List(args) => {
            let found = pipelines.savepoints(directory(args.directory.as_ref())?.as_deref()).await?;
            return if connection.json { print_json(out, &json!({ "savepoints": found })) } else { list(&found, out) };
        }
        SavepointCommand::Show(args) => {
            let info = with_progress(&pipelines).savepoint(&location(&args.target.url)?, args.verify).await?;
            let lines = description(&info, args.verify);
            (info, lines)
        }
        SavepointCommand::Dispose(args) => {
            let info = with_progress(&pipelines).dispose_savepoint(&location(&args.url)?).await?;
            let lines = vec![format!("{} is deleted", info.url)];
            (info, lines)
        }
    };
    if connection.json {
        print_json(out, &json!(info))
    } else {
        lines.iter().try_for_each(|line| print_line(out, line))
    }
}

pub(super) async fn stop(pipelines: &Pipelines, args: &StopArgs, out: Out<'_>) -> Result<()> {
    let directory = directory(args.savepoint.as_ref().and_then(Option::as_ref))?;
    let info = with_progress(pipelines).get(&args.name).stop_with_savepoint(directory.as_deref()).await?;
    if args.connection.json {
        return print_json(out, &json!(info));
    }
    super::note(&format!("{} has stopped. `keystead pipeline run --from-savepoint URL` continues it from:", args.name));
    print_line(out, &info.url)
}

pub(super) async fn checkpoints(pipelines: &Pipelines, args: &CheckpointsArgs, out: Out<'_>) -> Result<()> {
    let directory = directory(args.dir.as_ref())?;
    let schedule = args.every.map(|interval| {
        let mut schedule = Checkpoints::every(interval).keep(args.keep);
        schedule.directory = directory;
        schedule
    });
    let info = pipelines.get(&args.name).set_checkpoints(schedule).await?;
    if args.connection.json {
        return print_json(out, &show::info_json(&info));
    }
    let schedule = info.checkpoints.as_ref().map_or("no checkpoints".to_owned(), schedule_text);
    print_line(out, &format!("{}: {schedule}", info.name))
}

pub(super) fn schedule_text(Checkpoints { interval, directory, keep, .. }: &Checkpoints) -> String {
    format!("a checkpoint every {interval:?} in {}, keeping {keep}", directory.as_deref().unwrap_or_default())
}

fn age(info: &SavepointInfo) -> String {
    show::duration(SystemClock.unix_ms().saturating_sub(info.created_ms))
}

fn list(found: &[SavepointInfo], out: Out<'_>) -> Result<()> {
    let row = |info: &SavepointInfo| match &info.problem {
        Some(problem) => ["", "", "", "", &info.url, problem].map(escape::text).to_vec(),
        None => {
            let (age, size) = (age(info), output::size(info.bytes));
            [&*info.pipeline, &info.purpose, &age, &size, &info.url, ""].map(escape::text).to_vec()
        }
    };
    let rows: Vec<_> = found.iter().map(row).collect();
    output::table(out, &["PIPELINE", "PURPOSE", "AGE", "SIZE", "URL", ""], &["AGE", "SIZE"], &rows)
}

fn description(info: &SavepointInfo, is_verified: bool) -> Vec<String> {
    let SavepointInfo { url, pipeline, kind, purpose, partitions, .. } = info;
    let mut lines = vec![
        url.clone(),
        format!("{pipeline} ({kind}): {purpose}, taken {} ago on {partitions} partitions", age(info)),
        format!("Size: {}, of which {} in this folder", output::size(info.bytes), output::size(info.own_bytes)),
    ];
    lines.extend(info.sources.iter().map(|(uid, events)| format!("Source {uid}: {events} events read")));
    lines.extend(info.states.iter().map(|(name, bytes)| format!("State {name}: {}", output::size(*bytes))));
    lines.extend(is_verified.then(|| "All checksums are right.".to_owned()));
    lines
}
