//! The log thread's request queue. One semaphore bounds both bytes and requests: a request costs its size plus a fixed
//! overhead. Capacity is reserved before a group is locked, so that pushing never waits and preserves the group's
//! order.

use super::ReplicaKey;
use super::group::GroupCell;
use bytes::Bytes;
use keystead_base::clock::Instant;
use parking_lot::{Condvar, Mutex};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};

/// Runs when the request is durable, or has failed.
pub(super) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A write request for the log thread.
pub(super) enum Op {
    Append { cell: Arc<GroupCell>, epoch: u32, entries: Vec<(u64, Bytes)>, done: Done },
    Vote { cell: Arc<GroupCell>, vote: Bytes, done: Done },
    Truncate { key: ReplicaKey, after: Option<u64> },
    Purge { key: ReplicaKey, index: u64, id: Bytes },
    Register { key: ReplicaKey, done: Done },
    Tombstone { key: ReplicaKey, done: Done },
}

/// The drained contents of the queue.
#[derive(Default)]
pub(super) struct Taken {
    pub(super) ops: Vec<Op>,
    /// The latest committed mark of each replica, piggybacked on this write.
    pub(super) committed: Vec<(ReplicaKey, Bytes)>,
    pub(super) closed: bool,
}

#[derive(Default)]
struct State {
    ops: Vec<Op>,
    cost: usize,
    committed: std::collections::BTreeMap<ReplicaKey, Bytes>,
    closed: bool,
    /// The log thread waits on the condition variable.
    waiting: bool,
}

/// The queue.
pub(super) struct Queue {
    state: Mutex<State>,
    filled: Condvar,
    filled_async: Notify,
    permits: Semaphore,
    capacity: u32,
    per_request: u32,
    inline: bool,
}

impl Queue {
    /// A queue for a log thread, or with `inline` for a log task.
    pub(super) fn new(bytes: u32, requests: u32, inline: bool) -> Queue {
        Queue {
            state: Mutex::default(),
            filled: Condvar::new(),
            filled_async: Notify::new(),
            permits: Semaphore::new(bytes as usize),
            capacity: bytes,
            per_request: (bytes / requests).max(1),
            inline,
        }
    }

    /// Waits for capacity for a request of `bytes`; `None` once the queue is closed. The reservation must be pushed or
    /// released.
    pub(super) async fn reserve(&self, bytes: usize) -> Option<Reservation> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let cost = bytes.saturating_add(self.per_request).min(self.capacity);
        self.permits.acquire_many(cost).await.ok()?.forget();
        Some(Reservation(cost as usize))
    }

    /// Releases an unused reservation.
    pub(super) fn release(&self, permits: Reservation) {
        self.permits.add_permits(permits.0);
    }

    /// Enqueues a request; `false` once the queue is closed.
    pub(super) fn push(&self, op: Op, permits: Reservation) -> bool {
        let wake = {
            let mut state = self.state.lock();
            if state.closed {
                return false;
            }
            state.ops.push(op);
            state.cost += permits.0;
            std::mem::take(&mut state.waiting)
        };
        self.wake(wake);
        true
    }

    /// Stores a committed mark to be written with the next request.
    pub(super) fn committed(&self, key: ReplicaKey, mark: Bytes) {
        self.state.lock().committed.insert(key, mark);
    }

    fn wake(&self, thread_waits: bool) {
        if self.inline {
            self.filled_async.notify_one();
        } else if thread_waits {
            self.filled.notify_one();
        }
    }

    /// Closes the queue. Requests already queued can still be drained.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.permits.close();
        self.wake(true);
    }

    /// Drains the queue without waiting.
    pub(super) fn take(&self) -> Taken {
        let (taken, cost) = self.state.lock().take();
        self.permits.add_permits(cost);
        taken
    }

    /// Drains the pending committed marks.
    pub(super) fn take_committed(&self) -> Vec<(ReplicaKey, Bytes)> {
        std::mem::take(&mut self.state.lock().committed).into_iter().collect()
    }

    /// Drains the queue, waiting up to `idle_timeout` for a first request and then lingering until `not_before`. For the
    /// log thread.
    pub(super) fn take_blocking(&self, idle_timeout: Option<Duration>, not_before: Option<Instant>) -> Taken {
        let mut state = self.state.lock();
        if state.ops.is_empty() && !state.closed {
            state.waiting = true;
            let unready = |state: &mut State| state.ops.is_empty() && !state.closed;
            if let Some(idle_timeout) = idle_timeout {
                self.filled.wait_while_for(&mut state, unready, idle_timeout);
            } else {
                self.filled.wait_while(&mut state, unready);
            }
            state.waiting = false;
        }
        while let Some(left) = not_before.map(|at| at.saturating_duration_since(Instant::now()))
            && !left.is_zero()
            && !state.ops.is_empty()
            && !state.closed
        {
            // Only closing the queue ends this wait early.
            self.filled.wait_for(&mut state, left);
        }
        let (taken, cost) = state.take();
        drop(state);
        self.permits.add_permits(cost);
        taken
    }

    /// Waits until the queue is non-empty or closed. For the log task.
    pub(super) async fn filled(&self) {
        loop {
            {
                let state = self.state.lock();
                if !state.ops.is_empty() || state.closed {
                    return;
                }
            }
            self.filled_async.notified().await;
        }
    }
}

impl State {
    fn take(&mut self) -> (Taken, usize) {
        // Marks only piggyback on requests; they get a write of their own only at shutdown.
        let committed = if self.ops.is_empty() && !self.closed {
            Vec::new()
        } else {
            std::mem::take(&mut self.committed).into_iter().collect()
        };
        let taken = Taken { ops: std::mem::take(&mut self.ops), committed, closed: self.closed };
        (taken, std::mem::take(&mut self.cost))
    }
}

/// Queue capacity reserved by [`Queue::reserve`].
#[must_use]
pub(super) struct Reservation(usize);
