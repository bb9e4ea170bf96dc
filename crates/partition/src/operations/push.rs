//! Takes each numbered row of a producer once, by a *mark* that commits with the rows.
//!
//! A mark's name is 0, the producer's id and, for puts, the partition's first and last slot, so that a partition with
//! other slots ignores it. Its value is 1, then the next number and the time until which it is kept (8 each, little-endian).

use super::table::append;
use super::{Scope, check_entry};
use crate::entry::RowWrite;
use crate::rows;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::{Producer, Pushed};
use std::collections::BTreeMap;

const VERSION: u8 = 1;
/// No sequence has a name that starts so.
const MARKS: &[u8] = &[0];
/// A new mark examines so many of its neighbours, and deletes the expired ones. Ids are hashes, so none is passed over
/// for long.
const SWEPT: usize = 4;

/// The next number, and the time until which it is kept.
fn decode(mark: &[u8]) -> Result<(u64, u64)> {
    match mark.strip_prefix(&[VERSION]).map(<[u8]>::as_chunks) {
        Some(([next, until_ms], [])) => Ok((u64::from_le_bytes(*next), u64::from_le_bytes(*until_ms))),
        _ => Err(Error::new(Code::CorruptRow, "a producer's row cannot be decoded")),
    }
}

/// Returns the producer's next number before and after.
pub(super) fn execute(
    scope: &Scope<'_>,
    producer: &Producer,
    pushed: &Pushed,
    writes: &mut Vec<RowWrite>,
) -> Result<[u64; 2]> {
    let (prefix, slots) = match pushed {
        Pushed::Append(shard, ..) => (rows::sequence_row(scope.slot(shard), scope.map.id, MARKS), Vec::new()),
        Pushed::Put((first, last), _) => {
            (rows::producer_row(*first, scope.map.id, MARKS), [first.0.to_be_bytes(), last.0.to_be_bytes()].concat())
        }
        Pushed::Confirm(slot, ..) => (rows::producer_row(*slot, scope.map.id, MARKS), Vec::new()),
    };
    let row = Bytes::from([&prefix[..], &producer.id, &slots].concat());
    let known = scope.view.get(&row)?.map(|mark| decode(&mark)).transpose()?;
    let next = known.map_or(0, |(next, _)| next);
    let end = match pushed {
        Pushed::Append(shard, first, values) => {
            let new = next.checked_sub(*first).and_then(|old| values.get(usize::try_from(old).ok()?..));
            let new = new.filter(|new| !new.is_empty());
            new.map(|new| append(scope, shard, new, writes).map(|_| next + new.len() as u64)).transpose()?
        }
        Pushed::Put(_, entries) => {
            // Of the rows with one key, the last counts.
            let new = entries.iter().filter(|(number, ..)| *number >= next).map(|(_, key, value)| (key, value));
            for (key, value) in BTreeMap::from_iter(new) {
                check_entry(scope.map, key, value)?;
                writes.push(scope.put(key, value));
            }
            entries.last().map(|(number, ..)| number + 1)
        }
        Pushed::Confirm(_, first, end) => Some(*end).filter(|_| *first <= next),
    };
    let Some(end) = end.filter(|end| *end > next) else { return Ok([next, next]) };
    if known.is_none() {
        sweep(scope, &prefix, &row, writes)?;
    }
    let until_ms = scope.view.now_ms().saturating_add(producer.keep_ms);
    writes.push(RowWrite::put(row, [&[VERSION][..], &end.to_le_bytes(), &until_ms.to_le_bytes()].concat().into()));
    Ok([next, end])
}

fn sweep(scope: &Scope<'_>, prefix: &[u8], new: &[u8], writes: &mut Vec<RowWrite>) -> Result<()> {
    let behind = scope.view.scan_rows(prefix, Some(new), SWEPT)?;
    let first = scope.view.scan_rows(prefix, None, SWEPT - behind.len())?;
    for (row, mark) in BTreeMap::from_iter(behind.into_iter().chain(first)) {
        writes.extend((decode(&mark)?.1 < scope.view.now_ms()).then(|| RowWrite::drop(row)));
    }
    Ok(())
}
