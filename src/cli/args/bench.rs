//! Options of `bench`.

use super::Connection;
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, ValueEnum};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum BenchLoad {
    Map,
    Task,
    Pipeline,
    Transfer,
    Increments,
}

/// `bench`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Example:
  keystead bench --ops 200000 --reads 50 --json
  keystead bench --load task --keys 200 --buckets 168
  keystead bench --load pipeline --ops 20000000 --keys 100000")]
pub(crate) struct BenchArgs {
    /// Total number of operations
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) ops: u64,
    /// Concurrent operations
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    pub(crate) concurrency: u32,
    /// Value size in bytes
    #[arg(long, default_value_t = 100, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(0..=524_288))]
    pub(crate) value_size: u32,
    /// Percentage of operations that are linearizable reads
    #[arg(long, default_value_t = 0, value_name = "PERCENT", value_parser = clap::value_parser!(u32).range(0..=100))]
    pub(crate) reads: u32,
    /// Number of distinct keys
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000_000))]
    pub(crate) keys: u64,
    /// What to measure: puts and gets, the task rolling-total, a pipeline over --ops events of --keys users, or
    /// transactions between two of --keys accounts, which read them first or only send increments
    #[arg(long, value_enum, default_value_t = BenchLoad::Map)]
    pub(crate) load: BenchLoad,
    /// The pipeline's total per user: 7 daily buckets, 168 hourly buckets, or one running sum
    #[arg(long, value_parser = ["daily", "hourly", "sum"], default_value = "daily")]
    pub(crate) total: String,
    /// Give the pipeline's users a Zipf-like share of the events, instead of an equal one
    #[arg(long)]
    pub(crate) skewed: bool,
    /// Start this many operations or events per second, to measure latency below saturation or refusals beyond it
    #[arg(long, value_name = "EVENTS", conflicts_with = "concurrency", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) rate: Option<u64>,
    /// Spread the tasks' events over this many of their window's 168 hourly buckets
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=168))]
    pub(crate) buckets: u32,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// The options that only some loads use, with those loads and their names.
const ONLY_FOR: [(&[&str], &[BenchLoad], &str); 4] = [
    (&["buckets"], &[BenchLoad::Task], "task"),
    (&["value_size", "reads"], &[BenchLoad::Map], "map"),
    (
        &["concurrency"],
        &[BenchLoad::Map, BenchLoad::Task, BenchLoad::Transfer, BenchLoad::Increments],
        "map and --load task, transfer or increments",
    ),
    (&["total", "skewed"], &[BenchLoad::Pipeline], "pipeline"),
];

impl BenchArgs {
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
