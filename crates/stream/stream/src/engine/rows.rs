//! The rows in which a partition stores a pipeline. The layout is persisted and never changes.
//!
//! A row key is: slot (2, big-endian) | table (1) | id (4, big-endian) | key length (varint) | key | sub-key. The ids
//! are issued by the grid at the launch: one for each node, state and edge.

use super::record::Scope;
use super::varint;
use smallvec::SmallVec;
use std::cmp::Ordering;

/// A row key; short ones need no allocation.
pub type RowKey = SmallVec<u8, INLINE>;

/// The kinds of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
#[non_exhaustive]
pub enum Table {
    /// Keyed and operator state.
    State = 6,
    /// Timers; the sub-key is domain, time and tag, and the value is empty.
    Timer = 7,
    /// Output that its receivers have not acknowledged.
    Outbox = 8,
    /// The runtime's own progress: positions, watermarks, counts.
    Progress = 10,
}

const HEAD: usize = 7;
const INLINE: usize = 24;

/// What all rows of an id in one slot start with.
#[inline]
pub fn prefix(slot: u16, table: Table, id: u32) -> [u8; HEAD] {
    let ([a, b], [c, d, e, f]) = (slot.to_be_bytes(), id.to_be_bytes());
    [a, b, table as u8, c, d, e, f]
}

/// A row key. With an empty sub-key it is the prefix of all rows of the scope.
#[inline]
pub fn key(table: Table, id: u32, scope: Scope<'_>, sub: &[u8]) -> RowKey {
    let (key_end, end) = (HEAD + 1 + scope.key.len(), HEAD + 1 + scope.key.len() + sub.len());
    // Every access to state builds a row key, and most are short.
    if end <= INLINE {
        let mut row = [0; INLINE];
        row[..HEAD].copy_from_slice(&prefix(scope.slot, table, id));
        row[HEAD] = scope.key.len() as u8;
        row[HEAD + 1..key_end].copy_from_slice(scope.key);
        row[key_end..end].copy_from_slice(sub);
        return RowKey::inline_with_length(row, end);
    }
    let mut row = RowKey::with_capacity(end + 1);
    row.extend_from_slice_copy(&prefix(scope.slot, table, id));
    let mut length = scope.key.len();
    while length >= 0x80 {
        row.push(length as u8 | 0x80);
        length >>= 7;
    }
    row.push(length as u8);
    row.extend_from_slice_copy(scope.key);
    row.extend_from_slice_copy(sub);
    row
}

/// The scope and sub-key of a row; `None` if it is not a pipeline's row.
#[inline]
pub fn split(row: &[u8]) -> Option<(Scope<'_>, &[u8])> {
    let (head, mut rest) = row.split_first_chunk::<HEAD>()?;
    let key = varint::take_bytes(&mut rest)?;
    Some((Scope { slot: u16::from_be_bytes([head[0], head[1]]), key }, rest))
}

/// The domain and time of a timer's row; `None` for any other row.
#[inline]
pub(super) fn timer_of(row: &[u8]) -> Option<(u8, i64)> {
    row.get(2).filter(|table| **table == Table::Timer as u8)?;
    let (domain, rest) = split(row)?.1.split_first()?;
    Some((*domain, i64::from_be_bytes(*rest.first_chunk()?)))
}

/// A key that sorts timers by id, domain, time and row. It ends with the row, after [`TIMER_ORDER_HEAD`] bytes.
pub(super) fn timer_position(id: u32, domain: u8, time: i64, row: &[u8]) -> Vec<u8> {
    [&id.to_be_bytes()[..], &[domain], &(time.cast_unsigned() ^ (1 << 63)).to_be_bytes(), row].concat()
}

/// The length of what precedes the row in a key of [`timer_order`]. The first five bytes are the id and the domain.
#[doc(hidden)]
pub const TIMER_ORDER_HEAD: usize = 13;

/// The key of a timer's row in an index by time; `None` for any other row. It is persisted.
#[doc(hidden)]
#[inline]
pub fn timer_order(row: &[u8]) -> Option<Vec<u8>> {
    let (domain, time) = timer_of(row)?;
    Some(timer_position(id_of(row)?, domain, time, row))
}

