//! Calls the SQL functions of workers, in Arrow batches.
//!
//! A call is part of a step or of a statement. State goes to the worker with the call, and what comes back commits with
//! the step, so a call that is lost or repeated has no effect. `docs/FUNCTIONS.md` is the guide.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "the public items serve only the crates above")]

mod aggregate;
mod batch;
mod calc;
mod callee;
mod pace;
mod process;
mod scalar;
#[cfg(test)]
mod tests;

pub use callee::{Calls, Fault, Transport};
