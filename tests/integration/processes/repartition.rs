//! Real peers split and merge their partitions under SQL, a view, Redis clients, a watch and backups.

use super::redis::{ask, cli, connect, fill, start};
use super::redis_slots::pipeline;
use crate::common::process::{Peer, keystead, peers};
use crate::common::{TIMEOUT, until};
use futures::future::join_all;
use keystead::compute::{Cursor, JobContext};
use keystead::types::{KeyCodec, ValueCodec, WatchKind};
use keystead::{Client, Grid, TaskError};
use keystead_resp::reply::Reply;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

const OPTIONS: &[&str] = &["--partitions", "1", "--redis", "127.0.0.1:0"];
const KEYS: usize = 8;

fn sql(address: &str, script: &str) -> String {
    let output = keystead(&[address], &["sql", "--format", "csv", "-e", script]);
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default().to_owned()
}

/// Clients that each repeat a round, which must never fail.
#[derive(Default)]
struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<(Arc<AtomicUsize>, JoinHandle<()>)>,
}

impl Load {
    fn add(&mut self, mut round: impl FnMut(usize) + Send + 'static) {
        let (stop, rounds) = (self.stop.clone(), Arc::new(AtomicUsize::new(0)));
        let done = rounds.clone();
        let work = move || {
            while !stop.load(Relaxed) {
                round(done.load(Relaxed));
                done.fetch_add(1, Relaxed);
            }
        };
        self.clients.push((rounds, std::thread::Builder::new().spawn(work).unwrap()));
    }

    async fn goes_on(&self) {
        for (rounds, thread) in &self.clients {
            let goal = rounds.load(Relaxed) + 2;
            until("more rounds", async || rounds.load(Relaxed) >= goal || thread.is_finished()).await;
            assert!(!thread.is_finished(), "a client has failed");
        }
    }

    /// The rounds of each client.
    fn end(self) -> Vec<usize> {
        self.stop.store(true, Relaxed);
        self.clients.into_iter().map(|(rounds, thread)| thread.join().map(|()| rounds.load(Relaxed)).unwrap()).collect()
    }
}

/// Inserts rows, increments counters, and moves money between slots.
fn load(peer: &Peer) -> Load {
    let (mut load, address) = (Load::default(), peer.address.clone());
    load.add(move |round| {
        let rows = Vec::from_iter((10 * round..10 * round + 10).map(|id| format!("({id}, {})", id % 5)));
        let script =
            format!("INSERT INTO orders VALUES {}; SELECT COUNT(*) FROM orders WHERE item = 3", rows.join(","));
        assert_eq!(sql(&address, &script), (2 * round + 2).to_string());
    });
    let mut redis = connect(peer);
    load.add(move |round| {
        (0..2 * KEYS).for_each(|at| redis.send(&["incr", &format!("counter-{}", at % KEYS)]).unwrap());
        (0..2 * KEYS).for_each(|at| assert_eq!(redis.receive().unwrap(), Reply::from(2 * round + at / KEYS + 1)));
    });
    let mut redis = connect(peer);
    load.add(move |round| {
        let replies = pipeline(&mut redis, &["multi", "decr from", "incr to", "exec"]);
        assert_eq!(replies[3].items(), [Reply::Int(-1 - round as i64), Reply::from(round + 1)], "{replies:?}");
    });
    load
}

/// Increments counters, and sees each value in a watch, until it is stopped.
async fn count_and_watch(client: Client, stop: Arc<AtomicBool>) {
    client.create_map("watched", KeyCodec::Utf8, ValueCodec::I64, 0).await.unwrap();
    let mut watch = client.watch("watched").start();
    watch.next().await.unwrap();
    for round in (1_i64..).take_while(|_| !stop.load(Relaxed)) {
        for key in 0..KEYS {
            assert_eq!(client.increment("watched", format!("k{key}"), 1).await.unwrap().value, round);
        }
        let mut seen = Vec::new();
        while seen.len() < KEYS {
            for event in watch.next().await.unwrap().events {
                assert!(matches!(&event.kind, WatchKind::Put(it) if it.data[..] == round.to_le_bytes()), "{event:?}");
                assert!(!seen.contains(&event.key), "{event:?} came twice");
                seen.push(event.key);
            }
        }
    }
}

async fn reaches(client: &Client, count: u32) {
    let has_count = async || client.partitioning().await.is_ok_and(|it| it.is_settled() && it.count == count);
    until(&format!("{count} partitions"), has_count).await;
}

