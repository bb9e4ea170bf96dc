//! What operators see: status, metrics, `doctor` and rebalance reports.

pub(crate) mod clock_watch;
pub(crate) mod doctor;
mod hint_pace;
pub(crate) mod metrics;
mod partitioning;
pub(crate) mod pipeline_metrics;
pub(crate) mod preview;
pub(crate) mod rebalance;
pub(crate) mod stats;
pub(crate) mod status;
