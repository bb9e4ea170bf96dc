//! The command line of version 0.1.0, for programs that parse or build a [`Command`] and [`execute`] it.

use crate::cli::args::{
    BenchArgs, BroadcastArgs, CancelArgs, CreateMapArgs, DeleteArgs, DemoArgs, DevArgs, DoctorArgs, DrainArgs,
    ExplainArgs, IncrArgs, JobCommand, JobsArgs, KeyArgs, MembersArgs, PartitionsArgs, PutArgs, RebalanceCommand,
    RecoverArgs, RemoveArgs, ScatterArgs, StartArgs, TaskArgs, TopKArgs, TouchArgs, WatchArgs, WordCountArgs,
};
use crate::cli::commands::bench::{Bench, LoadArgs};
use crate::cli::commands::entries::{Incr, Put};
use crate::cli::commands::scan_args::{ClearArgs, DropArgs, FullScanArgs, MapsArgs, ScanArgs, SizeArgs, TransactArgs};
use crate::cli::commands::start::Start;
use crate::cli::demo::Demo;
use crate::cli::dev::Dev;
use crate::cli::tree;
use crate::error::Result;
use clap::{Parser, Subcommand};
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
    /// Start, show or cancel a background task
    #[command(subcommand, after_help = "Example:\n  keystead job start rebuild --key customer-7 --wait")]
    Job(JobCommand),
    /// List the background tasks; SQL's jobs are pipelines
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

/// Executes a command and writes its output to `out`. Returns the exit status: 0, or 1 if a health check found
/// problems.
///
/// # Errors
/// Any error from the grid; `NoSuchKey` for a missing key.
pub async fn execute(command: Command, out: &mut (dyn Write + Send)) -> Result<u8> {
    tree::Command::from(command).run(out).await
}

/// The options that the released types lack get their defaults.
impl From<Command> for tree::Command {
    fn from(command: Command) -> Self {
        match command {
            Command::Start(args) => Self::Start(Box::new(Start { peer: *args, ..Start::default() })),
            Command::Put(args) => Self::Put(Put { entry: args, value_file: None }.into()),
            Command::Get(args) => Self::Get(args.into()),
            Command::Touch(args) => Self::Touch(args.into()),
            Command::Delete(args) => Self::Delete(args.into()),
            Command::Incr(args) => Self::Incr(Incr { counter: args, ttl: None }.into()),
            Command::Transact(args) => Self::Transact(args.into()),
            Command::Scan(args) => Self::Scan(FullScanArgs { scan: args, snapshot: false }.into()),
            Command::Size(args) => Self::Size(args.into()),
            Command::Clear(args) => Self::Clear(args.into()),
            Command::Maps(args) => Self::Maps(args.into()),
            Command::Drop(args) => Self::Drop(args.into()),
            Command::CreateMap(args) => Self::CreateMap(args.into()),
            Command::Watch(args) => Self::Watch(args.into()),
            Command::Members(args) => Self::Members(args.into()),
            Command::Partitions(args) => Self::Partitions(args.into()),
            Command::Remove(args) => Self::Remove(args.into()),
            Command::Drain(args) => Self::Drain(args.into()),
            Command::Recover(args) => Self::Recover(args.into()),
            Command::Rebalance(args) => Self::Rebalance(args.into()),
            Command::Doctor(args) => Self::Doctor(args.into()),
            Command::Explain(args) => Self::Explain(args.into()),
            Command::Task(args) => Self::Task(args.into()),
            Command::Broadcast(args) => Self::Broadcast(args.into()),
            Command::Scatter(args) => Self::Scatter(args.into()),
            Command::WordCount(args) => Self::WordCount(args.into()),
            Command::TopK(args) => Self::TopK(args.into()),
            Command::Job(args) => Self::Job(args.into()),
            Command::Jobs(args) => Self::Jobs(args.into()),
            Command::Cancel(args) => Self::Cancel(args.into()),
            Command::Bench(args) => Self::Bench(Bench { size: args, load: LoadArgs::default() }.into()),
            Command::Demo(args) => Self::Demo(Demo { data: args, tasks: false }),
            Command::Dev(args) => Self::Dev(Dev { args, port: None }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn each_released_command_converts_to_what_the_program_parses() {
        let lines = "start --name n1,put m k v --ttl 9s,get m k,touch m k,delete m k,incr m k 2,transact m --put k=v,\
            scan m,size m,clear m,maps,drop m,create-map m,watch m,members,partitions,remove n1,drain n1,recover,\
            rebalance plan --add 1,doctor,explain k,task t --key k,broadcast t,scatter t,word-count m,top-k m,\
            job status 1f,jobs,cancel 7,bench --reads 5,demo --seed 2,dev --load 3";
        let names: Vec<_> = lines.split(',').filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(names, Cli::command().get_subcommands().map(clap::Command::get_name).collect::<Vec<_>>());
        for line in lines.split(',') {
            let words = || std::iter::once("keystead").chain(line.split(' '));
            let converted = tree::Command::from(Cli::try_parse_from(words()).expect(line).command);
            let parsed = crate::cli::parse::parse(words().map(Into::into).collect()).expect(line);
            assert_eq!(format!("{converted:?}"), format!("{parsed:?}"));
        }
    }
}
