//! Options of the commands that move data: `remove`, `drain`, `rebalance`.

use super::{Connection, PlanArgs};
use clap::{Args, Subcommand};

/// `remove`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
The command waits until the member has gone. Its disk is refused afterwards; an empty one joins anew.
If too few peers would remain, it warns first, and at a terminal leaves 5 seconds to cancel.

Example:
  keystead remove n2")]
pub struct RemoveArgs {
    /// The member's name or id
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub member: String,
    /// Return at once
    #[arg(long)]
    pub no_wait: bool,
    /// Give up waiting after so many seconds; the removal goes on
    #[arg(long, default_value_t = 600, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(0..=86_400))]
    pub within: u32,
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}

/// `drain`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
The command waits until the member holds nothing, unless no other peer is left to take it.

Example:
  keystead drain n2 && systemctl stop keystead")]
pub struct DrainArgs {
    /// The member's name or id
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub member: String,
    /// Let the member hold its share again
    #[arg(long)]
    pub undo: bool,
    /// Return at once
    #[arg(long)]
    pub no_wait: bool,
    /// Give up waiting after so many seconds; the drain goes on
    #[arg(long, default_value_t = 600, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(0..=86_400))]
    pub within: u32,
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}

/// `rebalance`.
#[derive(Clone, Debug, Subcommand)]
pub enum RebalanceCommand {
    /// Show what would move if peers came or went; nothing is changed
    Plan(Box<PlanArgs>),
    /// Show what moves, from where to where, how far, and why
    Status(RebalanceStatusArgs),
    /// Let no move begin, and copying for those under way stand still
    Pause(PauseArgs),
    /// Let data move again
    Resume(RebalanceArgs),
}

/// `rebalance status`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  keystead rebalance status --watch")]
pub struct RebalanceStatusArgs {
    /// Show it anew every second
    #[arg(long)]
    pub watch: bool,
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}

/// `rebalance pause`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "\
What a lost peer held is created anew all the same, unless --repairs-too is given.

Example:
  keystead rebalance pause --by ann")]
pub struct PauseArgs {
    /// Who asks, shown to the others
    #[arg(long, value_name = "NAME", env = "USER", default_value = "somebody")]
    pub by: String,
    /// Let also wait what brings back lost replicas
    #[arg(long)]
    pub repairs_too: bool,
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}

/// `rebalance resume`.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  keystead rebalance resume")]
pub struct RebalanceArgs {
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}
