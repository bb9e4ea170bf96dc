//! Stream processing: the API that describes pipelines, and the runtime that runs them beside their state.
//!
//! `docs/PIPELINES.md` is the guide. In the runtime, an *instance* is all of a pipeline's stages in one partition, and
//! a *step* is one commit of an instance: state, timers, input positions and output in one log entry.

pub use keystead_connectors::{Allowlist, Decimal, ParseDecimalError, store};
#[cfg(feature = "elasticsearch")]
pub use keystead_elasticsearch as elasticsearch;
pub use keystead_files::{BinaryFiles, FileFormat, FileOptions, Files, TextFiles, ToFiles};
pub use keystead_formats::{DateOrder, DecimalMark, TimeUnit};
#[cfg(feature = "kafka")]
pub use keystead_kafka as kafka;
#[cfg(feature = "kinesis")]
pub use keystead_kinesis as kinesis;
pub use keystead_postgres as postgres;
pub use keystead_runtime::{
    BackupInfo, Checkpoints, Output, OutputPage, PipelineInfo, PipelineReport, PipelineState, RedisEntry, RedisStream,
    Restore, SavepointInfo, SavepointProgress, StageReport, StateEntry, StatePage,
};
pub use keystead_stream::*;

pub(crate) use keystead_runtime::{Kinds, SavepointSettings, builtin, cancel_warning};

/// The rules for text that the file connectors apply, for formats that are implemented elsewhere.
pub mod text {
    pub use keystead_formats::csv::is_formula;
}
