//! Pipelines on running grids, through the client and the `keystead` binary.
#![allow(missing_docs)]

mod clients;
mod commands;
#[path = "../common/mod.rs"]
mod common;
mod savepoints;
