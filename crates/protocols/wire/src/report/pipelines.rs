//! What callers learn about pipelines: their state, the figures of their stages, keyed state and output.

use bytes::Bytes;
use keystead_base::error::Error;
pub use keystead_meta::pipelines::PipelineState;
use keystead_stream::{KeyFormat, Progress, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A launched pipeline.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct PipelineInfo {
    /// Its name, unique in the grid.
    pub name: String,
    /// The registered code that it runs.
    pub kind: String,
    /// The arguments that it was launched with.
    pub arguments: serde_json::Value,
    /// Whether it processes events.
    pub state: PipelineState,
    /// Why it failed.
    pub error: Option<Error>,
    /// When it was launched, in Unix milliseconds.
    pub launched_ms: u64,
    /// When it finished, in Unix milliseconds.
    pub finished_ms: Option<u64>,
    /// Its plan, as text.
    pub plan: String,
    /// The savepoint that it was launched from, without secret options.
    pub restored_from: Option<String>,
    /// Its schedule of checkpoints, without secret options.
    pub checkpoints: Option<super::Checkpoints>,
}

/// A pipeline with the figures of its stages.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct PipelineReport {
    /// The pipeline.
    pub info: PipelineInfo,
    /// Its sources, stages and sinks, senders before receivers.
    pub stages: Vec<StageReport>,
    /// The partitions that did not answer. The figures are complete only if there are none.
    pub missing_partitions: Vec<u32>,
}

impl PipelineReport {
    #[doc(hidden)]
    pub fn new(info: PipelineInfo, stages: Vec<StageReport>, missing_partitions: Vec<u32>) -> Self {
        PipelineReport { info, stages, missing_partitions }
    }
}

/// The figures of one source, stage or sink over all partitions. Counts are committed, so they survive failovers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StageReport {
    /// Its uid.
    pub uid: String,
    /// What it is.
    pub label: String,
    /// Events read or received.
    pub events_in: u64,
    /// Records emitted, counted once per outgoing edge.
    pub events_out: u64,
    /// Events received per second, over the last few seconds.
    pub rate: f64,
    /// Events that arrived too late for their window.
    pub late: u64,
    /// Events set aside by the error policy.
    pub dead_letters: u64,
    /// Its watermark; `None` before there is one, [`Timestamp::MAX`] after the end of the input.
    pub watermark: Option<Timestamp>,
    /// How far the watermark is behind the clock; `None` without a watermark and after the end.
    pub watermark_lag_ms: Option<u64>,
    /// Bytes of state and timers, in one replica of each partition.
    pub state_bytes: u64,
    /// How full its fullest outgoing buffer is, from 0 to 1. At 1 it waits for its receivers.
    pub backpressure: f64,
    /// How far a bounded source has read.
    pub progress: Option<Progress>,
    /// The names of its keyed states, which can be queried.
    pub states: Vec<String>,
    /// The counters of user code.
    pub counters: BTreeMap<String, u64>,
    /// The gauges of user code, summed over the partitions.
    pub gauges: BTreeMap<String, f64>,
    /// Errors that it is retrying at the moment.
    pub errors: Vec<String>,
}

/// One key's state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateEntry {
    /// The key's bytes.
    pub key: Bytes,
    /// The state, as MessagePack with field names.
    pub value: Bytes,
}

impl StateEntry {
    #[doc(hidden)]
    pub fn new(key: Bytes, value: Bytes) -> Self {
        StateEntry { key, value }
    }
}

/// Part of a scan over a keyed state, in slot order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StatePage {
    /// How the keys are read.
    pub key_format: KeyFormat,
    /// The entries. A page may be empty although more follow.
    pub entries: Vec<StateEntry>,
    /// The cursor of the next page; `None` at the end.
    pub next: Option<Bytes>,
}

impl StatePage {
    #[doc(hidden)]
    pub fn new(key_format: KeyFormat, entries: Vec<StateEntry>, next: Option<Bytes>) -> Self {
        StatePage { key_format, entries, next }
    }
}

/// One output of a subscription.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Output {
    /// The partition that produced it. Outputs of one partition are in order.
    pub partition: u32,
    /// Rises within the partition; together they are a stable id.
    pub position: u64,
    /// Its event time.
    pub time: Timestamp,
    /// The event, as JSON.
    pub json: Bytes,
}

impl Output {
    #[doc(hidden)]
    pub fn new(partition: u32, position: u64, time: Timestamp, json: Bytes) -> Self {
        Output { partition, position, time, json }
    }
}

/// Outputs of a subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutputPage {
    /// The outputs.
    pub outputs: Vec<Output>,
    /// Resumes after these outputs, and acknowledges them when passed to `acknowledge`.
    pub token: Bytes,
    /// Whether the pipeline has finished and no output follows.
    pub is_last: bool,
}

impl OutputPage {
    #[doc(hidden)]
    pub fn new(outputs: Vec<Output>, token: Bytes, is_last: bool) -> Self {
        OutputPage { outputs, token, is_last }
    }
}
