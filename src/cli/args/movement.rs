//! Options of the commands that move data: `remove`, `drain`, `rebalance`.

use super::{Connection, PlanArgs};
use clap::{Args, Subcommand};

/// `remove`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
The command waits until the member has gone. Its disk is refused afterwards; with an empty one it can rejoin.
If too few peers would remain, it warns first, and at a terminal leaves 5 seconds to cancel.

Example:
  keystead remove n2")]
pub(crate) struct RemoveArgs {
    /// The member's name or id
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) member: String,
    /// Return immediately
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Stop waiting after this many seconds; the removal continues
    #[arg(long, default_value_t = 600, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(0..=86_400))]
    pub(crate) within: u32,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `drain`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Waits until the member holds no replicas. Fails if no other peer can take them.\n\nExample:\n  keystead drain \
     n2 && systemctl stop keystead"
)]
pub(crate) struct DrainArgs {
    /// The member's name or id
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) member: String,
    /// Cancel the drain, so that the member holds replicas again
    #[arg(long)]
    pub(crate) undo: bool,
    /// Return immediately
    #[arg(long)]
    pub(crate) no_wait: bool,
    /// Stop waiting after this many seconds; the drain continues
    #[arg(long, default_value_t = 600, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(0..=86_400))]
    pub(crate) within: u32,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `rebalance`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum RebalanceCommand {
    /// Preview the moves that adding or removing peers would cause; nothing is changed
    Plan(Box<PlanArgs>),
    /// Show the current moves with source, target, progress and reason
    Status(RebalanceStatusArgs),
    /// Start no new moves, and suspend the transfers in flight
    Pause(PauseArgs),
    /// Resume data movement
    Resume(RebalanceArgs),
}

/// `rebalance status`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  keystead rebalance status --watch")]
pub(crate) struct RebalanceStatusArgs {
    /// Refresh every second
    #[arg(long)]
    pub(crate) watch: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `rebalance pause`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Lost replicas are still re-created, unless --repairs-too is given.\n\nExample:\n  keystead rebalance pause \
     --by ann"
)]
pub(crate) struct PauseArgs {
    /// Your name, shown to other operators
    #[arg(long, value_name = "NAME", env = "USER", default_value = "somebody")]
    pub(crate) by: String,
    /// Also pause the re-creation of lost replicas
    #[arg(long)]
    pub(crate) repairs_too: bool,
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `rebalance resume`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  keystead rebalance resume")]
pub(crate) struct RebalanceArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
}
