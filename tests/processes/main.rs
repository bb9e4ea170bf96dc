//! The `keystead` binary as child processes: its commands, and peers that are killed, restarted or lost.
#![allow(missing_docs)]

mod cli;
#[path = "../common/mod.rs"]
mod common;
#[cfg(all(feature = "kafka", feature = "sql"))]
mod kafka;
mod kill;
mod manual;
mod output;
mod power_cut;
mod recover;
mod redis;
mod restart;
mod transfer;
