//! Peers join, leave and die under writes: every partition reaches its desired placement and no acknowledged write is
//! lost.

mod cut_off;
mod deaths;
mod newcomer;

use crate::common::{self, TIMEOUT, addresses, free_ports};
use keystead::Grid;
use keystead::client::{CallOptions, Client, ClientConfig};
use keystead::clock;
use keystead::compute::{PartitionScan, ResultMap, Scatter, TaskError};
use keystead::error::{Code, Retry};
use keystead::grid::GridBuilder;
use keystead::types::{JobId, JobInfo, JobState, KeyCodec, Op, TaskPayload, Value, ValueCodec};
use keystead_meta::MoveReason;
use keystead_node::{
    ComputeService, Ended, GridService, MemberState, PartitionInfo, ReplicaState, Scatter as ScatterCall,
    ScatterAnswer, ScatterEvent,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const PARTITIONS: u32 = 8;

/// A peer that is not started yet.
fn peer(name: &str, listen: &str, seeds: &[String], dir: &Path) -> GridBuilder {
    let builder = Grid::builder().name(name).listen(listen).seeds(seeds.iter().cloned());
    builder.data(dir.join(name)).partitions(PARTITIONS)
}

/// Starts a peer with short delays before moves.
async fn start(name: &str, listen: &str, seeds: &[String], dir: &Path) -> Grid {
    peer(name, listen, seeds, dir)
        .adjust(|settings| {
            settings.movement.settle = Duration::from_millis(200);
            settings.movement.replace_after = Duration::from_secs(3);
            settings.movement.abandon_after = Duration::from_secs(2);
        })
        .start()
        .await
        .expect("starts")
}

async fn founders(count: usize, dir: &Path) -> (Vec<String>, Vec<Grid>) {
    let seeds = addresses(&free_ports(count));
    let mut peers = Vec::new();
    for (at, listen) in seeds.iter().enumerate() {
        peers.push(start(&format!("n{}", at + 1), listen, &seeds, dir).await);
    }
    for peer in &peers {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    (seeds, peers)
}

async fn join(name: &str, seeds: &[String], dir: &Path) -> Grid {
    let listen = addresses(&free_ports(1)).remove(0);
    let peer = start(name, &listen, seeds, dir).await;
    peer.wait_ready(TIMEOUT).await.expect("serves");
    peer
}

/// Waits until the partitions, as `peer` sees them, satisfy `holds`.
async fn until(peer: &Grid, what: &str, holds: impl Fn(&[PartitionInfo]) -> bool) -> Vec<PartitionInfo> {
    let give_up = clock::Instant::now() + TIMEOUT;
    loop {
        let partitions = peer.node().partitions().await.unwrap_or_default();
        if partitions.len() == PARTITIONS as usize && holds(&partitions) {
            return partitions;
        }
        assert!(clock::Instant::now() < give_up, "{what}: {partitions:#?}");
        clock::sleep(Duration::from_millis(50)).await;
    }
}

/// Replicas per peer, and leaderships per peer.
fn shares(partitions: &[PartitionInfo]) -> (BTreeMap<String, usize>, BTreeMap<String, usize>) {
    let (mut held, mut led) = (BTreeMap::new(), BTreeMap::new());
    for partition in partitions {
        for replica in &partition.replicas {
            *held.entry(replica.name.clone()).or_default() += 1;
        }
        *led.entry(partition.leader.clone().unwrap_or_default()).or_default() += 1;
    }
    (held, led)
}

fn have_replicas(partitions: &[PartitionInfo], copies: usize) -> bool {
    partitions.iter().all(|p| p.replicas.len() == copies && p.leader.is_some())
}

fn is_moving(partitions: &[PartitionInfo]) -> bool {
    partitions.iter().flat_map(|partition| &partition.replicas).any(|replica| replica.state != ReplicaState::Holding)
}

/// Background writers, each with its own keys, that count their acknowledged writes.
struct Writers {
    client: Client,
    stop: Arc<AtomicBool>,
    total: Arc<AtomicU64>,
    tasks: Vec<clock::JoinHandle<u64>>,
}

impl Writers {
    async fn start(client: Client) -> Writers {
        client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("creates");
        let (stop, total) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let task = |writer: u64| {
            let (client, stop, total) = (client.clone(), stop.clone(), total.clone());
            clock::spawn(async move {
                let mut acknowledged = 0;
                while !stop.load(Ordering::Relaxed) {
                    let key = format!("{writer}-{acknowledged}");
                    client.put("m", key, Value::utf8(acknowledged.to_string())).await.expect("a write succeeds");
                    acknowledged += 1;
                    total.fetch_add(1, Ordering::Relaxed);
                }
                acknowledged
            })
        };
        let tasks = (0..4).map(task).collect();
        Writers { client, stop, total, tasks }
    }

    /// Waits until some more writes are acknowledged.
    async fn more(&self) {
        let before = self.total.load(Ordering::Relaxed);
        common::until("the writers' progress", async || self.total.load(Ordering::Relaxed) >= before + 50).await;
    }

    /// Stops the writers and reads every acknowledged write back through this client.
    async fn finish(self, through: &Client) {
        self.stop.store(true, Ordering::Relaxed);
        for (writer, task) in self.tasks.into_iter().enumerate() {
            let acknowledged = task.await.expect("the writer ends");
            let keys: Vec<String> = (0..acknowledged).map(|number| format!("{writer}-{number}")).collect();
            for (some, first) in keys.chunks(500).zip((0..).step_by(500)) {
                let found = through.get_many("m", some).await.expect("reads");
                for (number, entry) in (first..).zip(found) {
                    let value = entry.map(|entry| entry.value);
                    assert_eq!(value, Some(Value::utf8(number.to_string())), "{writer}-{number} is lost");
                }
            }
        }
        drop(self.client);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grid_grows_from_one_to_four_under_writes() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = founders(1, dir.path()).await;
    let writers = Writers::start(peers[0].client().await.expect("connects")).await;
    for (number, copies) in [(2, 2), (3, 3), (4, 3)] {
        writers.more().await;
        peers.push(join(&format!("n{number}"), &seeds, dir.path()).await);
        until(&peers[0], "every partition has its replicas", |partitions| {
            let (held, led) = shares(partitions);
            let share = PARTITIONS as usize * copies / number;
            let name = format!("n{number}");
            have_replicas(partitions, copies)
                && held.get(&name).is_some_and(|held| *held + 1 >= share)
                && led.len() == number
        })
        .await;
    }
    writers.more().await;
    let client = peers[3].client().await.expect("connects");
    writers.finish(&client).await;
    let members = peers[3].node().members().await.expect("members");
    assert!(members.iter().all(|member| member.state == MemberState::Alive && member.leaders > 0), "{members:#?}");
    for peer in peers {
        peer.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_peer_drops_its_replicas_and_is_refused_when_it_comes_back() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = founders(3, dir.path()).await;
    peers.push(join("n4", &seeds, dir.path()).await);
    let client = peers[0].client().await.expect("connects");
    let writers = Writers::start(client.clone()).await;
    until(&peers[0], "the joiner leads", |partitions| shares(partitions).1.contains_key("n4")).await;

    // Removing a live peer first moves its replicas; the peer is then notified and exits.
    assert_eq!(client.remove_member("n9").await.expect_err("unknown").code, Code::NoSuchMember);
    let removed = client.remove_member("n2").await.expect("is accepted");
    let leaves = peers.remove(1);
    let ended = clock::timeout(TIMEOUT, leaves.ended()).await.expect("it ends");
    assert!(matches!(&ended, Ended::Failed(error) if error.code == Code::MemberRemoved), "{ended:?}");
    leaves.shutdown().await;
    until(&peers[0], "three replicas on the other peers", |partitions| {
        have_replicas(partitions, 3) && !shares(partitions).0.contains_key("n2")
    })
    .await;
    let members = client.members().await.expect("members");
    assert!(members.len() == 3 && members.iter().all(|member| member.id != removed), "{members:#?}");
    writers.more().await;

    // The peer is rejected when it returns with its old disk. With an empty disk it joins as a new member.
    let back = start("n2", &seeds[1], &seeds, dir.path()).await;
    let ended = clock::timeout(TIMEOUT, back.ended()).await.expect("it ends");
    assert!(matches!(&ended, Ended::Failed(error) if error.code == Code::MemberRemoved), "{ended:?}");
    back.shutdown().await;
    std::fs::remove_dir_all(dir.path().join("n2")).expect("its directory");
    let rejoined = start("n2", &seeds[1], &seeds, dir.path()).await;
    rejoined.wait_ready(TIMEOUT).await.expect("serves");
    until(&rejoined, "the new member leads", |partitions| shares(partitions).1.contains_key("n2")).await;
    assert_ne!(rejoined.node().id(), removed);

    // A peer drained while movement is paused keeps its replicas, and the status reports why.
    client.pause_rebalance("a-test", false).await.expect("pauses");
    let held = shares(&client.partitions().await.expect("partitions")).0["n2"];
    client.drain_member("n2", false).await.expect("is accepted");
    for _ in 0..10 {
        clock::sleep(Duration::from_millis(100)).await;
        let partitions = client.partitions().await.expect("partitions");
        // Another move may have been in flight when the pause began; it stays paused.
        let leaves =
            |replica: &keystead_node::ReplicaInfo| replica.name == "n2" && replica.state == ReplicaState::Leaving;
        let leaving = partitions.iter().flat_map(|partition| &partition.replicas).any(leaves);
        assert_eq!((leaving, shares(&partitions).0["n2"]), (false, held), "movement is paused");
    }
    let pause = client.rebalance().await.expect("answers").pause.expect("is paused");
    assert_eq!((pause.by.as_str(), pause.repairs_too), ("a-test", false));
    let checkup = client.doctor().await.expect("examines");
    let found = checkup.findings.iter().find(|finding| finding.kind == "paused");
    assert!(found.is_some_and(|finding| finding.what.contains("a-test")), "{checkup:#?}");

    // After the drain the peer has no replicas but remains a member.
    client.resume_rebalance().await.expect("resumes");
    let give_up = clock::Instant::now() + TIMEOUT;
    let moving = loop {
        if let Some(one) = client.rebalance().await.expect("answers").moves.pop() {
            break one;
        }
        assert!(clock::Instant::now() < give_up, "nothing moves");
    };
    assert_eq!((moving.leaving, moving.why), (vec!["n2".to_owned()], MoveReason::Drained));
    until(&rejoined, "it is empty", |partitions| !shares(partitions).0.contains_key("n2")).await;
    let members = client.members().await.expect("members");
    assert!(members.iter().any(|member| member.name == "n2" && member.state == MemberState::Draining));
    client.drain_member("n2", true).await.expect("is accepted");
    until(&rejoined, "it holds its share again", |partitions| shares(partitions).1.contains_key("n2")).await;
    writers.finish(&client).await;
    rejoined.shutdown().await;
    for peer in peers {
        peer.shutdown().await;
    }
}

/// Counts partitions.
struct Tally;

impl Scatter for Tally {
    type Input = ();
    type Part = u32;
    type Output = u32;

    fn map(&self, _: &mut PartitionScan<'_>, (): &()) -> Result<u32, TaskError> {
        Ok(1)
    }

    fn combine(&self, (): &(), into: &mut u32, other: u32) {
        *into += other;
    }

    fn reduce(&self, (): &(), all: Option<u32>, _: &mut Vec<ResultMap>) -> Result<u32, TaskError> {
        Ok(all.unwrap_or(0))
    }
}

/// Polls a job's stored state until it satisfies `holds`.
async fn job_seen(client: &Client, id: JobId, what: &str, holds: impl Fn(&JobInfo) -> bool) -> JobInfo {
    let give_up = clock::Instant::now() + TIMEOUT;
    loop {
        let job = client.job(id).await;
        match job {
            Ok(job) if holds(&job) => return job,
            job => assert!(clock::Instant::now() < give_up, "not {what}: {job:?}"),
        }
        clock::sleep(Duration::from_millis(20)).await;
    }
}

/// Runs a scatter directly on `peer`, without a client's retries.
async fn asked_of(peer: &Grid, name: &str) -> keystead::error::Result<ScatterAnswer> {
    let payload = TaskPayload { codec: ValueCodec::Json, data: "null".into() };
    let request = ScatterCall { name: name.into(), payload, id: 0, partial: false, parts: false, deadline_ms: 10_000 };
    let mut events = peer.node().scatter(request).await.expect("begins");
    loop {
        match events.recv().await.expect("ends with an answer") {
            ScatterEvent::End(end) => return end,
            ScatterEvent::Progress { .. } => {}
        }
    }
}

/// A peer with or without the task, the job and the scatter.
async fn start_with_task(name: &str, listen: &str, seeds: &[String], dir: &Path, carries: bool) -> Grid {
    let builder = peer(name, listen, seeds, dir).adjust(|settings| {
        settings.movement.settle = Duration::from_millis(200);
        settings.movement.replace_after = Duration::from_secs(2);
    });
    let builder = match carries {
        true => builder
            .task("count", |context, _: ()| {
                let key = context.key().to_vec();
                let count: i64 = context.get("m", &key)?.unwrap_or(0) + 1;
                context.put("m", &key, &count)?;
                Ok(count)
            })
            .job("errand", |context, number: u32| async move { Ok((number, context.attempt())) })
            .scatter("tally", Tally),
        false => builder,
    };
    builder.start().await.expect("starts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_peers_with_the_tasks_registered_lead_and_maps_work_without_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let listen = addresses(&free_ports(5));
    let seeds = &listen[..3];
    let plain = start_with_task("plain", &listen[0], seeds, dir.path(), false).await;
    let first = start_with_task("first", &listen[1], seeds, dir.path(), true).await;
    let second = start_with_task("second", &listen[2], seeds, dir.path(), true).await;
    for peer in [&plain, &first, &second] {
        peer.wait_ready(TIMEOUT).await.expect("serves");
    }
    let client = plain.client().await.expect("connects");
    client.create_map("m", KeyCodec::Bytes, ValueCodec::Msgpack, 0).await.expect("creates");
    client.create_map("n", KeyCodec::Utf8, ValueCodec::I64, 0).await.expect("creates");
    until(&plain, "the plain peer leads nothing", |partitions| !shares(partitions).1.contains_key("plain")).await;
    for number in 0..40 {
        let count: i64 = client.submit("count", format!("k{}", number % 20), &()).await.expect("runs");
        assert_eq!(count, number / 20 + 1);
    }
    let members = client.members().await.expect("members");
    let tasks = |name: &str| members.iter().find(|member| member.name == name).map(|member| member.tasks.join(","));
    assert_eq!((tasks("plain"), tasks("first")), (Some(String::new()), Some("count,errand,tally".into())));
    let error = asked_of(&plain, "tally").await.expect_err("it cannot reduce");
    assert!(error.code == Code::TaskNotCarried && error.code.retry() == Retry::OtherPeer, "{error}");
    for part in ["plain", "tally", "first (alive)", "second (alive)"] {
        assert!(error.what.contains(part), "{part} in {error}");
    }
    assert_eq!(asked_of(&plain, "nothing").await.expect_err("no peer has registered it").code, Code::NoSuchTask);
    // A client that starts with the plain peer retries on another.
    for _ in 0..3 {
        assert_eq!(client.scatter_typed::<_, u32>("tally", &()).await, Ok(PARTITIONS));
    }
    assert_eq!(client.run_job::<_, (u32, u32)>("errand", "k1", &7u32, TIMEOUT).await, Ok((7, 1)));

    // Two more plain peers take over what the embedded ones held, one after the other.
    let more = [
        start_with_task("plain2", &listen[3], seeds, dir.path(), false).await,
        start_with_task("plain3", &listen[4], seeds, dir.path(), false).await,
    ];
    // A plain peer may win an election; it then transfers leadership.
    until(&plain, "they hold something, and only embedded peers lead", |partitions| {
        let (held, led) = shares(partitions);
        let embedded = led.keys().all(|name| ["first", "second"].contains(&name.as_str()));
        held.contains_key("plain2") && held.contains_key("plain3") && !is_moving(partitions) && embedded
    })
    .await;
    first.shutdown().await;
    until(&plain, "its replicas are elsewhere", |partitions| {
        have_replicas(partitions, 3) && !shares(partitions).0.contains_key("first") && !is_moving(partitions)
    })
    .await;
    second.shutdown().await;
    for number in 0..20 {
        client.increment("n", format!("k{number}"), 1).await.expect("maps go on");
    }
    let (_, led) = shares(&plain.node().partitions().await.expect("partitions"));
    assert!(led.keys().all(|name| name.starts_with("plain")), "{led:?}");
    let options = CallOptions { deadline: Some(Duration::from_secs(2)), ..CallOptions::default() };
    let payload = TaskPayload { codec: ValueCodec::Msgpack, data: rmp_serde::to_vec(&()).expect("encodes").into() };
    let op = || Op::Task { name: "count".into(), key: "k1".into(), payload: payload.clone(), id: 0 };
    let mut error = client.execute(op(), options.clone()).await.expect_err("no peer has registered it");
    // A request sent on a connection to the stopped peer has an unknown outcome.
    for _ in 0..10 {
        if error.code == Code::OutcomeUnknown {
            error = client.execute(op(), options.clone()).await.expect_err("no peer has registered it");
        }
    }
    assert_eq!(error.code, Code::TaskNotCarried, "{error}");
    assert!(error.what.contains("first (unreachable)") && error.what.contains("count"), "{error}");
    let error = client.scatter_typed::<_, u32>("tally", &()).await.expect_err("no peer has registered it");
    assert!(error.code == Code::TaskNotCarried && error.what.contains("first (unreachable)"), "{error}");

    // A job stays queued and names the peers it waits for. A job that no peer ever registered fails.
    let seven = || TaskPayload { codec: ValueCodec::Json, data: "7".into() };
    let job = client.start_job("errand", "k1", seven(), TIMEOUT * 2).await.expect("is kept");
    let waiting = job_seen(&client, job.id, "waiting", |job| !job.text.is_empty()).await;
    assert_eq!((waiting.state, waiting.attempt), (JobState::Queued, 0), "{waiting:?}");
    for part in ["errand", "first (unreachable)", "second (unreachable)"] {
        assert!(waiting.text.contains(part), "{part} in {waiting:?}");
    }
    let dropped = client.start_job("errand", "k1", seven(), TIMEOUT * 2).await.expect("is kept");
    job_seen(&client, dropped.id, "waiting", |job| !job.text.is_empty()).await;
    client.cancel_job(dropped.id).await.expect("cancels");
    let unknown = client.start_job("nothing", "k1", seven(), TIMEOUT).await.expect("is kept");
    let unknown = job_seen(&client, unknown.id, "ended", |job| job.state.ended()).await;
    assert!(matches!(unknown.outcome, Some(Err(error)) if error.code == Code::NoSuchTask));
    let cancelled = job_seen(&client, dropped.id, "ended", |job| job.state.ended()).await;
    assert_eq!(cancelled.state, JobState::Cancelled);

    // When an embedded peer returns, the task continues from its previous state.
    let second = start_with_task("second", &listen[2], seeds, dir.path(), true).await;
    second.wait_ready(TIMEOUT).await.expect("serves");
    // Plain peers still lead: either leadership moves in time, or the error names the peers that the scatter waits for.
    match asked_of(&second, "tally").await {
        Ok(partitions) => assert_eq!(partitions.failed, []),
        Err(error) => assert!([Code::TaskNotCarried, Code::PartitionsFailed].contains(&error.code), "{error}"),
    }
    let give_up = clock::Instant::now() + TIMEOUT;
    let count = loop {
        match client.submit::<_, i64>("count", "k1", &()).await {
            Ok(count) => break count,
            Err(error) => assert!(clock::Instant::now() < give_up, "{error}"),
        }
    };
    assert_eq!(count, 3);
    let done = job_seen(&client, job.id, "done", |job| job.state.ended()).await;
    assert_eq!((done.state, done.text.as_str()), (JobState::Done, ""), "{done:?}");
    for peer in more.into_iter().chain([plain, second]) {
        peer.shutdown().await;
    }
}
