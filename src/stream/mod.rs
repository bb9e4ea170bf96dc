//! Stream processing: the API that describes pipelines, and the runtime that runs them beside their state.
//!
//! `docs/PIPELINES.md` is the guide. In the runtime, an *instance* is all of a pipeline's stages in one partition, and
//! a *step* is one commit of an instance: state, timers, input positions and output in one log entry.

mod backup;
pub(crate) mod builtin;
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
mod redis_stream;
mod report;
mod runtime;
mod savepoint;
mod service;
mod stored;

pub use backup::BackupInfo;
pub(crate) use backup::{BackupAction, BackupStatus};
pub(crate) use cluster::{Call, Cluster, PlanChange};
pub use keystead_connectors::*;
pub use keystead_stream::*;
pub(crate) use metrics::StageTotals;
pub use redis_stream::{RedisEntry, RedisStream};
pub use report::{Output, OutputPage, PipelineInfo, PipelineReport, PipelineState, StageReport, StateEntry, StatePage};
pub(crate) use runtime::{Kinds, Runtime};
#[allow(unused_imports, reason = "not every build has a caller inside the peer")]
pub(crate) use savepoint::store_error;
pub use savepoint::{Checkpoints, Restore, SavepointInfo, SavepointProgress};
pub(crate) use savepoint::{SavepointSettings, Status as SavepointStatus, Work as SavepointWork};
pub(crate) use service::{PipelineService, Push, StateKey};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// User code never runs under these locks, so a poisoned one holds nothing half done.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
