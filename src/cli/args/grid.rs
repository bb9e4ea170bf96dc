//! Options of the commands that ask about the grid itself.

use super::{Affinity, Connection};
use clap::Args;

/// `members`.
#[derive(Debug, Args)]
#[command(after_help = "\
TASKS are those that the member's program registered, the first two of them; --json shows all.

Example:
  keystead members --json
  keystead members --wait 120    # after a restart: until the next peer may be restarted")]
pub struct MembersArgs {
    /// First wait until every member is there and has caught up, at most for so many seconds
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub wait: Option<u32>,
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}

/// `doctor`.
#[derive(Debug, Args)]
#[command(after_help = "\
Looks for partitions without a leader, missing and lagging replicas, hot partitions and keys, wrong
clocks, slow and full disks, memory near its limit, stuck user code, uneven leaders, moves that do
not get on, peers that are away or silent, and a partition count that the grid has outgrown.
Exit status: 0 when all is well, 1 when something needs attention.

Example:
  keystead doctor || keystead doctor --json | jq '.findings[].what'")]
pub struct DoctorArgs {
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}

/// `partitions`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead partitions --json")]
pub struct PartitionsArgs {
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}

/// `explain`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead explain 'order:{customer-7}:42'")]
pub struct ExplainArgs {
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub key: String,
    /// Where it lives.
    #[command(flatten)]
    pub affinity: Affinity,
    /// Where and how.
    #[command(flatten)]
    pub connection: Connection,
}
