//! Periodic checkpoints are incremental, expire, and rebuild a grid without replicas.

use super::{finished, has_taken, state, text};
use crate::common::until;
use crate::pipeline_runtime::peers::{Peers, report_until};
use keystead::GridBuilder;
use keystead::stream::store::{MemoryStores, Stores};
use keystead::stream::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const KEYS: u64 = 4_000;

/// Counts events by key; a key's state is deleted when its count reaches 3.
struct UpToThree(ValueState<u64>);

impl KeyedProcess<u64, u64> for UpToThree {
    type Out = u64;

    fn on_event(&mut self, _: u64, cx: &mut Keyed<u64, u64>) -> Result<()> {
        match self.0.take(cx)?.unwrap_or(0) + 1 {
            3 => {}
            count => self.0.set(cx, count),
        }
        Ok(())
    }
}

fn counting(builder: GridBuilder) -> GridBuilder {
    builder.replicas(1).pipeline("counting", |p, (): ()| {
        p.push::<u64>("keys").key_by(|key| *key).process("counts", |state| UpToThree(state.value("count")));
    })
}

#[tokio::test]
async fn a_lost_grid_without_replicas_is_rebuilt_from_an_incremental_checkpoint() {
    let store = tempfile::tempdir().expect("a directory");
    let directory = Some(text(store.path()));
    let input: Vec<u64> = (0..KEYS).chain((0..4).flat_map(|round| 0..10 * (4 - round))).chain(100..200).collect();
    let first = Peers::start(1, counting).await;
    let pipelines = first.client().await.pipelines();
    let running = pipelines.launch("counting", &()).await.expect("launches");
    let (mut pusher, mut pushed, mut newest) = (running.pusher("keys", "test"), 0, SavepointInfo::default());
    for more in [KEYS, 40, 30, 20] {
        for key in &input[pushed as usize..][..more as usize] {
            pusher.send(key).await.expect("takes");
        }
        pusher.flush().await.expect("commits");
        pushed += more;
        has_taken(&running, "counts", pushed).await;
        let schedule = Checkpoints::every(Duration::from_millis(100)).directory(text(store.path())).keep(2);
        running.set_checkpoints(Some(schedule)).await.expect("schedules");
        until("a checkpoint", async || {
            newest = pipelines.savepoints(directory).await.expect("lists").pop().unwrap_or_default();
            newest.sources.get("keys") == Some(&pushed)
        })
        .await;
    }
    assert!(newest.own_bytes * 10 < newest.bytes, "{newest:?}");
    drop(first);

    let second = Peers::start(3, |builder| counting(builder).partitions(3)).await;
    let pipelines = second.client().await.pipelines();
    let kept = pipelines.savepoints(directory).await.expect("lists");
    // The third is there if the grid was lost before it had deleted the oldest.
    assert!((2..=3).contains(&kept.len()), "{kept:?}");
    let (newest, older) = kept.split_last().expect("some");
    for older in older {
        pipelines.dispose_savepoint(&older.url).await.expect("deletes");
    }
    let running = pipelines.restore(&Restore::from_savepoint(&newest.url)).await.expect("restores");
    let mut pusher = running.pusher("keys", "test");
    assert_eq!(pusher.committed().await, Ok(pushed));
    for key in &input[pushed as usize..] {
        pusher.send(key).await.expect("takes");
    }
    pusher.finish().await.expect("ends");
    finished(&running).await;
    let mut counts = BTreeMap::new();
    input.iter().for_each(|key| *counts.entry(*key).or_insert(0) += 1);
    let counts = counts.into_iter().map(|(key, count)| (key, count % 3)).filter(|(_, count)| *count > 0);
    assert_eq!(state::<u64, u64>(&running, "counts").await, counts.collect());
}

#[tokio::test]
async fn checkpoints_wait_out_a_store_that_is_down_and_show_no_secret() {
    let stores = MemoryStores::default();
    let url = "s3://bucket/dir?secret_access_key=hunter2";
    let peers = Peers::start(1, |it| counting(it).savepoint_dir(url).stores(Arc::new(stores.clone()))).await;
    let pipelines = peers.client().await.pipelines();
    let running = pipelines.launch("counting", &()).await.expect("launches");
    running.set_checkpoints(Some(Checkpoints::every(Duration::from_millis(100)).keep(1))).await.expect("schedules");
    stores.set_down(true);
    let report = report_until(&running, "the failure", |report| !report.stages[0].errors.is_empty()).await;
    assert!(report.stages[0].errors[0].contains("checkpoint has failed"), "{report:?}");
    let mut pusher = running.pusher("keys", "test");
    pusher.send(&1).await.expect("takes");
    pusher.flush().await.expect("the pipeline goes on");
    stores.set_down(false);
    report_until(&running, "a checkpoint", |report| report.stages[0].errors.is_empty()).await;
    running.set_checkpoints(None).await.expect("ends them");
    let listed = pipelines.savepoints(None).await.expect("lists");
    assert!(!listed.is_empty() && !format!("{listed:?} {report:?}").contains("hunter2"));
    for checkpoint in listed {
        pipelines.dispose_savepoint(&checkpoint.url).await.expect("deletes");
    }
    let left = stores.open(url).and_then(|store| store.list()).expect("lists");
    assert!(left.iter().all(|object| !object.name.ends_with("_metadata")), "{left:?}");
}
