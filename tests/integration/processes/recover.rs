//! Permanent loss of quorum: the grid reports it, refuses to recover while the peers may still return, and continues
//! from the surviving replicas once the operator accepts data loss.

use crate::common::TIMEOUT;
use crate::common::load::key;
use crate::common::process::{self, Peer, keystead};
use keystead::client::{Client, ClientConfig};
use keystead::clock::{self, Instant};
use keystead::types::{KeyCodec, Value, ValueCodec};
use std::path::Path;
use std::time::Duration;

const MAP: &str = "m";
const KEYS: usize = 500;
/// Time after which an unreachable peer counts as lost.
const LOST_AFTER_MS: u64 = 3_000;
/// A longer timeout for tests that expect a refusal first, since a busy machine may be slow to run the command.
const LOST_LATE_MS: u64 = 12_000;

fn config(dir: &Path, lost_after_ms: u64) -> String {
    let path = dir.join("config.toml");
    let text = format!("[limits]\nmove_replace_after_ms = {lost_after_ms}\nmove_settle_ms = 200\n");
    std::fs::write(&path, text).expect("written");
    path.display().to_string()
}

async fn connect(endpoints: &[&str]) -> Client {
    let config = ClientConfig { connect_deadline: TIMEOUT, ..ClientConfig::default() };
    Client::connect(endpoints.iter().map(|one| (*one).to_owned()).collect(), config).await.expect("a peer answers")
}

async fn fill(client: &Client) {
    client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("the map");
    let entries = (0..KEYS).map(|at| (key(at), Value::utf8(at.to_string()))).collect::<Vec<_>>();
    client.put_many(MAP, entries).await.expect("filled");
}

/// Counts the entries that exist, and asserts that each has its original value.
async fn there(client: &Client) -> usize {
    let keys: Vec<String> = (0..KEYS).map(key).collect();
    let found = client.get_many(MAP, &keys).await.expect("reads");
    let is_right = |(at, found): (usize, &Option<keystead::types::StoredValue>)| match found {
        Some(entry) => {
            assert_eq!(entry.value, Value::utf8(at.to_string()));
            true
        }
        None => false,
    };
    found.iter().enumerate().filter(|(at, found)| is_right((*at, found))).count()
}

/// Restarts the peer to make it catch up. An acknowledged write may be only on the other two, but a peer that is ready
/// after a restart has them all.
async fn has_everything(peer: &mut Peer) {
    peer.kill();
    peer.start();
    peer.ready().await;
}

fn recover(address: &str, arguments: &[&str]) -> (bool, String) {
    let output = keystead(&[address], &[&["recover"][..], arguments].concat());
    let said = [&output.stdout[..], &output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&said).into_owned())
}

/// Retries `recover`, which refuses while the peers may still return, until it succeeds. Returns the output of all
/// attempts.
async fn recover_when_it_may(address: &str) -> String {
    let until = Instant::now() + TIMEOUT;
    let mut all = String::new();
    loop {
        let (done, said) = recover(address, &["--accept-data-loss"]);
        all.push_str(&said);
        if done {
            return all;
        }
        assert!(Instant::now() < until, "{all}");
        clock::sleep(Duration::from_millis(200)).await;
    }
}

/// Waits until `recover` would proceed or has nothing left to do.
async fn until_it_may(address: &str) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let (_, said) = recover(address, &[]);
        if said.contains("to recover from the surviving replicas") || said.contains("nothing is lost") {
            return;
        }
        assert!(Instant::now() < until, "{said}");
        clock::sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until every partition has `wanted` replicas.
async fn replicas(client: &Client, wanted: usize) {
    let until = Instant::now() + TIMEOUT;
    loop {
        let partitions = client.partitions().await.unwrap_or_default();
        let whole = |one: &keystead_node::PartitionInfo| {
            one.replicas.len() == wanted && one.leader.is_some() && one.under_replicated as usize == 3 - wanted
        };
        if !partitions.is_empty() && partitions.iter().all(whole) {
            return;
        }
        assert!(Instant::now() < until, "{partitions:#?}");
        clock::sleep(Duration::from_millis(100)).await;
    }
}

