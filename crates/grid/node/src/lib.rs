//! The composition root: builds a peer, supervises it and shuts it down in order. The API layers (gRPC, HTTP, embedded
//! use) access it through [`GridService`].

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

pub mod access;
mod admin;
mod cluster;
mod control;
#[cfg(test)]
mod fuzz;
mod leadership;
mod lifecycle;
mod migrate;
pub mod redis;
mod replicas;
mod routing;
mod service;
pub mod tasks;
mod watch;

pub use admin::doctor::{BusyPartition, Checkup, Finding, PeerFigures, Severity};
pub use admin::rebalance::{BudgetInfo, MoveInfo, MoveStep, PauseInfo, RebalanceInfo};
pub use cluster::ports::{OpenBackend, Ports};
pub use control::movement::MovementConfig;
pub use control::recovery::{LostMember, LostPartition, RecoveryReport};
pub use keystead_base::flow::background::BudgetConfig;
pub use keystead_partition::executor::{StreamAnswer, StreamOutcome, StreamReply};
pub use keystead_wire::{Stamped, Stamper};
pub use leadership::elections::Elections;
pub use leadership::parking::ParkingConfig;
pub use lifecycle::assembly::NodeParts;
pub use lifecycle::housekeeping::HousekeepingConfig;
pub use lifecycle::node::{Ended, Node};
pub use lifecycle::settings::NodeSettings;
pub use replicas::resident::RELEASE_FREE_MEMORY;
pub use routing::spans;
pub use service::compute::{
    Broadcast, CancelReport, ComputeService, MapCall, MapReply, PartitionAnswer, Scatter, ScatterAnswer, ScatterEvent,
    StartJob,
};
pub use service::{
    Explanation, GridService, MemberInfo, MemberState, PartitionInfo, PlacementTable, ReplicaInfo, ReplicaState,
};
pub use watch::replicated_maps::LocalEntry;
pub use watch::{WatchConfig, WatchStream};
