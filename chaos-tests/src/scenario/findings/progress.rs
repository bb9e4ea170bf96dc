//! On complete peers: faults that leave a majority able to work, and that last. The seed selects the peers.
//!
//! Must hold: while the fault lasts, writes, changes of the metadata and a pipeline go on, and nothing expires early.
//! Beside a cut link, so do splits, transactions and watches.

use super::peers::{COUNTER, MAP, NAMES, Peers, Setting, direct_on};
use super::steps::ScriptResult;
use crate::checks::Violation;
use crate::nemesis::{Death, Fault};
use keystead::client::{Client, ClientConfig};
use keystead::clock::{Instant, sleep, timeout};
use keystead::error::Error;
use keystead::types::{KeyCodec, Value, ValueCodec};
use std::sync::Arc;
use std::time::Duration;

/// Longer than any script.
pub(super) const LASTING: Duration = Duration::from_secs(120);
pub(super) const SETTING: Setting =
    Setting { peers: NAMES.len(), round_trip: None, is_serial: false, calls: None, healed_at: LASTING };
/// Until the leaders are where the placement wants them.
pub(super) const SETTLING: Duration = Duration::from_secs(8);
const HOUR_MS: i64 = 3_600_000;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

pub(super) fn text(error: Error) -> String {
    error.to_string()
}

