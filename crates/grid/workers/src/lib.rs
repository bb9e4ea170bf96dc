//! Runs users' functions in workers: processes that connect to a peer and hold no state.
//!
//! The cluster metadata says which app has a function, and the [`Hub`] which workers serve that app on this peer. Users
//! run workers themselves, or deploy a file that each peer runs. `docs/WORKERS.md` is the guide.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod app;
mod deployed;
mod functions;
mod hub;
mod link;
mod losses;
mod remote;
mod service;
mod tasks;

pub use hub::{Hub, Options};
pub use tasks::TRACE_HEADING;
