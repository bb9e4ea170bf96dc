//! Parses the command line. The public types in [`super::args`] cannot gain fields or variants, so newer commands and
//! options are added to their definition here.

use super::args::{BenchArgs, Cli, Command, DemoArgs, IncrArgs, PutArgs, StartArgs};
use super::commands::pipeline::{BackupCommand, LoadArgs, PipelineCommand, SavepointCommand};
use super::commands::security::SecurityCommand;
#[cfg(feature = "sql")]
use super::commands::sql::SqlArgs;
use super::commands::start::{MoreArgs, given_settings, setting_arguments};
use super::commands::transfer::{ExportArgs, ImportArgs};
use super::completions::CompletionsArgs;
use super::security::{self, SecurityArgs};
use crate::config::Protocol;
use clap::builder::ArgPredicate;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, CommandFactory, FromArgMatches, Subcommand};
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

/// What the command line asks for.
pub(super) enum Invocation {
    /// A command that [`super::execute`] runs.
    Command(Box<Command>),
    /// `start` with all its options.
    Start(Box<StartArgs>, MoreArgs),
    /// `put` with `--value-file`.
    PutFile(Box<PutArgs>, PathBuf),
    /// `incr` with `--ttl`.
    IncrWithTtl(Box<IncrArgs>, Duration),
    /// `export`.
    Export(ExportArgs),
    /// `import`.
    Import(ImportArgs),
    /// `pipeline`.
    Pipeline(Box<PipelineCommand>),
    /// `savepoint`.
    Savepoint(SavepointCommand),
    /// `backup` and `restore`.
    Backup(BackupCommand),
    /// `bench --load pipeline`.
    BenchPipeline(BenchArgs, LoadArgs),
    /// `bench --load task`, with the number of buckets.
    BenchTasks(BenchArgs, u32),
    /// `sql`.
    #[cfg(feature = "sql")]
    Sql(Box<SqlArgs>),
    /// `demo --tasks`.
    DemoTasks(DemoArgs),
    /// `cert`, `user` and `token`.
    Security(Box<SecurityCommand>),
    /// `completions`.
    Completions(CompletionsArgs),
}

/// All commands with their options.
pub(super) fn definition() -> clap::Command {
    let pipeline = PipelineCommand::augment_subcommands(clap::Command::new("pipeline"))
        .about("Run, inspect, feed and read stream pipelines")
        .after_help("Example:\n  keystead pipeline run word-count 'books/*.txt'")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .display_order(0);
    let savepoint = SavepointCommand::augment_subcommands(clap::Command::new("savepoint"))
        .about("Take, list, show and delete savepoints of pipelines")
        .after_help("Example:\n  keystead savepoint create rolling-total s3://bucket/savepoints")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .display_order(0);
    let log_limit = Arg::new("log_limit")
        .long("log-limit")
        .value_name("SIZE")
        .help("Disk space for the log, at least 128MiB [default: 2GiB]");
    let listeners = [
        (Protocol::Postgres, "Address for SQL over the Postgres wire protocol [default: disabled]"),
        (Protocol::Redis, "Address for the Redis protocol [default: disabled]"),
    ]
    .map(|(protocol, help)| Arg::new(protocol.option()).long(protocol.option()).value_name("HOST:PORT").help(help));
    let tasks = Arg::new("tasks")
        .long("tasks")
        .action(ArgAction::SetTrue)
        .help("Send one task for each event instead of running a pipeline");
    let value_file = Arg::new("value_file")
        .long("value-file")
        .value_name("FILE")
        .value_parser(clap::value_parser!(PathBuf))
        .conflicts_with("value")
        .help("Take the value from this file, or from standard input for -");
    // `PutArgs` needs a value, so it gets an empty one that is not used.
    let optional = |value: Arg| {
        value.required(false).required_unless_present("value_file").default_value_if(
            "value_file",
            ArgPredicate::IsPresent,
            "",
        )
    };
    let ttl = Arg::new("ttl")
        .long("ttl")
        .value_name("TIME")
        .value_parser(crate::config::parse_duration)
        .help("Time to live of a new counter, such as 90s; an existing one keeps its expiry");
    let export = ExportArgs::augment_args(clap::Command::new("export"))
        .about("Write a map to standard output as JSON lines or CSV")
        .long_about(None);
    let import = ImportArgs::augment_args(clap::Command::new("import"))
        .about("Read entries into a map from JSON lines, CSV or Redis")
        .long_about(None);
    let completions = CompletionsArgs::augment_args(clap::Command::new("completions"))
        .about("Print the completion script for a shell")
        .long_about(None);
    let released = Cli::command()
        .mut_subcommand("put", |put| put.mut_arg("value", optional).arg(value_file))
        .mut_subcommand("incr", |incr| incr.arg(ttl))
        .subcommands([export, import, completions])
        .subcommands(SecurityCommand::augment_subcommands(clap::Command::new("")).get_subcommands().cloned())
        .subcommands(BackupCommand::augment_subcommands(clap::Command::new("")).get_subcommands().cloned())
        .mut_subcommand("start", |start| start.arg(log_limit).args(listeners).args(setting_arguments()))
        .mut_subcommand("demo", |demo| demo.arg(tasks));
    #[cfg(feature = "sql")]
    let released = released.subcommand(
        SqlArgs::augment_args(clap::Command::new("sql"))
            .about("Run SQL: streaming jobs, and queries over the grid")
            .long_about(None)
            .display_order(0),
    );
    let all = released.subcommand(pipeline).subcommand(savepoint).mut_subcommand("bench", |bench| {
        LoadArgs::augment_args(bench).about("Measure the throughput and latency of map operations, tasks or a pipeline")
    });
    security::with_options(all)
}