/// Waits until `holds` does.
async fn within(time: Duration, what: &str, mut holds: impl AsyncFnMut() -> bool) -> ScriptResult {
    let began = Instant::now();
    while !holds().await {
        if began.elapsed() > time {
            return Err(format!("not within {time:?}: {what}"));
        }
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// A client with the default timeouts, once the grid has formed and runs the pipeline.
async fn prepare(peers: &Peers) -> Result<Client, String> {
    let client = peers.connect(&[0, 1, 2]).await;
    peers.leader(&client).await?;
    let client = patient_client(peers, &peers.endpoints).await?;
    within(seconds(30), "the launch", async || client.pipelines().launch(COUNTER, &()).await.is_ok()).await?;
    within(seconds(30), "output", async || client.get(COUNTER, "k").await.is_ok_and(|it| it.is_some())).await?;
    Ok(client)
}

pub(super) async fn patient_client(peers: &Peers, endpoints: &[String]) -> Result<Client, String> {
    let builder = Client::builder().config(ClientConfig { keepalive: None, ..ClientConfig::default() });
    let builder = builder.network(Arc::new(peers.life.network.clone())).random(peers.life.random.clone());
    builder.connect(endpoints.to_vec()).await.map_err(text)
}

/// Creates a map through one peer, writes to it, and sees the pipeline advance. No call may fail.
async fn check_progress(peers: &Peers, at: usize, map: &str) -> ScriptResult {
    let failed = |error: Error| format!("through {}: {error}", NAMES[at]);
    let client = patient_client(peers, &peers.endpoints[at..=at]).await?;
    client.create_map(map, KeyCodec::Utf8, ValueCodec::I64, 0).await.map_err(failed)?;
    let before = client.get(COUNTER, "k").await.map_err(failed)?;
    for number in 1..=3 {
        let sum = client.increment(map, "k", 1).await.map_err(failed)?.value;
        if sum != number {
            return Err(format!("increment {number} gave {sum}"));
        }
    }
    let advances = async || client.get(COUNTER, "k").await.is_ok_and(|now| now != before);
    within(seconds(10), "the pipeline advances", advances).await
}

/// Commits a transaction over many slots through one peer, and sees each of its writes in a watch there.
async fn check_transaction_and_watch(peers: &Peers, at: usize, map: &str) -> ScriptResult {
    let failed = |error: Error| format!("through {}: {error}", NAMES[at]);
    let client = patient_client(peers, &peers.endpoints[at..=at]).await?;
    let mut watch = client.watch(map).snapshot().start();
    let mut unseen = Vec::from_iter((0..20).map(|number| format!("t{number}")));
    let check = async {
        while !watch.next().await?.live {}
        let batch = unseen.iter().fold(client.atomic_batch(), |batch, key| batch.increment(map, key, 1));
        // The watch shows whether it was committed.
        let _ = batch.commit().await?;
        while !unseen.is_empty() {
            let events = watch.next().await?.events;
            unseen.retain(|key| events.iter().all(|event| event.key != key.as_bytes()));
        }
        Ok(())
    };
    let ended = timeout(seconds(5), Box::pin(check)).await;
    ended.map_err(|_| format!("a watch through {} has not seen {unseen:?}", NAMES[at]))?.map_err(failed)
}

async fn findings(client: &Client, kind: &str) -> Vec<String> {
    let findings = client.doctor().await.map(|checkup| checkup.findings).unwrap_or_default();
    findings.into_iter().filter(|finding| finding.kind == kind).map(|finding| finding.what).collect()
}

pub(super) fn one_cut_link(seed: u64) -> Vec<Violation> {
    direct_on(SETTING, seed, async move |peers| {
        #[cfg(feature = "faults")]
        keystead_base::planted::allow_relays(true);
        let client = prepare(&peers).await?;
        let (one, other) = (seed as usize % 3, (seed as usize + 1) % 3);
        peers.strike(Fault::Flap(one, other), seconds(25));
        sleep(seconds(8)).await;
        for (at, name) in NAMES.iter().enumerate() {
            check_progress(&peers, at, name).await?;
        }
        client.set_partitions(3).await.map_err(text)?;
        within(seconds(10), "the split", async || client.partitions().await.is_ok_and(|all| all.len() == 3)).await?;
        for (at, name) in NAMES.iter().enumerate() {
            check_transaction_and_watch(&peers, at, name).await?;
        }
        let link = format!("{} cannot connect to {}", NAMES[one], NAMES[other]);
        let is_named = async || findings(&client, "cut_link").await.iter().any(|what| what.starts_with(&link));
        within(seconds(5), "doctor names the link", is_named).await?;
        within(seconds(25), "the relay ends", async || findings(&client, "cut_link").await.is_empty()).await
    })
}

/// The leader's clock is an hour ahead: while it leads, or when it restarts. Then all clocks are.
pub(super) fn clock_jumps(seed: u64) -> Vec<Violation> {
    direct_on(SETTING, seed, async move |peers| {
        let client = prepare(&peers).await?;
        let leader = peers.leader(&client).await?;
        client.put_with_ttl(MAP, "k", Value::i64(1), seconds(1_800)).await.map_err(text)?;
        peers.strike(Fault::Jump(leader, HOUR_MS), seconds(20));
        if seed % 2 == 1 {
            peers.strike(Fault::CrashAll(Death::Kill), seconds(1));
        }
        sleep(seconds(5)).await;
        check_progress(&peers, leader, "during").await?;
        sleep(seconds(16)).await;
        if client.get(MAP, "k").await.map_err(text)?.is_none() {
            return Err("one wrong clock has expired an entry with half an hour to live".to_owned());
        }
        peers.machines.iter().for_each(|machine| machine.clock().set_skew_ms(HOUR_MS));
        let is_gone = async || client.get(MAP, "k").await.is_ok_and(|entry| entry.is_none());
        within(seconds(3), "the entry expires once all clocks say so", is_gone).await
    })
}

/// The grid forms at a round trip of 500 ms, keeps its leaders, loses one and gets that peer back.
pub(super) fn slow_network(seed: u64) -> Vec<Violation> {
    direct_on(Setting { round_trip: Some(Duration::from_millis(500)), ..SETTING }, seed, async move |peers| {
        let client = prepare(&peers).await?;
        sleep(SETTLING).await;
        let (leader, leaderships) = (peers.leader(&client).await?, peers.leaders.leaderships());
        check_progress(&peers, seed as usize % 3, "before").await?;
        if peers.leaders.leaderships() != leaderships {
            return Err("a leader has changed without a fault".to_owned());
        }
        peers.strike(Fault::Crash(leader, Death::Kill), seconds(25));
        sleep(seconds(8)).await;
        check_progress(&peers, (leader + 1) % 3, "without").await?;
        sleep(seconds(35)).await;
        check_progress(&peers, leader, "after").await
    })
}

pub(super) fn slow_disk(seed: u64) -> Vec<Violation> {
    direct_on(SETTING, seed, async move |peers| {
        let client = prepare(&peers).await?;
        sleep(SETTLING).await;
        let slow = peers.leader(&client).await?;
        peers.strike(Fault::SlowDisk(slow, Duration::from_millis(500)), seconds(20));
        let leads = async || peers.leader(&client).await == Ok(slow);
        within(seconds(8), "another peer leads", async || !leads().await).await?;
        for _ in 0..8 {
            sleep(seconds(1)).await;
            let began = Instant::now();
            client.put(MAP, "k", Value::i64(1)).await.map_err(text)?;
            if began.elapsed() > Duration::from_millis(400) || leads().await {
                return Err("a write still waits for the slow disk".to_owned());
            }
        }
        within(seconds(3), "doctor names it", async || findings(&client, "slow_peer").await.len() == 1).await?;
        within(seconds(25), "it leads again", leads).await
    })
}
