//! Full-disk rounds, using failpoints that return the error. A peer with a full disk must step down as leader,
//! report why, keep serving reads, not block other peers' writes, and recover automatically when space is freed.

use super::control::Ask;
use super::grid::{GUEST, Grid};
use super::load::{COUNTERS, ENTRIES, Load};
use super::poll_budget::PollBudget;
use anyhow::Context;
use keystead::client::{Client, ClientConfig};
use keystead::clock;
use keystead::error::Code;
use keystead::types::ReadLevel;
use keystead_node::MemberInfo;
use std::collections::BTreeMap;
use std::time::Duration;

/// The failpoints behind the rounds.
pub(super) const POINTS: &[&str] = &["log-room", "state-room"];

/// The rounds: one peer's log disk is full; the same from startup; all log disks are full; all state disks are full.
pub(super) const NAMES: &[&str] = &["log-full", "log-full-at-start", "log-full-everywhere", "state-full"];

/// Log lines that show that a peer hit the full disk.
pub(super) fn signs(name: &str) -> &'static [&'static str] {
    match name {
        "state-full" => &["no checkpoint could be made"],
        _ => &["the log's disk full=true"],
    }
}

/// The affected peer in single-peer rounds.
const PEER: usize = 1;
const FULL: &str = "return(full)";
/// How long a peer may take to step down as leader, and to recover.
const AT_MOST: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Which peers a round arms.
pub(super) fn armed(name: &str) -> &'static str {
    if matches!(name, "log-full" | "log-full-at-start") { "n2" } else { "all" }
}

/// One round.
pub(super) async fn round(grid: &mut Grid, load: &mut Load, name: &str) -> anyhow::Result<Vec<String>> {
    match name {
        "log-full" => one(grid, load, false).await,
        "log-full-at-start" => one(grid, load, true).await,
        "log-full-everywhere" => everywhere(grid, load).await,
        _ => states(grid, load).await,
    }
}

async fn set(grid: &mut Grid, peers: &[usize], point: &str, full: bool) -> anyhow::Result<()> {
    for at in peers {
        let ask = if full { Ask::Arm(point.to_owned(), FULL.to_owned()) } else { Ask::Disarm(point.to_owned()) };
        grid.peers[*at].ask(&ask).await?;
    }
    Ok(())
}

