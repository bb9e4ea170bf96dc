//! The row of the grid itself.

use crate::codec::{Extra, Row, text};
use keystead_base::types::{GridId, NodeId};
use serde::{Deserialize, Serialize};

/// A bootstrap peer, as recorded in the grid row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GridBootstrapPeer {
    /// The node.
    #[serde(with = "text")]
    pub node: NodeId,
    /// Its address at bootstrap.
    pub address: String,
}

/// The grid itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GridRow {
    /// Its identity.
    #[serde(with = "text")]
    pub grid: GridId,
    /// The bootstrap peers.
    pub founders: Vec<GridBootstrapPeer>,
    /// The number of partitions, fixed at bootstrap.
    pub partitions: u32,
    /// Replicas wanted per partition.
    pub replicas: usize,
    /// Bootstrap time, in Unix milliseconds.
    pub created_ms: u64,
    /// Fields of later versions.
    #[serde(flatten)]
    pub extra: Extra,
}

impl Row for GridRow {}
