//! Options of `recover`.

use super::Connection;
use clap::Args;

/// `recover`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Without --accept-data-loss nothing is changed: the command shows which partitions have lost their quorum, what \
     is left of them, and which members would be removed. It refuses to recover while those members may still \
     return.\n\nExample:\n  keystead recover\n  keystead recover --accept-data-loss"
)]
pub(crate) struct RecoverArgs {
    /// Recover from the surviving replicas; newer writes are lost and the missing members are permanently removed
    #[arg(long)]
    pub(crate) accept_data_loss: bool,
    /// Stop waiting after this many seconds; run the command again to resume
    #[arg(long, default_value_t = 120, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(0..=86_400))]
    pub(crate) within: u32,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
