//! Rows in the order of their time, and the bound on the work of one timer.

use super::queue::Queue;
use super::{Key, Place, Sorted, take_count};
use crate::operators::Change;
use keystead_stream::engine::{Context, Scope, TimeDomain, varint};
use keystead_stream::{Result, Timestamp};

/// What one [`Piece`] may write and emit, and what it counts for a row beyond its bytes.
const PIECE_BYTES: usize = 32 << 10;
const ROW_OVERHEAD: usize = 64;
/// More committed rows than this are read page by page.
const READ_AT_ONCE: u64 = 64;

/// The start of a key that sorts by a time.
#[inline]
pub(crate) fn time_key(time: i64) -> Key {
    Key::from(&(time ^ i64::MIN).to_be_bytes()[..])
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
    number.to_be_bytes()[zeros..].iter().for_each(|byte| out.push(*byte));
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
    prefix: Key,
    rows: Rows,
    len: u64,
    arrivals: u64,
}

enum Rows {
    Unread,
    Queue(Queue),
    Sorted(Box<Sorted<Key>>),
}

impl Buffer {
    /// Takes its part from the front of the key's header.
    pub fn open(place: &Place, tag: u8, header: &mut Option<&[u8]>) -> Result<Self> {
        let (len, arrivals) = match header {
            Some(header) => (take_count(header)?, take_count(header)?),
            None => (0, 0),
        };
        let rows = if len == 0 { Rows::Queue(Queue::default()) } else { Rows::Unread };
        Ok(Buffer { prefix: place.prefix(&[tag]), rows, len, arrivals })
    }

    pub fn save(&mut self, cx: &mut Context<'_>, header: &mut Vec<u8>) -> Result<()> {
        varint::put(header, self.len);
        varint::put(header, self.arrivals);
        match &mut self.rows {
            Rows::Unread => {}
            Rows::Queue(queue) => queue.flush(cx, &self.prefix, header)?,
            Rows::Sorted(sorted) => sorted.flush(cx)?,
        }
        if self.len == 0 {
            self.rows = Rows::Queue(Queue::default());
        }
        Ok(())
    }

    #[inline]
    fn queue(&mut self, cx: &Context<'_>) -> Result<Option<&mut Queue>> {
        if matches!(self.rows, Rows::Unread) && self.len <= READ_AT_ONCE {
            self.read(cx)?;
        }
        Ok(if let Rows::Queue(queue) = &mut self.rows { Some(queue) } else { None })
    }

    fn read(&mut self, cx: &Context<'_>) -> Result<()> {
        let (stored, mut queue) = (cx.scan(&self.prefix, &self.prefix, self.len as usize)?, Queue::default());
        if stored.iter().all(|(row, value)| queue.insert(&row[self.prefix.len()..], value, true).is_some()) {
            self.rows = Rows::Queue(queue);
        }
        Ok(())
    }

    /// The general form, which it keeps until it is empty.
    fn sorted(&mut self, cx: &Context<'_>) -> Result<&mut Sorted<Key>> {
        match &self.rows {
            Rows::Unread => self.rows = Rows::Sorted(Box::new(Sorted::new(self.prefix.clone(), false))),
            Rows::Queue(queue) => self.rows = Rows::Sorted(Box::new(queue.to_sorted(cx, &self.prefix)?)),
            Rows::Sorted(_) => {}
        }
        if let Rows::Sorted(sorted) = &mut self.rows { Ok(sorted) } else { Err(super::damaged()) }
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn bytes(&self) -> usize {
        match &self.rows {
            Rows::Unread => 0,
            Rows::Queue(queue) => queue.bytes(),
            Rows::Sorted(sorted) => size_of_val(&**sorted) + sorted.bytes(),
        }
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn push(&mut self, cx: &Context<'_>, time: i64, order: &[u8], row: &[u8]) -> Result<()> {
        let mut key = time_key(time);
        if !order.is_empty() {
            key.extend_from_slice_copy(order);
        }
        put_counter(&mut key, self.arrivals);
        if self.queue(cx)?.and_then(|queue| queue.insert(&key, row, false)).is_none() {
            self.sorted(cx)?.insert(&key, Key::from(row));
        }
        (self.len, self.arrivals) = (self.len + 1, self.arrivals + 1);
        Ok(())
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
        self.push(cx, change.time.0, order, change.encoded)
    }

    /// Sets the timer of [`Buffer::hold`] again after it has fired.
    pub fn wait(&mut self, cx: &mut Context<'_>, scope: Scope<'_>) -> Result<()> {
        if let Some(earliest) = self.first_time(cx)? {
            cx.set_timer(TimeDomain::Event, scope, Timestamp(earliest), &[]);
        }
        Ok(())
    }

    pub fn first_time(&mut self, cx: &Context<'_>) -> Result<Option<i64>> {
        Ok(match self.queue(cx)? {
            Some(queue) => queue.first().map(|row| time_of(row.key)),
            None => self.sorted(cx)?.first(cx)?.map(|(key, _)| time_of(key)),
        })
    }

    /// Passes the key and the first row whose key is not before `from`.
    pub(crate) fn seek<T>(
        &mut self,
        cx: &Context<'_>,
        from: &[u8],
        read: impl FnOnce(&[u8], &[u8]) -> T,
    ) -> Result<Option<T>> {
        Ok(match self.queue(cx)?.and_then(|queue| queue.seek(from)) {
            Some(found) => found.map(|row| read(row.key, row.value)),
            None => self.sorted(cx)?.seek(cx, from)?.map(|(key, row)| read(key, row)),
        })
    }

    /// Removes the earliest row.
    pub fn pop(&mut self, cx: &Context<'_>) -> Result<Key> {
        let row = match self.queue(cx)? {
            Some(queue) => queue.pop(),
            None => self.sorted(cx)?.pop_first(cx)?.map(|(_, row)| row),
        };
        self.len = self.len.saturating_sub(1);
        row.ok_or_else(super::damaged)
    }
}
