//! Reports the number of partitions, and the progress of splits and merges.

use super::status::Status;
use crate::cluster::directory::Directory;
use keystead_meta::MetaView;
use keystead_meta::partitions::{Change, Range};
use keystead_wire::report::{PartitionChange, Partitioning};

impl Status {
    /// Asks the other members only while a change is in progress.
    pub(crate) async fn partitioning(&self) -> Partitioning {
        let view = self.directory.view();
        let mut state = without_progress(&view, &self.directory);
        if !state.changes.is_empty() {
            let reports = self.gather().await;
            let groups = || reports.values().flat_map(|report| &report.groups);
            let size = |id: &u32| {
                let replicas = groups().filter(|it| it.group.partition().is_some_and(|partition| partition.0 == *id));
                replicas.map(|replica| replica.bytes).max().unwrap_or(0)
            };
            for change in &mut state.changes {
                change.bytes = change.parents.iter().map(size).sum();
                change.bytes_copied = change.children.iter().map(size).sum::<u64>().min(change.bytes);
            }
        }
        state
    }
}

pub(super) fn without_progress(view: &MetaView, directory: &Directory) -> Partitioning {
    let mut state = Partitioning::default();
    (state.count, state.wanted) = (view.partitions(), view.partitions());
    state.reason = "the grid was created with this count".to_owned();
    state.automatic = view.has_automatic_count();
    state.members_without_data = view.members_without_data().collect();
    let Some(table) = view.partition_table() else { return state };
    let ids = |ranges: &[Range]| ranges.iter().map(|range| range.id.0).collect();
    let shown = |change: &Change| {
        let mut shown = PartitionChange::default();
        (shown.parents, shown.children) = (ids(&change.parents), ids(&change.children));
        shown
    };
    state.wanted = table.wanted;
    state.left = table.ranges.iter().filter(|range| range.count != table.wanted).count() as u32;
    state.changes = table.pending.iter().map(shown).collect();
    if !table.reason.is_empty() {
        state.reason.clone_from(&table.reason);
    }
    if !state.is_settled() {
        let obstacle = view.repartition_obstacle().or(view.check_takers(|node| directory.is_alive(node)).err());
        state.obstacle = obstacle.map(|error| format!("{}; {}", error.what, error.remedy));
        state.failure.clone_from(&table.failure);
    }
    state
}
