//! Two peers that work on the same savepoint, checkpoint or backup, because the first was thought dead.

use crate::common::metadata::{change_pipeline, retire_unsealed};
use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::{PARTITIONS, Peers};
use grid_proto::keystead::v1::pipelines_client::PipelinesClient;
use grid_proto::keystead::v1::{Backup, BackupAction, BackupRequest, CreateSavepointRequest, Savepoint};
use keystead::client::RunningPipeline;
use keystead::stream::store::{MemoryStores, Moment, Stores};
use keystead::stream::*;
use keystead::types::{KeyCodec, MapSpec, PartitionId, Value, ValueCodec};
use keystead_meta::partitions::begin_shard_split;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use tonic::transport::Channel;

/// Delays the first access to a file at one moment, until it is dropped.
struct Delay {
    reached: tokio::sync::oneshot::Receiver<String>,
    _release: mpsc::Sender<()>,
}

impl Delay {
    fn new(moment: Moment, file: &'static str) -> (Delay, MemoryStores) {
        let ((reach, reached), (_release, released)) = (tokio::sync::oneshot::channel(), mpsc::channel());
        let first = Mutex::new(Some((reach, released)));
        let stores = MemoryStores::default().observed(move |now, path| {
            let first = first.lock().expect("not poisoned").take_if(|_| now == moment && path.ends_with(file));
            if let Some((reach, released)) = first {
                reach.send(path.to_owned()).expect("the test waits");
                released.recv().expect_err("nothing is sent");
            }
        });
        (Delay { reached, _release }, stores)
    }

    /// Waits for the access, and returns its path.
    async fn reached(&mut self) -> String {
        keystead::clock::timeout(TIMEOUT, &mut self.reached).await.expect("is reached").expect("the store exists")
    }
}

/// Two peers whose pipeline has taken one event.
async fn start(stores: &MemoryStores) -> (Peers, RunningPipeline) {
    let peers = Peers::start(2, |builder| {
        builder.savepoint_dir("/savepoints").stores(Arc::new(stores.clone())).pipeline("keys", |p, (): ()| {
            p.push::<u64>("keys").sink("out", Subscription::new());
        })
    })
    .await;
    let running = peers.client().await.pipelines().launch("keys", &()).await.expect("launches");
    push(&running, "first").await;
    (peers, running)
}

async fn push(running: &RunningPipeline, producer: &str) {
    let mut pusher = running.pusher("keys", producer);
    pusher.send(&1).await.expect("takes");
    pusher.flush().await.expect("commits");
}

async fn stub(peers: &Peers, peer: usize) -> PipelinesClient<Channel> {
    PipelinesClient::connect(format!("http://{}", peers.grid(peer).address())).await.expect("connects")
}

/// The savepoint, or the error as text.
async fn save(peers: &Peers, peer: usize, stop: bool) -> std::result::Result<Savepoint, String> {
    let request = CreateSavepointRequest { id: "same".into(), pipeline: "keys".into(), directory: None, stop };
    let mut stub = stub(peers, peer).await;
    loop {
        let status = stub.create_savepoint(request.clone()).await.expect("answered").into_inner();
        if let Some(outcome) = status.savepoint.map(Ok).or(status.error.map(|error| Err(format!("{error:?}")))) {
            return outcome;
        }
    }
}

async fn stored(peers: &Peers, savepoint: &Savepoint) -> SavepointInfo {
    peers.client().await.pipelines().savepoint(&savepoint.url, true).await.expect("is whole")
}

async fn is_running(peers: &Peers) -> bool {
    let listed = peers.client().await.pipelines().list().await.expect("lists");
    listed.iter().any(|pipeline| pipeline.state == PipelineState::Running)
}

