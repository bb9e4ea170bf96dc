//! The watch channel that openraft gets: a value, and whoever waits for its next change.
//!
//! A replica tells of its progress through a dozen of them, several times for each entry, and most have nobody who
//! waits. Tokio's is made for many waiters: each change locks eight lists of them, which with hundreds of replicas
//! are in no cache. This one has a single list and behaves the same; see docs/PERFORMANCE.md.
//!
//! In: values. Out: the latest one. Never queues, and never lets a sender wait for a receiver's turn.

use openraft::async_runtime::watch::{self, RecvError, SendError};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use tokio::sync::Notify;
use tokio::task::coop::cooperative;

/// Makes such channels.
pub struct Watch;

struct Shared<T> {
    value: RwLock<T>,
    /// Counts changes; it moves only while `value` is locked for writing.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    /// Of each change, and of the last sender's end.
    told: Notify,
}

impl<T> Shared<T> {
    fn read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn sender(self: &Arc<Self>) -> Sender<T> {
        self.senders.fetch_add(1, SeqCst);
        Sender(self.clone())
    }

    fn receiver(self: &Arc<Self>, seen: u64) -> Receiver<T> {
        self.receivers.fetch_add(1, SeqCst);
        Receiver { shared: self.clone(), seen }
    }
}

/// Changes the value. The channel is closed when the last one is dropped.
pub struct Sender<T>(Arc<Shared<T>>);

/// Reads the value, and knows which change it has seen last.
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen: u64,
}

impl watch::Watch for Watch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: Send + Sync>(first: T) -> (Sender<T>, Receiver<T>) {
        let shared = Arc::new(Shared {
            value: RwLock::new(first),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(0),
            receivers: AtomicUsize::new(0),
            told: Notify::new(),
        });
        (shared.sender(), shared.receiver(0))
    }
}

impl<T: Send + Sync> watch::WatchSender<Watch, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(SeqCst) == 0 {
            return Err(SendError(value));
        }
        // The old value is dropped outside the lock.
        self.send_if_modified(|old| {
            std::mem::swap(old, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.write().unwrap_or_else(PoisonError::into_inner);
        if !modify(&mut value) {
            return false;
        }
        self.0.version.fetch_add(1, SeqCst);
        drop(value);
        self.0.told.notify_waiters();
        true
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        self.0.receiver(self.0.version.load(SeqCst))
    }
}

impl<T: Send + Sync> watch::WatchReceiver<Watch, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        cooperative(async {
            loop {
                // In this order: what happens after the looks is told, and a sender's last change comes before its end.
                let told = self.shared.told.notified();
                let closed = self.shared.senders.load(SeqCst) == 0;
                let version = self.shared.version.load(SeqCst);
                if std::mem::replace(&mut self.seen, version) != version {
                    return Ok(());
                }
                if closed {
                    return Err(RecvError(()));
                }
                told.await;
            }
        })
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.read();
        self.seen = self.shared.version.load(SeqCst);
        value
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.sender()
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.receiver(self.seen)
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, SeqCst) == 1 {
            self.0.told.notify_waiters();
        }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, SeqCst);
    }
}

#[cfg(test)]
#[path = "watch_tests.rs"]
mod tests;
