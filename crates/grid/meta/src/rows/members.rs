//! The rows of members, and of those that were removed.

use crate::codec::{Extra, Row, text};
use keystead_base::types::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

/// The desired state of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberIntent {
    /// It holds its share.
    #[default]
    Active,
    /// Its replicas are moved away, but it stays a member.
    Draining,
    /// Its replicas are moved away, and it is then removed.
    Removing,
}

impl MemberIntent {
    fn is_active(&self) -> bool {
        *self == MemberIntent::Active
    }
}

/// A task registered on a peer. The grid needs every task listed in a member's row, at the highest listed version. Only
/// peers that have all of them should lead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TaskMark {
    /// Its name.
    pub name: String,
    /// The version that its author gave it.
    pub version: u32,
    /// Hash of the types of its handler, input and output, to tell builds apart.
    pub fingerprint: u64,
}

impl TaskMark {
    /// The display form: the name, with the version unless it is 1.
    pub fn shown(&self) -> String {
        match self.version {
            1 => self.name.clone(),
            version => format!("{}@{version}", self.name),
        }
    }
}

/// A member of the grid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRow {
    /// Its identity.
    #[serde(with = "text")]
    pub node: NodeId,
    /// Its display name.
    pub name: String,
    /// Where clients and peers reach it.
    pub address: String,
    /// Its failure domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Its share of the data, relative to the others'.
    pub weight: u32,
    /// Its latest incarnation known to the meta group; 0 before it has reported one.
    pub incarnation: Incarnation,
    /// When it joined, in Unix milliseconds.
    pub since: u64,
    /// Its desired state.
    #[serde(default, skip_serializing_if = "MemberIntent::is_active")]
    pub intent: MemberIntent,
    /// Its registered tasks, excluding built-in ones, by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tasks: Vec<TaskMark>,
    /// Fields of later versions.
    #[serde(flatten)]
    pub extra: Extra,
}

/// A permanently removed node, which is not allowed to rejoin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedRow {
    /// The node.
    #[serde(with = "text")]
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Fields of later versions.
    #[serde(flatten)]
    pub extra: Extra,
}

impl Row for MemberRow {}
impl Row for RemovedRow {}
