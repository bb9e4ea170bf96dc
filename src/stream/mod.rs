//! Stream processing: the API that describes pipelines, and the runtime that runs them beside their state.
//!
//! `docs/PIPELINES.md` is the guide.

mod report;
mod service;

pub use keystead_stream::*;
pub use report::{Output, OutputPage, PipelineInfo, PipelineReport, PipelineState, StageReport, StateEntry, StatePage};
pub(crate) use service::{PipelineService, Push, StateKey};
