//! Bounds the bytes of committed entries that wait in RAM to be applied.
//!
//! openraft reads up to 1,024 entries ahead of the state machine, whatever their size, and a replica that is short of
//! memory applies slowly. Beyond a budget, an entry therefore waits without its payload, which is read again in time.

use super::types::{Entry, EntryPayload};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// For each replica. The last payload that is admitted may exceed it.
pub(super) const MAX_READ_AHEAD_BYTES: usize = 8 << 20;

/// The bytes of one replica's payloads that have been read and not yet applied. Clones share the count.
#[derive(Clone, Default)]
pub(super) struct ReadAhead(Arc<AtomicUsize>);

impl ReadAhead {
    /// Counts the entry's payload, or empties it if the budget is spent.
    pub(super) fn admit(&self, mut entry: Entry) -> Entry {
        if let EntryPayload::Normal(payload) = &mut entry.payload {
            if self.0.load(Relaxed) < MAX_READ_AHEAD_BYTES {
                self.0.fetch_add(payload.0.len(), Relaxed);
            } else {
                payload.0 = Bytes::new();
            }
        }
        entry
    }

    /// Stops counting an entry that is about to be applied. Returns whether its payload must be read again.
    pub(super) fn release(&self, entry: &Entry) -> bool {
        let EntryPayload::Normal(payload) = &entry.payload else { return false };
        // At a start, openraft may apply entries that it has read in another way.
        self.0.update(Relaxed, Relaxed, |bytes| bytes.saturating_sub(payload.0.len()));
        payload.0.is_empty()
    }
}
