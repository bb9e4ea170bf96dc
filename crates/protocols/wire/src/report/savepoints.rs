//! What callers say and learn about savepoints.

use keystead_base::error::Result;
use keystead_connectors::store::redact;
use keystead_stream::engine::savepoint::{Metadata, Purpose};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// A savepoint or checkpoint in a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SavepointInfo {
    /// Its folder, without the options that are secret.
    pub url: String,
    /// Why it cannot be restored, if it is incomplete or damaged. The other fields are then empty.
    pub problem: Option<String>,
    /// The name of the pipeline that it was taken from.
    pub pipeline: String,
    /// That pipeline's kind.
    pub kind: String,
    /// `savepoint`, `stop` if the pipeline ended with it, or `checkpoint`.
    pub purpose: String,
    /// When it was taken, in Unix milliseconds.
    pub created_ms: u64,
    /// The partitions of the grid that it was taken on.
    pub partitions: u32,
    /// The size of all files that a restore reads.
    pub bytes: u64,
    /// The part of them that is in its own folder. It is less for an incremental checkpoint.
    pub own_bytes: u64,
    /// The bytes of each state by `uid/name`, and of each stage's timers by `uid (timers)`.
    pub states: BTreeMap<String, u64>,
    /// The events that each source had read, by uid.
    pub sources: BTreeMap<String, u64>,
}

impl SavepointInfo {
    #[doc(hidden)]
    pub fn of(url: String, metadata: &Metadata) -> Self {
        let mut sources = BTreeMap::new();
        for position in metadata.parts.iter().flat_map(|part| &part.positions) {
            if metadata.graph.inputs(position.node).next().is_none() {
                *sources.entry(metadata.graph.nodes[position.node].uid.clone()).or_default() += position.counts[0];
            }
        }
        let purpose = match metadata.purpose {
            Purpose::Savepoint => "savepoint",
            Purpose::Stop => "stop",
            Purpose::Checkpoint => "checkpoint",
        };
        SavepointInfo {
            url,
            problem: None,
            pipeline: metadata.pipeline.clone(),
            kind: metadata.kind.clone(),
            purpose: purpose.to_owned(),
            created_ms: metadata.created_ms,
            partitions: metadata.parts.len() as u32,
            bytes: metadata.files().map(|file| file.bytes).sum(),
            own_bytes: metadata.files().filter(|file| file.folder.is_none()).map(|file| file.bytes).sum(),
            states: metadata.sizes(),
            sources,
        }
    }
}

/// How far the work on a savepoint has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SavepointProgress {
    /// What is being done, such as `saving partitions`.
    pub activity: String,
    /// The partitions or files that are done.
    pub done: u64,
    /// Their number; 0 if there is nothing to count.
    pub total: u64,
}

impl SavepointProgress {
    #[doc(hidden)]
    pub fn new(activity: String, done: u64, total: u64) -> Self {
        SavepointProgress { activity, done, total }
    }
}

/// A launch from a savepoint or checkpoint. Name, kind and arguments are those in the savepoint unless they are set.
#[derive(Clone, PartialEq, Eq)]
pub struct Restore {
    #[doc(hidden)]
    pub url: String,
    #[doc(hidden)]
    pub name: Option<String>,
    #[doc(hidden)]
    pub kind: Option<String>,
    #[doc(hidden)]
    pub arguments: Option<serde_json::Value>,
    #[doc(hidden)]
    pub may_drop: bool,
}

impl Restore {
    /// A launch from the savepoint in this folder.
    pub fn from_savepoint(url: impl Into<String>) -> Self {
        Restore { url: url.into(), name: None, kind: None, arguments: None, may_drop: false }
    }

    /// The new pipeline's name.
    #[must_use]
    pub fn name(self, name: &str) -> Self {
        Restore { name: Some(name.to_owned()), ..self }
    }

    /// The code to run, and its arguments.
    #[must_use]
    pub fn kind(self, kind: &str, arguments: serde_json::Value) -> Self {
        Restore { kind: Some(kind.to_owned()), arguments: Some(arguments), ..self }
    }

    /// Whether saved state that the code lacks is dropped. Otherwise the launch is refused.
    #[must_use]
    pub fn allow_non_restored_state(self, may_drop: bool) -> Self {
        Restore { may_drop, ..self }
    }
}

impl fmt::Debug for Restore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Restore").field("url", &redact(&self.url)).field("name", &self.name).finish_non_exhaustive()
    }
}

/// A schedule of checkpoints.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checkpoints {
    /// The time between the end of one and the start of the next.
    pub interval: Duration,
    /// Where they are stored; `None` for the peers' `savepoint_dir`.
    pub directory: Option<String>,
    /// How many are kept.
    pub keep: u32,
}

impl Checkpoints {
    /// A checkpoint this long after the end of the last: 100 ms to 24 hours.
    pub fn every(interval: Duration) -> Self {
        Checkpoints { interval, directory: None, keep: 3 }
    }

    /// Where they are stored. The default is the option `savepoint_dir`.
    #[must_use]
    pub fn directory(self, url: impl Into<String>) -> Self {
        Checkpoints { directory: Some(url.into()), ..self }
    }

    /// How many are kept: 1 to 100, by default 3.
    #[must_use]
    pub fn keep(self, keep: u32) -> Self {
        Checkpoints { keep, ..self }
    }
}

impl fmt::Debug for Checkpoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directory = self.directory.as_deref().map(redact);
        f.debug_tuple("Checkpoints").field(&self.interval).field(&directory).field(&self.keep).finish()
    }
}

#[derive(Clone, Default)]
#[doc(hidden)]
pub struct SavepointStatus {
    pub progress: SavepointProgress,
    /// `None` while the work goes on.
    pub outcome: Option<Result<SavepointInfo>>,
}
