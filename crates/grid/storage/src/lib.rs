//! Bytes on disk: the disk port, the shared segment log and the state backends. Nothing here
//! knows Raft, maps or the network.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

pub mod appending;
pub mod backend;
pub mod disk;
pub mod log;
pub mod lsm;
pub mod migrate;
mod reclaim;
