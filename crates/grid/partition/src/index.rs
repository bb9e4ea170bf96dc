//! The rows of a partition's secondary indexes.
//!
//! | Row | Key | Value |
//! |---|---|---|
//! | an entry's | slot 0, 18, the index's number (4), its key, the entry's slot (2) and key, the first key's length (1) | empty |
//! | state | 0xFFFF, 19, map, fingerprint (8) | 1, then an [`Index`] as MessagePack |
//!
//! The rows name one slot, whichever the partition has, so that they sort by the index's key.

use crate::{ReplicaState, rows};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapId, Slot, StoredValue, Value, ValueCodec, msgpack};
use keystead_index::{Column, IRREGULAR};
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;
const ENTRIES: &[u8] = &[0, 0, 18];
const STATES: &[u8] = &[0xFF, 0xFF, 19];
const PREFIX_BYTES: usize = ENTRIES.len() + 4;

/// An index in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// Tells its rows from those of the partition's other indexes.
    pub(crate) number: u32,
    pub map: MapId,
    pub columns: Vec<Column>,
    /// A version of the metadata that has it. A leader whose copy is older does not drop it.
    pub(crate) version: u64,
    pub phase: Phase,
}

/// How complete an index is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It has the entries up to the one with this slot and key, and every entry that was written since it began.
    Building {
        after: Option<(Slot, Bytes)>,
        entries: u64,
    },
    Ready,
    /// Its rows are being deleted, and writes no longer change them.
    Dropping,
}

pub(crate) fn damaged() -> Error {
    Error::new(Code::CorruptRow, "an index does not agree with its table").remedy("DROP the index and create it again")
}

/// Whether a row is an index's state or one of its entries.
pub(crate) fn is_row(row: &[u8]) -> bool {
    row.starts_with(ENTRIES) || row.starts_with(STATES)
}

pub(crate) fn state_row(map: MapId, fingerprint: u64) -> Bytes {
    [STATES, &map.0.to_be_bytes(), &fingerprint.to_be_bytes()].concat().into()
}

/// The index's key in one of its rows, and the slot and key of the entry.
pub(crate) fn split(row: &Bytes) -> Option<(Bytes, Slot, Bytes)> {
    let (length, rest) = row.get(PREFIX_BYTES..)?.split_last()?;
    let (key, entry) = rest.split_at_checked((*length).into())?;
    let (slot, entry) = entry.split_first_chunk()?;
    Some((row.slice_ref(key), Slot(u16::from_be_bytes(*slot)), row.slice_ref(entry)))
}

impl Index {
    /// A partition's indexes.
    pub fn all(rows: &ReplicaState) -> Result<Vec<Self>> {
        rows.scan(STATES, None, usize::MAX)?.iter().map(|(_, value)| Self::decode(value)).collect()
    }

    /// The map of each index that a partition is building.
    pub fn building(rows: &ReplicaState) -> Vec<MapId> {
        let all = Self::all(rows).unwrap_or_default().into_iter();
        all.filter(|index| matches!(index.phase, Phase::Building { .. })).map(|index| index.map).collect()
    }

    pub(crate) fn state_row(&self) -> Bytes {
        state_row(self.map, keystead_index::fingerprint(&self.columns))
    }

    pub(crate) fn encode(&self) -> Bytes {
        [vec![VERSION], rmp_serde::to_vec(self).unwrap_or_default()].concat().into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        bytes.strip_prefix(&[VERSION]).and_then(|rest| msgpack::from_slice(rest).ok()).ok_or_else(damaged)
    }

    /// What the rows with this key, or with one that starts so, start with.
    pub(crate) fn prefix(&self, key: &[u8]) -> Vec<u8> {
        [ENTRIES, &self.number.to_be_bytes(), key].concat()
    }

    pub(crate) fn key_of(&self, key: &[u8], value: &Value) -> Vec<u8> {
        match value.codec {
            ValueCodec::Json => keystead_index::key_of(&self.columns, key, &value.data),
            _ => IRREGULAR.to_vec(),
        }
    }

    /// Its row for an entry's row and stored value.
    pub(crate) fn row_for(&self, row: &[u8], stored: &Bytes) -> Result<Bytes> {
        let (slot, entry) = rows::slot_of_row(row).zip(rows::map_key(row)).ok_or_else(damaged)?;
        let key = self.key_of(&entry, &StoredValue::decode(stored)?.value);
        Ok([ENTRIES, &self.number.to_be_bytes(), &key, &slot.0.to_be_bytes(), &entry, &[key.len() as u8]]
            .concat()
            .into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keystead_index::Kind;

    #[test]
    fn the_rows_keep_their_bytes() {
        let columns = vec![Column { name: "t".to_owned(), kind: Kind::Text, in_key: None }];
        let phase = Phase::Building { after: Some((Slot(2), "k".into())), entries: 1 };
        let index = Index { number: 5, map: MapId(7), columns, version: 9, phase };
        assert_eq!(state_row(MapId(7), 258), &b"\xff\xff\x13\0\0\0\x07\0\0\0\0\0\0\x01\x02"[..]);
        assert_eq!(
            index.encode(),
            &b"\x01\x95\x05\x07\x91\x92\xa1t\xa4text\x09\x81\xa8Building\x92\x92\x02\xc4\x01k\x01"[..]
        );
        assert_eq!(Index::decode(&index.encode()), Ok(index.clone()));

        let value = Value { codec: ValueCodec::Json, ..Value::utf8(r#"{"t":"a"}"#) };
        let stored = StoredValue { revision: 1, value, expires_ms: 0 }.encode();
        let row = index.row_for(&rows::map_row(Slot(2), MapId(7), b"k"), &stored).unwrap();
        assert_eq!(row, &b"\0\0\x12\0\0\0\x05\x01a\0\0\0\x02k\x04"[..]);
        assert_eq!(split(&row), Some(("\x01a\0\0".into(), Slot(2), "k".into())));
    }
}
