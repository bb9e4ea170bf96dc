//! Data that each release wrote opens whole, and its jobs continue with the results that the release gave.
//!
//! An archive in `data` is named after its release's commit: f7716fa is 0.1.0, 889cc2e is 0.1.1 and 83121e9 is 0.1.2.
//! The script in `scripts` that wrote it describes its contents. Never write an archive again with a later program.
#![allow(missing_docs)]

#[path = "../common/mod.rs"]
mod common;
mod grpc;
mod harness;
// The built-in pipelines in these archives read their input through `/proc`.
#[cfg(all(feature = "sql", target_os = "linux"))]
mod jobs;
mod maps;
#[cfg(feature = "sql")]
mod old_plans;
