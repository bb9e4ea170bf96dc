//! The suite's grid: a client and four processes, the first three of them bootstrap peers. Starts and kills peers, and
//! checks that the grid settles with equal replicas.

use super::control::{Ask, Held, Told};
use super::moving::Mover;
use super::peer::PARTITIONS;
use super::poll_budget::PollBudget;
use super::process::Process;
use anyhow::Context;
use keystead::client::{Client, ClientConfig};
use keystead_testkit::free_ports;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long the grid may take to settle once all peers are running.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Poll interval.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Index of the guest, the non-bootstrap peer that is repeatedly drained and refilled.
pub(super) const GUEST: usize = 3;

/// The grid.
pub(super) struct Grid {
    pub(super) peers: Vec<Process>,
    pub(super) client: Client,
    program: PathBuf,
    /// Whether the guest is drained.
    pub(super) guest_drained: bool,
    /// The task that keeps partitions moving, if running.
    pub(super) mover: Option<Mover>,
    /// Whether a move was in progress at the last crash.
    pub(super) died_during_move: bool,
}

impl Grid {
    /// Starts the peers and waits until they serve. `program` is this crate's own.
    pub(super) async fn start(program: &Path, dir: &Path) -> anyhow::Result<Grid> {
        let ports = free_ports(4)?;
        let addresses: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let founders = &addresses[..GUEST];
        // Mix both backends, so that each one's replicas are compared with the other's.
        let backends = ["memory", "sled", "memory", "sled"];
        let mut peers = Vec::new();
        for (at, (address, backend)) in addresses.iter().zip(backends).enumerate() {
            let mut peer = Process::new(&format!("n{}", at + 1), address, backend, founders, dir);
            peer.start(program, None)?;
            peers.push(peer);
        }
        for peer in &mut peers {
            peer.ask(&Ask::Ready).await?;
        }
        let config = ClientConfig {
            deadline: Duration::from_secs(8),
            attempt_timeout: Duration::from_secs(1),
            create_maps: true,
            ..ClientConfig::default()
        };
        let client = Client::connect(addresses.clone(), config).await.context("no client")?;
        Ok(Grid {
            peers,
            client,
            program: program.to_owned(),
            guest_drained: false,
            mover: None,
            died_during_move: false,
        })
    }

    /// Starts a peer that is dead.
    pub(super) fn start_peer(&mut self, at: usize, armed: Option<(&str, &str)>) -> anyhow::Result<()> {
        self.peers[at].start(&self.program, armed)
    }

    /// Starts all that are dead; they serve when this returns.
    pub(super) async fn start_all(&mut self) -> anyhow::Result<()> {
        for at in 0..self.peers.len() {
            if self.peers[at].has_ended() {
                self.start_peer(at, None)?;
            }
        }
        for peer in &mut self.peers {
            peer.ask(&Ask::Ready).await?;
        }
        Ok(())
    }

    /// Drains or undrains the guest, without waiting for the moves.
    pub(super) async fn drain_guest(&mut self, drained: bool) -> keystead::error::Result<()> {
        self.guest_drained = drained;
        self.client.drain_member("n4", !drained).await.map(drop)
    }

    /// Drains the guest, and waits until it has no replica of a partition.
    pub(super) async fn empty_guest(&mut self) -> anyhow::Result<()> {
        self.drain_guest(true).await?;
        let mut polls = PollBudget::of(SETTLE_TIMEOUT, POLL_INTERVAL);
        while polls.next().await {
            let told = self.peers[GUEST].ask(&Ask::Replicas).await?;
            if matches!(told, Told::Replicas(held) if held.iter().all(|held| held.group == 0)) {
                return Ok(());
            }
        }
        anyhow::bail!("the guest keeps replicas although it is drained")
    }

    /// Starts continuous moves and waits until one is in progress. Returns false if none began.
    pub(super) async fn start_moves(&mut self) -> bool {
        let mover = self.mover.insert(Mover::start(&self.client, self.guest_drained));
        mover.until_moving().await
    }

    /// Stops triggering moves.
    pub(super) async fn stop_moves(&mut self) {
        if let Some(mover) = self.mover.take() {
            self.guest_drained = mover.stop().await;
        }
    }

    /// If continuous moves are on, waits until one is in progress.
    pub(super) async fn until_moving(&self) {
        if let Some(mover) = &self.mover {
            mover.until_moving().await;
        }
    }

    async fn replicas(&mut self) -> anyhow::Result<Vec<(String, Held)>> {
        let mut all = Vec::new();
        for peer in &mut self.peers {
            if let Told::Replicas(held) = peer.ask(&Ask::Replicas).await? {
                all.extend(held.into_iter().map(|held| (peer.name.clone(), held)));
            }
        }
        Ok(all)
    }

