//! Real peers and the `keystead` program, tested through their public interfaces.
//!
//! Each test executable links the whole peer, so add a module here instead of a file in `tests`.
#![allow(missing_docs)]

mod bad_input;
#[path = "../common/mod.rs"]
mod common;
mod dev;
mod examples;
mod pipeline_runtime;
mod pipelines;
mod processes;
mod python;
mod raw_codec;
mod security;
mod tasks;
mod transactions;
mod versions;
mod web;