async fn both_peers_report_the_stored_savepoint(moment: Moment, stop: bool) {
    let (mut delay, stores) = Delay::new(moment, "_metadata");
    let (peers, _) = start(&stores).await;
    let (first, second) = tokio::join!(save(&peers, 0, stop), async {
        delay.reached().await;
        let second = save(&peers, 1, stop).await;
        drop(delay);
        second.expect("saves")
    });
    assert_eq!(first.as_ref(), Ok(&second));
    assert_eq!(stored(&peers, &second).await.created_ms, second.created_ms);
    assert_eq!(is_running(&peers).await, !stop);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_complete_savepoint_is_not_replaced_by_a_second_coordinator() {
    both_peers_report_the_stored_savepoint(Moment::BeforeWrite, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_coordinators_of_a_stop_agree_on_its_savepoint() {
    both_peers_report_the_stored_savepoint(Moment::AfterWrite, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_begins_again_when_the_shards_split_under_it() {
    let (mut delay, stores) = Delay::new(Moment::BeforeWrite, "_metadata");
    let (peers, _) = start(&stores).await;
    let (stopped, ()) = tokio::join!(save(&peers, 0, true), async {
        delay.reached().await;
        peers.client().await.set_partitions(32).await.unwrap();
        // As a coordinator does that has found no obstacle just before the stop's fence.
        let meta = &peers.grid(0).node().meta_store;
        meta.catch_up().await.unwrap();
        let begun = meta.change(|view| {
            let changes = begin_shard_split(view, "keys", view.pipelines.get("keys").unwrap().revision)?;
            Ok((changes.len(), changes))
        });
        assert_eq!(begun.await, Ok(1));
        drop(delay);
    });
    assert_eq!(stored(&peers, &stopped.unwrap()).await.sources["keys"], 1);
    assert!(peers.client().await.pipelines().list().await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: waits until the stop gives up"]
async fn a_stop_that_fails_because_a_split_never_ends_resumes_the_pipeline() {
    let (mut delay, stores) = Delay::new(Moment::BeforeWrite, "_metadata");
    let (peers, _) = start(&stores).await;
    let (stopped, ()) = tokio::join!(save(&peers, 0, true), async {
        delay.reached().await;
        // No peer leads the new partition, so none divides the shards.
        retire_unsealed(peers.grid(0), PartitionId(PARTITIONS)).await;
        change_pipeline(peers.grid(0), "keys", |row| row.splitting_to = Some(4 * PARTITIONS)).await;
        drop(delay);
    });
    assert!(stopped.unwrap_err().contains("being split"));
    let view = peers.grid(0).node().directory.view();
    assert_eq!(view.pipelines.get("keys").unwrap().row.state, PipelineState::Running);
}

/// The first peer is delayed at its metadata. The pipeline is resumed and takes an event, and the second peer stops it.
async fn a_stop_after_a_resume_has_the_later_event(moment: Moment) {
    let (mut delay, stores) = Delay::new(moment, "_metadata");
    let (peers, running) = start(&stores).await;
    let (_, second) = tokio::join!(save(&peers, 0, true), async {
        delay.reached().await;
        running.resume().await.expect("resumes");
        push(&running, "second").await;
        let second = save(&peers, 1, true).await;
        drop(delay);
        second.expect("stops")
    });
    assert_eq!(stored(&peers, &second).await.sources["keys"], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_stop_does_not_replace_a_newer_cut() {
    a_stop_after_a_resume_has_the_later_event(Moment::BeforeWrite).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_replaces_the_cut_of_an_attempt_that_was_resumed() {
    a_stop_after_a_resume_has_the_later_event(Moment::AfterWrite).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_coordinator_does_not_stop_the_restored_pipeline() {
    let (mut delay, stores) = Delay::new(Moment::AfterRead, "_metadata");
    let (peers, _) = start(&stores).await;
    let (first, second) = tokio::join!(save(&peers, 0, true), async {
        delay.reached().await;
        let second = save(&peers, 1, true).await.expect("stops");
        peers.client().await.pipelines().restore(&Restore::from_savepoint(&second.url)).await.expect("restores");
        drop(delay);
        second
    });
    assert_eq!(first, Ok(second));
    assert!(is_running(&peers).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_checkpoint_does_not_replace_its_successors() {
    let (mut delay, stores) = Delay::new(Moment::BeforeWrite, "_metadata");
    let (peers, running) = start(&stores).await;
    running.set_checkpoints(Some(Checkpoints::every(Duration::from_millis(100)).keep(100))).await.expect("schedules");
    let (path, root) = (delay.reached().await, stores.open("/").expect("opens"));
    root.put(&path, "the successor's".into()).expect("writes");
    drop(delay);
    let pipelines = peers.client().await.pipelines();
    until("the next checkpoint", async || pipelines.savepoints(None).await.expect("lists").len() > 1).await;
    assert_eq!(root.get(&path).expect("reads"), Some("the successor's".into()));
}

async fn back_up(peers: &Peers, peer: usize, id: &str, action: BackupAction) -> Backup {
    let request = BackupRequest { id: id.into(), action: action.into(), url: "/backup".into() };
    let mut stub = stub(peers, peer).await;
    loop {
        let status = stub.backup(request.clone()).await.expect("answered").into_inner();
        assert_eq!(status.error, None);
        if let Some(backup) = status.backup {
            return backup;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_complete_backup_is_not_replaced_by_a_second_coordinator() {
    let (mut delay, stores) = Delay::new(Moment::BeforeWrite, "_backup");
    let (peers, _) = start(&stores).await;
    let client = peers.client().await;
    client.create_map_as(&MapSpec::new("texts", KeyCodec::Utf8, ValueCodec::Utf8)).await.expect("creates");
    client.put("texts", "key", Value::utf8("value")).await.expect("puts");
    let (first, second) = tokio::join!(back_up(&peers, 0, "same", BackupAction::Create), async {
        delay.reached().await;
        let second = back_up(&peers, 1, "same", BackupAction::Create).await;
        drop(delay);
        second
    });
    assert_eq!(first, second);
    assert_eq!(back_up(&peers, 0, "check", BackupAction::Verify).await, second);
}