/// Waits until a member satisfies `wanted`; on timeout returns its last state.
async fn until(grid: &Grid, name: &str, wanted: impl Fn(&MemberInfo) -> bool) -> Result<(), String> {
    let (mut polls, mut last) = (PollBudget::of(AT_MOST, POLL_INTERVAL), String::new());
    while polls.next().await {
        match grid.client.members().await {
            Ok(members) => match members.into_iter().find(|member| member.name == name) {
                Some(member) if wanted(&member) => return Ok(()),
                member => last = format!("{member:?}"),
            },
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

fn says_why(member: &MemberInfo) -> bool {
    member.trouble.as_ref().is_some_and(|why| why.contains(&Code::DiskFull.to_string()))
}

/// One peer's log disk is full, either at runtime or from startup.
async fn one(grid: &mut Grid, load: &mut Load, at_start: bool) -> anyhow::Result<Vec<String>> {
    let name = grid.peers[PEER].name.clone();
    let mut found = Vec::new();
    if at_start {
        grid.peers[PEER].kill().await;
        grid.start_peer(PEER, Some(("log-room", FULL)))?;
    } else {
        set(grid, &[PEER], "log-room", true).await?;
    }
    if let Err(last) = until(grid, &name, |member| says_why(member) && member.leaders == 0).await {
        found.push(format!("{name} does not step down as leader and report the reason: {last}"));
    }
    if !load.more(200, AT_MOST).await {
        found.push(format!("the other peers do not continue to accept writes: {:?}", load.errors()));
    }
    if !at_start {
        found.extend(reads_at(grid).await);
    }
    if grid.peers[PEER].has_ended() {
        found.push(format!("{name} has ended: {}", grid.peers[PEER].log_tail()));
        return Ok(found);
    }
    set(grid, &[PEER], "log-room", false).await?;
    if let Err(last) = until(grid, &name, |member| member.trouble.is_none()).await {
        found.push(format!("{name} does not recover automatically: {last}"));
    }
    Ok(found)
}

/// Local reads on the peer whose log disk is full.
async fn reads_at(grid: &Grid) -> Vec<String> {
    let peer = &grid.peers[PEER];
    let config = ClientConfig { read: ReadLevel::Local, ..ClientConfig::default() };
    let client = match Client::connect(vec![peer.listen.clone()], config).await {
        Ok(client) => client,
        Err(error) => return vec![format!("{} takes no client: {error}", peer.name)],
    };
    let mut found = Vec::new();
    for worker in 0..6 {
        if let Err(error) = client.get(ENTRIES, format!("w{worker}-1")).await {
            found.push(format!("{} does not answer a read: {error}", peer.name));
        }
    }
    found
}

/// All log disks are full: writes are rejected with the reason, and resume when space is freed.
async fn everywhere(grid: &mut Grid, load: &mut Load) -> anyhow::Result<Vec<String>> {
    let all: Vec<usize> = (0..grid.peers.len()).collect();
    let mut found = Vec::new();
    set(grid, &all, "log-room", true).await?;
    let config = ClientConfig { deadline: Duration::from_secs(3), ..ClientConfig::default() };
    let endpoints = grid.peers.iter().map(|peer| peer.listen.clone()).collect();
    let client = Client::connect(endpoints, config).await.context("no peer takes a client")?;
    // The first writes may still be accepted.
    let mut said = Vec::new();
    for _ in 0..5 {
        said.push(
            client.increment(COUNTERS, "full", 1).await.map_or_else(|error| error.to_string(), |_| "written".into()),
        );
        clock::sleep(POLL_INTERVAL).await;
    }
    if !said.last().is_some_and(|said| said.contains("disk is full")) {
        found.push(format!("a write is not refused although the disks are full: {said:?}"));
    }
    for at in all.iter().copied() {
        if grid.peers[at].has_ended() {
            found.push(format!("{} has ended: {}", grid.peers[at].name, grid.peers[at].log_tail()));
        }
    }
    set(grid, &all, "log-room", false).await?;
    if !load.more(200, AT_MOST).await {
        found.push(format!("writes do not resume after disk space is freed: {:?}", load.errors()));
    }
    Ok(found)
}

/// No peer has disk space for checkpoints: service is unaffected, and checkpoints resume when space is freed.
async fn states(grid: &mut Grid, load: &mut Load) -> anyhow::Result<Vec<String>> {
    // The guest may hold nothing that would be checkpointed.
    let all: Vec<usize> = (0..GUEST).collect();
    let mut found = Vec::new();
    set(grid, &all, "state-room", true).await?;
    // Checkpoints in progress may still complete.
    clock::sleep(Duration::from_millis(300)).await;
    let mut before = Vec::new();
    for at in all.iter().copied() {
        before.push(grid.purged(at).await?);
    }
    if !load.more(1500, 2 * AT_MOST).await {
        found.push(format!("writes stall without checkpoints: {:?}", load.errors()));
    }
    for at in all.iter().copied() {
        if grid.peers[at].has_ended() {
            found.push(format!("{} has ended: {}", grid.peers[at].name, grid.peers[at].log_tail()));
            return Ok(found);
        }
        if !grid.peers[at].has_logged("no checkpoint could be made") {
            found
                .push(format!("{} has not attempted a checkpoint, or has not logged its failure", grid.peers[at].name));
        }
    }
    set(grid, &all, "state-room", false).await?;
    for (at, before) in before.into_iter().enumerate() {
        let mut polls = PollBudget::of(AT_MOST, POLL_INTERVAL);
        let further =
            |now: BTreeMap<u32, u64>| now.iter().any(|(group, upto)| before.get(group).is_some_and(|b| upto > b));
        while !further(grid.purged(at).await?) && polls.next().await {}
        if !further(grid.purged(at).await?) {
            found.push(format!("{} makes no checkpoints any more", grid.peers[at].name));
        }
    }
    Ok(found)
}
