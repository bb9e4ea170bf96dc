//! On complete peers: one partition splits while a peer keeps its old metadata, the parent's leader dies or is
//! cut off, or a write or a piece of the copy arrives twice.
//!
//! Must hold: a read returns the last acknowledged write, or an error, and a write runs once. A schedule that needs the
//! parent and the meta group to have different leaders does nothing in the seeds in which they have the same.

use super::ask::{increment, stamp};
use super::injected::{freeze_views, repeat_steps};
use super::peers::{MAP, NAMES, Peers, direct};
use super::steps::ScriptResult;
use crate::checks::Violation;
use crate::nemesis::{Death, Fault};
use futures::future::{join_all, try_join_all};
use keystead::client::Client;
use keystead::clock::{sleep, timeout};
use keystead::error::Error;
use keystead::types::{KeyCodec, PartitionId, Value, ValueCodec};
use keystead_node::GridService;
use std::cell::Cell;
use std::time::Duration;

const POLL: Duration = Duration::from_millis(1);
const SEAL_ROW: &[u8] = &[0xFF, 0xFF, 25, 1];

fn text(error: Error) -> String {
    error.to_string()
}

fn keys() -> impl Iterator<Item = String> {
    (0..24).map(|number| format!("k{number}"))
}

/// Writes all keys at once. Returns those whose write was acknowledged.
async fn write_all(client: &Client, number: i64) -> Vec<String> {
    let put = async |key: String| client.put(MAP, &key, Value::i64(number)).await.ok().map(|_| key);
    join_all(keys().map(put)).await.into_iter().flatten().collect()
}

/// Fails if a key is read with another value.
async fn check(client: &Client, keys: &[String], expected: Option<i64>) -> ScriptResult {
    for (key, read) in keys.iter().zip(join_all(keys.iter().map(|key| client.get(MAP, key))).await) {
        let Ok(found) = read.map(|entry| entry.map(|entry| entry.value)) else { continue };
        if found != expected.map(Value::i64) {
            return Err(format!("{key} was set to {expected:?}, and then read as {found:?}"));
        }
    }
    Ok(())
}

/// Gives every key the value 1. Returns a client of the meta group's leader, that peer, and the partition's leader.
pub(super) async fn prepare(peers: &Peers) -> Result<(Client, usize, usize), String> {
    let leader = peers.leader(&peers.connect(&[0, 1, 2]).await).await?;
    let meta = peers.meta_leader().ok_or("the meta group has no leader")?;
    let client = peers.connect(&[meta]).await;
    write_all(&client, 1).await;
    // Until every member has reported its release.
    while client.set_partitions(1).await.is_err() {
        sleep(100 * POLL).await;
    }
    Ok((client, meta, leader))
}

pub(super) async fn settled(client: &Client) {
    while !client.partitioning().await.is_ok_and(|state| state.is_settled()) {
        sleep(20 * POLL).await;
    }
}

/// The parent's leader never learns of the commit, and is read from after the children have been written.
pub(super) fn sealed_parent_reads(seed: u64) -> Vec<Violation> {
    direct(seed, async |peers| {
        let (client, meta, leader) = prepare(&peers).await?;
        let Some(node) = peers.node(leader).filter(|_| leader != meta) else { return Ok(()) };
        let (reader, mut views) = (peers.connect(&[leader]).await, node.watch_facts());
        let freeze = async {
            drop(views.wait_for(|view| !view.pending_changes().is_empty()).await);
            freeze_views(vec![NAMES[leader]]);
        };
        futures::join!(client.set_partitions(3), freeze).0.map_err(text)?;
        settled(&client).await;
        check(&reader, &write_all(&peers.connect(&[meta]).await, 2).await, Some(2)).await
    })
}

/// A follower has not even heard of the change when the parent's leader dies, and may be elected.
pub(super) fn stale_leader(seed: u64) -> Vec<Violation> {
    direct(seed, async |peers| {
        let (client, meta, leader) = prepare(&peers).await?;
        let stale = (0..NAMES.len()).find(|at| ![meta, leader].contains(at)).unwrap_or_default();
        let writer = peers.connect(&[stale]).await;
        freeze_views(vec![NAMES[stale]]);
        client.set_partitions(2).await.map_err(text)?;
        // A child that is to be formed by the stale peer never starts.
        if timeout(Duration::from_secs(2), settled(&client)).await.is_err() {
            return Ok(());
        }
        // The other follower misses a term, so only the stale one can win the election after it.
        for at in (0..NAMES.len()).filter(|at| *at != stale) {
            peers.strike(Fault::Crash(at, Death::Kill), if at == leader { 100 * POLL } else { 4_500 * POLL });
        }
        sleep(4_400 * POLL).await;
        peers.strike(Fault::Crash(leader, Death::Kill), Duration::from_secs(5));
        sleep(Duration::from_secs(2)).await;
        let written = write_all(&writer, 2).await;
        freeze_views(Vec::new());
        sleep(Duration::from_secs(2)).await;
        check(&peers.connect(&[stale]).await, &written, Some(2)).await
    })
}

