//! Time, randomness and threads as ports, so that the simulator runs the same code.
//!
//! All sleeps, spawns and monotonic clock reads go through this module; the wall clock, random numbers and threads are
//! injected as [`WallClock`], [`Random`] and [`Threads`]. The simulator wraps each node in a [`Gate`], which stops
//! polling its tasks while it is paused and can freeze its clock. Without a gate, the only overhead is a check at
//! spawn.

pub use keystead_base::clock::{
    Awake, Elapsed, Gate, Instant, Interval, JoinHandle, Random, Sleep, SystemClock, SystemRandom, SystemThreads,
    ThreadKind, Threads, Timeout, WallClock, interval, run_future, run_on, sleep, sleep_until, spawn, timeout,
    timeout_at,
};
