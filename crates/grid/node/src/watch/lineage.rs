//! The partitions of a watch across splits and merges. Pure.
//!
//! A watch reads each parent up to its last revision, and then the children from their first. A token may therefore
//! name retired partitions.

use keystead_base::planted::{Bug, planted};
use keystead_base::types::{PartitionId, Position, SlotRange, WatchToken};
use keystead_meta::MetaView;
use keystead_meta::partitions::Range;
use std::collections::BTreeMap;

pub(super) type Positions = BTreeMap<PartitionId, Position>;

/// The present partitions with some of these slots, all at one position.
pub(super) fn all_at(view: &MetaView, slots: SlotRange, position: &Position) -> Positions {
    view.ranges_in(slots).into_iter().map(|(range, _)| (range.id, position.clone())).collect()
}

/// A token's positions for these slots, or a partition that it lacks.
pub(super) fn resumed(view: &MetaView, slots: SlotRange, token: &WatchToken) -> Result<Positions, PartitionId> {
    let known = token.positions.iter().map(|(id, position)| (*id, view.range_of(*id), position));
    let is_forgotten = |id: PartitionId, range: Option<Range>| range.is_none() && view.is_retired(id.group());
    let wanted =
        known.filter(|(id, range, _)| is_forgotten(*id, *range) || range.is_some_and(|it| it.slots().overlaps(slots)));
    let wanted = Vec::from_iter(wanted);
    // The slots of a forgotten partition are unknown. Its changes are gone too, which the watch reports.
    if wanted.iter().all(|(_, range, _)| range.is_some()) {
        let mut ranges =
            Vec::from_iter(wanted.iter().filter_map(|(_, range, _)| range.as_ref()?.slots().intersect(slots)));
        ranges.sort_unstable();
        let mut next = slots.first;
        let adjoins = |range: &SlotRange| (range.first == next).then(|| next.0 = range.last.0 + 1).is_some();
        if !ranges.iter().all(adjoins) || next <= slots.last {
            return Err(view.partition_of(next).unwrap_or_default());
        }
    }
    Ok(wanted.into_iter().map(|(id, _, position)| (id, position.clone())).collect())
}

/// Whether a partition is retired, and has no change after a position.
pub(super) fn is_finished(view: &MetaView, id: PartitionId, position: &Position) -> bool {
    view.retired_by(id).and_then(|change| change.last_revision(id)).is_some_and(|last| match position {
        Position::Live { revision } => *revision >= last || planted(Bug::WatchSkipsParent),
        Position::Now => true,
        Position::Begin | Position::Scan { .. } => false,
    })
}

/// The watched parents of a change, if all are finished, and the positions of the children that follow them.
pub(super) fn succession<'a>(
    view: &MetaView,
    slots: SlotRange,
    position_of: impl Fn(PartitionId) -> Option<&'a Position>,
    parent: PartitionId,
) -> Option<(Vec<PartitionId>, Positions)> {
    let change = view.retired_by(parent)?;
    let watched =
        |ranges: &[Range]| Vec::from_iter(ranges.iter().filter(|it| it.slots().overlaps(slots)).map(|it| it.id));
    let (parents, start) = (watched(&change.parents), Position::Live { revision: change.first_revision() });
    let are_finished =
        parents.iter().all(|id| position_of(*id).is_some_and(|position| is_finished(view, *id, position)));
    are_finished.then(|| (parents, watched(&change.children).into_iter().map(|id| (id, start.clone())).collect()))
}

/// Every partition that may have had some of these slots.
pub(super) fn all_ever(view: &MetaView, slots: SlotRange) -> impl Iterator<Item = PartitionId> {
    let ids = (0..view.partition_table().map_or(view.partitions(), |table| table.next_id)).map(PartitionId);
    ids.filter(move |id| view.range_of(*id).is_none_or(|range| range.slots().overlaps(slots)))
}