async fn grow_and_shrink(most: usize) {
    let dir = tempfile::tempdir().unwrap();
    let mut peers = peers(most, dir.path(), OPTIONS);
    let first = peers[0].address.clone();
    peers.iter_mut().for_each(|peer| peer.seeds = vec![first.clone()]);
    start(&mut peers[..1]).await;
    assert_eq!(cli(&peers[0], "repartition auto"), "1 partition; automatic: the grid has one peer\n");
    sql(
        &first,
        "CREATE TABLE orders (id INT PRIMARY KEY, item INT); CREATE INDEX by_item ON orders (item);
         CREATE MATERIALIZED VIEW sold AS SELECT item, COUNT(*) AS n FROM orders GROUP BY item",
    );
    fill(&mut connect(&peers[0]), "large", 2_000);
    let (client, load) = (Client::connect(vec![first.clone()], Default::default()).await.unwrap(), load(&peers[0]));
    let watching = keystead::clock::spawn(count_and_watch(client.clone(), load.stop.clone()));
    load.goes_on().await;

    start(&mut peers[1..3]).await;
    reaches(&client, 3).await;
    assert!(cli(&peers[0], "members --wait 60").contains("n3"));
    load.goes_on().await;
    start(&mut peers[3..]).await;
    // For 24 partitions, the view's 12 shards must split.
    reaches(&client, if most > 6 { 24 } else { 12 }).await;
    load.goes_on().await;

    assert!(cli(&peers[0], "members --wait 60").contains("n4"));
    assert!(cli(&peers[0], "repartition 3 --no-wait").contains("on the way to 3"));
    let store = dir.path().join("backup");
    peers[1].kill();
    load.goes_on().await;
    start(&mut peers[1..2]).await;
    assert!(keystead(&[&first], &["backup", store.to_str().unwrap(), "--snapshot"]).status.success());
    for peer in &peers[3..] {
        assert!(keystead(&[&first], &["remove", &peer.name]).status.success());
    }
    assert_eq!(cli(&peers[0], "repartition 3"), "3 partitions; pinned: an operator has set the count\n");
    load.goes_on().await;

    sql(
        &first,
        "CREATE OR REPLACE MATERIALIZED VIEW sold AS SELECT item, COUNT(id) AS n, MAX(id) AS m FROM orders GROUP BY item",
    );
    load.goes_on().await;

    let rounds = load.end();
    watching.await.unwrap();
    for peer in &mut peers[..3] {
        peer.kill();
    }
    start(&mut peers[..3]).await;
    let rows = (10 * rounds[0]).to_string();
    assert_eq!(sql(&peers[1].address, "SELECT COUNT(*) FROM orders"), rows);
    until("the view", async || sql(&first, "SELECT SUM(n) FROM sold") == rows).await;
    let mut redis = connect(&peers[2]);
    assert_eq!(ask(&mut redis, "incr counter-0"), Reply::from(2 * rounds[1] + 1));
    assert_eq!(ask(&mut redis, "incr to"), Reply::from(rounds[2] + 1));
    assert_eq!(ask(&mut redis, "smembers large").items().len(), 2_000);
    drop(peers);

    let dir = tempfile::tempdir().unwrap();
    let mut restored = crate::common::process::peers(1, dir.path(), OPTIONS);
    start(&mut restored).await;
    assert!(keystead(&[&restored[0].address], &["restore", store.to_str().unwrap()]).status.success());
    let replies = pipeline(&mut connect(&restored[0]), &["incrby from 0", "incrby to 0", "scard large"]);
    assert!(matches!(replies[..], [Reply::Int(from), Reply::Int(to), Reply::Int(2_000)] if to > 0 && from == -to));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grid_grows_to_four_peers_and_shrinks_under_load() {
    grow_and_shrink(4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: twelve peers"]
async fn a_grid_grows_to_twelve_peers_and_shrinks_under_load() {
    grow_and_shrink(12).await;
}

/// Counts its partition's entries, once the key `go` exists.
async fn count_entries(job: JobContext, (): ()) -> Result<usize, TaskError> {
    while job.get_stored("numbers", b"go").await?.is_none() {
        job.check()?;
        keystead::clock::sleep(Duration::from_millis(10)).await;
    }
    let (mut cursor, mut count) = (Cursor::default(), 0);
    while !cursor.ended() {
        count += job.page("numbers", &mut cursor, 1_000).await?.len();
    }
    Ok(count)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_reads_the_slots_that_it_was_started_in_or_fails() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Grid::builder().listen("127.0.0.1:0").data(dir.path()).partitions(2);
    let grid = builder.job("count", count_entries).start().await.unwrap();
    grid.wait_ready(TIMEOUT).await.unwrap();
    let client = grid.client().await.unwrap();
    client.create_map("numbers", KeyCodec::Utf8, ValueCodec::I64, 0).await.unwrap();
    for key in 0..99 {
        client.increment("numbers", key.to_string(), 1).await.unwrap();
    }
    let count_across = async |count| {
        client.delete("numbers", "go").await.unwrap();
        // The slots of these keys are in different halves.
        let jobs = join_all(["a", "b"].map(|key| client.run_job::<(), usize>("count", key, &(), TIMEOUT)));
        let change = async {
            let running = async || client.jobs().await.unwrap().iter().filter(|job| !job.state.ended()).count() == 2;
            until("both jobs", running).await;
            client.set_partitions(count).await.unwrap();
            reaches(&client, count).await;
            client.increment("numbers", "go", 1).await.unwrap();
        };
        tokio::join!(jobs, change).0
    };
    assert_eq!(count_across(1).await.into_iter().sum::<Result<usize, _>>(), Ok(100));
    for outcome in count_across(2).await {
        assert!(outcome.as_ref().is_err_and(|error| error.what.contains("has been split")), "{outcome:?}");
    }
}

#[tokio::test]
async fn a_new_grid_follows_its_peers_unless_it_was_given_a_count() {
    for (options, counts) in [(&[][..], [1, 3]), (&["--partitions", "1"], [1, 1])] {
        let dir = tempfile::tempdir().unwrap();
        let mut peers = peers(2, dir.path(), options);
        let seeds = vec![peers[0].address.clone()];
        for (peer, count) in peers.iter_mut().zip(counts) {
            peer.seeds.clone_from(&seeds);
            start(std::slice::from_mut(peer)).await;
            let client = Client::connect(vec![peer.address.clone()], Default::default()).await.unwrap();
            until("the count", async || client.partitioning().await.is_ok_and(|state| state.count == count)).await;
            assert_eq!(client.partitioning().await.unwrap().automatic, options.is_empty());
        }
    }
}

#[tokio::test]
async fn a_restore_splits_the_empty_grid_first_and_notices_a_write_meanwhile() {
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (mut old, store) = (peers(1, dirs[0].path(), OPTIONS), dirs[0].path().join("backup"));
    let mut new = peers(1, dirs[1].path(), &["--memory-limit", "32MiB", "--backend", "memory"]);
    start(&mut old).await;
    start(&mut new).await;
    let client = Client::connect(vec![old[0].address.clone()], Default::default()).await.unwrap();
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Bytes, 0).await.unwrap();
    let dice =
        std::iter::successors(Some(1_u64), |it| Some(it.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1)));
    // Values that do not compress.
    let value = keystead::types::Value::bytes(Vec::from_iter(dice.take(100 << 7).flat_map(u64::to_be_bytes)));
    for key in 0..180 {
        client.put("m", key.to_string(), value.clone()).await.unwrap();
    }
    assert!(keystead(&[&old[0].address], &["backup", store.to_str().unwrap()]).status.success());
    let client = Client::connect(vec![new[0].address.clone()], Default::default()).await.unwrap();
    client.create_map("early", KeyCodec::Utf8, ValueCodec::I64, 0).await.unwrap();
    let (address, url) = (new[0].address.clone(), store.to_str().unwrap().to_owned());
    let restore = move || keystead(&[&address], &["restore", &url]);
    let first = std::thread::Builder::new().spawn(restore.clone()).unwrap();
    until("the wanted count", async || client.partitioning().await.unwrap().wanted > 1).await;
    client.increment("early", "k", 1).await.unwrap();
    let was_during_split = !client.partitioning().await.unwrap().is_settled();
    let first = first.join().unwrap();
    if was_during_split || !first.status.success() {
        assert!(String::from_utf8_lossy(&first.stderr).contains("not empty"), "{first:?}");
        client.delete("early", "k").await.unwrap();
        assert!(restore().status.success());
    }
    assert_eq!(client.partitioning().await.unwrap().count, 6, "18 MiB, at up to 4 MiB each");
}
