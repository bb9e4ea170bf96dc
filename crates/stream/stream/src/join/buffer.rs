//! The rows that a join keeps: a multiset per key, in which one row is found without reading the others.
//!
//! The format is persisted. A sub-key is a prefix that the join chooses, then the row's XXH3 hash (8 bytes,
//! big-endian), and then the row itself if another row has that hash. A value is the varints `written` (signed),
//! `count` and `matches`, then the row.

use crate::engine::rows::RowKey;
use crate::engine::{Context, OrderedState, Scope, StateId, varint};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// An input of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Side {
    /// The first.
    Left = 0,
    /// The second.
    Right = 1,
}

impl Side {
    /// The side with this number; all but 0 are the right one.
    #[inline]
    pub fn of(number: usize) -> Side {
        if number == 0 { Side::Left } else { Side::Right }
    }

    /// The opposite side.
    #[must_use]
    #[inline]
    pub fn other(self) -> Side {
        if self == Side::Left { Side::Right } else { Side::Left }
    }

    /// Something of this side and something of the other, as (left, right).
    #[inline]
    pub fn order<T>(self, own: T, other: T) -> (T, T) {
        if self == Side::Left { (own, other) } else { (other, own) }
    }
}

/// A time as bytes that sort as times do.
#[inline]
pub fn time_bytes(time: i64) -> [u8; 8] {
    (time ^ i64::MIN).to_be_bytes()
}

/// The time of [`time_bytes`] that follows the first byte of a sub-key.
#[inline]
pub fn read_time(sub: &[u8]) -> Result<i64> {
    let bytes = sub.get(1..).and_then(<[u8]>::first_chunk).ok_or_else(damaged)?;
    Ok(i64::from_be_bytes(*bytes) ^ i64::MIN)
}

#[cold]
pub(super) fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "the stored state of a join cannot be decoded")
        .with_remedy("run the code that wrote it, or launch the pipeline again")
}

/// The equal rows of one key and prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// How many there are.
    pub count: u64,
    /// The number of their partners, as far as the join counts them.
    pub matches: u64,
    /// When the last of them arrived, for joins with a time to live; otherwise 0.
    pub written: Timestamp,
    /// The row.
    pub row: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Decodes the value of a state row.
    #[inline]
    pub fn read(mut value: &'a [u8]) -> Result<Self> {
        let head = (varint::take_signed(&mut value), varint::take(&mut value), varint::take(&mut value));
        let (Some(written), Some(count), Some(matches)) = head else { return Err(damaged()) };
        Ok(Entry { count, matches, written: Timestamp(written), row: value })
    }

    /// Appends the value of its state row.
    #[doc(hidden)]
    #[inline]
    pub fn write(&self, out: &mut Vec<u8>) {
        varint::put_signed(out, self.written.0);
        varint::put(out, self.count);
        varint::put(out, self.matches);
        out.extend_from_slice(self.row);
    }

    /// The entry of a row, from what [`Buffer::find`] gave. Without a value its count is 0.
    #[inline]
    pub fn of(row: &'a [u8], value: Option<&'a [u8]>) -> Result<Self> {
        value.map_or(Ok(Entry { count: 0, matches: 0, written: Timestamp(0), row }), Entry::read)
    }
}

/// A state of [`Entry`]s.
pub struct Buffer {
    /// The state rows, for scans and deletes.
    pub rows: OrderedState,
}

impl Buffer {
    /// A handle without changes.
    pub fn new(state: StateId) -> Self {
        Buffer { rows: OrderedState::new(state) }
    }

    /// The sub-key at which a copy of a row is added, and the value there.
    pub fn find(
        &self,
        cx: &Context<'_>,
        scope: Scope<'_>,
        prefix: &[u8],
        row: &[u8],
    ) -> Result<(RowKey, Option<Bytes>)> {
        let mut sub = RowKey::from(prefix);
        sub.extend_from_slice_copy(&xxh3_64(row).to_be_bytes());
        let mut value = self.rows.get(cx, scope, &sub)?;
        if Entry::of(row, value.as_deref())?.row != row {
            sub.extend_from_slice_copy(row);
            value = self.rows.get(cx, scope, &sub)?;
        }
        Ok((sub, value))
    }

    /// The sub-key and value of a stored copy of a row.
    pub fn find_stored(
        &self,
        cx: &Context<'_>,
        scope: Scope<'_>,
        prefix: &[u8],
        row: &[u8],
    ) -> Result<Option<(RowKey, Bytes)>> {
        let (mut sub, mut value) = self.find(cx, scope, prefix, row)?;
        // The row that had the same hash may have gone.
        if value.is_none() && sub.len() == prefix.len() + 8 && row.len() < u16::MAX.into() {
            sub.extend_from_slice_copy(row);
            value = self.rows.get(cx, scope, &sub)?;
        }
        Ok(value.map(|value| (sub, value)))
    }

    /// Stores an entry, or deletes it if its count is 0.
    pub fn put(&mut self, cx: &Context<'_>, scope: Scope<'_>, sub: &[u8], entry: &Entry<'_>) {
        if entry.count == 0 {
            return self.rows.delete(cx, scope, sub);
        }
        // With the exact capacity in the usual case, `Bytes` takes the vector over without another allocation.
        let mut value = Vec::with_capacity(entry.row.len() + 3);
        entry.write(&mut value);
        self.rows.put(cx, scope, sub, value);
    }
}
