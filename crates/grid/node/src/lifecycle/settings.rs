//! A node's settings: the validated configuration and the limits of each component.

use super::housekeeping::HousekeepingConfig;
use crate::control::movement::MovementConfig;
use crate::leadership::parking::ParkingConfig;
use crate::watch::WatchConfig;
use keystead_base::config::NodeConfig;
use keystead_base::flow::background::BudgetConfig;
use keystead_meta::TaskMark;
use keystead_net::peer::PeerConfig;
use keystead_partition::MemoryLimit;
use keystead_partition::executor::ExecutorConfig;
use keystead_raft::GroupConfig;
use keystead_raft::network::{IncomingSnapshotConfig, RaftNetworkConfig};
use keystead_storage::log::LogConfig;
use std::path::PathBuf;
use std::time::Duration;

/// Everything needed to build a node, apart from its ports.
#[derive(Clone, Debug)]
pub struct NodeSettings {
    /// The node's name.
    pub name: String,
    /// The TCP address to listen on. Gossip uses the UDP port with the same number.
    pub listen: String,
    /// The address that other peers connect to, if it differs from the listen address.
    pub advertise: Option<String>,
    /// The addresses used to discover the grid.
    pub seeds: Vec<String>,
    /// The data directory.
    pub data: PathBuf,
    /// Number of partitions of a new grid.
    pub partitions: u32,
    /// Replicas per partition of a new grid.
    pub replicas: usize,
    /// The zone.
    pub zone: Option<String>,
    /// The weight.
    pub weight: u32,
    /// The RAM limit for the state.
    pub memory: MemoryLimit,
    /// Limits of peer connections and of gRPC.
    pub peer: PeerConfig,
    /// Maximum number of replicas that start concurrently. Each start uses one thread to read a checkpoint and replay
    /// the subsequent log, and holds the data in RAM. Default 4.
    pub starts_at_once: usize,
    /// Raft timing.
    pub group: GroupConfig,
    /// Limits on incoming snapshots.
    pub receptions: IncomingSnapshotConfig,
    /// Limits on Raft messages.
    pub raft_network: RaftNetworkConfig,
    /// Executor limits.
    pub executor: ExecutorConfig,
    /// Log limits.
    pub log: LogConfig,
    /// Housekeeping timing.
    pub housekeeping: HousekeepingConfig,
    /// Limits of watches and change feeds.
    pub watch: WatchConfig,
    /// Limits and delays of rebalancing.
    pub movement: MovementConfig,
    /// When groups are parked.
    pub parking: ParkingConfig,
    /// Limits of the snapshot transfer rate.
    pub budget: BudgetConfig,
    /// The tasks registered on the peer in addition to the built-in ones.
    pub tasks: Vec<TaskMark>,
}

/// See [`NodeSettings::starts_at_once`].
const STARTS_AT_ONCE: usize = 4;

impl From<&NodeConfig> for NodeSettings {
    fn from(config: &NodeConfig) -> Self {
        let mut peer = PeerConfig::default();
        peer.grpc.max_streams = config.limits.max_streams_per_connection;
        peer.grpc.max_connections = config.limits.max_connections;
        NodeSettings {
            name: config.name.clone(),
            listen: config.listen.clone(),
            advertise: config.advertise.clone(),
            seeds: config.seeds.clone(),
            data: config.data.clone(),
            partitions: config.partitions,
            replicas: config.replicas as usize,
            zone: config.zone.clone(),
            weight: config.weight,
            memory: config.memory_limit.into(),
            peer,
            starts_at_once: STARTS_AT_ONCE,
            group: GroupConfig {
                read_lease: Duration::from_millis(config.limits.read_lease_ms),
                ..GroupConfig::default()
            },
            receptions: reception_config(config.memory_limit),
            raft_network: RaftNetworkConfig::default(),
            executor: ExecutorConfig::default(),
            watch: WatchConfig::from(&config.limits),
            log: log_config(config.memory_limit),
            housekeeping: housekeeping_config(config.memory_limit),
            movement: MovementConfig::from(&config.limits),
            parking: ParkingConfig::from(&config.limits),
            budget: BudgetConfig { least: config.limits.copy_bytes_min, most: config.limits.copy_bytes_max },
            tasks: Vec::new(),
        }
    }
}

/// Buffers incoming snapshots in a small part of the memory limit. Without a limit their rows end up in RAM anyway.
fn reception_config(memory_limit: Option<u64>) -> IncomingSnapshotConfig {
    let mut config = IncomingSnapshotConfig::default();
    config.max_held_bytes = match memory_limit {
        Some(limit) => (config.max_held_bytes as u64).min(limit / 16) as usize,
        None => 8 * config.max_held_bytes,
    };
    config
}

/// Keeps the log's per-group memory small relative to the memory limit.
fn housekeeping_config(memory_limit: Option<u64>) -> HousekeepingConfig {
    let mut config = HousekeepingConfig::default();
    if let Some(limit) = memory_limit {
        config.checkpoint_bytes = config.checkpoint_bytes.min(limit / 64).max(1 << 20);
        config.replay_bytes = config.replay_bytes.min(limit / 16);
    }
    config
}

/// Keeps the log cache small relative to the memory limit.
fn log_config(memory_limit: Option<u64>) -> LogConfig {
    let mut config = LogConfig::default();
    if let Some(limit) = memory_limit {
        config.cache_bytes = config.cache_bytes.min(limit / 32).max(1 << 20);
    }
    config
}
