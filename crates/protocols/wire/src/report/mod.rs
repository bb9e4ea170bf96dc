//! The plain data that peers report and clients receive.

mod apps;
mod backups;
mod cluster;
mod compute;
mod doctor;
mod partitioning;
mod pipelines;
mod rebalance;
mod recovery;
mod savepoints;

pub use apps::*;
pub use backups::*;
pub use cluster::*;
pub use compute::*;
pub use doctor::*;
pub use partitioning::*;
pub use pipelines::*;
pub use rebalance::*;
pub use recovery::*;
pub use savepoints::*;
