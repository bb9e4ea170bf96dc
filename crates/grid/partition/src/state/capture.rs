//! Records the rows that change while a backup, a split, a merge or a move to disk scans a partition.
//!
//! A scan alone is fuzzy. Followed by the changes since its start, it gives the rows as they were after one log entry.

use super::replica::ReplicaState;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

/// A capture that holds more fails, so that a slow store cannot exhaust the peer's memory.
const MAX_BYTES: usize = 64 << 20;
/// What a recorded row takes besides its bytes.
const ROW_COST: usize = 96;

/// The latest value of each changed row; `None` if it was deleted.
pub(crate) type Changes = BTreeMap<Bytes, Option<Bytes>>;

#[derive(Default)]
struct Recorded {
    changes: Changes,
    bytes: usize,
    /// `apply` should wait while the changes take more.
    holds_up_above: Option<usize>,
}

/// The captures of one replica. An installed snapshot replaces them along with the rows.
#[derive(Default)]
pub(crate) struct Captures(Vec<(Weak<Mutex<Recorded>>, Filter)>);

type Filter = fn(&[u8]) -> bool;

impl Captures {
    #[inline]
    pub(super) fn note(&mut self, row: &[u8], value: Option<&[u8]>) {
        if !self.0.is_empty() {
            self.record(row, value);
        }
    }

    pub(super) fn hold_up_writes(&self) -> bool {
        self.0.iter().filter_map(|(recorded, _)| recorded.upgrade()).any(|recorded| {
            let recorded = recorded.lock();
            recorded.holds_up_above.is_some_and(|most| recorded.bytes > most)
        })
    }

    fn record(&mut self, row: &[u8], value: Option<&[u8]>) {
        let cost = |value: Option<&[u8]>| ROW_COST + row.len() + value.map_or(0, <[u8]>::len);
        self.0.retain(|(recorded, is_wanted)| {
            let Some(recorded) = recorded.upgrade() else { return false };
            let mut recorded = recorded.lock();
            if is_wanted(row) {
                let before = recorded.changes.insert(Bytes::copy_from_slice(row), value.map(Bytes::copy_from_slice));
                recorded.bytes = recorded.bytes + cost(value) - before.map_or(0, |before| cost(before.as_deref()));
            }
            recorded.bytes <= MAX_BYTES
        });
    }
}

/// Records changes until it is dropped.
pub struct Capture {
    replica: Arc<ReplicaState>,
    recorded: Arc<Mutex<Recorded>>,
}

impl Capture {
    pub fn begin(replica: &Arc<ReplicaState>, is_wanted: Filter) -> Self {
        let recorded = Arc::default();
        replica.write().captures.0.push((Arc::downgrade(&recorded), is_wanted));
        Capture { replica: replica.clone(), recorded }
    }

    /// For a move to disk: slows the replica's writes while more than this many bytes of changes wait.
    pub(super) fn hold_up_writes_above(&self, bytes: usize) {
        self.recorded.lock().holds_up_above = Some(bytes);
    }

    /// The changes since the last call that returned any, if they take at least `min_bytes`. They end between two log
    /// entries.
    pub fn take(&self, min_bytes: usize) -> Result<Changes> {
        let _between_entries = self.replica.read();
        self.take_locked(min_bytes)
    }

    /// As [`Capture::take`], for a caller that holds the state's lock.
    pub(super) fn take_locked(&self, min_bytes: usize) -> Result<Changes> {
        if Arc::weak_count(&self.recorded) == 0 {
            return Err(Error::new(Code::Overloaded, "the partition changes faster than the store takes its backup")
                .remedy("use a faster store, or take the backup under less load"));
        }
        let mut recorded = self.recorded.lock();
        if recorded.bytes < min_bytes {
            return Ok(Changes::new());
        }
        recorded.bytes = 0;
        Ok(std::mem::take(&mut recorded.changes))
    }
}
