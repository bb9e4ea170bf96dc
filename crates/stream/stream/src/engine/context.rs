//! What an operator can reach during a step: committed rows, timers, time, maps and its output.

use super::graph::MapCodec;
use super::output::Output;
use super::record::Scope;
use super::rows::{self, RowKey, Table, Writes};
use super::timers::{TimeDomain, Timers};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use bytes::Bytes;
use std::ops::RangeInclusive;

/// The largest value of one state row.
const MAX_VALUE_BYTES: usize = 1 << 20;

/// A state of a stage: its index in the node's list of states.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateId(pub u32);

/// A row key and its value.
pub type StoredRow = (Bytes, Bytes);

/// The value of a map's entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MapValue {
    /// How to read `data`.
    pub codec: MapCodec,
    /// The encoded value.
    pub data: Bytes,
}

/// The committed rows of one partition, and the maps that can be read beside it.
pub trait Host: Send + Sync {
    /// A row's value.
    fn get(&self, row: &[u8]) -> Result<Option<Bytes>>;

    /// At most `limit` rows that start with `prefix`, in order, from the row key `from` (inclusive) on.
    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<StoredRow>>;

    /// At most `limit` rows of one table and id over all slots, in order, after the row key `after`.
    fn scan_slots(&self, table: Table, id: u32, after: Option<&[u8]>, limit: usize) -> Result<Vec<StoredRow>>;

    /// A committed entry of a replicated map, or of a map whose key is in this partition.
    fn lookup(&self, map: &str, key: &[u8]) -> Result<Option<MapValue>>;

    /// Its timers by time, if a stage should not hold them all. Once it has that index, it keeps it.
    #[doc(hidden)]
    fn timer_index(&self) -> Option<&dyn TimerIndex> {
        None
    }
}

/// The committed timers of keys, by [`rows::timer_order`]. It may have those of other shards too.
#[doc(hidden)]
pub trait TimerIndex {
    /// About how many timers of a domain a stage should hold.
    fn window(&self) -> usize;

    /// The slots of this shard.
    fn slots(&self) -> RangeInclusive<u16>;

    /// At most `limit` rows from a position (inclusive) on that have its id and domain.
    fn timers_from(&self, position: &[u8], limit: usize) -> Result<Vec<Bytes>>;
}

/// What an operator can reach during a step.
///
/// Reads see the rows as they were committed before the step. `Cache` and `OrderedState` add the step's own changes.
pub struct Context<'a> {
    pub(super) host: &'a dyn Host,
    pub(super) writes: &'a mut Writes,
    pub(super) out: &'a mut Output,
    pub(super) timers: &'a mut Timers,
    /// The node's id; those of its states follow it.
    pub(super) id: u32,
    pub(super) watermark: Timestamp,
    pub(super) now: Timestamp,
    pub(super) late: &'a mut u64,
    pub(super) again: bool,
    /// Whether the operator has been dropped after a step.
    pub(super) was_dropped: bool,
}

impl Context<'_> {
    /// This context with a shorter lifetime. [`Context::continue_in_next_step`] has no effect on it.
    #[inline]
    pub(crate) fn reborrow(&mut self) -> Context<'_> {
        let Context { host, id, watermark, now, was_dropped, .. } = *self;
        let (writes, out, timers, late) = (&mut *self.writes, &mut *self.out, &mut *self.timers, &mut *self.late);
        Context { host, writes, out, timers, id, watermark, now, late, again: false, was_dropped }
    }

    /// The input watermark: no event with an earlier time is expected. [`Timestamp::MAX`] at the end of the input.
    #[inline]
    pub fn watermark(&self) -> Timestamp {
        self.watermark
    }

    /// The processing time. It is constant during a step and never goes back, even after a failover.
    #[inline]
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// The stage's output and metrics.
    #[inline]
    pub fn output(&mut self) -> &mut Output {
        self.out
    }

    /// Counts an event that arrived too late for its window.
    pub fn count_late(&mut self) {
        *self.late += 1;
    }

    /// Ends the step and presents the current record again in the next. An operator whose output for one record may
    /// be very large uses this to continue from a position that it keeps in its state.
    pub fn continue_in_next_step(&mut self) {
        self.again = true;
    }

    /// Sets a timer, unless the same one is set. An event-time timer fires when the watermark reaches `time`. After
    /// the end of the input, new processing-time timers are ignored.
    pub fn set_timer(&mut self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) {
        if domain == TimeDomain::Event || self.watermark < Timestamp::MAX {
            self.timers.set(domain, scope, time, tag);
        }
    }

    /// Deletes a timer, if it is set.
    pub fn delete_timer(&mut self, domain: TimeDomain, scope: Scope<'_>, time: Timestamp, tag: &[u8]) {
        self.timers.delete(domain, scope, time, tag);
    }

    /// A committed entry of a replicated map, or of a map whose key is in this partition.
    pub fn lookup(&self, map: &str, key: &[u8]) -> Result<Option<MapValue>> {
        self.host.lookup(map, key)
    }

    /// The row key of a state's value.
    #[inline]
    pub fn row(&self, state: StateId, scope: Scope<'_>, sub: &[u8]) -> RowKey {
        rows::key(Table::State, self.id + 1 + state.0, scope, sub)
    }

    /// The committed value of a row of [`Context::row`].
    #[inline]
    pub fn stored(&self, row: &[u8]) -> Result<Option<Bytes>> {
        self.host.get(row)
    }

    /// At most `limit` committed rows that start with `prefix`, in order, from the row key `from` (inclusive) on.
    pub fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<StoredRow>> {
        self.host.scan(prefix, from, limit)
    }

    /// At most `limit` committed rows of a state over all keys of the partition, after the row key `after`.
    /// [`rows::split`] gives their scopes.
    pub fn scan_state(&self, state: StateId, after: Option<&[u8]>, limit: usize) -> Result<Vec<StoredRow>> {
        self.host.scan_slots(Table::State, self.id + 1 + state.0, after, limit)
    }

    /// Whether a state certainly has no committed row. That may take a read for each slot, so it is not tried again
    /// after every undo.
    #[doc(hidden)]
    pub fn is_known_empty(&self, state: StateId) -> Result<bool> {
        Ok(!self.was_dropped && self.scan_state(state, None, 1)?.is_empty())
    }

    /// Writes or deletes a row of [`Context::row`] when the step commits. The last write of a row counts.
    #[inline]
    pub fn store(&mut self, row: &[u8], value: Option<&[u8]>) -> Result<()> {
        match value {
            Some(value) if value.len() > MAX_VALUE_BYTES || row.len() > u16::MAX.into() => {
                return Err(too_large(row.len(), value.len()));
            }
            Some(value) => self.writes.put(row, value),
            None => self.writes.delete(row),
        }
        Ok(())
    }
}

#[cold]
fn too_large(row: usize, value: usize) -> Error {
    let cause =
        format!("a state entry has a key of {row} and a value of {value} bytes; the limits are 64 KiB and 1 MiB");
    Error::new(ErrorKind::TooLarge, cause).with_remedy("use list or map state, which stores each element separately")
}
