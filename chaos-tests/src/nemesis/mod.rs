//! Injects faults on a schedule derived from the seed.
//!
//! A [`Plan`] is drawn within the limits of a [`Profile`]. The [`Nemesis`] executes it between simulation steps and
//! inspects the system through [`Insight`]. At [`Plan::quiet_from`] all faults are healed and every node runs; all
//! clients must then finish.

mod apply;
mod damage;
mod kind;
mod links;
mod plan;

pub use apply::{LATENCY_MAX, Nemesis};
pub use damage::Spot;
pub use kind::{Kind, Kinds};
pub use plan::{Fault, Plan, Planned, Profile, RESTS};

use std::time::Duration;

/// How a node dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// The process is killed; the machine keeps running.
    Kill,
    /// Power loss: some unsynced data may survive.
    Power,
    /// Power loss: nothing that was not synced is left.
    PowerHard,
    /// Power loss during the n-th disk change from now.
    PowerAtChange(u64),
}

/// The nemesis's view of the system under test, used to aim faults and to avoid those that exceed its guarantees.
pub trait Insight {
    /// The leader of one group, selected by `number`; `None` if no leader is known.
    fn leader(&self, number: u64) -> Option<String>;

    /// Whether this host may lose its disk: all of its data has enough replicas elsewhere.
    fn may_lose_disk(&self, host: &str) -> bool;

    /// This host's disk was lost or damaged.
    fn lost_disk(&self, host: &str, wholly: bool);

    /// Whether a move is in progress; faults during moves are also counted separately.
    fn is_moving(&self) -> bool {
        false
    }

    /// Whether to inject a fault that waits for membership changes to be in progress.
    fn is_amid(&self) -> bool {
        self.is_moving()
    }

    /// A fault begins now.
    fn strikes(&self) {}

    /// Faults requested during the run, each with its duration.
    fn orders(&self) -> Vec<(Fault, Duration)> {
        Vec::new()
    }
}

/// An empty view: no leader is targeted and no disk is lost.
#[derive(Clone, Copy, Debug, Default)]
pub struct Blind;

impl Insight for Blind {
    fn leader(&self, _: u64) -> Option<String> {
        None
    }

    fn may_lose_disk(&self, _: &str) -> bool {
        false
    }

    fn lost_disk(&self, _: &str, _: bool) {}
}