pub(super) fn parse(arguments: Vec<OsString>) -> Result<(Invocation, SecurityArgs), clap::Error> {
    let mut definition = definition();
    let arguments = with_options_after_command(&definition, arguments);
    let matches = definition.try_get_matches_from_mut(arguments)?;
    let security = SecurityArgs::from_matches(&definition, &matches);
    Ok((invocation(&matches).map_err(|error| error.format(&mut definition))?, security))
}

/// Moves the connection options and `--json` from before the command's name to after it. They cannot be global
/// options, because not every command has them.
fn with_options_after_command(definition: &clap::Command, arguments: Vec<OsString>) -> Vec<OsString> {
    let mut command = definition;
    let mut rest = arguments.iter();
    let mut names: Vec<&OsString> = rest.next().into_iter().collect();
    let mut options = Vec::new();
    let takes_value = |name: &str| ["--endpoint", "--timeout"].contains(&name) || security::WITH_VALUE.contains(&name);
    while command.has_subcommands() {
        let Some(word) = rest.next() else { return arguments };
        match word.to_str().unwrap_or_default() {
            text if text == "--json" || security::FLAGS.contains(&text) => options.push(word),
            text if takes_value(text) => options.extend(std::iter::once(word).chain(rest.next())),
            text if text.split_once('=').is_some_and(|(name, _)| takes_value(name)) => options.push(word),
            name => {
                names.push(word);
                match command.find_subcommand(name) {
                    Some(subcommand) => command = subcommand,
                    // Help or a mistake: clap should answer that, not complain about the options.
                    None => return names.into_iter().chain(rest).cloned().collect(),
                }
            }
        }
    }
    names.into_iter().chain(options).chain(rest).cloned().collect()
}

fn invocation(matches: &ArgMatches) -> Result<Invocation, clap::Error> {
    match matches.subcommand() {
        Some(("pipeline", pipeline)) => {
            return Ok(Invocation::Pipeline(Box::new(PipelineCommand::from_arg_matches(pipeline)?)));
        }
        Some(("savepoint", savepoint)) => {
            return Ok(Invocation::Savepoint(SavepointCommand::from_arg_matches(savepoint)?));
        }
        #[cfg(feature = "sql")]
        Some(("sql", sql)) => return Ok(Invocation::Sql(Box::new(SqlArgs::from_arg_matches(sql)?))),
        Some(("backup" | "restore", _)) => return Ok(Invocation::Backup(BackupCommand::from_arg_matches(matches)?)),
        Some(("cert" | "user" | "token", _)) => {
            return Ok(Invocation::Security(Box::new(SecurityCommand::from_arg_matches(matches)?)));
        }
        Some(("completions", args)) => return Ok(Invocation::Completions(CompletionsArgs::from_arg_matches(args)?)),
        Some(("export", export)) => return Ok(Invocation::Export(ExportArgs::from_arg_matches(export)?)),
        Some(("import", import)) => return Ok(Invocation::Import(ImportArgs::from_arg_matches(import)?)),
        Some(("put", put)) => {
            if let Some(path) = put.get_one::<PathBuf>("value_file") {
                return Ok(Invocation::PutFile(Box::new(PutArgs::from_arg_matches(put)?), path.clone()));
            }
        }
        Some(("incr", incr)) => {
            if let Some(ttl) = incr.get_one::<Duration>("ttl") {
                return Ok(Invocation::IncrWithTtl(Box::new(IncrArgs::from_arg_matches(incr)?), *ttl));
            }
        }
        Some(("start", start)) => {
            let given = |option: &str| start.get_one::<String>(option).cloned();
            let listeners =
                Protocol::ALL.into_iter().filter_map(|protocol| Some((protocol, given(protocol.option())?)));
            let more = MoreArgs {
                log_limit: given("log_limit"),
                listeners: listeners.collect(),
                settings: given_settings(start),
            };
            return Ok(Invocation::Start(Box::new(StartArgs::from_arg_matches(start)?), more));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_before_the_command_are_moved_after_its_full_name() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        for (given, moved) in [
            ("k --json --endpoint a:1 get m -- --json", "k get --json --endpoint a:1 m -- --json"),
            ("k --endpoint=a:1 pipeline --json list", "k pipeline list --endpoint=a:1 --json"),
            ("k --tls --user user --tls-ca=c user list", "k user list --tls --user user --tls-ca=c"),
            ("k --json --help", "k --help"),
            ("k --endpoint", "k --endpoint"),
        ] {
            assert_eq!(with_options_after_command(&definition(), words(given)), words(moved));
        }
    }
}
