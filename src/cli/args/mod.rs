//! The options of the commands on peers, maps and tasks: one struct for each command.

use clap::Args;

mod bench;
mod compute;
mod entries;
mod grid;
mod local;
mod maps;
mod movement;
mod plan;
mod recover;
pub(super) mod scan;
mod start;

pub(crate) use bench::{BenchArgs, BenchLoad};
pub(crate) use compute::{
    BroadcastArgs, CancelArgs, JobCommand, JobStartArgs, JobsArgs, ScatterArgs, ScatterOptions, TaskArgs, TopKArgs,
    WordCountArgs,
};
pub(crate) use entries::{Affinity, Conditions, DeleteArgs, IncrArgs, KeyArgs, PutArgs, TouchArgs};
pub(crate) use grid::{DoctorArgs, ExplainArgs, MembersArgs, PartitionsArgs};
pub(crate) use local::{DemoArgs, DevArgs};
pub(crate) use maps::{CreateMapArgs, WatchArgs};
pub(crate) use movement::{DrainArgs, PauseArgs, RebalanceArgs, RebalanceCommand, RebalanceStatusArgs, RemoveArgs};
pub(crate) use plan::PlanArgs;
pub(crate) use recover::RecoverArgs;
pub(crate) use scan::{ClearArgs, DropArgs, MapsArgs, ScanArgs, SizeArgs, TransactArgs};
pub(crate) use start::StartArgs;

/// Connection and output options.
#[derive(Clone, Debug, Args)]
pub(crate) struct Connection {
    /// Comma-separated peer addresses; one reachable peer is enough
    #[arg(
        long,
        env = "KEYSTEAD_ENDPOINT",
        value_name = "HOST:PORT[,..]",
        default_value = "127.0.0.1:7401",
        value_delimiter = ','
    )]
    pub(crate) endpoint: Vec<String>,
    /// Timeout for each request in seconds, including retries
    #[arg(long, value_name = "SECONDS", default_value_t = DEFAULT_TIMEOUT_S, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub(crate) timeout: u64,
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// The default of `--timeout`.
pub(super) const DEFAULT_TIMEOUT_S: u64 = 5;
