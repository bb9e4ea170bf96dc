//! What a peer does around a split or a merge, at moments that load alone rarely produces.

use crate::common::metadata::{change_pipeline, retire_unsealed};
use crate::common::{TIMEOUT, until};
use futures::{StreamExt, TryStreamExt, stream};
use keystead::compute::JobContext;
use keystead::stream::{Pipeline, Subscription};
use keystead::types::{JobState, PartitionId, TaskPayload, ValueCodec};
use keystead::{Client, Grid, GridBuilder, TaskError};
use keystead_node::GridService;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

async fn start(builder: GridBuilder, partitions: u32) -> (Grid, Client) {
    let grid = builder.listen("127.0.0.1:0").memory().partitions(partitions).start().await.unwrap();
    grid.wait_ready(TIMEOUT).await.unwrap();
    let client = grid.client().await.unwrap();
    (grid, client)
}

fn null() -> TaskPayload {
    TaskPayload { codec: ValueCodec::Json, data: "null".into() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_stays_ready_while_children_are_formed() {
    let (grid, client) = start(Grid::builder(), 1).await;
    let directory = grid.node().meta_store.directory();
    let mut views = directory.watch_view();
    client.set_partitions(12).await.unwrap();
    while directory.view().partitions() == 1 {
        let ready = grid.node().ready();
        assert!(ready.is_ok() || directory.view().partitions() > 1, "{ready:?}");
        views.changed().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_and_doctor_leave_out_the_parent_of_a_split() {
    let (grid, client) = start(Grid::builder(), 1).await;
    let map = grid.map::<str, String>("halves").await.unwrap();
    for key in ["a", "b"] {
        map.put(key, &"x".repeat(100_000)).await.unwrap();
    }
    client.set_partitions(2).await.unwrap();
    until("the split", async || grid.node().directory.view().partitions() == 2).await;
    let metrics = grid.node().metrics();
    let counts = ["keystead_partitions_under_replicated ", "keystead_partition_leaders "];
    let counts = counts.map(|name| metrics.lines().find_map(|line| line.strip_prefix(name)));
    let largest = grid.node().doctor.report().await.largest_partition;
    assert_eq!((counts, largest.map(|bytes| bytes / 100_000)), ([Some("2"); 2], Some(1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_stops_when_its_leader_learns_of_a_change_whose_seal_it_has_missed() {
    let steps = Arc::new(AtomicUsize::new(0));
    let counted = steps.clone();
    let wait = move |job: JobContext, (): ()| {
        let counted = counted.clone();
        async move {
            counted.fetch_add(1, SeqCst);
            job.ending().await;
            Ok::<_, TaskError>(counted.fetch_add(1, SeqCst))
        }
    };
    let (grid, client) = start(Grid::builder().job("wait", wait), 1).await;
    client.start_job("wait", "k", null(), 2 * TIMEOUT).await.unwrap();
    until("the job's start", async || steps.load(SeqCst) == 1).await;
    retire_unsealed(&grid, PartitionId(1)).await;
    until("the job's end", async || steps.load(SeqCst) == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_names_missing_partitions_and_not_their_shards() {
    let builder = Grid::builder().pipeline("keys", |p, (): ()| p.push::<u64>("keys").sink("out", Subscription::new()));
    let (grid, client) = start(builder, 1).await;
    let pipeline = client.pipelines().launch("keys", &()).await.unwrap();
    retire_unsealed(&grid, PartitionId(1)).await;
    assert_eq!(pipeline.show().await.unwrap().missing_partitions, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_from_before_a_split_of_shards_do_not_allow_the_next() {
    let define = |p: &Pipeline, (): ()| p.push::<u64>("keys").sink("out", Subscription::new());
    let (grid, client) = start(Grid::builder().pipeline("behind", define).pipeline("other", define), 1).await;
    client.set_partitions(2).await.unwrap();
    for name in ["behind", "other"] {
        client.pipelines().launch(name, &()).await.unwrap();
    }
    // A deposed leader sees this: the split has ended, and its own rows have not been divided.
    change_pipeline(&grid, "behind", |row| (row.shards, row.former_shards) = (Some(24), vec![12])).await;
    client.set_partitions(16).await.unwrap();
    let shards = |name| {
        let view = grid.node().directory.view();
        view.pipelines.get(name).map(|it| (it.row.shards, it.row.splitting_to)).unwrap()
    };
    until("the other pipeline's split", async || shards("other") == (Some(48), None)).await;
    assert_eq!(shards("behind"), (Some(24), None));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_hint_that_names_a_peer_without_the_replica_is_ignored_by_it() {
    let (grid, _) = start(Grid::builder(), 1).await;
    let (node, elsewhere) = (grid.node(), PartitionId(1).group());
    node.router.note_leader(elsewhere, node.id());
    assert_eq!(node.router.leader_of(elsewhere), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_merged_partition_runs_more_jobs_than_one_may_take() {
    let wait = |job: JobContext, (): ()| async move {
        if job.attempt() == 1 {
            job.ending().await;
        }
        Ok::<_, TaskError>(job.check()?)
    };
    let (_grid, client) = start(Grid::builder().job("wait", wait), 2).await;
    // The slot of "b" is in the first half, and that of "a" in the second.
    let fill = stream::iter(0..1_024).map(|_| async {
        let job = client.start_job("wait", "b", null(), 5 * TIMEOUT).await?;
        client.cancel_job(job.id).await
    });
    let ended = fill.buffer_unordered(64).try_collect::<Vec<_>>().await.unwrap();
    let last = client.start_job("wait", "a", null(), 5 * TIMEOUT).await.unwrap();
    // Callers that keep the runner busy with the other partition's rows must not keep the job from starting.
    let wake_runner = || async {
        while client.job(last.id).await.unwrap().state != JobState::Running {
            client.cancel_job(ended[0].id).await.unwrap();
        }
    };
    let started = keystead::clock::timeout(TIMEOUT, futures::future::join_all((0..16).map(|_| wake_runner())));
    started.await.expect("it starts");
    client.set_partitions(1).await.unwrap();
    assert_eq!(client.wait_job(last.id, TIMEOUT, |_| ()).await.unwrap().state, JobState::Done);
}
