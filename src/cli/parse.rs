//! Parses the command line. The public types in [`super::args`] cannot gain fields or variants, so newer commands and
//! options are added to their definition here.

use super::args::{BenchArgs, Cli, Command, DemoArgs, StartArgs};
use super::pipeline::{LoadArgs, PipelineCommand};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, CommandFactory, FromArgMatches, Subcommand};
use std::ffi::OsString;

/// What the command line asks for.
pub(super) enum Invocation {
    /// A command that [`super::execute`] runs.
    Command(Box<Command>),
    /// `start` with `--log-limit`.
    StartWithLogLimit(Box<StartArgs>, String),
    /// `pipeline`.
    Pipeline(Box<PipelineCommand>),
    /// `bench --load pipeline`.
    BenchPipeline(BenchArgs, LoadArgs),
    /// `bench --load task`, with the number of buckets.
    BenchTasks(BenchArgs, u32),
    /// `demo --tasks`.
    DemoTasks(DemoArgs),
}

/// All commands with their options.
pub(super) fn definition() -> clap::Command {
    let pipeline = PipelineCommand::augment_subcommands(clap::Command::new("pipeline"))
        .about("Run, inspect, feed and read stream pipelines")
        .after_help("Example:\n  keystead pipeline run word-count 'books/*.txt'")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .display_order(0);
    let log_limit = Arg::new("log_limit")
        .long("log-limit")
        .value_name("SIZE")
        .help("Disk space for the log, at least 128MiB [default: 2GiB]");
    let tasks = Arg::new("tasks")
        .long("tasks")
        .action(ArgAction::SetTrue)
        .help("Send one task for each event instead of running a pipeline");
    let released = Cli::command()
        .mut_subcommand("start", |start| start.arg(log_limit))
        .mut_subcommand("demo", |demo| demo.arg(tasks));
    released.subcommand(pipeline).mut_subcommand("bench", |bench| {
        LoadArgs::augment_args(bench).about("Measure the throughput and latency of map operations, tasks or a pipeline")
    })
}

pub(super) fn parse(arguments: Vec<OsString>) -> Result<Invocation, clap::Error> {
    let mut definition = definition();
    let matches = definition.try_get_matches_from_mut(arguments)?;
    invocation(&matches).map_err(|error| error.format(&mut definition))
}

fn invocation(matches: &ArgMatches) -> Result<Invocation, clap::Error> {
    match matches.subcommand() {
        Some(("pipeline", pipeline)) => {
            return Ok(Invocation::Pipeline(Box::new(PipelineCommand::from_arg_matches(pipeline)?)));
        }
        Some(("start", start)) => {
            if let Some(limit) = start.get_one::<String>("log_limit") {
                return Ok(Invocation::StartWithLogLimit(Box::new(StartArgs::from_arg_matches(start)?), limit.clone()));
            }
        }
        Some(("bench", bench)) => {
            let load = LoadArgs::from_arg_matches(bench)?;
            if load.is_task() {
                refuse_given(bench, &["value_size", "reads"], "map")?;
                refuse_given(bench, &["total", "rate"], "pipeline")?;
                return Ok(Invocation::BenchTasks(BenchArgs::from_arg_matches(bench)?, load.buckets));
            }
            refuse_given(bench, &["buckets"], "task")?;
            if load.is_pipeline() {
                refuse_given(bench, &["value_size", "reads"], "map")?;
                refuse_given(bench, &["concurrency"], "map and --load task")?;
                return Ok(Invocation::BenchPipeline(BenchArgs::from_arg_matches(bench)?, load));
            }
            refuse_given(bench, &["total", "rate"], "pipeline")?;
        }
        Some(("demo", demo)) if demo.get_flag("tasks") => {
            return Ok(Invocation::DemoTasks(DemoArgs::from_arg_matches(demo)?));
        }
        _ => {}
    }
    Ok(Invocation::Command(Box::new(Cli::from_arg_matches(matches)?.command)))
}

/// Refuses options of `bench` that would have no effect.
fn refuse_given(bench: &ArgMatches, options: &[&str], load: &str) -> Result<(), clap::Error> {
    let given = options.iter().find(|option| bench.value_source(option) == Some(ValueSource::CommandLine));
    given.map_or(Ok(()), |option| {
        let cause = format!("--{} applies only to --load {load}", option.replace('_', "-"));
        Err(clap::Error::raw(ErrorKind::ArgumentConflict, cause))
    })
}
