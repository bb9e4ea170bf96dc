//! Grids whose peers all run in the test's own process.
//!
//! They have their own executable because the tests in `tests/integration` spawn processes. Until it calls `exec`, a
//! child holds this process's file locks and ports, so a peer that restarts at that moment could find them taken.
#![allow(missing_docs)]

mod bootstrap;
#[path = "../common/mod.rs"]
mod common;
mod embedded;
mod expiry;
mod join;
mod log_limit;
mod maps;
mod memory;
mod repartition;
mod restore;
mod three_peers;
mod watch;
