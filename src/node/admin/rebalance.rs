//! The rebalancing status shown to users: which partitions are moving, their source, destination, progress and reason,
//! and whether rebalancing is paused. It combines the cluster metadata with each peer's transfer reports.

use crate::meta::{MetaView, MoveReason, PlacementRow};
use crate::node::cluster::directory::Directory;
use crate::node::cluster::wire::StatusReport;
use crate::types::{NodeId, PartitionId, ReplicaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The phase of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveStep {
    /// The new replicas are starting or already replicate the log.
    Following,
    /// A new replica is receiving a snapshot of the partition.
    Copying,
    /// The voters are being changed.
    Switching,
}

/// A move, as `keystead rebalance status --json` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveInfo {
    /// The partition.
    pub partition: PartitionId,
    /// The reason for the move.
    pub why: MoveReason,
    /// The peers that gain a replica.
    pub coming: Vec<String>,
    /// The peers that lose their replica.
    pub leaving: Vec<String>,
    /// The peer that sends the snapshot, during a transfer.
    pub from: Option<String>,
    /// The current phase.
    pub step: MoveStep,
    /// Row bytes transferred, and the estimated total.
    pub bytes: (u64, u64),
    /// The average rate so far, in bytes per second.
    pub rate: u64,
    /// Whether the transfer is suspended because rebalancing is paused.
    pub paused: bool,
}

impl MoveInfo {
    /// The estimated remaining transfer time in seconds, if known.
    pub fn seconds_left(&self) -> Option<u64> {
        let left = self.bytes.1.saturating_sub(self.bytes.0);
        (self.step == MoveStep::Copying && !self.paused && self.rate > 0).then(|| left.div_ceil(self.rate))
    }
}

/// Describes a pause of rebalancing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PauseInfo {
    /// The name given by the user who paused it.
    pub by: String,
    /// The start of the pause, in Unix milliseconds.
    pub since_ms: u64,
    /// Whether the re-creation of lost replicas is paused too.
    pub repairs_too: bool,
}

/// The snapshot transfer rate limit of one peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetInfo {
    /// The peer.
    pub peer: String,
    /// Bytes per second, sent and received combined; `None` means unlimited.
    pub rate: Option<u64>,
}

/// The rebalancing status of the grid.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RebalanceInfo {
    /// The moves in progress, by partition.
    pub moves: Vec<MoveInfo>,
    /// The current pause, if rebalancing is paused.
    pub pause: Option<PauseInfo>,
    /// The snapshot transfer rate limits, by peer.
    pub budgets: Vec<BudgetInfo>,
}

/// The current pause according to the metadata.
pub(crate) fn pause_of(view: &MetaView) -> Option<PauseInfo> {
    let pause = &view.pause.as_ref()?.row;
    Some(PauseInfo { by: pause.by.clone(), since_ms: pause.since_ms, repairs_too: pause.repairs_too })
}

/// Builds the rebalancing status from the metadata and the peers' reports.
pub(crate) fn gathered(directory: &Directory, reports: &BTreeMap<NodeId, StatusReport>) -> RebalanceInfo {
    let view = directory.view();
    let moving = view.placement.values().map(|placed| &placed.row).filter(|row| row.is_moving());
    let moves = moving.filter_map(|row| move_of(directory, &view, reports, row)).collect();
    let budget = |(node, report): (&NodeId, &StatusReport)| BudgetInfo {
        peer: directory.name_of(*node),
        rate: report.copy_rate,
    };
    RebalanceInfo { moves, pause: pause_of(&view), budgets: reports.iter().map(budget).collect() }
}

fn move_of(
    directory: &Directory,
    view: &MetaView,
    reports: &BTreeMap<NodeId, StatusReport>,
    row: &PlacementRow,
) -> Option<MoveInfo> {
    let names = |replicas: &mut dyn Iterator<Item = &(ReplicaId, NodeId)>| -> Vec<String> {
        replicas.map(|(_, node)| directory.name_of(*node)).collect()
    };
    let is_new_replica = |replica: ReplicaId| row.learners.iter().any(|(id, _)| *id == replica);
    let transfers = || {
        let all = reports.iter().flat_map(|(node, report)| report.transfers.iter().map(move |one| (node, one)));
        all.filter(|(_, one)| one.group == row.group && is_new_replica(one.replica))
    };
    let sum =
        |of: fn(&crate::node::cluster::wire::TransferReport) -> u64| transfers().map(|(_, one)| of(one)).sum::<u64>();
    Some(MoveInfo {
        partition: row.group.partition()?,
        why: row.why.unwrap_or(MoveReason::Other),
        coming: names(&mut row.learners.iter()),
        leaving: names(&mut row.replicas.iter().filter(|(id, _)| row.leaving.contains(id))),
        from: transfers().next().map(|(node, _)| directory.name_of(*node)),
        step: match transfers().next() {
            Some(_) => MoveStep::Copying,
            None if row.switching => MoveStep::Switching,
            None => MoveStep::Following,
        },
        bytes: (sum(|one| one.bytes), sum(|one| one.of.max(one.bytes))),
        rate: sum(|one| one.bytes * 1000 / one.ms.max(1)),
        paused: !view.may_copy(row) && !row.switching,
    })
}
