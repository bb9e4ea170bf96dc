//! Runs user code that spans partitions or outlives a request: broadcasts, scatters, jobs and pipelines.

pub(crate) mod broadcast;
pub(crate) mod cancelling;
pub mod functions;
pub(crate) mod job_run;
pub(crate) mod jobs;
pub(crate) mod pipelines;
pub mod scatter;
pub(crate) mod scatter_step;
