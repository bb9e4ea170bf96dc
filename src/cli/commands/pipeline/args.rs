//! Options of `pipeline`.

use super::savepoint::{CheckpointsArgs, StopArgs};
use crate::cli::args::Connection;
use clap::builder::ArgPredicate;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub(crate) enum PipelineCommand {
    /// Launch a pipeline; with bounded input, wait for its end
    Run(Box<RunArgs>),
    /// List the pipelines, and the kinds that can be launched
    #[command(after_help = "Example:\n  keystead pipeline list --json")]
    List(Connection),
    /// Show a pipeline's stages, figures, errors and plan
    #[command(after_help = "Example:\n  keystead pipeline show rolling-total")]
    Show(NameArgs),
    /// Stop processing, and keep the state
    #[command(after_help = "Example:\n  keystead pipeline pause rolling-total")]
    Pause(NameArgs),
    /// Continue a paused or failed pipeline
    #[command(after_help = "Example:\n  keystead pipeline resume rolling-total")]
    Resume(NameArgs),
    /// Remove a pipeline and delete its state; what it wrote to maps and files stays
    #[command(
        after_help = "With the default timeout, it waits 12 s more for a database to drop a replication slot.\n\n\
        Example:\n  keystead pipeline cancel rolling-total"
    )]
    Cancel(NameArgs),
    /// Take a savepoint of a pipeline's last state, and remove the pipeline
    Stop(StopArgs),
    /// Take periodic checkpoints of a pipeline, or no more
    Checkpoints(CheckpointsArgs),
    /// Print the keyed state of one key, or of all
    State(StateArgs),
    /// Send JSON lines to a push source
    Push(PushArgs),
    /// Print the output of a subscription sink as it is committed
    Subscribe(SubscribeArgs),
}

