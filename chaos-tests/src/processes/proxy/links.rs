//! The fault state of each link, per direction.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Identifies an endpoint: the last byte of its loopback address.
pub type Place = u8;

/// The conditions in one direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// Connections stall, and no new ones are made.
    pub cut_streams: bool,
    /// No datagram gets through.
    pub cut_datagrams: bool,
    /// Fixed delay.
    pub delay: Duration,
    /// Maximum additional random delay, which reorders datagrams.
    pub jitter: Duration,
    /// Loss per 1000: datagrams are dropped, and stream chunks wait for retransmission.
    pub loss: u32,
}

impl Conditions {
    /// Nothing gets through.
    pub const CUT: Conditions = Conditions { cut_streams: true, cut_datagrams: true, ..Conditions::CLEAR };

    /// No faults.
    pub const CLEAR: Conditions =
        Conditions { cut_streams: false, cut_datagrams: false, delay: Duration::ZERO, jitter: Duration::ZERO, loss: 0 };
}

/// The observable state of a direction.
#[derive(Clone, Copy, Debug, Default)]
struct State {
    conditions: Conditions,
    /// Connections end when this changes, with a reset.
    resets: u64,
}

/// All links, each with two directions. Links are fault-free by default.
#[derive(Debug, Default)]
pub struct Links {
    directions: Mutex<BTreeMap<(Place, Place), watch::Sender<State>>>,
    met: Arc<AtomicU64>,
}

impl Links {
    fn direction<T>(&self, from: Place, to: Place, look: impl FnOnce(&watch::Sender<State>) -> T) -> T {
        let mut directions = self.directions.lock();
        look(directions.entry((from, to)).or_default())
    }

    /// Records that traffic was affected by a fault or a reset.
    pub(super) fn meets(&self) {
        self.met.fetch_add(1, Ordering::Relaxed);
    }

    /// How often traffic was affected. If this does not change, a fault had no effect.
    pub fn met(&self) -> u64 {
        self.met.load(Ordering::Relaxed)
    }

    /// Sets the conditions in one direction.
    pub fn set(&self, from: Place, to: Place, conditions: Conditions) {
        self.direction(from, to, |direction| direction.send_modify(|state| state.conditions = conditions));
    }

    /// Ends the connections made this way, with a reset at both ends.
    pub fn reset(&self, from: Place, to: Place) {
        self.direction(from, to, |direction| direction.send_modify(|state| state.resets += 1));
    }

    /// Heals all links.
    pub fn heal(&self) {
        let directions = self.directions.lock();
        for direction in directions.values() {
            direction.send_modify(|state| state.conditions = Conditions::CLEAR);
        }
    }

    /// Ends all connections.
    pub(super) fn end(&self) {
        self.directions.lock().clear();
    }

    /// The current conditions in one direction.
    pub fn conditions(&self, from: Place, to: Place) -> Conditions {
        self.direction(from, to, |direction| direction.borrow().conditions)
    }

    /// Subscribes to the conditions in one direction.
    pub(super) fn follow(&self, from: Place, to: Place) -> Direction {
        self.direction(from, to, |direction| {
            let state = direction.subscribe();
            let resets = state.borrow().resets;
            Direction { state, resets, met: self.met.clone() }
        })
    }
}

/// One direction as a connection sees it.
#[derive(Clone)]
pub(super) struct Direction {
    state: watch::Receiver<State>,
    resets: u64,
    met: Arc<AtomicU64>,
}

impl Direction {
    pub(super) fn conditions(&self) -> Conditions {
        self.state.borrow().conditions
    }

    /// Waits until connections get through.
    pub(super) async fn open(&mut self) {
        if self.conditions().cut_streams {
            self.met.fetch_add(1, Ordering::Relaxed);
        }
        // A dropped sender means that the proxy has stopped, which `reset` reports.
        if self.state.wait_for(|state| !state.conditions.cut_streams).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits for the next reset of existing connections.
    pub(super) async fn reset(&mut self) {
        let resets = self.resets;
        // An error says that the proxy has ended.
        if self.state.wait_for(|state| state.resets != resets).await.is_ok() {
            self.met.fetch_add(1, Ordering::Relaxed);
        }
    }
}
