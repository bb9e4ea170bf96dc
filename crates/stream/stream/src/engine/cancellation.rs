//! Ends synchronous work whose result nobody waits for any more.
//!
//! The signal belongs to the thread, so it also reaches code that a library calls back without a context.

use crate::error::{Error, ErrorKind, Result};
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

thread_local! {
    static CURRENT: RefCell<Option<Cancellation>> = const { RefCell::new(None) };
}

/// A signal that long loops check. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Cancellation(Arc<Signals>);

#[derive(Debug, Default)]
struct Signals {
    is_cancelled: AtomicBool,
    waits: AtomicU64,
}

/// Cancels when it is dropped.
#[must_use]
pub struct CancelOnDrop(Cancellation);

impl Cancellation {
    /// The signal that this thread runs under, or a new one.
    pub fn current() -> Self {
        CURRENT.with_borrow(Clone::clone).unwrap_or_default()
    }

    /// Fails if this thread's work has been cancelled. No error policy applies to the error.
    #[inline]
    pub fn check() -> Result<()> {
        let is_cancelled = CURRENT.with_borrow(|current| current.as_ref().is_some_and(Cancellation::is_cancelled));
        if is_cancelled { Err(cancelled()) } else { Ok(()) }
    }

    /// Runs work under this signal.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        struct Restore(Option<Cancellation>);
        impl Drop for Restore {
            fn drop(&mut self) {
                CURRENT.set(self.0.take());
            }
        }
        let _outer = Restore(CURRENT.replace(Some(self.clone())));
        work()
    }

    /// Sets the signal permanently.
    pub fn cancel(&self) {
        self.0.is_cancelled.store(true, Relaxed);
    }

    /// Whether the signal is set.
    #[inline]
    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled.load(Relaxed)
    }

    /// Tells a watchdog that the work is not stuck: it waits for something that has its own time limit.
    pub fn note_wait(&self) {
        self.0.waits.fetch_add(1, Relaxed);
    }

    /// How often that was noted.
    pub fn waits(&self) -> u64 {
        self.0.waits.load(Relaxed)
    }

    /// A guard for the caller that awaits the work.
    pub fn on_drop(&self) -> CancelOnDrop {
        CancelOnDrop(self.clone())
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

#[cold]
fn cancelled() -> Error {
    Error::new(ErrorKind::Fatal, "the work was cancelled")
}
