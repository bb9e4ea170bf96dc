//! The released options of the commands. These types cannot gain fields or variants: a new option goes into a type
//! that flattens the released one, beside its command.

use clap::Args;

mod compute;
mod entries;
mod grid;
mod maps;
mod movement;
mod peers;
mod plan;
mod recover;

pub use crate::compat::cli::{Cli, Command};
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
    #[arg(long, value_name = "SECONDS", default_value_t = DEFAULT_TIMEOUT_S, value_parser = clap::value_parser!(u64).range(1..=3600))]
    pub timeout: u64,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The default of `--timeout`.
pub(super) const DEFAULT_TIMEOUT_S: u64 = 5;