/// Keys are deleted behind the scan, and the parent's leader dies before it has passed that on.
pub(super) fn copier_dies(seed: u64) -> Vec<Violation> {
    direct(seed, async |peers| {
        let (client, meta, leader) = prepare(&peers).await?;
        if leader == meta {
            return Ok(());
        }
        client.create_map("ballast", KeyCodec::Utf8, ValueCodec::Bytes, 0).await.map_err(text)?;
        for number in 0..60 {
            client.put("ballast", number.to_string(), Value::bytes(vec![7; 100 << 10])).await.map_err(text)?;
        }
        client.set_partitions(3).await.map_err(text)?;
        loop {
            let state = client.partitioning().await.map_err(text)?;
            if state.is_settled() || state.changes.iter().any(|change| change.bytes_copied > 1 << 20) {
                break;
            }
            sleep(POLL).await;
        }
        let delete = async |key: String| client.delete(MAP, &key).await.ok().map(|_| key);
        let deleted = Vec::from_iter(join_all(keys().map(delete)).await.into_iter().flatten());
        peers.strike(Fault::Crash(leader, Death::Kill), Duration::from_secs(2));
        settled(&client).await;
        check(&client, &deleted, None).await
    })
}

/// The parent's leader is cut off when it has applied its seal, so the children never get its last writes.
pub(super) fn sealed_parent_is_lost(seed: u64) -> Vec<Violation> {
    direct(seed, async |peers| {
        let (client, meta, leader) = prepare(&peers).await?;
        let Some(node) = peers.node(leader).filter(|_| leader != meta) else { return Ok(()) };
        let is_cut = Cell::new(false);
        let increment = async |key: &str, last: i64| match client.increment(MAP, key, 1).await.map(|it| it.value) {
            Ok(next) if next <= last => Err(format!("{key} was incremented to {last}, and then to {next}")),
            next => Ok(next.unwrap_or(last)),
        };
        let count = async |key: String| {
            let mut last = 1;
            while !is_cut.get() {
                last = increment(&key, last).await?;
            }
            settled(&client).await;
            while increment(&key, last).await? == last {
                sleep(100 * POLL).await;
            }
            Ok::<_, String>(())
        };
        let cut = async {
            client.set_partitions(3).await.map_err(text)?;
            let rows = || node.replica_rows(PartitionId(0).group()).map(|(.., rows)| rows);
            while !rows().ok_or("the parent was to be seen sealed")?.iter().any(|(row, _)| row == SEAL_ROW) {
                sleep(POLL).await;
            }
            peers.cut(leader, true);
            is_cut.set(true);
            sleep(Duration::from_secs(3)).await;
            peers.cut(leader, false);
            Ok(())
        };
        futures::try_join!(try_join_all(keys().take(8).map(count)), cut).map(drop)
    })
}

/// The parent has run some increments. They are repeated after a split, and again after a merge.
pub(super) fn retry_in_a_child(seed: u64) -> Vec<Violation> {
    direct(seed, async |peers| {
        let (client, _, leader) = prepare(&peers).await?;
        let node = peers.node(leader).ok_or("the leader does not run")?;
        let requests = Vec::from_iter(keys().zip(1..).map(|(key, number)| increment(&key, stamp(number))));
        for count in [1, 3, 1] {
            client.set_partitions(count).await.map_err(text)?;
            settled(&client).await;
            try_join_all(requests.iter().map(|request| node.execute(request.clone(), 0))).await.map_err(text)?;
            check(&client, &Vec::from_iter(keys()), Some(2)).await?;
        }
        Ok(())
    })
}

/// The first piece arrives again between the last one and the commit.
pub(super) fn late_piece(seed: u64) -> Vec<Violation> {
    direct(seed, async |peers| {
        let (client, ..) = prepare(&peers).await?;
        repeat_steps(true);
        client.set_partitions(3).await.map_err(text)?;
        let mut count = 0;
        while !client.partitioning().await.map_err(text)?.is_settled() {
            let numbers = join_all(keys().map(async |key| client.increment(MAP, key, 1).await)).await;
            count += 1;
            if let Some(wrong) = numbers.into_iter().flatten().find(|number| number.value != 1 + count) {
                return Err(format!("after {count} increments of 1, a key is {}", wrong.value));
            }
        }
        Ok(())
    })
}
