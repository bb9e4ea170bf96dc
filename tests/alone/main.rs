//! Tests that need the machine to themselves, and therefore run one at a time.

mod demo;
mod power_loss;

use parking_lot::{Mutex, MutexGuard};

/// Waits until no other test runs. A demo uses most of the CPU time, and a child process would inherit files that a
/// power-loss test is about to unmount.
fn alone() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock()
}
