//! Options of the commands that inspect the grid.

use super::{Affinity, Connection};
use clap::Args;

/// `members`.
#[derive(Debug, Args)]
#[command(
    after_help = "TASKS lists the first two tasks that the member has registered; --json shows all.\n\nExample:\n  keystead \
     members --json\n  keystead members --wait 120    # after a restart: until the next peer may be restarted"
)]
pub(crate) struct MembersArgs {
    /// First wait up to this many seconds until every member is reachable and caught up
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..=86_400))]
    pub(crate) wait: Option<u32>,
    #[command(flatten)]
    pub(crate) connection: Connection,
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
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `partitions`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead partitions --json")]
pub(crate) struct PartitionsArgs {
    #[command(flatten)]
    pub(crate) connection: Connection,
}

/// `explain`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  keystead explain 'order:{customer-7}:42'")]
pub(crate) struct ExplainArgs {
    /// The key
    #[arg(allow_hyphen_values = true)]
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) affinity: Affinity,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
