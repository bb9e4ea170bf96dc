//! How operators store their state: a header row per key, ordered rows below it, and a time to live.
//!
//! The layout is persisted. A key's header is a row of the first state. Its other rows are in the second state, under
//! the header's sub-key, the key's generation and a tag.

mod buffer;
mod expiry;
mod keyed;
mod map;
mod queue;
mod seen;
mod sorted;

pub use buffer::{Buffer, Piece};
pub(crate) use buffer::{put_counter, time_key, time_of};
pub(crate) use expiry::Expiry;
pub use keyed::{KeyState, Keyed, Place};
pub(crate) use keyed::{live_header, purge};
pub(crate) use seen::Seen;
pub use sorted::Key;
pub(crate) use sorted::{Sorted, Stored};

use keystead_stream::engine::{StateId, varint};
use keystead_stream::{Error, ErrorKind, Result};

const HEADERS: StateId = StateId(0);
const ROWS: StateId = StateId(1);

#[cold]
pub fn damaged() -> Error {
    Error::new(ErrorKind::Fatal, "the state of a SQL operator is damaged")
}

#[inline]
pub fn take_count(bytes: &mut &[u8]) -> Result<u64> {
    varint::take(bytes).ok_or_else(damaged)
}

#[inline]
pub fn take_signed(bytes: &mut &[u8]) -> Result<i64> {
    varint::take_signed(bytes).ok_or_else(damaged)
}

#[inline]
pub(crate) fn take_key(bytes: &mut &[u8]) -> Result<Key> {
    varint::take_bytes(bytes).map(Key::from).ok_or_else(damaged)
}

/// A hash table uses both the lowest and the highest bits of a hash.
#[inline]
pub(crate) fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
