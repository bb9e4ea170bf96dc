//! The composition root: builds a peer, supervises it and shuts it down in order. The API layers (gRPC, HTTP, embedded
//! use) access it through [`GridService`].

mod broadcast;
mod cancelling;
mod catching_up;
mod changes;
mod clock_watch;
mod compute_service;
mod copying;
mod directory;
mod doctor;
mod drops;
mod elections;
mod facts;
mod founding;
#[cfg(test)]
mod fuzz;
mod grid_node;
mod grid_service;
mod hosting;
mod housekeeping;
mod identity;
mod job_run;
mod jobs;
mod leading;
mod life;
mod log_room;
mod mapping;
mod memory_keeper;
mod metrics;
mod movement;
mod opening;
mod parking;
mod peer_calls;
mod pipeline_metrics;
mod pipelines;
mod ports;
mod preview;
mod quorum;
mod rebalance;
mod reconcile;
mod recovery;
mod rollback;
mod router;
mod scatter;
mod service;
mod settings;
mod stamper;
mod starting;
mod status;
mod throttle;
mod trouble;
mod walks;
mod watching;
mod wire;

pub use crate::flow::background::BudgetConfig;
pub use crate::partition::executor::{Answer, Answered, StreamReply};
pub use compute_service::{
    Broadcast, CancelReport, ComputeService, MapCall, MapReply, PartitionAnswer, Scatter, ScatterAnswer, ScatterEvent,
    StartJob,
};
pub use copying::LocalEntry;
pub use doctor::{BusyPartition, Checkup, Finding, PeerFigures, Severity};
pub use elections::Elections;
pub use grid_node::{Ended, Node};
pub use housekeeping::HousekeepingConfig;
pub use movement::MovementConfig;
pub use parking::ParkingConfig;
pub use ports::{OpenBackend, Ports};
pub use rebalance::{BudgetInfo, MoveInfo, MoveStep, PauseInfo, RebalanceInfo};
pub use recovery::{LostMember, LostPartition, RecoveryReport};
pub use service::{
    Explanation, GridService, MemberInfo, MemberState, PartitionInfo, PlacementTable, ReplicaInfo, ReplicaState,
};
pub use settings::NodeSettings;
pub use stamper::{Stamped, Stamper};
pub use watching::{WatchConfig, WatchStream};
