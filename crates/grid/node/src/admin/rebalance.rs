//! The rebalancing status shown to users: which partitions are moving, their source, destination, progress and reason,
//! and whether rebalancing is paused. It combines the cluster metadata with each peer's transfer reports.

use crate::cluster::directory::Directory;
use crate::cluster::wire::StatusReport;
use keystead_base::types::{NodeId, ReplicaId};
use keystead_meta::{MetaView, MoveReason, PlacementRow};
pub use keystead_wire::report::{BudgetInfo, MoveInfo, MoveStep, PauseInfo, RebalanceInfo};
use std::collections::BTreeMap;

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
    let sum = |of: fn(&crate::cluster::wire::TransferReport) -> u64| transfers().map(|(_, one)| of(one)).sum::<u64>();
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
