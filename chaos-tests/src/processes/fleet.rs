//! All peer processes of a run, with their proxy and data directories.
//!
//! The nemesis and the rounds start, pause and kill peers through it, and each action is logged. Names are never
//! reused; a peer keeps its data and its proxy address across restarts.

use super::peer::{self, Identity, Peer, Program, Reaper};
use super::proxy::{Place, Proxy};
use super::timeline::Timeline;
use crate::checks::Violation;
use anyhow::{Context, bail};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// Peers have address bytes below this, clients above.
const PLACES: Place = 190;
/// Number of bootstrap peers, which are also the seeds of joining peers.
const FOUNDERS: usize = 3;
/// Attempts to start a peer, since another process may take its port first.
const STARTS: usize = 5;

/// The peers' configuration: dead members are replaced within a round.
const CONFIG: &str = "\
[limits]
move_settle_ms = 500
move_replace_after_ms = 8000
move_abandon_after_ms = 3000
";

/// The peers.
pub struct Fleet {
    /// The proxy between them.
    pub proxy: Arc<Proxy>,
    /// What was done to them.
    pub timeline: Timeline,
    peers: BTreeMap<String, Peer>,
    founders: Vec<String>,
    program: Program,
    reaper: Reaper,
    dir: PathBuf,
    named: u32,
    /// Peers that exited unexpectedly.
    ended: Vec<Violation>,
}

impl Fleet {
    /// Creates an empty fleet that keeps its data under `dir`.
    ///
    /// # Errors
    /// On I/O errors.
    pub fn new(seed: u64, dir: PathBuf, path: PathBuf, before: Vec<String>, partitions: u32) -> anyhow::Result<Fleet> {
        let config = dir.join("keystead.toml");
        std::fs::write(&config, CONFIG)?;
        Ok(Fleet {
            proxy: Arc::new(Proxy::new(seed)),
            timeline: Timeline::new(&dir.join("timeline.txt"))?,
            peers: BTreeMap::new(),
            founders: Vec::new(),
            program: Program { path, before, config, partitions },
            reaper: Reaper::start()?,
            dir,
            named: 0,
            ended: Vec::new(),
        })
    }

    /// Ends every process.
    pub async fn end(mut self) {
        for peer in self.peers.values_mut() {
            peer.kill().await;
        }
        self.reaper.end().await;
    }

    /// Starts the first peers, which bootstrap the grid.
    ///
    /// # Errors
    /// On I/O errors.
    pub async fn found(&mut self, count: u32) -> anyhow::Result<()> {
        let mut names = Vec::new();
        for _ in 0..count {
            names.push(self.open().await?);
        }
        self.founders = self.peers.values().take(FOUNDERS).map(|peer| peer.identity.front.to_string()).collect();
        for name in names {
            self.start(&name).await?;
        }
        Ok(())
    }

    /// Adds a peer and returns its name.
    ///
    /// # Errors
    /// On I/O errors.
    pub async fn add(&mut self) -> anyhow::Result<String> {
        let name = self.open().await?;
        self.start(&name).await?;
        Ok(name)
    }

    /// Allocates a name and an address for a new peer.
    async fn open(&mut self) -> anyhow::Result<String> {
        self.named += 1;
        // The order of names is that of their numbers.
        let name = format!("n{:02}", self.named);
        let taken = |place: &Place| self.peers.values().any(|peer| peer.identity.place == *place);
        let Some(place) = (1..PLACES).find(|place| !taken(place)) else { bail!("there are too many peers") };
        let front = self.proxy.open(place).await.context("a front")?;
        let (data, log) = (self.dir.join(&name), self.dir.join(format!("{name}.log")));
        let identity = Identity { name: name.clone(), place, front, seeds: Vec::new(), data, log };
        self.peers.insert(name.clone(), Peer::new(identity));
        Ok(name)
    }

    /// Starts a peer that is not running.
    ///
    /// # Errors
    /// On I/O errors.
    pub async fn start(&mut self, name: &str) -> anyhow::Result<()> {
        self.start_armed(name, None).await
    }

    /// Starts a peer that is not running, with these failpoints armed.
    ///
    /// # Errors
    /// On I/O errors.
    pub async fn start_armed(&mut self, name: &str, failpoints: Option<&str>) -> anyhow::Result<()> {
        // The first three seeds bootstrap a grid, so a joining peer must never be among them. Add the running peers
        // after them, since the bootstrap peers may have left.
        let others = self.peers.values().filter(|peer| peer.identity.name != name);
        let others: Vec<String> = others.map(|peer| peer.identity.front.to_string()).collect();
        let mut seeds = self.founders.clone();
        seeds.extend(others.into_iter().filter(|other| !self.founders.contains(other)));
        let Some(peer) = self.peers.get_mut(name).filter(|peer| !peer.runs()) else { return Ok(()) };
        peer.identity.seeds = seeds;
        let place = peer.identity.place;
        let mut last = None;
        for _ in 0..STARTS {
            let http = self.proxy.free_port(place).await?;
            let listen = self.proxy.free_port(place).await?;
            self.proxy.direct(place, listen);
            match peer.start(&self.program, listen, http, &self.reaper, failpoints) {
                Ok(()) => return Ok(()),
                Err(error) => last = Some(error),
            }
        }
        Err(last.unwrap_or_else(|| anyhow::anyhow!("no attempt was made")))
    }

