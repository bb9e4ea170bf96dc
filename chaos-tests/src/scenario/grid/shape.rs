//! The grid configuration that a seed generates.

use crate::dice::Dice;
use crate::simulation::Simulation;
use keystead_partition::MemoryLimit;
use std::cell::Cell;

const PORT: u16 = 7401;
/// Copies of a partition where there are enough peers.
pub(super) const COPIES: usize = 3;
/// When faults begin in a run that bootstraps undisturbed.
pub(super) const CALM_MS: u64 = 2500;

thread_local! {
    /// Set while the scenario `on-disk` runs another one.
    pub(super) static ON_DISK: Cell<bool> = const { Cell::new(false) };
}

/// A peer that dies and never comes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Dies {
    /// Which.
    pub(super) peer: usize,
    /// When, in milliseconds.
    pub(super) at_ms: u64,
    /// When its removal is requested; with `None` it stays an unreachable member.
    pub(super) removed_ms: Option<u64>,
}

/// A grid's size and settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    /// Peers.
    pub(super) peers: usize,
    /// Clients at work.
    pub(super) clients: u32,
    /// Partitions at the bootstrap.
    pub(super) partitions: u32,
    /// The counts of partitions that are set in turn, in rising order; none if the count stays.
    pub(super) counts: Vec<u32>,
    /// Whether state is kept by the model of sled.
    pub(super) sled: bool,
    /// The RAM that a peer's state may take; where there is a limit, values leave RAM as soon as
    /// they may, and partitions may move to disk.
    pub(super) memory: MemoryLimit,
    /// States up to this size stay in files beside the database. Such peers alternate between starting with and without
    /// a memory limit.
    pub(super) small_state: u64,
    /// Bytes of a snapshot that is received in RAM: beyond them it waits in a file.
    pub(super) held_snapshot_bytes: usize,
    /// Bytes of log after which a group is checkpointed: few, so that it happens.
    pub(super) checkpoint_bytes: u64,
    /// The lag, in entries, beyond which a replica gets a snapshot.
    pub(super) max_lag_entries: u64,
    /// Bytes of a log segment.
    pub(super) segment_bytes: u64,
    /// Size of each partition's change feed; often small, so that watches hit compaction.
    pub(super) feed_bytes: usize,
    /// The number of bootstrap peers; the others join.
    pub(super) founders: usize,
    /// Each peer's first start time, in milliseconds; 0 for bootstrap peers.
    pub(super) starts_ms: Vec<u64>,
    /// Peers that are removed, and when.
    pub(super) removals: Vec<(usize, u64)>,
    /// The replicas of a peer that is unreachable for this long are re-created elsewhere.
    pub(super) replace_after_ms: u64,
    /// Whether those peers are drained instead of removed.
    pub(super) drains: bool,
    /// The peer that dies permanently.
    pub(super) dies: Option<Dies>,
    /// Maximum number of concurrent moves.
    pub(super) moves_at_once: usize,
    /// Partitions are kept moving until the faults are healed.
    pub(super) continuous_moves: bool,
    /// A peer that registers only the workload's scatter, not its tasks and jobs.
    pub(super) plain: Option<usize>,
    /// No faults before this time, in milliseconds; some grids bootstrap under faults.
    pub(super) calm_ms: u64,
    /// This many of 1000 register operations go to one key.
    pub(super) hot_per_mille: u32,
    /// A watcher's maximum pause between two messages.
    pub(super) slow_ms: u64,
    /// The peers' value size limit, which some runs reach.
    pub(super) value_bytes: usize,
    /// Whether entries at the limit are written.
    pub(super) big: bool,
    /// A partition is parked after this many milliseconds without a write.
    pub(super) park_after_ms: u64,
    /// Whether all clients pause together between bursts, so that partitions park.
    pub(super) naps: bool,
}

impl Shape {
    /// Draws a shape.
    pub(super) fn draw(seed: u64) -> Self {
        let mut dice = Dice::new(seed, "shape");
        let peers = match dice.below(10) {
            0 => 1,
            1 => 2,
            2 => 4,
            3 => 5,
            _ => 3,
        };
        let sled = dice.per_mille(500);
        let mut shape = Shape {
            peers,
            clients: dice.between(2, 4) as u32,
            partitions: dice.between(1, 4) as u32,
            counts: Vec::new(),
            sled,
            checkpoint_bytes: dice.between(2, 64) << 10,
            max_lag_entries: dice.between(5, 200),
            segment_bytes: dice.between(32, 256) << 10,
            feed_bytes: if dice.per_mille(500) { 1 << 20 } else { dice.between(500, 20_000) as usize },
            memory: match sled && dice.per_mille(600) {
                true => MemoryLimit { bytes: Some(4 << 20), evict_above: Some(dice.between(0, 16) << 10) },
                false => MemoryLimit::default(),
            },
            small_state: *Dice::new(seed, "landing").pick(&[0, 4 << 10, 1 << 20]),
            held_snapshot_bytes: dice.between(0, 16 << 10) as usize,
            founders: peers.min(3),
            starts_ms: Vec::new(),
            removals: Vec::new(),
            replace_after_ms: 1500,
            drains: false,
            dies: None,
            moves_at_once: 32,
            continuous_moves: false,
            plain: None,
            calm_ms: CALM_MS,
            hot_per_mille: 0,
            slow_ms: 0,
            value_bytes: 512 << 10,
            big: false,
            park_after_ms: Dice::new(seed, "parking").between(100, 1500),
            naps: false,
        };
        if ON_DISK.get() {
            let evict_above = Some(Dice::new(seed, "on disk").between(0, 256));
            (shape.sled, shape.memory) = (true, MemoryLimit { bytes: Some(4 << 20), evict_above });
        }
        shape.draw_movement(seed);
        shape.draw_parts(seed);
        shape.draw_load(seed);
        shape
    }

