//! Time, randomness and threads as ports, so that the simulator runs the same code.
//!
//! All sleeps, spawns and monotonic clock reads go through this module; the wall clock, random numbers and threads are
//! injected as [`WallClock`], [`Random`] and [`Threads`]. The simulator wraps each node in a [`Gate`], which stops
//! polling its tasks while it is paused and can freeze its clock. Without a gate, the only overhead is a check at
//! spawn.

mod awake;
#[allow(clippy::disallowed_methods)]
mod gate;
mod grid_clock;
#[allow(clippy::disallowed_methods)]
mod instant;
#[allow(clippy::disallowed_methods)]
mod ports;

pub use awake::Awake;
pub use gate::{Gate, JoinHandle, spawn};
pub use grid_clock::{ClockReading, GridClock, settled_ms};
pub use instant::Interval;
pub use instant::{Elapsed, Instant, Sleep, Timeout, interval, sleep, sleep_until, timeout, timeout_at};
pub use ports::Inline;
pub use ports::{Random, SystemClock, SystemRandom, SystemThreads, ThreadKind, Threads, WallClock, run_future, run_on};
