//! Reads many keys in one sorted pass, and keeps their values for a caller that is about to read and write them.
//!
//! The row cache cannot do that: it may be smaller than the batch. A batch answers for a key only until that is written.

use crate::lsm::read::Reader;
use crate::lsm::version::Files;
use bytes::Bytes;
use foldhash::fast::FixedState;
use keystead_base::error::Result;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// A key's entries in the batch's three tables.
const KEY_OVERHEAD: usize = 112;

/// Keys to be read, with no tree yet.
pub struct Batch {
    /// Sorted and distinct.
    keys: Vec<Bytes>,
    positions: HashMap<Bytes, usize, FixedState>,
    /// Set for a key that the memtables had when the read began, or that has been written since. The tree's lock orders
    /// these with its reads.
    is_outdated: Vec<AtomicBool>,
    /// For the first keys.
    values: OnceLock<Vec<Option<Bytes>>>,
}

impl Batch {
    /// The keys may come in any order, and repeat.
    pub fn new(mut keys: Vec<Bytes>) -> Self {
        keys.sort_unstable();
        keys.dedup();
        let (positions, is_outdated) =
            (keys.iter().cloned().zip(0..).collect(), keys.iter().map(|_| false.into()).collect());
        Batch { keys, positions, is_outdated, values: OnceLock::new() }
    }

    fn position(&self, key: &[u8]) -> Option<usize> {
        // The batches of a tree are mostly for different ranges.
        (self.keys.first()? <= key && self.keys.last()? >= key).then(|| self.positions.get(key).copied())?
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let (values, at) = (self.values.get()?, self.position(key)?);
        values.get(at).filter(|_| !self.is_outdated[at].load(Relaxed)).map(Option::as_deref)
    }

    pub(crate) fn note_write(&self, key: &[u8]) {
        self.position(key).inspect(|at| self.is_outdated[*at].store(true, Relaxed));
    }
}

/// Until it is dropped, [`crate::lsm::Tree::peek`] knows the keys that it has read.
pub struct ReadAhead {
    files: Arc<Files>,
    batch: Arc<Batch>,
    /// Released after the read, so that replaced runs are deleted.
    reader: Option<Reader>,
}

impl ReadAhead {
    pub(crate) fn begin(reader: Reader, batch: Batch, is_changed: impl Fn(&[u8]) -> bool) -> Self {
        batch.keys.iter().zip(&batch.is_outdated).for_each(|(key, flag)| flag.store(is_changed(key), Relaxed));
        let (files, batch) = (reader.files.clone(), Arc::new(batch));
        files.ahead.write().push(batch.clone());
        ReadAhead { files, batch, reader: Some(reader) }
    }

    /// Reads keys until they and their values take this much RAM, and returns how many it has read. Blocks.
    ///
    /// # Errors
    /// As [`Reader::get`].
    pub fn run(&mut self, most_bytes: usize) -> Result<usize> {
        let Some(mut reader) = self.reader.take() else { return Ok(0) };
        let (mut values, mut bytes, mut read) = (Vec::with_capacity(self.batch.keys.len()), 0, 0);
        for (key, is_outdated) in self.batch.keys.iter().zip(&self.batch.is_outdated) {
            if bytes >= most_bytes {
                break;
            }
            let is_needed = !is_outdated.load(Relaxed);
            let value = if is_needed { reader.get(key)? } else { None };
            bytes += KEY_OVERHEAD + key.len() + value.as_ref().map_or(0, Bytes::len);
            read += usize::from(is_needed);
            values.push(value);
        }
        drop(self.batch.values.set(values));
        Ok(read)
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.files.ahead.write().retain(|batch| !Arc::ptr_eq(batch, &self.batch));
    }
}