    /// Draws the peers that join later and those that are removed.
    fn draw_movement(&mut self, seed: u64) {
        let mut dice = Dice::new(seed, "movement");
        if dice.per_mille(250) {
            self.founders = 1 + dice.index(self.founders);
        }
        let mut start = |at: usize| if at < self.founders { 0 } else { dice.between(0, 6000) };
        self.starts_ms = (0..self.peers).map(&mut start).collect();
        if self.peers >= 3 && dice.per_mille(400) {
            self.removals.push((dice.index(self.peers), dice.between(5000, 11_000)));
            if self.peers >= 4 && dice.per_mille(500) {
                let another = (self.removals[0].0 + 1 + dice.index(self.peers - 1)) % self.peers;
                self.removals.push((another, dice.between(3000, 11_000)));
            }
        }
    }

    /// Draws the peers' roles. If one is plain, other remaining peers register the tasks.
    fn draw_parts(&mut self, seed: u64) {
        let mut dice = Dice::new(seed, "parts");
        self.drains = dice.per_mille(350);
        if self.drains {
            // Draining two peers may leave too few for the replicas, so the drains would never finish.
            self.removals.truncate(1);
        }
        if self.peers >= 3 && dice.per_mille(200) {
            self.plain = Some(dice.index(self.peers));
        }
        if self.founders == 1 && self.plain == Some(0) {
            // Until others join, a task that no peer has registered is correctly rejected.
            self.plain = None;
        }
    }

    /// Draws the workload and the start of the faults.
    fn draw_load(&mut self, seed: u64) {
        let mut dice = Dice::new(seed, "load");
        if dice.per_mille(250) {
            self.calm_ms = dice.between(0, 600);
        }
        if dice.per_mille(300) {
            self.hot_per_mille = dice.between(500, 950) as u32;
        }
        if dice.per_mille(400) {
            self.slow_ms = dice.between(50, 1500);
        }
        self.big = dice.per_mille(200);
        self.value_bytes = if dice.per_mille(300) { 512 << 10 } else { 16 << 10 };
    }

    /// Disables the settings that only harsh runs use.
    pub(super) fn make_plain(&mut self) {
        self.removals.truncate(1);
        (self.calm_ms, self.hot_per_mille, self.slow_ms) = (CALM_MS, 0, 0);
        (self.value_bytes, self.big) = (512 << 10, false);
    }

    /// The peers that are removed or drained, as `removals` has them.
    pub(super) fn leaving(&self) -> Vec<String> {
        self.removals.iter().map(|(at, _)| format!("n{}", at + 1)).collect()
    }

    /// The peers that are drained.
    pub(super) fn drained(&self) -> Vec<String> {
        if self.drains { self.leaving() } else { Vec::new() }
    }

    /// The peers that are removed.
    pub(super) fn removed(&self) -> Vec<String> {
        let mut removed = if self.drains { Vec::new() } else { self.leaving() };
        removed.extend(self.dead().filter(|_| self.dies.is_some_and(|dies| dies.removed_ms.is_some())));
        removed
    }

    /// The peer that dies permanently.
    pub(super) fn dead(&self) -> Option<String> {
        self.dies.map(|dies| format!("n{}", dies.peer + 1))
    }

    /// The number of peers certain to take replicas when others are removed: the bootstrap peers, or all if none joins
    /// later, minus one that may be drained to keep partitions moving.
    pub(super) fn sure_to_stay(&self) -> usize {
        let there = if self.starts_ms.iter().all(|start_ms| *start_ms == 0) { self.peers } else { self.founders };
        there.saturating_sub(self.removed().len() + usize::from(self.continuous_moves))
    }

    /// The highest count of partitions. Every partition consists of whole ones of these.
    pub(super) fn cells(&self) -> u32 {
        self.counts.last().copied().unwrap_or(self.partitions)
    }

    /// The peers' host names.
    pub(super) fn names(&self) -> Vec<String> {
        (1..=self.peers).map(|number| format!("n{number}")).collect()
    }
}

/// Where a peer listens. Gossip resolves no names, so that it is an address.
pub(super) fn address(simulation: &Simulation, name: &str) -> String {
    format!("{}:{PORT}", simulation.address(name))
}
