//! Stream processing: the API that describes pipelines, and the runtime that runs them beside their state.
//!
//! `docs/PIPELINES.md` is the guide. In the runtime, an *instance* is all of a pipeline's stages in one partition, and
//! a *step* is one commit of an instance: state, timers, input positions and output in one log entry.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod backup;
pub mod builtin;
mod cleanup;
mod cluster;
mod control;
mod errors;
mod exchange;
mod host;
mod instance;
mod layout;
mod metrics;
mod pool;
mod query;
#[warn(missing_docs)]
mod redis_stream;
mod refusal;
mod replace;
mod runtime;
mod savepoint;
mod service;
mod shard;
mod split;
mod stored;

pub use backup::BackupAction;
pub use backup::BackupInfo;
pub(crate) use backup::BackupStatus;
pub use cluster::Call;
pub use cluster::Cluster;
pub use cluster::PlanChange;
pub use control::{cancel_warning, key_codec, new_sink_map};
pub use host::value_codec;
pub use keystead_stream::*;
pub use keystead_wire::report::{
    Output, OutputPage, PipelineInfo, PipelineReport, PipelineState, StageReport, StateEntry, StatePage,
};
pub use metrics::StageTotals;
pub use redis_stream::{RedisEntry, RedisStream};
pub use refusal::is_restoring_backup;
pub use runtime::Kinds;
pub use runtime::Runtime;
pub use savepoint::SavepointSettings;
pub(crate) use savepoint::Status as SavepointStatus;
pub use savepoint::Work as SavepointWork;
pub use savepoint::{Checkpoints, Restore, SavepointInfo, SavepointProgress};
pub use service::PipelineService;
pub use service::Push;
pub use service::StateKey;
