//! Data directories that are restored from older copies, duplicated or moved, and watch tokens that outlive a restore.

use crate::common::{TIMEOUT, addresses, free_ports, start_peer, start_three, until};
use keystead::Grid;
use keystead::clock;
use keystead::error::{Code, Error};
use keystead::types::{GroupId, KeyCodec, PartitionId, ReplicaId, Value, ValueCodec, WatchToken};
use std::collections::BTreeMap;
use std::path::Path;

const PARTITIONS: u32 = 4;
const KEYS: usize = 20;

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("listed").flatten() {
        if entry.path().is_dir() {
            copy_dir(&entry.path(), &to.join(entry.file_name()));
        } else if let Err(error) = std::fs::copy(entry.path(), to.join(entry.file_name())) {
            // A running peer renames its temporary files.
            assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
        }
    }
}

fn back_up(dir: &Path, name: &str) {
    copy_dir(&dir.join(name), &dir.join(format!("{name}.copy")));
}

fn restore(dir: &Path, name: &str) {
    std::fs::remove_dir_all(dir.join(name)).expect("removed");
    copy_dir(&dir.join(format!("{name}.copy")), &dir.join(name));
}

async fn write(peer: &Grid, value: &str) {
    let client = peer.client().await.expect("connects");
    client.create_map("m", KeyCodec::Utf8, ValueCodec::Utf8, 0).await.expect("the map");
    for key in 0..KEYS {
        client.put("m", format!("k{key}"), Value::utf8(value)).await.expect("written");
    }
}

async fn assert_reads(peer: &Grid, value: &str) {
    let client = peer.client().await.expect("connects");
    for key in 0..KEYS {
        let found = client.get("m", format!("k{key}")).await.expect("read");
        assert_eq!(found.map(|entry| entry.value), Some(Value::utf8(value)), "k{key}");
    }
}

/// The ids of the replicas that run on a peer.
fn ids(peer: &Grid) -> BTreeMap<GroupId, ReplicaId> {
    let groups = (0..PARTITIONS).map(|id| PartitionId(id).group()).chain([GroupId::META]);
    groups.filter_map(|group| Some((group, peer.node().replica_rows(group)?.0))).collect()
}

/// Waits until the peer votes in every group under a new id, and the old one no longer does.
async fn rebuilt(peer: &Grid, old: &BTreeMap<GroupId, ReplicaId>) {
    assert_eq!(old.len(), PARTITIONS as usize + 1);
    let is_replaced = |(group, old): (&GroupId, &ReplicaId)| {
        let voters = peer.node().votes_in(*group);
        !voters.contains(old) && ids(peer).get(group).is_some_and(|new| voters.contains(new))
    };
    until("new replica ids", async || old.iter().all(is_replaced)).await;
    ready(peer).await;
}

async fn ready(peer: &Grid) {
    peer.wait_ready(TIMEOUT).await.expect("ready");
}

async fn start_all(seeds: &[String], dir: &Path) -> Vec<Grid> {
    let mut peers = Vec::new();
    for at in 0..seeds.len() {
        peers.push(start_peer(seeds, at, dir, PARTITIONS).await);
    }
    peers
}

async fn stop_all(peers: Vec<Grid>) {
    futures::future::join_all(peers.into_iter().map(Grid::shutdown)).await;
}