fn wipe(dir: &Path, name: &str) {
    std::fs::remove_dir_all(dir.join(name)).expect("removed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_three_goes_on_alone_and_the_lost_ones_are_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut peers =
        process::peers(4, dir.path(), &["--partitions", "16", "--config", &config(dir.path(), LOST_LATE_MS)]);
    peers[..3].iter_mut().for_each(Peer::start);
    for peer in &peers[..3] {
        peer.ready().await;
    }
    let survivor = peers[2].address.clone();
    let before = connect(&[&survivor]).await;
    fill(&before).await;
    has_everything(&mut peers[2]).await;
    let (done, said) = recover(&survivor, &["--accept-data-loss"]);
    assert!(done && said.contains("nothing is lost"), "{said}");

    peers[0].send_sigkill();
    peers[1].send_sigkill();
    peers[0].kill();
    peers[1].kill();
    let until = Instant::now() + TIMEOUT;
    while !recover(&survivor, &[]).1.contains("may come back") {
        assert!(Instant::now() < until, "{}", recover(&survivor, &[]).1);
        clock::sleep(Duration::from_millis(50)).await;
    }
    let (done, said) = recover(&survivor, &["--accept-data-loss"]);
    assert!(!done && said.contains("may come back"), "{said}");
    // Once the peers count as lost, the survivor reports it.
    let until = Instant::now() + TIMEOUT;
    loop {
        let (status, why) = peers[2].ask("/readyz").expect("answers");
        if status == 503 && why.contains("keystead recover") {
            break;
        }
        assert!(Instant::now() < until, "{status} {why}");
        clock::sleep(Duration::from_millis(50)).await;
    }
    let (_, said) = recover(&survivor, &[]);
    assert!(said.contains("16 partitions have lost their quorum; n3 has the newest replica of"), "{said}");
    let said = keystead(&[&survivor], &["members"]);
    assert!(String::from_utf8_lossy(&said.stdout).contains("keystead recover"), "{said:?}");

    let said = recover_when_it_may(&survivor).await;
    assert!(said.contains("done"), "{said}");
    let client = connect(&[&survivor]).await;
    assert_eq!(there(&client).await, KEYS, "all of it was on the survivor");
    client.put(MAP, "new", Value::utf8("1")).await.expect("writes again");
    before.put(MAP, "old-client", Value::utf8("1")).await.expect("an existing client still works");

    // Both lost peers return with their data. Together they are a quorum of the old membership.
    for lost in &mut peers[..2] {
        lost.start();
    }
    for lost in &mut peers[..2] {
        let ended = lost.ended().await;
        assert!(!ended.success() && lost.words().contains("was removed from the grid"), "{}", lost.words());
    }
    assert_eq!(client.get(MAP, "new").await.expect("reads").map(|entry| entry.value), Some(Value::utf8("1")));

    // With empty disks they join as new peers and receive replicas.
    wipe(dir.path(), "n1");
    peers[0].start();
    peers[3].start();
    replicas(&client, 3).await;
    peers[2].kill();
    let rest = connect(&[&peers[0].address, &peers[3].address]).await;
    assert_eq!(there(&rest).await, KEYS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_resumes_after_the_survivor_crashes() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut peers =
        process::peers(3, dir.path(), &["--partitions", "16", "--config", &config(dir.path(), LOST_AFTER_MS)]);
    peers.iter_mut().for_each(Peer::start);
    for peer in &peers {
        peer.ready().await;
    }
    let survivor = peers[2].address.clone();
    fill(&connect(&[&survivor]).await).await;
    has_everything(&mut peers[2]).await;
    for lost in &mut peers[..2] {
        lost.kill();
    }
    for death in 0..4u64 {
        // Each restart resets the timer for unreachable peers, and recovery cannot start until it expires.
        until_it_may(&survivor).await;
        let address = survivor.clone();
        let asked = tokio::task::spawn_blocking(move || recover(&address, &["--accept-data-loss", "--within", "1"]));
        clock::sleep(Duration::from_millis(20 + 90 * death)).await;
        peers[2].kill();
        asked.await.expect("the command ends");
        peers[2].start();
        connect(&[&survivor]).await;
    }
    recover_when_it_may(&survivor).await;
    let client = connect(&[&survivor]).await;
    assert_eq!(there(&client).await, KEYS);
    client.put(MAP, "new", Value::utf8("1")).await.expect("writes again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_of_five_recover_from_all_surviving_replicas() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut peers =
        process::peers(5, dir.path(), &["--partitions", "16", "--config", &config(dir.path(), LOST_AFTER_MS)]);
    peers.iter_mut().for_each(Peer::start);
    for peer in &peers {
        peer.ready().await;
    }
    let (one, other) = (peers[2].address.clone(), peers[4].address.clone());
    let client = connect(&[&one, &other]).await;
    fill(&client).await;
    let until = Instant::now() + TIMEOUT;
    while client
        .partitions()
        .await
        .expect("answers")
        .iter()
        .any(|partition| partition.replicas.len() != 3 || partition.under_replicated > 0)
        || client.members().await.expect("answers").iter().any(|member| member.replicas < 8)
    {
        assert!(Instant::now() < until, "the grid does not settle");
        clock::sleep(Duration::from_millis(100)).await;
    }
    let held = |partition: &keystead_node::PartitionInfo| {
        partition.replicas.iter().any(|replica| ["n3", "n5"].contains(&replica.name.as_str()))
    };
    let partitions = client.partitions().await.expect("answers");
    for at in [2, 4] {
        has_everything(&mut peers[at]).await;
    }
    let without: Vec<u32> = partitions.iter().filter(|partition| !held(partition)).map(|one| one.id.0).collect();
    for lost in [0, 1, 3] {
        peers[lost].kill();
    }
    let said = recover_when_it_may(&other).await;
    println!("{said}\npartitions without a surviving replica: {without:?}");
    let client = connect(&[&one, &other]).await;
    replicas(&client, 2).await;
    let slots = 16384 / 16;
    let lost = (0..KEYS).filter(|at| {
        let slot = keystead::types::slot_of(key(*at).as_bytes()).0;
        without.contains(&(u32::from(slot) / slots))
    });
    assert_eq!(there(&client).await, KEYS - lost.count(), "only partitions without a surviving replica are lost");
    for at in 0..KEYS {
        client.put(MAP, key(at), Value::utf8(at.to_string())).await.expect("every partition takes writes");
    }
    // Another peer could now die without data loss.
    assert_eq!(there(&client).await, KEYS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_without_data_takes_no_part_in_a_recovery() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut peers =
        process::peers(4, dir.path(), &["--partitions", "4", "--config", &config(dir.path(), LOST_AFTER_MS)]);
    peers[3].options.push("--no-data".to_owned());
    peers.iter_mut().for_each(Peer::start);
    for peer in &peers {
        peer.ready().await;
    }
    fill(&connect(&[&peers[0].address]).await).await;
    has_everything(&mut peers[0]).await;
    peers[1..3].iter_mut().for_each(Peer::kill);
    let (is_done, said) = recover(&peers[3].address, &["--accept-data-loss"]);
    assert!(!is_done && said.contains("a peer without data cannot recover"), "{said}");
    recover_when_it_may(&peers[0].address).await;
    assert!(!peers[3].ended().await.success() && peers[3].words().contains("start it again"), "{}", peers[3].words());
    peers[3].start();
    peers[3].ready().await;
    assert_eq!(there(&connect(&[&peers[3].address]).await).await, KEYS);
}