    /// Waits, with a timeout, until a peer leads a partition; a restarted peer leads none at first. Ends early when a
    /// peer is dead, since the others may then have no quorum.
    pub(super) async fn until_leads(&mut self, at: usize) {
        let mut polls = PollBudget::of(SETTLE_TIMEOUT, POLL_INTERVAL);
        while polls.next().await && !self.peers.iter_mut().any(|peer| peer.has_ended()) {
            let partitions = self.client.partitions().await.unwrap_or_default();
            if partitions
                .iter()
                .any(|partition| partition.leader.as_ref().is_some_and(|name| *name == self.peers[at].name))
            {
                return;
            }
        }
    }

    /// The indexes up to which logs have been purged at a peer, by group.
    pub(super) async fn purged(&mut self, at: usize) -> anyhow::Result<BTreeMap<u32, u64>> {
        match self.peers[at].ask(&Ask::Replicas).await? {
            Told::Replicas(held) => Ok(held.iter().map(|held| (held.group, held.purged)).collect()),
            _ => Ok(BTreeMap::new()),
        }
    }

    /// Waits until no move is in progress and each group's replicas are equal. Clients must be paused.
    pub(super) async fn wait_until_settled(&mut self) -> Vec<String> {
        let mut polls = PollBudget::of(SETTLE_TIMEOUT, POLL_INTERVAL);
        loop {
            let unrest = match self.unrest().await {
                Ok(unrest) => unrest,
                Err(error) => vec![format!("{error:#}")],
            };
            if unrest.is_empty() || !polls.next().await {
                return unrest.into_iter().map(|what| format!("the grid does not settle: {what}")).collect();
            }
        }
    }

    async fn unrest(&mut self) -> anyhow::Result<Vec<String>> {
        let mut found = Vec::new();
        for peer in &mut self.peers {
            if peer.has_ended() {
                found.push(format!("{} has died: {}", peer.name, peer.log_tail()));
            }
        }
        if !found.is_empty() {
            return Ok(found);
        }
        let mut state = self.client.partitioning().await?;
        if state.is_settled() && state.wanted != PARTITIONS {
            state = self.client.set_partitions(PARTITIONS).await?;
        }
        if !state.is_settled() {
            return Ok(vec![format!("partitions are being split or merged: {state:?}")]);
        }
        let partitions = self.client.partitions().await?;
        for partition in &partitions {
            let id = partition.id;
            if partition.leader.is_none() {
                found.push(format!("partition {id} has no leader"));
            }
            if partition.under_replicated > 0 || partition.replicas.len() != 3 {
                found.push(format!(
                    "partition {id} has {} replicas: {:?}",
                    partition.replicas.len(),
                    partition.replicas
                ));
            }
            if partition.replicas.iter().any(|replica| replica.state != keystead_node::ReplicaState::Holding) {
                found.push(format!("partition {id} moves"));
            }
        }
        if partitions.len() != PARTITIONS as usize {
            found.push(format!("{} partitions are told of", partitions.len()));
        }
        if found.is_empty() {
            found = differences(&self.replicas().await?);
        }
        Ok(found)
    }
}

/// Describes how the replicas of each group differ.
fn differences(all: &[(String, Held)]) -> Vec<String> {
    let mut groups: BTreeMap<u32, Vec<&(String, Held)>> = BTreeMap::new();
    for held in all {
        groups.entry(held.1.group).or_default().push(held);
    }
    let mut found = Vec::new();
    for (group, held) in groups {
        let states: BTreeSet<(u64, (usize, u64))> = held.iter().map(|(_, held)| (held.applied, held.rows)).collect();
        // The meta group has a replica on each peer. A partition has three; a fourth means that a move has not
        // finished.
        let wanted = if group == 0 { 4 } else { 3 };
        if states.len() > 1 || held.len() != wanted {
            let told =
                |(name, held): &&(String, Held)| format!("{name}/{}: {} {:x?}", held.replica, held.applied, held.rows);
            let told: Vec<String> = held.iter().map(told).collect();
            found.push(format!("group {group} differs: {}", told.join(", ")));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_that_differ_are_found() {
        let held = |name: &str, group, applied, digest| {
            (name.to_owned(), Held { group, replica: 1, applied, purged: 0, rows: (1, digest) })
        };
        let mut all = vec![held("n1", 1, 7, 1), held("n2", 1, 7, 1), held("n3", 1, 7, 1)];
        assert_eq!(differences(&all), Vec::<String>::new());
        all[2].1.rows.1 = 2;
        assert_eq!(differences(&all).len(), 1, "another row");
        all[2] = held("n3", 1, 8, 1);
        assert_eq!(differences(&all).len(), 1, "another index");
        all.pop();
        assert_eq!(differences(&all).len(), 1, "one is missing");
    }
}
