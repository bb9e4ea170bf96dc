//! Runs one call on the current thread.

use super::inside::InsideTaskGuard;
use super::overlay::Overlay;
use super::registry::Invocation;
use super::{Registry, TaskContext};
use crate::{SlotView, TaskCall, TaskOutcome};
use keystead_base::error::{Code, Error};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

/// Execution counters.
#[derive(Default)]
pub(super) struct Counters {
    pub(super) calls: AtomicU64,
    pub(super) overruns: AtomicU64,
    pub(super) panics: AtomicU64,
    pub(super) state_reads: AtomicU64,
}

/// An error without writes.
pub(super) fn failed(error: Error) -> TaskOutcome {
    TaskOutcome { answer: Err(error), writes: Vec::new() }
}

/// Runs a call's handler and catches panics.
pub(super) fn execute(
    registry: &Registry,
    view: &dyn SlotView,
    earlier: &Overlay,
    call: &TaskCall,
    max_write_bytes: usize,
    counters: &Counters,
) -> TaskOutcome {
    counters.calls.fetch_add(1, Ordering::Relaxed);
    let (handler, example) = match registry.in_turn(&call.name, call.last_slot.is_some()) {
        Ok(found) => found,
        Err(error) => return failed(error),
    };
    let mut context = TaskContext::new(view, earlier, call, max_write_bytes);
    let result = {
        let _guard = InsideTaskGuard::new();
        // After a panic the context's writes are discarded, so that no partial state is visible.
        let invocation = Invocation { name: &call.name, example, payload: &call.payload };
        catch_unwind(AssertUnwindSafe(|| handler(&mut context, &invocation)))
    };
    counters.state_reads.fetch_add(context.reads(), Ordering::Relaxed);
    match result {
        Ok(Ok(answer)) => TaskOutcome { answer: Ok(answer), writes: context.into_writes() },
        Ok(Err(error)) => failed(error.into_error(&call.name)),
        Err(panic) => {
            counters.panics.fetch_add(1, Ordering::Relaxed);
            failed(panicked(&call.name, panic.as_ref()))
        }
    }
}

/// Converts a panic in user code to the caller's error.
pub(super) fn panicked(task: &str, panic: &(dyn Any + Send)) -> Error {
    let message = panic_message(panic);
    tracing::error!(task, message, "a task panicked; its writes are discarded");
    Error::new(Code::TaskPanicked, format!("the handler panicked: {message}")).at(format!("task {task}"))
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<&str>().copied();
    text.or_else(|| panic.downcast_ref::<String>().map(String::as_str)).unwrap_or("(no message)")
}
