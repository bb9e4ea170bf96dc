//! The commands and their options.

use super::commands::scan_args::{ClearArgs, DropArgs, MapsArgs, ScanArgs, SizeArgs, TransactArgs};
use clap::{Args, Parser, Subcommand};

mod compute;
mod entries;
mod grid;
mod maps;
mod movement;
mod peers;
mod plan;
mod recover;

pub use compute::{
    BroadcastArgs, CancelArgs, JobArgs, JobCommand, JobStartArgs, JobsArgs, ScatterArgs, ScatterOptions, TaskArgs,
    TopKArgs, WordCountArgs,
};
pub use entries::{Ack, Affinity, DeleteArgs, Fresh, IncrArgs, KeyArgs, PutArgs, TouchArgs};
pub use grid::{DoctorArgs, ExplainArgs, MembersArgs, PartitionsArgs};
pub use maps::{CreateMapArgs, WatchArgs};
pub use movement::{DrainArgs, PauseArgs, RebalanceArgs, RebalanceCommand, RebalanceStatusArgs, RemoveArgs};
pub use peers::{BenchArgs, DemoArgs, DevArgs, StartArgs};
pub use plan::PlanArgs;
pub use recover::RecoverArgs;

/// An embedded data-grid node, and the client for it.
#[derive(Debug, Parser)]
#[command(
    name = "keystead",
    version,
    max_term_width = 100,
    after_help = "\
--endpoint, --timeout and --json may come before or after the command.
Exit status: 0 done, 1 failed, 2 usage, 3 not found.

Example:
  keystead start &
  keystead put orders 42 open && keystead get orders 42"
)]
pub struct Cli {
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a peer
    Start(Box<StartArgs>),
    /// Write an entry; the first write to a map creates it with utf8 keys and values
    Put(PutArgs),
    /// Print an entry's value
    Get(KeyArgs),
    /// Give an entry a new time to live
    Touch(TouchArgs),
    /// Delete an entry
    Delete(DeleteArgs),
    /// Add to a number and print the sum
    Incr(IncrArgs),
    /// Check and write several entries of one slot atomically
    Transact(TransactArgs),
    /// Print a map's entries
    Scan(ScanArgs),
    /// Count a map's entries
    Size(SizeArgs),
    /// Delete all entries of a map
    Clear(ClearArgs),
    /// List the maps and their sizes
    Maps(MapsArgs),
    /// Drop a map
    Drop(DropArgs),
    /// Create a map, optionally with limits and a time to live
    CreateMap(CreateMapArgs),
    /// Stream a map's changes
    Watch(WatchArgs),
    /// List the grid's members
    Members(MembersArgs),
    /// List the partitions: leader, replicas, progress
    Partitions(PartitionsArgs),
    /// Permanently remove a member, dead or alive; its replicas move first if another peer can take them
    Remove(RemoveArgs),
    /// Move all replicas off a member without removing it
    Drain(DrainArgs),
    /// Show what a permanent loss of quorum has cost, and recover from the surviving replicas
    Recover(RecoverArgs),
    /// Inspect, plan or pause data movement between peers
    #[command(subcommand, after_help = "Example:\n  keystead rebalance status --json")]
    Rebalance(RebalanceCommand),
    /// Diagnose problems of the grid and suggest fixes
    Doctor(DoctorArgs),
    /// Show where a key is stored, and why
    Explain(ExplainArgs),
    /// Run a task on its key's partition and print the result
    Task(TaskArgs),
    /// Run a partition task on every partition and print the results
    Broadcast(BroadcastArgs),
    /// Run a scatter over all partitions and print the result
    Scatter(ScatterArgs),
    /// Count the words of a map's values
    WordCount(WordCountArgs),
    /// Show a map's entries with the largest numbers
    TopK(TopKArgs),
    /// Start, show or cancel a job task
    #[command(subcommand, after_help = "Example:\n  keystead job start rebuild --key customer-7 --wait")]
    Job(JobCommand),
    /// List the job tasks
    Jobs(JobsArgs),
    /// Cancel a submission by its id
    Cancel(CancelArgs),
    /// Measure throughput and latency in a closed loop
    Bench(BenchArgs),
    /// Run a rolling total on three peers, kill one, add one, and verify every output
    Demo(DemoArgs),
    /// Run a local grid of three peers with a live table; type `kill 2` or `add`
    Dev(DevArgs),
}

/// Connection and output options.
#[derive(Clone, Debug, Args)]
pub struct Connection {
    /// Comma-separated peer addresses; one reachable peer is enough
    #[arg(
        long,
        env = "KEYSTEAD_ENDPOINT",
        value_name = "HOST:PORT[,..]",
        default_value = "127.0.0.1:7401",
        value_delimiter = ','
    )]
    pub endpoint: Vec<String>,
    /// Timeout for each request in seconds, including retries
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub timeout: u64,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}
