//! `pipeline`, `graph`, `savepoint`, `backup`, `restore` and `bench --load pipeline`.

mod args;
mod backup;
mod bench;
mod follow;
mod graph;
mod push;
mod read;
mod run;
mod savepoint;
mod show;

pub(crate) use args::PipelineCommand;
pub(crate) use backup::{BackupArgs, BackupTarget, backup, restore};
pub(crate) use bench::bench;
pub(crate) use graph::{GraphArgs, graph};
pub(crate) use savepoint::{SavepointCommand, savepoint};

use crate::cli::render::{escape, output};
use crate::cli::security::SecurityArgs;
use crate::error::Result;
use serde_json::Value;
use std::io::Write;
use std::time::Duration;

/// A peer takes up to this long to give up on a replication slot, and only then cancels the pipeline.
const RELEASE_WAIT: Duration = Duration::from_secs(12);

type Out<'a> = &'a mut (dyn Write + Send);

pub(crate) async fn pipeline(command: &PipelineCommand, security: &SecurityArgs, out: Out<'_>) -> Result<()> {
    let connecting = match command {
        PipelineCommand::Cancel(_) => security.connect_patient(command.connection(), RELEASE_WAIT),
        _ => security.connect(command.connection()),
    };
    let pipelines = connecting.await?.pipelines();
    let json = command.connection().json;
    match command {
        PipelineCommand::Run(args) => run::run(&pipelines, args, out).await,
        PipelineCommand::List(_) => show::list(&pipelines.list().await?, &pipelines.kinds().await?, json, out),
        PipelineCommand::Show(args) => show::report(&pipelines.get(&args.name).show().await?, json, out),
        PipelineCommand::Pause(args) => show::state(&pipelines.get(&args.name).pause().await?, json, out),
        PipelineCommand::Resume(args) => show::state(&pipelines.get(&args.name).resume().await?, json, out),
        PipelineCommand::Cancel(args) => show::cancelled(&pipelines.get(&args.name).cancel().await?, json, out),
        PipelineCommand::Stop(args) => savepoint::stop(&pipelines, args, out).await,
        PipelineCommand::Checkpoints(args) => savepoint::checkpoints(&pipelines, args, out).await,
        PipelineCommand::State(args) => read::state(&pipelines.get(&args.name), args, out).await,
        PipelineCommand::Push(args) => push::push(&pipelines.get(&args.name), args, out).await,
        PipelineCommand::Subscribe(args) => read::subscribe(&pipelines.get(&args.name), args, out).await,
    }
}

fn print_line(out: Out<'_>, text: &str) -> Result<()> {
    output::line(out, &escape::text(text))
}

fn print_json(out: Out<'_>, value: &Value) -> Result<()> {
    output::line(out, &escape::json(&value.to_string()))
}

/// Prints a line on standard error, ignoring a closed pipe.
fn note(text: &str) {
    drop(writeln!(std::io::stderr(), "{}", escape::text(text)));
}
