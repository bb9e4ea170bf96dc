//! The options.

use crate::target::System;
use clap::Parser;
use std::path::PathBuf;

/// Measures Keystead, etcd and Redis in turn with the same load.
///
/// Example: cargo run -p bench-peers --profile dist -- --json figures.json
///
/// etcd and redis-server are looked for on the path (Debian: apt-get install etcd-server
/// redis-server). Each round starts every system afresh, alone, and stops it again.
#[derive(Clone, Debug, Parser)]
#[command(name = "bench-peers", verbatim_doc_comment)]
pub struct Options {
    /// The systems, in this order in every round.
    #[arg(long, value_delimiter = ',', default_values_t = [System::Keystead, System::Etcd, System::Redis])]
    pub systems: Vec<System>,
    /// Rounds; the table shows medians.
    #[arg(long, default_value_t = 3)]
    pub rounds: usize,
    /// Keys. The puts of a round write each of them once, in random order.
    #[arg(long, default_value_t = 100_000)]
    pub keys: u64,
    /// Gets of a round, of random keys.
    #[arg(long, default_value_t = 300_000)]
    pub gets: u64,
    /// Bytes of a value.
    #[arg(long, default_value_t = 100)]
    pub value_size: usize,
    /// Requests in flight, in the closed loop.
    #[arg(long, default_value_t = 256)]
    pub in_flight: usize,
    /// Connections from the load generator to each system. Must be 3 if Keystead is measured, because its client has
    /// one connection per peer.
    #[arg(long, default_value_t = 3)]
    pub connections: usize,
    /// Partitions of the Keystead grid. With 1 it has a single Raft group, as etcd does.
    #[arg(long, default_value_t = keystead::config::NodeConfig::default().partitions)]
    pub partitions: u32,
    /// Seconds of each open loop; 0 skips them. Their rate is 80 % of etcd's closed-loop rate, taken as the median of
    /// three short calibration runs.
    #[arg(long, default_value_t = 10)]
    pub open_seconds: u64,
    /// Whether to connect to etcd's leader, which saves a hop, or to all its members.
    #[arg(long, default_value = "leader")]
    pub etcd_to: EtcdTo,
    /// Writes the figures as JSON to this file.
    #[arg(long)]
    pub json: Option<PathBuf>,
}

/// The etcd members that receive requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum EtcdTo {
    /// Only the leader.
    Leader,
    /// All members, round-robin.
    All,
}