/// Stops a peer, does something to its directory, and starts it again.
async fn restart(peers: &mut Vec<Grid>, seeds: &[String], at: usize, dir: &Path, meanwhile: fn(&Path, &str)) {
    peers.remove(at).shutdown().await;
    meanwhile(dir, &format!("n{}", at + 1));
    peers.insert(at, start_peer(seeds, at, dir, PARTITIONS).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_running_peer_is_rebuilt_under_new_ids_each_time_it_is_restored() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = start_three(dir.path(), PARTITIONS).await;
    write(&peers[0], "old").await;
    back_up(dir.path(), "n3");
    write(&peers[0], "new").await;
    // The second time, the ids to replace are ones that the copy has never heard of.
    for _ in 0..2 {
        let old = ids(&peers[2]);
        restart(&mut peers, &seeds, 2, dir.path(), restore).await;
        rebuilt(&peers[2], &old).await;
    }
    peers.remove(0).shutdown().await;
    assert_reads(&peers[1], "new").await;
    write(&peers[1], "newer").await;
    stop_all(peers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_starts_before_the_others_is_noticed_when_they_return() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = start_three(dir.path(), PARTITIONS).await;
    write(&peers[0], "old").await;
    let id = peers[0].node().id();
    let known = |peer: &Grid| peer.node().watch_facts().borrow().member(id).map_or(0, |row| row.incarnation.0);
    until("the first member row", async || known(&peers[0]) > 0).await;
    let first = known(&peers[0]);
    restart(&mut peers, &seeds, 0, dir.path(), back_up).await;
    until("the second member row", async || peers.iter().all(|peer| known(peer) > first)).await;
    ready(&peers[0]).await;
    write(&peers[0], "new").await;
    let old = ids(&peers[0]);
    stop_all(peers).await;
    restore(dir.path(), "n1");
    let peers = start_all(&seeds, dir.path()).await;
    rebuilt(&peers[0], &old).await;
    assert_reads(&peers[0], "new").await;
    stop_all(peers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_grid_restored_from_copies_of_one_moment_keeps_its_ids() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, peers) = start_three(dir.path(), PARTITIONS).await;
    write(&peers[0], "old").await;
    let old: Vec<_> = peers.iter().map(ids).collect();
    stop_all(peers).await;
    ["n1", "n2", "n3"].iter().for_each(|name| back_up(dir.path(), name));
    let peers = start_all(&seeds, dir.path()).await;
    ready(&peers[0]).await;
    write(&peers[0], "new").await;
    let token = token_of(&peers[0], true).await;
    stop_all(peers).await;
    ["n1", "n2", "n3"].iter().for_each(|name| restore(dir.path(), name));
    let peers = start_all(&seeds, dir.path()).await;
    for peer in &peers {
        ready(peer).await;
    }
    assert_reads(&peers[1], "old").await;
    assert_eq!(peers.iter().map(ids).collect::<Vec<_>>(), old);
    write(&peers[1], "other").await;
    assert!(refusal(&peers[1], token).await.what.contains("another history"));
    stop_all(peers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_majority_does_not_vote_and_recover_continues_from_the_newest_data() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = start_three(dir.path(), PARTITIONS).await;
    write(&peers[0], "old").await;
    back_up(dir.path(), "n2");
    back_up(dir.path(), "n3");
    write(&peers[0], "new").await;
    // A peer that is ready after a start has everything that was acknowledged.
    restart(&mut peers, &seeds, 0, dir.path(), |_, _| ()).await;
    ready(&peers[0]).await;
    write(&peers[0], "new").await;
    let old: Vec<_> = peers.iter().map(ids).collect();
    let client = peers[0].client().await.expect("connects");
    stop_all(peers.split_off(1)).await;
    for at in [1, 2] {
        restore(dir.path(), &format!("n{}", at + 1));
        peers.push(start_peer(&seeds, at, dir.path(), PARTITIONS).await);
        assert_eq!(ids(&peers[at]), BTreeMap::new());
    }
    let restored = async || {
        let findings = client.doctor().await.map(|checkup| checkup.findings).unwrap_or_default();
        findings.iter().filter(|finding| finding.kind == "restored").count() == 2
    };
    until("doctor's findings", restored).await;
    until("all peers", async || peers.iter().all(|peer| peer.node().living() == 3)).await;
    until("the loss", async || client.recover(false).await.is_ok_and(|report| report.meta_lost)).await;
    until("the recovery", async || client.recover(true).await.is_ok_and(|report| report.is_whole())).await;
    for (peer, old) in peers.iter().zip(&old) {
        rebuilt(peer, old).await;
    }
    assert_reads(&peers[2], "new").await;
    stop_all(peers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_is_refused_while_its_original_runs_and_a_moved_directory_keeps_its_ids() {
    let dir = tempfile::tempdir().expect("a directory");
    let (seeds, mut peers) = start_three(dir.path(), PARTITIONS).await;
    write(&peers[0], "old").await;
    let (old, elsewhere) = (ids(&peers[2]), addresses(&free_ports(1)).remove(0));
    let start =
        |data| Grid::builder().name("n3").listen(&elsewhere).seeds(&seeds[..1]).data(dir.path().join(data)).start();
    back_up(dir.path(), "n3");
    let refused = start("n3.copy").await.err().expect("refused");
    assert!(refused.code == Code::DataDirBusy && refused.what.contains(&seeds[2]), "{refused}");
    write(&peers[2], "new").await;
    peers.remove(2).shutdown().await;
    std::fs::rename(dir.path().join("n3"), dir.path().join("moved")).expect("moved");
    peers.push(start("moved").await.expect("starts"));
    ready(&peers[2]).await;
    assert_eq!(ids(&peers[2]), old);
    peers.remove(0).shutdown().await;
    assert_reads(&peers[1], "new").await;
    stop_all(peers).await;
}

async fn token_of(peer: &Grid, bound: bool) -> WatchToken {
    let builder = peer.watch("m").await.expect("connects");
    let mut watch = if bound { builder.bind_tokens() } else { builder }.start();
    let token = watch.next().await.expect("a first message").token;
    WatchToken::from_text(&token.to_text()).expect("stored as text")
}

async fn refusal(peer: &Grid, token: WatchToken) -> Error {
    let mut watch = peer.watch("m").await.expect("connects").from(token).start();
    let ended = clock::timeout(TIMEOUT, async {
        loop {
            if let Err(error) = watch.next().await {
                return error;
            }
        }
    });
    let error = ended.await.expect("the token is refused");
    assert_eq!(error.code, Code::InvalidToken, "{error}");
    error
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_survive_a_restart_but_not_a_restore_or_another_grid() {
    let dir = tempfile::tempdir().expect("a directory");
    let seeds = addresses(&free_ports(1));
    let mut peers = start_all(&seeds, dir.path()).await;
    ready(&peers[0]).await;
    write(&peers[0], "old").await;
    back_up(dir.path(), "n1");
    write(&peers[0], "new").await;
    let (plain, bound) = (token_of(&peers[0], false).await, token_of(&peers[0], true).await);

    restart(&mut peers, &seeds, 0, dir.path(), |_, _| ()).await;
    ready(&peers[0]).await;
    let mut watch = peers[0].watch("m").await.expect("connects").from(bound.clone()).start();
    write(&peers[0], "newer").await;
    let mut changes = 0;
    while changes < KEYS {
        changes += watch.next().await.expect("the token holds").events.len();
    }
    drop(watch);

    restart(&mut peers, &seeds, 0, dir.path(), restore).await;
    ready(&peers[0]).await;
    assert_reads(&peers[0], "old").await;
    assert!(refusal(&peers[0], plain).await.what.contains("has only reached"));
    // The same revisions again, with other values.
    write(&peers[0], "other").await;
    assert!(refusal(&peers[0], bound.clone()).await.what.contains("another history"));

    restart(&mut peers, &seeds, 0, dir.path(), |dir, name| std::fs::remove_dir_all(dir.join(name)).expect("wiped"))
        .await;
    ready(&peers[0]).await;
    write(&peers[0], "old").await;
    write(&peers[0], "new").await;
    assert!(refusal(&peers[0], bound).await.what.contains("another history"));
    stop_all(peers).await;
}
