//! Options of `bench`.

use crate::cli::args::BenchArgs;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, ValueEnum};

const DEFAULT_TOTAL: &str = "daily";
const DEFAULT_BUCKETS: u32 = 1;

#[derive(Debug, Args)]
pub(crate) struct Bench {
    #[command(flatten)]
    pub(crate) size: BenchArgs,
    #[command(flatten)]
    pub(crate) load: LoadArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    Map,
    Task,
    Pipeline,
    Transfer,
    Increments,
}

#[derive(Debug, Args)]
pub(crate) struct LoadArgs {
    /// What to measure: puts and gets, the task rolling-total, a pipeline over --ops events of --keys users, or
    /// transactions between two of --keys accounts, which read them first or only send increments
    #[arg(long, value_enum, default_value_t = Kind::Map)]
    pub(super) load: Kind,
    /// The pipeline's total per user: 7 daily buckets, 168 hourly buckets, or one running sum
    #[arg(long, value_parser = ["daily", "hourly", "sum"], default_value = DEFAULT_TOTAL)]
    pub(crate) total: String,
    /// Give the pipeline's users a Zipf-like share of the events, instead of an equal one
    #[arg(long)]
    pub(crate) skewed: bool,
    /// Start this many operations or events per second, to measure latency below saturation or refusals beyond it
    #[arg(long, value_name = "EVENTS", conflicts_with = "concurrency", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rate: Option<u64>,
    /// Spread the tasks' events over this many of their window's 168 hourly buckets
    #[arg(long, default_value_t = DEFAULT_BUCKETS, value_parser = clap::value_parser!(u32).range(1..=168))]
    pub(super) buckets: u32,
}

impl Default for LoadArgs {
    fn default() -> Self {
        LoadArgs {
            load: Kind::Map,
            total: DEFAULT_TOTAL.to_owned(),
            skewed: false,
            rate: None,
            buckets: DEFAULT_BUCKETS,
        }
    }
}

/// The options that only some loads use, with those loads and their names.
const ONLY_FOR: [(&[&str], &[Kind], &str); 4] = [
    (&["buckets"], &[Kind::Task], "task"),
    (&["value_size", "reads"], &[Kind::Map], "map"),
    (
        &["concurrency"],
        &[Kind::Map, Kind::Task, Kind::Transfer, Kind::Increments],
        "map and --load task, transfer or increments",
    ),
    (&["total", "skewed"], &[Kind::Pipeline], "pipeline"),
];

impl LoadArgs {
    /// Refuses options that would have no effect. Only the matches tell a given value from a default.
    pub(crate) fn refuse_unused(&self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for (options, _, loads) in ONLY_FOR.iter().filter(|(_, kinds, _)| !kinds.contains(&self.load)) {
            if let Some(option) = options.iter().find(|id| matches.value_source(id) == Some(ValueSource::CommandLine)) {
                let cause = format!("--{} applies only to --load {loads}", option.replace('_', "-"));
                return Err(clap::Error::raw(ErrorKind::ArgumentConflict, cause));
            }
        }
        Ok(())
    }
}
