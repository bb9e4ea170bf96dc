//! Savepoints and checkpoints: restores on other grids give the whole output once, and bad ones are refused.

mod checkpoints;
mod refusals;
mod repeated;
mod rescaling;
mod retail;

use crate::common::TIMEOUT;
use crate::pipeline_runtime::peers::{report_until, stage};
use keystead::client::RunningPipeline;
use keystead::clock::timeout;
use keystead::stream::{Data, Key, PipelineReport};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::path::Path;

async fn finished(pipeline: &RunningPipeline) -> PipelineReport {
    timeout(TIMEOUT, pipeline.wait()).await.expect("ends").expect("finishes")
}

async fn has_taken(pipeline: &RunningPipeline, uid: &str, events: u64) {
    report_until(pipeline, "enough events", |report| stage(report, uid).events_in >= events).await;
}

async fn state<K: Key + Ord, V: Data>(pipeline: &RunningPipeline, name: &str) -> BTreeMap<K, V> {
    pipeline.state(name).scan().collect().await.expect("scans").into_iter().collect()
}

/// The events in a file sink's directory, sorted.
fn written<T: DeserializeOwned + Ord>(directory: &Path) -> Vec<T> {
    let mut events = Vec::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|extension| extension == "jsonl") {
            let text = std::fs::read_to_string(path).expect("reads");
            events.extend(text.lines().map(|line| serde_json::from_str::<T>(line).expect("JSON")));
        }
    }
    events.sort();
    events
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}
