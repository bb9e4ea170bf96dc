//! Rows in the order of their time, and the bound on the work of one timer.

use super::{Key, Place, Sorted, take_count};
use crate::operators::Change;
use keystead_stream::engine::{Context, Scope, TimeDomain, varint};
use keystead_stream::{Result, Timestamp};

/// What one [`Piece`] may write and emit, and what it counts for a row beyond its bytes.
const PIECE_BYTES: usize = 32 << 10;
const ROW_OVERHEAD: usize = 64;

/// The start of a key that sorts by a time.
#[inline]
pub(crate) fn time_key(time: i64) -> Key {
    Key::from_slice(&(time ^ i64::MIN).to_be_bytes())
}

/// The time of a key that starts with [`time_key`].
#[inline]
pub(crate) fn time_of(key: &[u8]) -> i64 {
    key.first_chunk().map_or(i64::MIN, |bytes| i64::from_be_bytes(*bytes) ^ i64::MIN)
}

/// Appends a number so that it sorts and small ones are short: its length, then its significant bytes.
#[inline]
pub(crate) fn put_counter(out: &mut Key, number: u64) {
    let zeros = number.leading_zeros() as usize / 8;
    out.push(8 - zeros as u8);
    out.extend_from_slice(&number.to_be_bytes()[zeros..]);
}

/// Bounds the rows that one timer handles, as a step's writes are bounded. The timer is set again for the rest.
#[derive(Default)]
pub struct Piece {
    bytes: usize,
}

impl Piece {
    pub fn count(&mut self, row: &[u8]) {
        self.bytes += row.len() + ROW_OVERHEAD;
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= PIECE_BYTES
    }
}

/// Encoded rows under the key: time | order among rows of that time | number of the arrival.
pub struct Buffer {
    pub(crate) rows: Sorted<Key>,
    len: u64,
    arrivals: u64,
}

impl Buffer {
    /// Takes its part from the front of the key's header.
    pub fn open(place: &Place, tag: u8, header: &mut Option<&[u8]>) -> Result<Self> {
        let (len, arrivals) = match header {
            Some(header) => (take_count(header)?, take_count(header)?),
            None => (0, 0),
        };
        Ok(Buffer { rows: Sorted::new(place.prefix(&[tag]), len == 0), len, arrivals })
    }

    pub fn save(&mut self, cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<()> {
        varint::put(header, self.len);
        varint::put(header, self.arrivals);
        self.rows.flush(cx)
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn bytes(&self) -> usize {
        self.rows.bytes()
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn push(&mut self, time: i64, order: &[u8], row: &[u8]) {
        let mut key = time_key(time);
        key.extend_from_slice(order);
        put_counter(&mut key, self.arrivals);
        self.rows.insert(&key, Key::from_slice(row));
        (self.len, self.arrivals) = (self.len + 1, self.arrivals + 1);
    }

    /// Adds a row that waits for the watermark. The key has one timer without a tag, at its earliest row.
    pub fn hold(&mut self, cx: &mut Context<'_>, change: &Change<'_>, order: &[u8]) -> Result<()> {
        let earliest = self.first_time(cx)?;
        if earliest.is_none_or(|earliest| change.time.0 < earliest) {
            if let Some(earliest) = earliest {
                cx.delete_timer(TimeDomain::Event, change.scope, Timestamp(earliest), &[]);
            }
            cx.set_timer(TimeDomain::Event, change.scope, change.time, &[]);
        }
        self.push(change.time.0, order, change.encoded);
        Ok(())
    }

    /// Sets the timer of [`Buffer::hold`] again after it has fired.
    pub fn wait(&mut self, cx: &mut Context<'_>, scope: Scope<'_>) -> Result<()> {
        if let Some(earliest) = self.first_time(cx)? {
            cx.set_timer(TimeDomain::Event, scope, Timestamp(earliest), &[]);
        }
        Ok(())
    }

    pub fn first_time(&mut self, cx: &Context<'_>) -> Result<Option<i64>> {
        Ok(self.rows.first(cx)?.map(|(key, _)| time_of(key)))
    }

    /// Removes the earliest row.
    pub fn pop(&mut self, cx: &Context<'_>) -> Result<Key> {
        let (_, row) = self.rows.pop_first(cx)?.ok_or_else(super::damaged)?;
        self.len = self.len.saturating_sub(1);
        Ok(row)
    }
}
