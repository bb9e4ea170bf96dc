//! Which child gets each of a parent's rows, and under which key.

use super::{FILLING_ROW, SEAL_ROW, inherited};
use crate::executor::redis::{ORPHANS, OWNERS};
use crate::operations::jobs;
use crate::repartition::{Part, Row};
use crate::rows::{self, PartitionRow};
use crate::{index, journal};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Slot, SlotRange};
use keystead_stream::engine::rows::id_of;
use keystead_transactions::stored::{self, DECISIONS, LOCKS, STAGED};

/// Whether a row is of no use to a child. No lock is left at a seal, and a child builds its own indexes.
pub(super) fn stays(row: &[u8]) -> bool {
    index::is_row(row)
        || rows::is_partition_wide(row)
            && (row.starts_with(LOCKS)
                || row.starts_with(STAGED)
                || [SEAL_ROW, FILLING_ROW, &rows::partition_row(PartitionRow::Revision)].contains(&row))
}

/// The slot that a row belongs to, wherever its key names that.
fn slot_of(row: &[u8]) -> Option<Slot> {
    let inner = || [OWNERS, ORPHANS, DECISIONS].into_iter().find_map(|prefix| row.strip_prefix(prefix));
    rows::slot_of_row(row)
        .or_else(|| rows::shard_of_row(row))
        .or_else(|| inner().map(stored::slot_of))
        .or_else(|| rows::parse_job_row(row).map(|job| job.slot()))
        .or_else(|| journal::slots_of(row).map(|shard| shard.first))
}

pub(super) fn for_child(parent: Part, child: Part, (row, value): &Row) -> Result<Option<Row>> {
    let inherit = |slots: SlotRange, ancestor: u32, inner: &[u8]| {
        let slots = slots.intersect(child.slots)?;
        // Only the child with its slot needs a large reply. The others need to know that the write has run.
        let is_foreign = rows::slot_of_row(inner).is_some_and(|slot| !slots.contains(slot));
        let value = value.as_ref().map(|value| if is_foreign { Bytes::new() } else { value.clone() });
        Some((inherited::row(slots, ancestor, inner), value))
    };
    let copy_if = |slot: Slot, row: Bytes| child.slots.contains(slot).then(|| (row, value.clone()));
    Ok(match slot_of(row) {
        _ if stays(row) => None,
        _ if inherited::is_source(row) => inherit(parent.slots, parent.id.0, row),
        Some(slot) if rows::parse_job_row(row).is_some() => {
            let value = value.as_ref().map(|job| jobs::with_origin(job, parent.slots));
            child.slots.contains(slot).then(|| (row.clone(), value))
        }
        Some(slot) if parent.slots.contains(slot) => copy_if(slot, row.clone()),
        None if rows::parse_dropped_row(row).is_some() => Some((row.clone(), value.clone())),
        // A pipeline's own rows are partition-wide only where its shard is the whole partition.
        None if rows::is_partition_wide(row) && id_of(row).is_some() => {
            let first = parent.slots.first;
            copy_if(first, [&rows::shard_wide(first).to_be_bytes(), &row[2..]].concat().into())
        }
        _ => match inherited::split(row) {
            Some((slots, ancestor, inner)) => inherit(slots, ancestor, inner),
            None => {
                let what = format!("it has a row that no child would get: {}", row[..row.len().min(16)].escape_ascii());
                return Err(Error::new(Code::UnknownFormat, what));
            }
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_base::types::{JobId, MapId, PartitionId, SessionId};

    const PARENT: Part = Part { id: PartitionId(3), slots: SlotRange::new(0x100, 0x2FF) };
    const CHILDREN: [Part; 2] = [
        Part { id: PartitionId(7), slots: SlotRange::new(0x100, 0x1FF) },
        Part { id: PartitionId(8), slots: SlotRange::new(0x200, 0x2FF) },
    ];

    fn copies(row: &[u8]) -> [Option<(Bytes, Bytes)>; 2] {
        let row = (Bytes::copy_from_slice(row), Some("v".into()));
        CHILDREN
            .map(|child| for_child(PARENT, child, &row).expect("known").map(|(row, value)| (row, value.expect("put"))))
    }

    #[test]
    fn a_row_goes_to_the_child_of_its_slot() {
        let entry = rows::map_row(Slot(0x200), MapId(1), b"k");
        let all: [&[u8]; 8] = [
            &entry,
            &[OWNERS, &entry].concat(),
            &[ORPHANS, &entry].concat(),
            &[DECISIONS, b"\x02\0 and the claim"].concat(),
            &rows::job_row(JobId(0x200 << 48 | 5)),
            b"\x82\0\x0a\0\0\0\x01\0",
            &journal::head_row((MapId(1), SlotRange::new(0x200, 0x27F))),
            &journal::Follower::row((1, SlotRange::new(0x280, 0x2FF))),
        ];
        for row in all {
            assert_eq!(copies(row), [None, Some((Bytes::copy_from_slice(row), "v".into()))]);
        }
        let tombstone = rows::dropped_row(MapId(1));
        assert_eq!(copies(&tombstone), [(); 2].map(|()| Some((tombstone.clone(), "v".into()))));
    }

    #[test]
    fn the_rows_of_sessions_and_shards_get_these_keys() {
        let renamed = |row: &'static [u8], value: &'static str| Some((Bytes::from_static(row), value.into()));
        assert_eq!(copies(b"\xff\xff\x0a\0\0\0\x01\0")[0], renamed(b"\x81\0\x0a\0\0\0\x01\0", "v"));
        assert_eq!(
            copies(&rows::session_row(SessionId(9)))[1],
            renamed(b"\xff\xff\x18\x02\0\x02\xff\0\0\0\x03\xff\xff\x03\0\0\0\0\0\0\0\0\0\0\0\x09", "v")
        );
        let reply = rows::answer_row(Slot(0x100), SessionId(9), 4);
        assert_eq!(copies(&reply).map(|copy| copy.expect("both").1), ["v", ""]);

        let older = inherited::row(SlotRange::new(0x180, 0x1FF), 1, &reply);
        assert_eq!(copies(&older), [Some((older.clone(), "".into())), None]);
    }

    #[test]
    fn an_unknown_row_stops_the_copy() {
        for row in [&b"\xff\xff\x63"[..], &rows::map_row(Slot(0x300), MapId(1), b"k")] {
            let copied = for_child(PARENT, CHILDREN[0], &(Bytes::copy_from_slice(row), None));
            assert_eq!(copied.map_err(|error| error.code), Err(Code::UnknownFormat));
        }
    }
}
