//! Stream processing: the API that describes pipelines, and the runtime that runs them beside their state.
//!
//! `docs/PIPELINES.md` is the guide. In the runtime, an *instance* is all of a pipeline's stages in one partition, and
//! a *step* is one commit of an instance: state, timers, input positions and output in one log entry.

pub use keystead_connectors::*;
pub use keystead_runtime::{
    BackupInfo, Checkpoints, Output, OutputPage, PipelineInfo, PipelineReport, PipelineState, RedisEntry, RedisStream,
    Restore, SavepointInfo, SavepointProgress, StageReport, StateEntry, StatePage,
};
pub use keystead_stream::*;

pub(crate) use keystead_runtime::{Kinds, SavepointSettings, builtin, cancel_warning};
