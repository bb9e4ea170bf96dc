//! Gives an append-only table a row for each entry of a Redis stream, in the commit of the `XADD`.
//!
//! The table's shard is in the stream's slot. A row of the table there, and not the metadata, says that it mirrors the
//! stream, so no leader can miss it. Its name is 1 and the stream's key; its value is 1 and a [`Mirror`] as MessagePack.

use super::Scope;
use super::overlay::View;
use super::table::reserve_rows;
use crate::entry::RowWrite;
use crate::executor::redis::stored_rows;
use crate::rows;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::appended_key;
use keystead_base::types::{MapId, Slot, StoredValue, Value, ValueCodec, msgpack};
use keystead_resp::Appended;
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;
/// What one step copies of the entries that the stream already has.
const STEP_BYTES: usize = 128 << 10;
const MAX_ROW_BYTES: usize = 512 << 10;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Mirror {
    shard: Bytes,
    /// Those of the table's map.
    ttl_ms: u64,
    schema: u32,
    /// The id from which entries are still to be copied. Until there is none, `XADD` leaves the table alone.
    uncopied: Option<u128>,
}

fn name_of(key: &[u8]) -> Vec<u8> {
    [&[1], key].concat()
}

impl Mirror {
    fn encode(&self) -> Bytes {
        [vec![VERSION], rmp_serde::to_vec(self).unwrap_or_default()].concat().into()
    }

    fn read(view: &View, row: &[u8]) -> Result<Option<Mirror>> {
        let decode = |bytes: Bytes| {
            let mirror = bytes.strip_prefix(&[VERSION]).and_then(|rest| msgpack::from_slice(rest).ok());
            mirror.ok_or_else(|| {
                Error::new(Code::CorruptRow, "the row that ties a table to its stream cannot be decoded")
            })
        };
        view.get(row)?.map(decode).transpose()
    }

    fn append(
        &self,
        view: &View,
        (slot, map): (Slot, MapId),
        revision: u64,
        entries: &[&Appended],
        writes: &mut Vec<RowWrite>,
    ) -> Result<()> {
        let first = reserve_rows(view, (slot, map), &self.shard, entries.len(), writes)?;
        let expires_ms = if self.ttl_ms == 0 { 0 } else { view.now_ms().saturating_add(self.ttl_ms) };
        for (number, entry) in (first..).zip(entries) {
            let value = Value { codec: ValueCodec::Json, schema: self.schema, data: entry.to_json().into() };
            if value.data.len() > MAX_ROW_BYTES {
                let what =
                    format!("a table has this stream's entries, so each takes at most {MAX_ROW_BYTES} bytes as JSON");
                return Err(Error::new(Code::TooLarge, what));
            }
            let row = rows::map_row(slot, map, &appended_key(&self.shard, number));
            writes.push(RowWrite::put(row, StoredValue { revision, value, expires_ms }.encode()));
        }
        Ok(())
    }
}

/// Copies some of the stream's entries. Returns how many; after none, the table has all and gets every further one.
pub(super) fn copy(
    scope: &Scope<'_>,
    shard: &Bytes,
    (redis, key): (MapId, &Bytes),
    writes: &mut Vec<RowWrite>,
) -> Result<u64> {
    let (view, slot, map) = (scope.view, scope.slot(shard), scope.map);
    let row = rows::sequence_row(slot, map.id, &name_of(key));
    let new = || Mirror { shard: shard.clone(), ttl_ms: map.options.ttl_ms, schema: map.schema, uncopied: Some(0) };
    let mirror = Mirror::read(view, &row)?.unwrap_or_else(new);
    let Some(from) = mirror.uncopied else { return Ok(0) };
    let unfit = |text| Error::new(Code::WrongCodec, text).remedy("name a key that holds a stream, or nothing");
    let entries = Appended::stored(&stored_rows(view, redis), key, from, STEP_BYTES).map_err(unfit)?;
    mirror.append(view, (slot, map.id), *scope.revision, &Vec::from_iter(&entries), writes)?;
    // A busy stream is never empty behind the last id, so a step that is not full ends the copy.
    let is_full = entries.iter().map(Appended::bytes).sum::<usize>() >= STEP_BYTES;
    let uncopied = entries.last().filter(|_| is_full).and_then(|last| last.id.checked_add(1));
    writes.push(RowWrite::put(row, Mirror { uncopied, ..mirror }.encode()));
    Ok(if uncopied.is_some() { entries.len() as u64 } else { 0 })
}

/// The writes that give these new entries to their tables.
pub(crate) fn writes_for(view: &View, slot: Slot, revision: u64, entries: &[Appended]) -> Result<Vec<RowWrite>> {
    let (mut writes, mut from) = (Vec::new(), MapId(0));
    let end = rows::sequence_row(slot, MapId(u32::MAX), &[]);
    // Few maps have such rows in a slot, but one may have many.
    while !entries.is_empty()
        && let Some(row) = view.rows_between(&rows::sequence_row(slot, from, &[]), &end, false, 1).pop()
        && let Some(map) = rows::map_of_sequence(&row)
    {
        from = MapId(map.0 + 1);
        for key in std::collections::BTreeSet::from_iter(entries.iter().map(|entry| &entry.key)) {
            let mirror = Mirror::read(view, &rows::sequence_row(slot, map, &name_of(key)))?;
            if let Some(mirror) = mirror.filter(|it| it.uncopied.is_none() && !view.contains(&rows::dropped_row(map))) {
                let own = Vec::from_iter(entries.iter().filter(|entry| entry.key == key));
                mirror.append(view, (slot, map), revision, &own, &mut writes)?;
            }
        }
    }
    Ok(writes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_row_keeps_its_bytes() {
        let mirror = Mirror { shard: "{00ab}".into(), ttl_ms: 5, schema: 0, uncopied: Some(2) };
        let bytes = [&b"\x01\x94\xc4\x06{00ab}\x05\0\xc4\x10"[..], &[0; 15], &[2]].concat();
        assert_eq!(mirror.encode(), bytes);
        assert_eq!(msgpack::from_slice::<Mirror>(&bytes[1..]).unwrap(), mirror);
    }
}
