//! The tree of all commands, and the function that runs each.
//!
//! A new command is a variant of [`Command`], a line in [`Command::run`] and a name in a group of the help.

use super::commands::security::{cert, token, user};
#[cfg(feature = "sql")]
use super::commands::sql;
use super::commands::{
    apps, bench, commit, compute, doctor, entries, grid, jobs, maps, movement, pipeline, rebalance, recover, scan,
    start, task, transfer, watch,
};
use super::remote::{Remote, RemoteGroup};
use super::{args, completions, demo, dev};
use crate::error::Result;
use clap::Parser;
use futures::TryFutureExt;
use futures::future::BoxFuture;
use std::io::Write;

/// An embedded data grid and stream processor: a peer, and the client for it.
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
pub(crate) enum Command {
    /// Start a peer
    Start(Box<args::StartArgs>),
    /// Run a local grid of three peers with a live table; type `kill 2` or `add`
    Dev(args::DevArgs),
    /// Run a rolling total on three peers, kill one, add one, and verify every output
    Demo(args::DemoArgs),
    /// Write an entry; the first write to a map creates it with utf8 keys and values
    Put(Remote<args::PutArgs>),
    /// Print an entry's value
    Get(Remote<args::KeyArgs>),
    /// Give an entry a new time to live
    Touch(Remote<args::TouchArgs>),
    /// Delete an entry
    Delete(Remote<args::DeleteArgs>),
    /// Add to a number and print the sum
    Incr(Remote<args::IncrArgs>),
    /// Check and write several entries of one slot atomically
    Transact(Remote<args::TransactArgs>),
    /// Check and write any entries of any maps in one transaction
    Commit(Remote<commit::CommitArgs>),
    /// List the maps and their sizes
    Maps(Remote<args::MapsArgs>),
    /// Create a map, optionally with limits and a time to live
    CreateMap(Remote<args::CreateMapArgs>),
    /// Print a map's entries
    Scan(Remote<args::ScanArgs>),
    /// Stream a map's changes
    Watch(Remote<args::WatchArgs>),
    /// Count a map's entries
    Size(Remote<args::SizeArgs>),
    /// Delete all entries of a map
    Clear(Remote<args::ClearArgs>),
    /// Drop a map
    Drop(Remote<args::DropArgs>),
    /// Run SQL: streaming jobs, and queries over the grid
    #[cfg(feature = "sql")]
    Sql(Remote<sql::SqlArgs>),
    /// Run, inspect, feed and read stream pipelines
    #[command(after_help = "Example:\n  keystead pipeline run word-count 'books/*.txt'")]
    Pipeline(RemoteGroup<pipeline::PipelineCommand>),
    /// Run a graph algorithm on the edges in files, a table or a map
    Graph(Box<Remote<pipeline::GraphArgs>>),
    /// Take, list, show and delete savepoints of pipelines
    #[command(after_help = "Example:\n  keystead savepoint create rolling-total s3://bucket/savepoints")]
    Savepoint(RemoteGroup<pipeline::SavepointCommand>),
    /// Run a task on its key's partition and print the result
    Task(Remote<args::TaskArgs>),
    /// Run a partition task on every partition and print the results
    Broadcast(Remote<args::BroadcastArgs>),
    /// Run a scatter over all partitions and print the result
    Scatter(Remote<args::ScatterArgs>),
    /// Count the words of a map's values
    WordCount(Remote<args::WordCountArgs>),
    /// Show a map's entries with the largest numbers
    TopK(Remote<args::TopKArgs>),
    /// Start, show or cancel a background task
    #[command(after_help = "Example:\n  keystead job start rebuild --key customer-7 --wait")]
    Job(RemoteGroup<args::JobCommand>),
    /// List the background tasks; SQL's jobs are pipelines
    Jobs(Remote<args::JobsArgs>),
    /// Cancel a submission by its id
    Cancel(Remote<args::CancelArgs>),
    /// Store a Python file or wheel in the grid; every peer then runs its functions
    Deploy(Remote<apps::DeployArgs>),
    /// List, roll back and remove apps, and show their workers' output
    #[command(after_help = "Example:\n  keystead app list")]
    App(RemoteGroup<apps::AppCommand>),
    /// List the grid's members
    Members(Remote<args::MembersArgs>),
    /// List the partitions: leader, replicas, progress
    Partitions(Remote<args::PartitionsArgs>),
    /// Show where a key is stored, and why
    Explain(Remote<args::ExplainArgs>),
    /// Diagnose problems of the grid and suggest fixes
    Doctor(Remote<args::DoctorArgs>),
    /// Inspect, plan or pause data movement between peers
    #[command(after_help = "Example:\n  keystead rebalance status --json")]
    Rebalance(RemoteGroup<args::RebalanceCommand>),
    /// Show or set the number of partitions; they split and merge while the grid serves
    Repartition(Remote<movement::repartition::RepartitionArgs>),
    /// Move all replicas off a member without removing it
    Drain(Remote<args::DrainArgs>),
    /// Permanently remove a member, dead or alive; its replicas move first if another peer can take them
    Remove(Remote<args::RemoveArgs>),
    /// Show what a permanent loss of quorum has cost, and recover from the surviving replicas
    Recover(Remote<args::RecoverArgs>),
    /// Write a map to standard output as JSON lines or CSV
    Export(Remote<transfer::ExportArgs>),
    /// Read entries into a map from JSON lines, CSV or Redis
    Import(Remote<transfer::ImportArgs>),
    /// Save the maps, SQL tables and pipelines of a running grid
    #[command(after_help = "Example:\n  keystead backup s3://bucket/backups/monday")]
    Backup(Remote<pipeline::BackupArgs>),
    /// Load a backup into a running, empty grid
    #[command(after_help = "Example:\n  keystead restore s3://bucket/backups/monday")]
    Restore(Remote<pipeline::BackupTarget>),
    /// Create a certificate authority and peers' certificates for TLS
    #[command(subcommand, after_help = "Example:\n  keystead cert ca --dir certs")]
    Cert(cert::CertCommand),
    /// Create users, and change their grants and passwords
    #[command(after_help = "Example:\n  keystead user create ann --grant admin")]
    User(RemoteGroup<user::UserCommand>),
    /// Create, list and revoke tokens
    #[command(after_help = "Example:\n  export KEYSTEAD_TOKEN=$(keystead token create ann --user ann)")]
    Token(RemoteGroup<token::TokenCommand>),
    /// Measure the throughput and latency of map operations, tasks or a pipeline
    Bench(Remote<args::BenchArgs>),
    /// Print the completion script for a shell
    Completions(completions::CompletionsArgs),
}

