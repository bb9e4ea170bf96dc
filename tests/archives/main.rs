//! Data that each release wrote opens whole, and its jobs continue with the results that the release gave.
//!
//! An archive in `data` is named after its release's commit: f7716fa is 0.1.0, 889cc2e is 0.1.1 and 83121e9 is 0.1.2.
//! The script in `scripts` that wrote it describes its contents. Never write an archive again with a later program.
#![allow(missing_docs)]

#[path = "../common/mod.rs"]
mod common;
#[cfg(feature = "sql")]
mod crashes;
mod grpc;
mod harness;
// The built-in pipelines in the archives of `jobs` and `old_jobs` read their input through `/proc`.
#[cfg(all(feature = "sql", target_os = "linux"))]
mod jobs;
mod maps;
#[cfg(all(feature = "sql", target_os = "linux"))]
mod old_jobs;
#[cfg(feature = "sql")]
mod old_plans;
#[cfg(feature = "sql")]
mod replies;
#[cfg(feature = "sql")]
mod tables;
#[cfg(feature = "sql")]
mod three_peers;
#[cfg(feature = "sql")]
mod workers;
