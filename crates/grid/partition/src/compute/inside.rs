//! Tracks whether the current thread is running a task handler. Remote and blocking calls are refused there, because a
//! handler that waits for its own partition would deadlock.

use keystead_base::error::{Code, Error, Result};
use std::cell::Cell;

thread_local! {
    static INSIDE: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is running a task's handler.
pub fn inside_task() -> bool {
    INSIDE.get()
}

/// For calls that must not be made from a handler.
///
/// # Errors
/// `RemoteCallInTask` inside a handler.
pub fn refuse_inside_task(what: &str) -> Result<()> {
    if inside_task() {
        return Err(Error::new(Code::RemoteCallInTask, format!("{what} was called inside a task")));
    }
    Ok(())
}

/// Marks this thread as inside a task until dropped, including by a panic.
pub(super) struct InsideTaskGuard {
    before: bool,
}

impl InsideTaskGuard {
    pub(super) fn new() -> Self {
        InsideTaskGuard { before: INSIDE.replace(true) }
    }
}

impl Drop for InsideTaskGuard {
    fn drop(&mut self) {
        INSIDE.set(self.before);
    }
}