impl Command {
    /// Runs the command, which writes its output to `out`. The result is the exit status.
    pub(crate) fn run<'a>(&'a self, out: &'a mut (dyn Write + Send)) -> BoxFuture<'a, Result<u8>> {
        match self {
            Self::Start(args) => running(start::run(args)),
            Self::Dev(args) => running(dev::dev(args, out)),
            Self::Demo(args) => running(demo::demo(args, out)),
            Self::Put(given) => running(entries::put(&given.args, &given.security, out)),
            Self::Get(given) => running(entries::get(&given.args, &given.security, out)),
            Self::Touch(given) => running(entries::touch(&given.args, &given.security, out)),
            Self::Delete(given) => running(entries::delete(&given.args, &given.security, out)),
            Self::Incr(given) => running(entries::incr(&given.args, &given.security, out)),
            Self::Transact(given) => running(scan::transact(&given.args, &given.security, out)),
            Self::Commit(given) => running(commit::commit(&given.args, &given.security, out)),
            Self::Maps(given) => running(scan::maps(&given.args, &given.security, out)),
            Self::CreateMap(given) => running(maps::create(&given.args, &given.security, out)),
            Self::Scan(given) => running(scan::scan(&given.args, &given.security, out)),
            Self::Watch(given) => running(watch::watch(&given.args, &given.security, out)),
            Self::Size(given) => running(scan::size(&given.args, &given.security, out)),
            Self::Clear(given) => running(scan::clear(&given.args, &given.security, out)),
            Self::Drop(given) => running(scan::drop(&given.args, &given.security, out)),
            #[cfg(feature = "sql")]
            Self::Sql(given) => running(sql::sql(&given.args, &given.security, out)),
            Self::Pipeline(given) => running(pipeline::pipeline(&given.args, &given.security, out)),
            Self::Graph(given) => running(pipeline::graph(&given.args, &given.security, out)),
            Self::Savepoint(given) => running(pipeline::savepoint(&given.args, &given.security, out)),
            Self::Task(given) => running(task::task(&given.args, &given.security, out)),
            Self::Broadcast(given) => running(compute::broadcast(&given.args, &given.security, out)),
            Self::Scatter(given) => running(compute::scatter(&given.args, &given.security, out)),
            Self::WordCount(given) => running(compute::word_count(&given.args, &given.security, out)),
            Self::TopK(given) => running(compute::top_k(&given.args, &given.security, out)),
            Self::Job(given) => running(jobs::job(&given.args, &given.security, out)),
            Self::Jobs(given) => running(jobs::jobs(&given.args, &given.security, out)),
            Self::Cancel(given) => running(compute::cancel(&given.args, &given.security, out)),
            Self::Deploy(given) => running(apps::deploy(&given.args, &given.security, out)),
            Self::App(given) => running(apps::app(&given.args, &given.security, out)),
            Self::Members(given) => running(grid::members(&given.args, &given.security, out)),
            Self::Partitions(given) => running(grid::partitions(&given.args, &given.security, out)),
            Self::Explain(given) => running(grid::explain(&given.args, &given.security, out)),
            Self::Doctor(given) => Box::pin(doctor::doctor(&given.args, &given.security, out)),
            Self::Rebalance(given) => running(rebalance::rebalance(&given.args, &given.security, out)),
            Self::Repartition(given) => running(movement::repartition::repartition(&given.args, &given.security, out)),
            Self::Drain(given) => running(movement::drain(&given.args, &given.security, out)),
            Self::Remove(given) => running(movement::remove(&given.args, &given.security, out)),
            Self::Recover(given) => running(recover::recover(&given.args, &given.security, out)),
            Self::Export(given) => running(transfer::export(&given.args, &given.security, out)),
            Self::Import(given) => running(transfer::import(&given.args, &given.security, out)),
            Self::Backup(given) => running(pipeline::backup(&given.args, &given.security, out)),
            Self::Restore(given) => running(pipeline::restore(&given.args, &given.security, out)),
            Self::Cert(args) => running(async move { cert::run(args, out) }),
            Self::User(given) => running(user::run(&given.args, &given.security, out)),
            Self::Token(given) => running(token::run(&given.args, &given.security, out)),
            Self::Bench(given) => running(bench::bench(&given.args, &given.security, out)),
            Self::Completions(args) => running(async move { completions::completions(args, out) }),
        }
    }
}

/// Boxes a command whose exit status is 0 unless it fails.
fn running<'a>(command: impl Future<Output = Result<()>> + Send + 'a) -> BoxFuture<'a, Result<u8>> {
    Box::pin(command.map_ok(|()| 0))
}
