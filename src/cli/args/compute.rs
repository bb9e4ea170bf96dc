//! Options of `task`, `broadcast`, `scatter`, `word-count`, `top-k`, `job`, `jobs` and `cancel`.

use super::Connection;
use clap::{Args, Subcommand};

/// `task`.
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  keystead task rolling-total --key customer-7 --payload \\
    '{\"map\":\"totals\",\"time_s\":1700000000,\"amount\":250,\"bucket_s\":3600,\"buckets\":168}'")]
pub(crate) struct TaskArgs {
    /// The task's registered name
    pub(crate) name: String,
    /// The key whose partition runs the task
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) key: String,
    /// The task's input, as JSON
    #[arg(long, default_value = "null", allow_hyphen_values = true)]
    pub(crate) payload: String,
    /// An id for cancelling the task from another client [default: none]
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    pub(crate) id: u64,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `broadcast`.
#[derive(Debug, Args)]
#[command(after_help = "\
Progress goes to standard error. Exit status 1 when it failed on a partition.

Example:
  keystead broadcast count-entries --payload '{\"map\":\"orders\"}'")]
pub(crate) struct BroadcastArgs {
    /// The partition task's registered name
    pub(crate) name: String,
    /// The input for each partition's handler, as JSON
    #[arg(long, default_value = "null", allow_hyphen_values = true)]
    pub(crate) payload: String,
    /// Overall timeout in seconds
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=60))]
    pub(crate) within: u32,
    /// An id for cancelling it [default: random, and printed]
    #[arg(long)]
    pub(crate) id: Option<u64>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `job`.
#[derive(Debug, Subcommand)]
pub(crate) enum JobCommand {
    /// Start a background task and print its id
    Start(JobStartArgs),
    /// Show a background task
    #[command(after_help = "Example:\n  keystead job status 1a2b00c3d4e5f607")]
    Status(JobArgs),
    /// Request cancellation of a background task
    #[command(after_help = "Example:\n  keystead job cancel 1a2b00c3d4e5f607")]
    Cancel(JobArgs),
}

/// `job start`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead job start rebuild --key customer-7 --payload '{\"days\":7}' --wait")]
pub(crate) struct JobStartArgs {
    /// The background task's registered name
    pub(crate) name: String,
    /// The key whose partition leader runs it
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) key: String,
    /// Its input, as JSON
    #[arg(long, default_value = "null", allow_hyphen_values = true)]
    pub(crate) payload: String,
    /// Overall time limit in seconds
    #[arg(long, default_value_t = 3600, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub(crate) time: u32,
    /// Wait for it to finish, show its progress and print its result
    #[arg(long)]
    pub(crate) wait: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `job status`, `job cancel`.
#[derive(Debug, Args)]
pub(crate) struct JobArgs {
    /// The background task's id, as `job start` and `jobs` print it
    #[arg(value_parser = job_id)]
    pub(crate) id: crate::types::JobId,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

fn job_id(text: &str) -> Result<crate::types::JobId, String> {
    text.parse().map_err(|_| "a job's id is up to 16 hex digits".to_owned())
}

/// `jobs`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead jobs --json")]
pub(crate) struct JobsArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// Options shared by all scatters.
#[derive(Clone, Debug, Args)]
pub(crate) struct ScatterOptions {
    /// Overall timeout in seconds
    #[arg(long, default_value_t = 600, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=600))]
    pub(crate) within: u32,
    /// Accept a result that is missing partitions; they are reported, and the exit status is 1
    #[arg(long)]
    pub(crate) partial: bool,
    /// An id for cancelling the scatter [default: random, and printed]
    #[arg(long)]
    pub(crate) id: Option<u64>,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `scatter`.
#[derive(Debug, Args)]
#[command(after_help = "\
Progress goes to standard error.

Example:
  keystead scatter word-count --payload '{\"map\":\"articles\",\"top\":20}'")]
pub(crate) struct ScatterArgs {
    /// The scatter's registered name
    pub(crate) name: String,
    /// The input for its steps, as JSON
    #[arg(long, default_value = "null", allow_hyphen_values = true)]
    pub(crate) payload: String,
    #[command(flatten)]
    pub(crate) options: ScatterOptions,
}

/// `word-count`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead word-count articles --top 10 --into counts")]
pub(crate) struct WordCountArgs {
    /// The map whose values are counted
    pub(crate) map: String,
    /// Number of words to show, most frequent first
    #[arg(long, default_value_t = 20)]
    pub(crate) top: u32,
    /// A map to store all word counts in; created if it does not exist
    #[arg(long, value_name = "MAP")]
    pub(crate) into: Option<String>,
    #[command(flatten)]
    pub(crate) options: ScatterOptions,
}

/// `top-k`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead top-k orders --k 10 --field total")]
pub(crate) struct TopKArgs {
    /// The map
    pub(crate) map: String,
    /// Number of entries to show
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(crate) k: u32,
    /// Dot-separated path of the numeric field in JSON or MessagePack values
    #[arg(long)]
    pub(crate) field: Option<String>,
    #[command(flatten)]
    pub(crate) options: ScatterOptions,
}

/// `cancel`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead cancel 4711")]
pub(crate) struct CancelArgs {
    /// The submission's id
    pub(crate) id: u64,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
