//! The number of a grid's partitions, and the splits and merges that change it.

use keystead_base::types::NodeId;
use serde::Serialize;
use std::fmt;

/// The number of partitions, and the changes in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Partitioning {
    /// The partitions that serve now.
    pub count: u32,
    /// The count that the changes lead to.
    pub wanted: u32,
    /// Whether the grid chooses that count.
    pub automatic: bool,
    /// Why it is wanted.
    pub reason: String,
    /// The partitions that are still to be replaced.
    pub left: u32,
    /// Why no change can begin, with the remedy.
    pub obstacle: Option<String>,
    /// Why the last attempt failed. The grid tries again by itself.
    pub failure: Option<String>,
    /// The splits and merges in progress.
    pub changes: Vec<PartitionChange>,
    /// The members that take no partitions, because they were started with `--no-data`.
    #[serde(skip)]
    pub members_without_data: Vec<NodeId>,
}

/// A split or a merge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PartitionChange {
    /// The partitions that it retires.
    pub parents: Vec<u32>,
    /// The partitions that replace them.
    pub children: Vec<u32>,
    /// Bytes that the children have.
    pub bytes_copied: u64,
    /// Bytes that the parents have.
    pub bytes: u64,
}

impl Partitioning {
    /// Whether the grid has the wanted count, and no change is in progress.
    pub fn is_settled(&self) -> bool {
        self.left == 0 && self.changes.is_empty()
    }
}

impl fmt::Display for PartitionChange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |ids: &[u32]| Vec::from_iter(ids.iter().map(u32::to_string)).join(", ");
        let (parents, children) = (list(&self.parents), list(&self.children));
        match self.parents.len() {
            1 => write!(out, "partition {parents} splits into {children}"),
            _ => write!(out, "partitions {parents} merge into {children}"),
        }
    }
}
