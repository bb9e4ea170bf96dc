//! The typed API, used from outside the crate and run in the test harness.

mod connect;
mod encoding;
mod join;
mod process;
mod sources;
mod state;
mod streams;
