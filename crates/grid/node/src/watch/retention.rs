//! Tells every replica of a watched partition to keep its full history.
//!
//! A watch reads one replica but may have to resume on any other. A pull marks a replica as watched, so the others
//! are sent an empty pull at intervals.

use super::Watching;
use super::pulls::Pull;
use super::stream::ask;
use keystead_base::clock::{self, Instant};
use keystead_base::types::{MapId, NodeId, PartitionId, Position, WatchKeys};
use keystead_meta::MetaView;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How often the mark is renewed. A replica that is new or has restarted goes unmarked for about this long.
pub(super) const RENEW_EVERY: Duration = Duration::from_secs(10);

/// A watch that is behind in a parent will need the children's first changes.
fn with_successors(view: &MetaView, id: PartitionId) -> impl Iterator<Item = PartitionId> {
    let retired = view.range_of(id).filter(|_| view.is_retired(id.group()));
    retired.into_iter().flat_map(|range| view.ranges_in(range.slots())).map(|(range, _)| range.id).chain([id])
}

impl Watching {
    /// Marks all replicas of the partitions as watched, unless another watch on this peer has just done so.
    pub(super) fn retain_history(self: &Arc<Self>, map: MapId, partitions: impl Iterator<Item = PartitionId>) {
        let (now, view) = (Instant::now(), self.directory.view());
        let mut by_node: BTreeMap<NodeId, Vec<(PartitionId, Position)>> = BTreeMap::new();
        let mut renew_at = self.renew_at.lock();
        for partition in partitions.flat_map(|id| with_successors(&view, id)) {
            if renew_at.get(&partition).is_some_and(|at| now < *at) {
                continue;
            }
            renew_at.insert(partition, now + RENEW_EVERY / 2);
            for (_, node) in view.replicas(partition.group()).iter() {
                by_node.entry(*node).or_default().push((partition, Position::Now));
            }
        }
        for (node, positions) in by_node {
            if node == self.directory.me() {
                self.pulls.mark_watched(&positions);
            } else if self.directory.is_alive(node) {
                let pull = Pull { map, keys: WatchKeys::All, slot: None, positions, max_bytes: 1, wait_ms: 0 };
                let watching = self.clone();
                // The next renewal repairs a failure.
                clock::spawn(async move { watching.stop.run_until_cancelled(ask(&watching, node, &pull)).await });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::repartitioned;

    #[test]
    fn the_history_of_a_watched_parents_children_is_kept() {
        let view = repartitioned(1, 3);
        let kept = |id| Vec::from_iter(with_successors(&view, PartitionId(id)).map(|id| id.0));
        assert_eq!((kept(0), kept(2)), (vec![1, 2, 3, 0], vec![2]));
    }
}
