//! Expiry in the executor: deletes expired entries at the start of a turn and when a command encounters them, and wakes
//! an idle partition for the next expiry.
//!
//! Deletions go into ordinary batches, and each batch carries the time. A read from which an expired entry was hidden
//! is answered only after that time is committed.

use super::super::entry::{RemovalCause, RowWrite};
use super::count;
use super::run::Run;
use super::turn::Turn;
use crate::state::expiry::is_expired;
use bytes::Bytes;
use std::time::Duration;

/// The most expired entries that one turn examines.
const DUE_ROWS: usize = 1_024;

/// The longest sleep before the wall clock is read again, in case it was stepped.
const LONGEST_SLEEP: Duration = Duration::from_secs(10);

/// The shortest sleep after a pass that could delete none of the due entries, as in a locked slot.
const SLEEP_WHEN_HELD_UP: Duration = Duration::from_millis(10);

impl Run {
    /// Deletes expired entries, oldest first. The index does not reflect in-flight batches, so the next pass waits
    /// until they are applied.
    pub(super) fn expire_due(&mut self, turn: &mut Turn) {
        if self.expiry_after > self.effective {
            return;
        }
        let due = self.replica.expired(self.view.now_ms(), DUE_ROWS);
        self.expiry_is_held_up = !due.is_empty();
        if due.is_empty() {
            return;
        }
        self.expiry_after = self.next - 1;
        for row in due {
            if turn.bytes >= self.config.max_batch_bytes / 2 {
                break;
            }
            if self.expire(turn, row) {
                (self.expiry_after, self.expiry_is_held_up) = (self.next, false);
            }
        }
    }

    /// Deletes the expired entries that were hidden from reads, unless they were rewritten since.
    pub(super) fn delete_hidden_expired(&mut self, turn: &mut Turn) {
        for row in self.view.take_hidden() {
            self.expire(turn, row);
        }
    }

    /// Deletes an entry if it has expired, unless a transaction may have seen it alive.
    pub(super) fn expire(&mut self, turn: &mut Turn, row: Bytes) -> bool {
        let expired = self.view.expiry(&row).is_some_and(|at| is_expired(at, self.view.now_ms()))
            && !self.is_in_locked_slot(&row);
        if expired {
            self.revision += 1;
            count(&self.stats.expired);
            self.put(turn, RowWrite::remove(row, self.revision, RemovalCause::Expired));
        }
        expired
    }

    /// How long until there is something to delete; `None` when there is nothing to wake for.
    pub(super) fn next_wake(&self) -> Option<Duration> {
        if self.repartition.is_blank()
            || self.collections.has_garbage(self.effective)
            || self.journals.has_garbage(self.effective)
        {
            return Some(Duration::ZERO);
        }
        if self.expiry_after > self.effective {
            // Wait for the in-flight batches, which update the index.
            return None;
        }
        let now_ms = self.time.ms().max(self.clock.unix_ms());
        let wait = self.replica.next_expiry()?.saturating_sub(now_ms);
        let shortest = if self.expiry_is_held_up { SLEEP_WHEN_HELD_UP } else { Duration::ZERO };
        Some(Duration::from_millis(wait).clamp(shortest, LONGEST_SLEEP))
    }
}

/// Sleeps for `wait`, or forever if it is `None`.
pub(super) async fn sleep_until_due(wait: Option<Duration>) {
    match wait {
        Some(wait) if wait.is_zero() => {}
        Some(wait) => keystead_base::clock::sleep(wait).await,
        None => std::future::pending().await,
    }
}
