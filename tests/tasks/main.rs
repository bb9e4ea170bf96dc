//! User code on a three-peer grid: tasks, broadcasts, scatters and jobs, including peer loss and cancellation.
#![allow(missing_docs)]

#[path = "../common/mod.rs"]
mod common;
mod grid;
mod jobs;
mod processes;
mod rolling_total;
mod scatters;
mod turns;
mod versions;