impl PipelineCommand {
    pub(super) fn connection(&self) -> &Connection {
        match self {
            Self::Run(args) => &args.connection,
            Self::List(connection) => connection,
            Self::Show(args) | Self::Pause(args) | Self::Resume(args) | Self::Cancel(args) => &args.connection,
            Self::Stop(args) => &args.connection,
            Self::Checkpoints(args) => &args.connection,
            Self::State(args) => &args.connection,
            Self::Push(args) => &args.connection,
            Self::Subscribe(args) => &args.connection,
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
The peers read and write the files, so the paths must be the same on all of them. Progress goes to
standard error. Ctrl-C ends the command and leaves the pipeline running.

Example:
  keystead pipeline run rolling-total orders.csv --key customer --time date --amount price
  keystead pipeline run rolling-total 'sales/*.csv' --span 30d --option date_order=day-first
  keystead pipeline run word-count 'books/*.txt'
  keystead pipeline run alerts --args '{\"limit\": 500}' --name alerts-eu
  keystead pipeline run --from-savepoint s3://bucket/savepoints/savepoint-alerts-3fa09c12d4e7")]
pub(crate) struct RunArgs {
    /// rolling-total, word-count, or a kind that the peers' program registers
    #[arg(required = false, required_unless_present = "from_savepoint")]
    #[arg(default_value_if("from_savepoint", ArgPredicate::IsPresent, ""))]
    pub(super) kind: String,
    /// The input of a built-in kind: a file, a directory or a quoted glob
    pub(super) input: Option<PathBuf>,
    /// The pipeline's name [default: the kind]
    #[arg(long)]
    pub(super) name: Option<String>,
    /// The kind's arguments, as JSON
    #[arg(long, value_name = "JSON", allow_hyphen_values = true)]
    pub(super) args: Option<String>,
    /// Continue from a savepoint or checkpoint. Name, kind and arguments default to those in it
    #[arg(long, value_name = "URL")]
    pub(super) from_savepoint: Option<String>,
    /// Drop saved state that the pipeline lacks, instead of refusing to launch
    #[arg(long, requires = "from_savepoint")]
    pub(super) allow_non_restored_state: bool,
    /// Return as soon as it is launched
    #[arg(long)]
    pub(super) detach: bool,
    /// Wait for its end even if its input is not known to be bounded
    #[arg(long, conflicts_with = "detach")]
    pub(super) wait: bool,
    #[command(flatten)]
    pub(super) connection: Connection,
    #[command(flatten)]
    pub(super) options: KindOptions,
}

const BOTH: &str = "Options of rolling-total and word-count";
const ROLLING: &str = "Options of rolling-total";

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum Policy {
    Stop,
    DeadLetter,
}

// Each option that is serialized becomes the argument of the same name.
#[derive(Debug, Args, Serialize)]
pub(super) struct KindOptions {
    /// The map that gets each key's result [default: the pipeline's name]
    #[arg(long, help_heading = BOTH)]
    map: Option<String>,
    /// Keep running, and read new files as they appear
    #[arg(long, help_heading = BOTH)]
    #[serde(skip)]
    pub(super) watch: bool,
    /// At a bad row, stop or write it to the map NAME.dead-letters [default: stop]
    #[arg(long, value_name = "POLICY", value_enum, help_heading = BOTH)]
    on_error: Option<Policy>,
    /// How to read the files, where detection is not enough; may be repeated. Names: format,
    /// encoding, delimiter, skip_lines, no_header, decimal, date_order, date_format, utc_offset,
    /// time_unit, nulls
    #[arg(long = "option", value_name = "NAME=VALUE", help_heading = BOTH)]
    #[serde(skip)]
    pub(super) file_options: Vec<String>,
    /// The column that totals are kept by; rows without a key are skipped [default: key]
    #[arg(long, value_name = "COLUMN", help_heading = ROLLING)]
    key: Option<String>,
    /// The column with the event time [default: time]
    #[arg(long, value_name = "COLUMN", help_heading = ROLLING)]
    time: Option<String>,
    /// The column that is summed [default: amount]
    #[arg(long, value_name = "COLUMN", help_heading = ROLLING)]
    amount: Option<String>,
    /// A column that each amount is multiplied by
    #[arg(long, value_name = "COLUMN", help_heading = ROLLING)]
    quantity: Option<String>,
    /// Decimal places that each row's amount is rounded to [default: 6]
    #[arg(long, value_name = "PLACES", help_heading = ROLLING)]
    decimals: Option<u32>,
    /// How far back a total reaches [default: 7d]
    #[arg(long, value_name = "DURATION", help_heading = ROLLING)]
    span: Option<String>,
    /// The step in which the span moves [default: 1h]
    #[arg(long, value_name = "DURATION", help_heading = ROLLING)]
    bucket: Option<String>,
    /// How far rows may be out of time order; older ones are counted as late [default: any order; with --watch the span]
    #[arg(long, value_name = "DURATION", help_heading = ROLLING)]
    disorder: Option<String>,
    /// Also write every row's total to CSV files in this directory
    #[arg(long, value_name = "DIR", help_heading = ROLLING)]
    output: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct NameArgs {
    /// The pipeline's name
    pub(super) name: String,
    #[command(flatten)]
    pub(super) connection: Connection,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Without a key it prints one line per key, in no useful order. Exit status 3 if the key has no state.

Example:
  keystead pipeline state rolling-total totals 13047
  keystead pipeline state word-count counts --limit 10 --json")]
pub(crate) struct StateArgs {
    /// The pipeline's name
    pub(super) name: String,
    /// The state, as `pipeline show` lists it: STAGE or STAGE/NAME
    pub(super) state: String,
    /// The key: text, a number, or JSON for a composite key
    #[arg(allow_negative_numbers = true)]
    pub(super) key: Option<String>,
    /// Print at most this many keys
    #[arg(long, conflicts_with = "key", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) limit: Option<u64>,
    #[command(flatten)]
    pub(super) connection: Connection,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Each line is one JSON event of at most 1 MiB; blank lines are skipped. A bad line ends the command,
and the lines before it are committed. Under backpressure the command waits.

Example:
  echo '{\"user\": 42, \"cents\": 900}' | keystead pipeline push alerts orders
  keystead pipeline push alerts orders monday.jsonl --producer monday")]
pub(crate) struct PushArgs {
    /// The pipeline's name
    pub(super) name: String,
    /// The uid of the push source
    pub(super) source: String,
    /// The file with the events [default: standard input]
    pub(super) file: Option<PathBuf>,
    /// Names this input: pushing it again under the name skips the events already committed
    #[arg(long, value_name = "NAME")]
    pub(super) producer: Option<String>,
    /// End the source's input after these events
    #[arg(long)]
    pub(super) finish: bool,
    #[command(flatten)]
    pub(super) connection: Connection,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Prints one JSON event per line, from the oldest unacknowledged one on, until the pipeline finishes.
With --json each line also has the event's partition, position and time. Unacknowledged
output is kept, and eventually slows the pipeline down.

Example:
  keystead pipeline subscribe alerts large --ack")]
pub(crate) struct SubscribeArgs {
    /// The pipeline's name
    pub(super) name: String,
    /// The uid of the subscription sink
    pub(super) sink: String,
    /// Acknowledge each batch once all of it is printed, so that the grid deletes it
    #[arg(long)]
    pub(super) ack: bool,
    /// After each batch, print a token that resumes there
    #[arg(long)]
    pub(super) tokens: bool,
    /// Resume after this token
    #[arg(long, value_name = "TOKEN")]
    pub(super) from: Option<String>,
    /// End after this many events
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) count: Option<u64>,
    #[command(flatten)]
    pub(super) connection: Connection,
}