    /// Stops a peer permanently and deletes its data.
    pub async fn forget(&mut self, name: &str) {
        if let Some(mut peer) = self.peers.remove(name) {
            peer.kill().await;
            self.ended.extend(alarms_of(&mut peer));
            // Leftover files are harmless.
            let _ = std::fs::remove_dir_all(&peer.identity.data);
        }
    }

    /// A peer.
    pub fn peer(&mut self, name: &str) -> Option<&mut Peer> {
        self.peers.get_mut(name)
    }

    /// All peers.
    pub fn peers(&self) -> impl Iterator<Item = &Peer> {
        self.peers.values()
    }

    /// The names of all peers that are not leaving.
    pub fn names(&self) -> Vec<String> {
        self.peers.values().filter(|peer| !peer.leaving).map(|peer| peer.identity.name.clone()).collect()
    }

    /// The address bytes of all peers.
    pub fn places(&self) -> Vec<Place> {
        self.peers.values().map(|peer| peer.identity.place).collect()
    }

    /// Where clients reach the peers.
    pub fn endpoints(&self) -> Vec<String> {
        self.peers.values().map(|peer| peer.identity.front.to_string()).collect()
    }

    /// Heals all links, resumes paused processes and restarts dead ones.
    ///
    /// # Errors
    /// On I/O errors.
    pub async fn heal(&mut self) -> anyhow::Result<()> {
        self.proxy.links().heal();
        let names: Vec<String> = self.peers.keys().cloned().collect();
        for name in names {
            if let Some(peer) = self.peers.get_mut(&name) {
                peer.go_on().await;
            }
            self.start(&name).await?;
        }
        Ok(())
    }

    /// Kills a peer without warning, and does not wait for its end; whether it ran.
    pub fn strike(&mut self, name: &str) -> bool {
        self.ended_by_itself(name);
        self.peers.get_mut(name).is_some_and(Peer::strike)
    }

    /// Kills a peer without warning; whether it ran.
    pub async fn kill(&mut self, name: &str) -> bool {
        let ran = self.strike(name);
        if let Some(peer) = self.peers.get_mut(name) {
            peer.kill().await;
        }
        ran
    }

    /// Pauses a peer; returns whether it was running.
    pub async fn stop(&mut self, name: &str) -> bool {
        self.ended_by_itself(name);
        let Some(peer) = self.peers.get_mut(name) else { return false };
        peer.stop().await;
        peer.stopped
    }

    /// Requests a graceful shutdown; returns whether the peer was running.
    pub async fn shut_down(&mut self, name: &str) -> bool {
        self.ended_by_itself(name);
        let Some(peer) = self.peers.get_mut(name) else { return false };
        peer.shut_down().await;
        peer.is_ending()
    }

    /// Kills a peer, wipes its disk and restarts it with the same name and address.
    ///
    /// # Errors
    /// On I/O errors.
    pub async fn come_back_empty(&mut self, name: &str) -> anyhow::Result<()> {
        self.kill(name).await;
        let Some(peer) = self.peers.get(name) else { bail!("there is no {name}") };
        std::fs::remove_dir_all(&peer.identity.data).context("a peer's data cannot be removed")?;
        self.start(name).await
    }

    /// Records and restarts peers that exited unexpectedly.
    ///
    /// # Errors
    /// On I/O errors.
    pub async fn look(&mut self) -> anyhow::Result<()> {
        let names: Vec<String> = self.peers.keys().cloned().collect();
        for name in names {
            if self.ended_by_itself(&name) {
                self.start(&name).await?;
            }
        }
        Ok(())
    }

    /// Whether a peer exited unexpectedly. The end of its log gives the reason; losing its port to another process is
    /// not a violation.
    fn ended_by_itself(&mut self, name: &str) -> bool {
        let Some(peer) = self.peers.get_mut(name) else { return false };
        let Some(status) = peer.ended() else { return false };
        let what = format!("{name} exited unexpectedly, {status}: {}", peer::log_tail(&peer.identity.log));
        self.timeline.note(&what);
        if peer.leaving || peer.is_ending() {
            return false;
        }
        if !what.contains("KS1009") {
            self.ended.push(Violation { check: "peers live", what });
        }
        true
    }

    /// What [`Fleet::look`] has found.
    pub fn ended(&mut self) -> Vec<Violation> {
        std::mem::take(&mut self.ended)
    }

    /// Panics and internal errors in the peers' logs.
    pub fn alarms(&mut self) -> Vec<Violation> {
        self.peers.values_mut().flat_map(alarms_of).collect()
    }
}

fn alarms_of(peer: &mut Peer) -> Vec<Violation> {
    let lines = peer.alarms();
    let violation = |line| Violation { check: "no panics", what: format!("{} said: {line}", peer.identity.name) };
    lines.into_iter().map(violation).collect()
}
