//! A partition task's view of the grid: all slots of its partition.
//!
//! Like any task, it runs in the partition's turn, blocks the partition's other commands and has the same deadline, so
//! it is meant for short work. To read a large partition, use a scatter or a background task, which run outside the
//! turn.

use super::TaskContext;
use super::context::Entries;
use super::replicated::Replicated;
use crate::EntryPosition;
use keystead_base::error::Result;
use keystead_base::types::{Schema, Slot, Value};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Where the next page of a partition begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    #[doc(hidden)]
    pub after: Option<EntryPosition>,
    #[doc(hidden)]
    pub ended: bool,
}

impl Cursor {
    /// Whether there are no more entries.
    pub fn ended(&self) -> bool {
        self.ended
    }

    pub(super) fn advance(&mut self, next: Option<EntryPosition>) {
        self.ended = next.is_none();
        self.after = next;
    }
}

/// The entries of a task's partition. The task may read and write every key whose slot lies in the partition. All its
/// writes commit in one log entry, together with its result.
pub struct PartitionContext<'c, 'a> {
    inner: &'c mut TaskContext<'a>,
}

impl<'c, 'a> PartitionContext<'c, 'a> {
    pub(super) fn new(inner: &'c mut TaskContext<'a>) -> Self {
        PartitionContext { inner }
    }

    /// The partition's first and last slot.
    pub fn slots(&self) -> (Slot, Slot) {
        self.inner.slots()
    }

    /// The partition's time at this call, Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.inner.now_ms()
    }

    /// This peer's replica of a replicated map.
    pub fn replicated(&self, map: &str) -> Replicated<'a> {
        self.inner.replicated(map)
    }

    /// The next entries of a map, at most `limit` and about 256 KiB; by slot, and by key within a
    /// slot. Begin with a default cursor; it says when there are no more.
    ///
    /// # Errors
    /// `NoSuchMap`, `CorruptRow`.
    pub fn page(&mut self, map: &str, cursor: &mut Cursor, limit: usize) -> Result<Entries> {
        if cursor.ended {
            return Ok(Entries::new());
        }
        let (entries, next) = self.inner.page(map, cursor.after.as_ref(), limit)?;
        cursor.advance(next);
        Ok(entries)
    }

    /// As [`TaskContext::get_value`].
    ///
    /// # Errors
    /// `TaskOutsideSlot`, `NoSuchMap`, `CorruptRow`.
    pub fn get_value(&mut self, map: &str, key: &[u8]) -> Result<Option<Value>> {
        self.inner.get_value(map, key)
    }

    /// As [`TaskContext::get`].
    ///
    /// # Errors
    /// As [`TaskContext::get`].
    pub fn get<T: DeserializeOwned>(&mut self, map: &str, key: &[u8]) -> Result<Option<T>> {
        self.inner.get(map, key)
    }

    /// As [`TaskContext::put_value`].
    ///
    /// # Errors
    /// As [`TaskContext::put_value`].
    pub fn put_value(&mut self, map: &str, key: &[u8], value: Value) -> Result<()> {
        self.inner.put_value(map, key, value)
    }

    /// As [`TaskContext::put`].
    ///
    /// # Errors
    /// As [`TaskContext::put`].
    pub fn put<T: Serialize + ?Sized>(&mut self, map: &str, key: &[u8], value: &T) -> Result<()> {
        self.inner.put(map, key, value)
    }

    /// As [`TaskContext::update_as`].
    ///
    /// # Errors
    /// As [`TaskContext::update_as`].
    pub fn update_as<T: Serialize + DeserializeOwned>(
        &mut self,
        schema: Schema,
        map: &str,
        key: &[u8],
        change: impl FnOnce(Option<T>) -> Option<T>,
    ) -> Result<Option<T>> {
        self.inner.update_as(schema, map, key, change)
    }

    /// As [`TaskContext::delete`].
    ///
    /// # Errors
    /// As [`TaskContext::delete`].
    pub fn delete(&mut self, map: &str, key: &[u8]) -> Result<()> {
        self.inner.delete(map, key)
    }
}
