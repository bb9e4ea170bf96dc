//! Options of `rebalance plan`.

use super::Connection;
use clap::Args;

/// `rebalance plan`.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Nothing is changed. Without --add, --drain or --remove, shows the moves that are still pending.\n\nExample:\n  \
     keystead rebalance plan --add 2 --zone b"
)]
pub(crate) struct PlanArgs {
    /// Assume N new peers
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) add: Option<u32>,
    /// The zone of the new peers; a comma-separated list is assigned round-robin
    #[arg(
        long,
        value_name = "ZONE[,..]",
        requires = "add",
        value_delimiter = ',',
        value_parser = clap::builder::NonEmptyStringValueParser::new()
    )]
    pub(crate) zone: Vec<String>,
    /// The weight of each new peer
    #[arg(long, requires = "add", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub(crate) weight: u32,
    /// Assume that a member, by name or id, is drained; may be repeated
    #[arg(long, value_name = "MEMBER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) drain: Vec<String>,
    /// Assume that a member, by name or id, is removed; may be repeated
    #[arg(long, value_name = "MEMBER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) remove: Vec<String>,
    /// List the first N moves, in the order in which they would start; --json lists all
    #[arg(long, value_name = "N", default_value_t = 10)]
    pub(crate) moves: usize,
    #[command(flatten)]
    pub(crate) connection: Connection,
}
