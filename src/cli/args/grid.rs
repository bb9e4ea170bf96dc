//! Options of the commands that inspect the grid.

use super::{Affinity, Connection};
use clap::Args;

/// `members`.
#[derive(Debug, Args)]
#[command(
    after_help = "TASKS lists the first two tasks that the member has registered; --json shows all.\n\nExample:\n  keystead \
     members --json\n  keystead members --wait 120    # after a restart: until the next peer may be restarted"
)]
pub struct MembersArgs {
    /// First wait up to this many seconds until every member is reachable and caught up
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub wait: Option<u32>,
    /// Connection and output options.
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
    /// Connection and output options.
    #[command(flatten)]
    pub connection: Connection,
}

/// `partitions`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead partitions --json")]
pub struct PartitionsArgs {
    /// Connection and output options.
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
    /// The affinity option.
    #[command(flatten)]
    pub affinity: Affinity,
    /// Connection and output options.
    #[command(flatten)]
    pub connection: Connection,
}
