//! What is simulated: the scenarios that the binary and the tests run.

mod crowd;
mod findings;
mod gossip;
mod grid;
mod log;

pub use crowd::crowd;
pub use findings::{Finding, findings};
pub use gossip::gossip;
pub use grid::{
    apart, catch_up, damaged_log, elastic, grid, grid_on_lying_disks, harsh, harsh_moving, idle, late_proposals,
    local_reads, moves, on_disk, pipelines, repartition, slow_joins, transactions, views,
};
pub use log::{log, rotten_log};