/// The order of bytes, eight at a time. For short keys, a call of `memcmp` costs more than the comparison.
#[doc(hidden)]
#[inline]
pub fn compare(a: &[u8], b: &[u8]) -> Ordering {
    let Some(last) = a.len().min(b.len()).checked_sub(8) else { return a.iter().cmp(b) };
    let mut at = 0;
    loop {
        let [x, y] = [a, b].map(|key| key[at..].first_chunk().map_or(0, |word| u64::from_be_bytes(*word)));
        if x != y || at == last {
            return x.cmp(&y).then(a.len().cmp(&b.len()));
        }
        at = last.min(at + 8);
    }
}

/// A key for trees, in the order of [`compare`].
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ordered(pub RowKey);

impl Ord for Ordered {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        compare(&self.0, &other.0)
    }
}

impl PartialOrd for Ordered {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The id of a pipeline's row; `None` for any other row.
#[inline]
pub fn id_of(row: &[u8]) -> Option<u32> {
    let [_, _, 6 | 7 | 8 | 10, id @ ..] = *row.first_chunk::<HEAD>()? else { return None };
    Some(u32::from_be_bytes(id))
}

/// The puts and deletes of one step, encoded as the writes of a partition's log entry: row length (4, little-endian)
/// | row | 0 for a delete, or 1 | value length (4, little-endian) | value.
#[derive(Clone, Debug, Default)]
pub struct Writes {
    bytes: Vec<u8>,
    count: u32,
}

impl Writes {
    /// Puts a row.
    #[inline]
    pub fn put(&mut self, row: &[u8], value: &[u8]) {
        self.bytes.reserve(9 + row.len() + value.len());
        self.begin(row, 1);
        self.bytes.extend_from_slice(&(value.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(value);
    }

    /// Deletes a row.
    #[inline]
    pub fn delete(&mut self, row: &[u8]) {
        self.begin(row, 0);
    }

    #[inline]
    fn begin(&mut self, row: &[u8], change: u8) {
        self.bytes.extend_from_slice(&(row.len() as u32).to_le_bytes());
        self.bytes.extend_from_slice(row);
        self.bytes.push(change);
        self.count += 1;
    }

    /// Appends other writes.
    pub fn append(&mut self, other: Writes) {
        if self.count == 0 {
            *self = other;
        } else {
            self.bytes.extend_from_slice(&other.bytes);
            self.count += other.count;
        }
    }

    /// Moves the rows of one slot number to another.
    #[doc(hidden)]
    pub fn change_slot(&mut self, from: u16, to: u16) {
        let length =
            |bytes: &[u8], at: usize| 4 + bytes[at..].first_chunk().map_or(0, |it| u32::from_le_bytes(*it) as usize);
        let mut at = 0;
        while at < self.bytes.len() {
            let change = at + length(&self.bytes, at);
            if self.bytes[at + 4..change].starts_with(&from.to_be_bytes()) {
                self.bytes[at + 4..at + 6].copy_from_slice(&to.to_be_bytes());
            }
            at = change + 1 + if self.bytes[change] == 1 { length(&self.bytes, change + 1) } else { 0 };
        }
    }

    /// The number of writes.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The encoded writes.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The writes as (row, value); a delete has no value.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        fn take<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
            let length = u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?);
            rest.split_off(..length as usize)
        }
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || {
            let row = take(&mut rest)?;
            Some((row, if *rest.split_off_first()? == 1 { take(&mut rest) } else { None }))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_golden_bytes() {
        let scope = Scope { slot: 258, key: b"ab" };
        let row = key(Table::State, 3, scope, b"s");
        assert_eq!(&row[..], b"\x01\x02\x06\0\0\0\x03\x02abs");
        assert_eq!((split(&row), id_of(&row)), (Some((scope, &b"s"[..])), Some(3)));
        assert_eq!(id_of(b"\x01\x02\x01\0\0\0\x03a\0\0"), None, "a map's row");
        let long = Scope { slot: 1, key: &[7; 300] };
        assert_eq!(split(&key(Table::Timer, 3, long, b"")), Some((long, &b""[..])));
    }
}
