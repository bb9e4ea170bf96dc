//! Code that runs in a partition's turn: broadcasts and cancelled tasks.

use crate::common::{TIMEOUT, until};
use crate::tasks::grid::{Latch, PARTITIONS, fill, json, marks, start_three};
use grid_proto::keystead::v1;
use keystead::client::{Progress, SubmitOptions};
use keystead::compute::count_entries;
use keystead::error::Code;
use keystead::types::Value;
use keystead_node::GridService;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_waits_for_a_streamed_task_that_is_running() {
    let latch = Latch::default();
    let held = latch.clone();
    let peer = keystead::Grid::builder().name("n1").listen("127.0.0.1:0").partitions(1).memory();
    let peer = peer.task("held", move |_: &mut keystead::compute::TaskContext<'_>, number: u64| {
        held.wait();
        Ok(number)
    });
    let peer = peer.start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    let client = peer.client().await.expect("connects");
    let stop = async {
        until("the task", async || latch.came() == 1).await;
        let release = async {
            keystead::clock::sleep(std::time::Duration::from_millis(400)).await;
            latch.open();
        };
        tokio::join!(peer.shutdown(), release);
    };
    let (answer, ()) = tokio::join!(client.submit::<_, u64>("held", "k", &7), stop);
    assert_eq!(answer, Ok(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_answers_a_plain_call_that_outlasts_the_grace_period() {
    let latch = Latch::default();
    let held = latch.clone();
    let peer = keystead::Grid::builder().listen("127.0.0.1:0").partitions(1).memory();
    let peer = peer.adjust(|settings| settings.executor.task_deadline = TIMEOUT);
    let peer = peer.task("held", move |_: &mut keystead::compute::TaskContext<'_>, number: u64| {
        held.wait();
        Ok(number)
    });
    let peer = peer.start().await.unwrap();
    peer.wait_ready(TIMEOUT).await.unwrap();
    let mut tasks = v1::tasks_client::TasksClient::connect(format!("http://{}", peer.address())).await.unwrap();
    let payload = Some(v1::Payload { codec: v1::ValueCodec::Json.into(), data: "7".into() });
    let options = Some(v1::RequestOptions { deadline_ms: TIMEOUT.as_millis() as u32, ..Default::default() });
    let submit = v1::SubmitRequest { name: "held".into(), key: "k".into(), payload, options, ..Default::default() };
    let stop = async {
        until("the task", async || latch.came() == 1).await;
        let (stopping, grace) = (peer.node().stopping(), peer.node().settings.peer.grpc.shutdown_grace);
        let release = async {
            stopping.cancelled().await;
            keystead::clock::sleep(grace + grace / 2).await;
            latch.open();
        };
        tokio::join!(peer.shutdown(), release);
    };
    tokio::join!(tasks.submit(submit), stop).0.expect("an answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broadcast_runs_once_on_each_partition() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_, mut peers) = start_three(dir.path(), &Latch::default()).await;
    let client = peers[0].client().await.expect("connects");
    fill(&client, 100).await;
    let counts: Vec<(_, count_entries::Output)> =
        client.broadcast_typed(count_entries::NAME, &count_entries::Input { map: "m".into() }).await.expect("counts");
    assert_eq!(counts.len(), PARTITIONS as usize);
    assert_eq!(counts.iter().map(|(_, count)| count.entries).sum::<u64>(), 100);

    // Progress is reported as the partitions respond, and each partition marks its own entries.
    let most = AtomicU32::new(0);
    let progress = |progress: Progress| {
        assert_eq!(progress.of, PARTITIONS);
        most.fetch_max(progress.done, Ordering::SeqCst);
    };
    let options = SubmitOptions { progress: Some(&progress), ..SubmitOptions::default() };
    let answers = client.broadcast("mark", json("\"x\""), options).await.expect("marks");
    assert!(answers.iter().all(|answer| answer.outcome.is_ok()), "{answers:?}");
    assert_eq!(most.load(Ordering::SeqCst), PARTITIONS);
    assert_eq!(marks(&client, 100).await, vec![1; 100]);

    // A failing partition rolls back its writes and reports the error; the others commit.
    let answers = client.broadcast("mark", json("\"fail\""), SubmitOptions::default()).await.expect("answers");
    let failed: Vec<_> = answers.iter().filter(|answer| answer.outcome.is_err()).collect();
    assert_eq!(failed.len(), 1);
    let error = failed[0].outcome.as_ref().expect_err("an error");
    assert_eq!((error.code, failed[0].partition.0), (Code::TaskFailed, 0));
    assert!(error.what.contains("the first partition does not want to"), "{error}");
    let twice = marks(&client, 100).await.into_iter().filter(|count| *count == 2).count() as u64;
    assert_eq!(twice, 100 - counts[0].1.entries);

    // One peer stops; every partition still runs the task exactly once.
    let gone = peers.remove(1).shutdown();
    let (answers, ()) = tokio::join!(client.broadcast("mark", json("\"x\""), SubmitOptions::default()), gone);
    assert!(answers.expect("answers").iter().all(|answer| answer.outcome.is_ok()));
    let three = marks(&client, 100).await.iter().sum::<u64>();
    assert_eq!(three, 100 + twice + 100);

    let error = client.broadcast_typed::<_, ()>("mark", &7).await.expect_err("refused");
    assert!(error.what.contains("it is the number 7, and must be text"), "{error}");
    let error = client.submit::<_, ()>("mark", "k", &"x").await.expect_err("refused");
    assert_eq!(error.code, Code::InvalidRequest);
    assert!(error.what.contains("a partition task") && error.remedy.contains("keystead broadcast"), "{error}");
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_task_leaves_nothing_behind() {
    static ID: AtomicU64 = AtomicU64::new(77);
    let dir = tempfile::tempdir().expect("a directory");
    let latch = Latch::default();
    let (_, peers) = start_three(dir.path(), &latch).await;
    let client = peers[0].client().await.expect("connects");
    fill(&client, 1).await;
    // Cancelled while running: the task finishes, but its writes are discarded.
    let (running, canceller) = (client.clone(), peers[2].client().await.expect("connects"));
    let id = ID.fetch_add(1, Ordering::SeqCst);
    let run = running.task_with_id("hold", "k0", json("500"), id);
    let cancel = async {
        until("the task runs", async || latch.came() == 1).await;
        let report = canceller.cancel(id).await.expect("cancels");
        assert_eq!((report.told, report.unreachable), (3, 0));
        latch.open();
    };
    let error = tokio::join!(run, cancel).0.expect_err("was cancelled");
    assert_eq!(error.code, Code::TaskCancelled, "{error}");
    let value = |entry: Option<keystead::types::StoredValue>| entry.map(|entry| entry.value);
    assert_eq!(value(client.get("m", "k0").await.expect("gets")), Some(Value::i64(0)), "it was undone");

    // Cancelled before it starts: the task never runs.
    let id = ID.fetch_add(1, Ordering::SeqCst);
    canceller.cancel(id).await.expect("cancels");
    let error = client.task_with_id("hold", "k0", json("501"), id).await.expect_err("was cancelled");
    assert_eq!((error.code, latch.came()), (Code::TaskCancelled, 1));
    // Cancelled after the commit: the result stands.
    let id = ID.fetch_add(1, Ordering::SeqCst);
    client.task_with_id("hold", "k0", json("502"), id).await.expect("runs");
    canceller.cancel(id).await.expect("cancels");
    assert_eq!(value(client.get("m", "k0").await.expect("gets")), Some(Value::i64(502)));
    assert_eq!(canceller.cancel(0).await.expect_err("names nothing").code, Code::InvalidRequest);
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_sees_nothing_of_one_before_it_that_is_undone() {
    let dir = tempfile::tempdir().expect("a directory");
    let latch = Latch::default();
    let (_, peers) = start_three(dir.path(), &latch).await;
    let client = peers[0].client().await.expect("connects");
    fill(&client, 1).await;
    // While one task blocks the partition, others queue behind it and then run in one turn.
    let first = client.submit::<_, ()>("hold", "{s}:held", &1_i64);
    let rest = async {
        until("the task runs", async || latch.came() == 1).await;
        let spoil = |_| client.submit::<_, ()>("spoil", "{s}:a", &1_u64);
        let look = |_| client.submit::<_, bool>("look", "{s}:c", &"{s}:a");
        let pairs = futures::future::join_all((0..20).map(|number| futures::future::join(spoil(number), look(number))));
        // No event signals that they are queued. If this sleep is too short, they merely run in separate turns.
        let open = async {
            keystead::clock::sleep(std::time::Duration::from_millis(300)).await;
            latch.open();
        };
        tokio::join!(pairs, open).0
    };
    let (held, pairs) = tokio::join!(first, rest);
    held.expect("runs");
    for (spoiled, seen) in pairs {
        assert_eq!(spoiled.expect_err("is not a number").code, Code::WrongCodec);
        assert!(!seen.expect("runs"), "it saw what was never written");
    }
    assert_eq!(client.get("m", "{s}:a").await.expect("gets"), None);
    assert_eq!(client.get("m", "{s}:c").await.expect("gets").expect("is there").value, Value::i64(0));
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_whose_caller_has_gone_is_undone() {
    let dir = tempfile::tempdir().expect("a directory");
    let latch = Latch::default();
    let (_, peers) = start_three(dir.path(), &latch).await;
    let client = peers[0].client().await.expect("connects");
    fill(&client, 1).await;
    // Without a session the caller cannot retry to get the response.
    let endpoint = format!("http://{}", peers[0].address());
    let mut tasks = v1::tasks_client::TasksClient::connect(endpoint).await.expect("connects");
    let payload = v1::Payload { codec: v1::ValueCodec::Json.into(), data: "500".into() };
    let submit =
        v1::SubmitRequest { name: "hold".into(), key: "k0".into(), payload: Some(payload), ..Default::default() };
    tokio::select! {
        answer = tasks.submit(submit) => panic!("{answer:?}"),
        () = until("the task runs", async || latch.came() > 0) => {}
    }
    // The `select` dropped the call, so every peer receives a cancellation.
    let told = |peer: &keystead::Grid| peer.node().metrics().contains("keystead_task_cancellations_total 1");
    until("the cancellation to reach all peers", async || peers.iter().all(told)).await;
    latch.open();
    let entry = client.get("m", "k0").await.expect("gets").expect("is there");
    assert_eq!(entry.value, Value::i64(0), "it was undone");
    for peer in peers {
        peer.shutdown().await;
    }
}
