//! Deterministic simulation of complete Keystead nodes: one seed determines the network, time, disks, faults and
//! clients, and always yields the same verdict and trace.
//!
//! - [`dice`], [`hook`] and [`ports`] derive randomness, clocks and threads from the seed.
//! - [`disk`], [`backend`] and [`network`] simulate the hardware of a [`machine`].
//! - [`nemesis`] injects scheduled faults while a [`simulation`] runs.
//! - [`actions`] are client operations, [`history`] records them and [`checks`] verifies the history.
//! - [`trace`] makes runs comparable, [`tally`] keeps statistics and [`alarms`] scans real peers' logs.
//! - [`scenario`] defines the workloads and [`runner`] runs one seed.
//! - [`mutants`] tests the checks with planted bugs.
//! - [`processes`] injects faults into real processes; `crashes` (feature `faults`) crashes them at each failpoint.
//!
//! Production code never depends on this crate.

#![deny(unsafe_code)]

pub mod actions;
pub mod alarms;
pub mod backend;
pub mod checks;
#[cfg(feature = "faults")]
pub mod crashes;
pub mod dice;
pub mod disk;
pub mod history;
pub mod hook;
pub mod machine;
pub mod mutants;
pub mod nemesis;
pub mod network;
pub mod ports;
pub mod processes;
pub mod redis;
pub mod runner;
pub mod scenario;
pub mod simulation;
pub mod tally;
pub mod trace;
