//! Records as they travel on an edge, and their encoding. The bytes are persisted in outbox rows.
//!
//! A record is: flags (1) | position | slot (2, big-endian) | time | watermark, if flagged | key | payload. Position,
//! time and watermark are varint differences from the record before; key and payload follow their varint length.

use super::varint;
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use crc::{CRC_16_XMODEM, Crc};

const KIND_MASK: u8 = 0b011;
const HAS_WATERMARK: u8 = 0b100;

/// The number of slots in a grid.
pub(super) const SLOTS: u16 = 16_384;

static CRC16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

/// What a record does to the table that its stream describes. Streams of plain events hold only inserts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// Adds a row.
    Insert = 0,
    /// Retracts a row; the next record is its [`Kind::UpdateAfter`], and both are processed in one step.
    UpdateBefore = 1,
    /// The new version of a row.
    UpdateAfter = 2,
    /// Removes a row.
    Delete = 3,
}

/// Whose state or timer is meant: one key's, or the operator's own in this partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scope<'a> {
    /// The key's slot.
    pub slot: u16,
    /// The key.
    pub key: &'a [u8],
}

impl<'a> Scope<'a> {
    /// Operator state: one per partition, always in memory.
    pub const OPERATOR: Scope<'static> = Scope { slot: 0xFFFF, key: &[] };

    /// The scope of a key. As with map keys, the text inside the first `{...}` decides the slot if there is any.
    #[inline]
    pub fn of(key: &'a [u8]) -> Self {
        let tag = key.iter().position(|byte| *byte == b'{').and_then(|open| {
            let inside = &key[open + 1..];
            inside.iter().position(|byte| *byte == b'}').filter(|length| *length > 0).map(|length| &inside[..length])
        });
        Scope { slot: CRC16.checksum(tag.unwrap_or(key)) % SLOTS, key }
    }
}

/// One record. Its payload is opaque to the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Insert, update or delete.
    pub kind: Kind,
    /// Rises from record to record of one sender; receivers deduplicate by it.
    pub position: u64,
    /// The key and its slot. The key is empty on edges that are not keyed.
    pub scope: Scope<'a>,
    /// The event time.
    pub time: Timestamp,
    /// The watermark of the record's split just before it; [`Timestamp::MIN`] if it does not come from a source.
    pub watermark: Timestamp,
    /// The event.
    pub payload: &'a [u8],
}

/// A position in a sequence of encoded records, for reading or appending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    offset: usize,
    position: u64,
    time: i64,
    watermark: i64,
}

impl Default for Cursor {
    fn default() -> Self {
        Cursor { offset: 0, position: 0, time: 0, watermark: i64::MIN }
    }
}

impl Cursor {
    /// The number of bytes read so far.
    pub fn offset(&self) -> usize {
        self.offset
    }

    /// Appends a record to `out`, which holds the records written through this cursor.
    #[inline]
    pub fn write(&mut self, out: &mut Vec<u8>, record: &Record<'_>) {
        let has_watermark = record.watermark.0 != self.watermark;
        out.reserve(40 + record.scope.key.len() + record.payload.len());
        out.push(record.kind as u8 | if has_watermark { HAS_WATERMARK } else { 0 });
        varint::put(out, record.position.wrapping_sub(self.position));
        out.extend_from_slice(&record.scope.slot.to_be_bytes());
        varint::put_signed(out, record.time.0.wrapping_sub(self.time));
        if has_watermark {
            varint::put_signed(out, record.watermark.0.wrapping_sub(self.watermark));
        }
        varint::put_bytes(out, record.scope.key);
        varint::put_bytes(out, record.payload);
        *self =
            Cursor { offset: out.len(), position: record.position, time: record.time.0, watermark: record.watermark.0 };
    }

    /// Reads the next record; `None` at the end.
    #[inline]
    pub fn read<'a>(&mut self, records: &'a [u8]) -> Result<Option<Record<'a>>> {
        let mut rest = records.get(self.offset..).unwrap_or_default();
        if rest.is_empty() {
            return Ok(None);
        }
        let record = self.decode(&mut rest).ok_or_else(|| Error::new(ErrorKind::Fatal, "a record is damaged"))?;
        let offset = records.len() - rest.len();
        *self = Cursor { offset, position: record.position, time: record.time.0, watermark: record.watermark.0 };
        Ok(Some(record))
    }

    #[inline]
    fn decode<'a>(&self, rest: &mut &'a [u8]) -> Option<Record<'a>> {
        let flags = *rest.split_off_first().filter(|flags| **flags <= KIND_MASK | HAS_WATERMARK)?;
        let kind = [Kind::Insert, Kind::UpdateBefore, Kind::UpdateAfter, Kind::Delete][usize::from(flags & KIND_MASK)];
        let position = self.position.wrapping_add(varint::take(rest)?);
        let slot = u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?);
        let time = Timestamp(self.time.wrapping_add(varint::take_signed(rest)?));
        let advance = if flags & HAS_WATERMARK == 0 { 0 } else { varint::take_signed(rest)? };
        let watermark = Timestamp(self.watermark.wrapping_add(advance));
        let scope = Scope { slot, key: varint::take_bytes(rest)? };
        Some(Record { kind, position, scope, time, watermark, payload: varint::take_bytes(rest)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_golden_bytes_and_every_cut_is_noticed() {
        let first = Record {
            kind: Kind::Insert,
            position: 5,
            scope: Scope::of(b"foo"),
            time: Timestamp(-1),
            watermark: Timestamp::MIN,
            payload: b"p",
        };
        let second = Record { kind: Kind::Delete, position: 7, watermark: Timestamp(i64::MIN + 2), ..first };
        let (mut cursor, mut bytes) = (Cursor::default(), Vec::new());
        cursor.write(&mut bytes, &first);
        let boundary = bytes.len();
        cursor.write(&mut bytes, &second);
        assert_eq!(bytes, b"\x00\x05\x2f\x96\x01\x03foo\x01p\x07\x02\x2f\x96\x00\x04\x03foo\x01p");

        let mut cursor = Cursor::default();
        assert_eq!([(); 3].map(|()| cursor.read(&bytes)), [Ok(Some(first)), Ok(Some(second)), Ok(None)]);
        for length in 1..boundary {
            assert!(Cursor::default().read(&bytes[..length]).is_err(), "cut at {length}");
        }
    }
}
