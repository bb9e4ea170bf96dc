//! The order in which the blocked connections of one peer are served.
//!
//! Those that wait for the same keys form a queue, of which only the head watches the keys. The heads of queues with
//! overlapping keys watch concurrently, so a head that wakes lets the older heads retry their commands first.

use bytes::Bytes;
use keystead_base::clock;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A head that takes longer, for example because its client reads slowly, is overtaken.
const YIELD_FOR: Duration = Duration::from_millis(250);
/// The value of `Standing::tried` for a connection that has left its queue.
const GONE: u64 = u64::MAX;

/// Connections compete only within one kind: the database, whether they pop, and their consumer group or type.
pub(super) type Kind = (u8, bool, Option<Bytes>);

type Name = Arc<(Kind, BTreeSet<Bytes>)>;

#[derive(Clone, Copy, Default)]
struct Standing {
    is_head: bool,
    /// A younger head waits for an attempt that begins at this tick or later.
    asked: u64,
    /// The tick at which its last attempt began.
    tried: u64,
}

type Waiter = Arc<watch::Sender<Standing>>;

#[derive(Default)]
struct State {
    /// By queue and the tick of their arrival.
    waiters: BTreeMap<(Name, u64), Waiter>,
    /// By key and the tick of their arrival.
    heads: BTreeMap<(Kind, Bytes, u64), Waiter>,
    /// A logical clock that orders arrivals, wake-ups and attempts.
    ticks: u64,
}

impl State {
    fn tick(&mut self) -> u64 {
        self.ticks += 1;
        self.ticks
    }

    /// Makes the oldest waiter of a queue its head.
    fn promote(&mut self, name: &Name) {
        let oldest = self.waiters.range((name.clone(), 0)..=(name.clone(), u64::MAX)).next();
        let Some(((_, arrival), waiter)) = oldest else { return };
        if waiter.send_if_modified(|standing| !std::mem::replace(&mut standing.is_head, true)) {
            self.heads.extend(name.1.iter().map(|key| ((name.0.clone(), key.clone(), *arrival), waiter.clone())));
        }
    }
}

#[derive(Default)]
pub(super) struct Turns(Arc<Mutex<State>>);

/// A connection's place in its queue.
pub(super) struct Turn {
    state: Arc<Mutex<State>>,
    name: Name,
    arrival: u64,
    waiter: Waiter,
    /// The tick at which its latest attempt began.
    began: u64,
}

impl Turns {
    pub(super) fn join<'a>(&self, kind: Kind, keys: impl Iterator<Item = &'a Bytes>) -> Turn {
        // Copies, since a slice would keep the connection's input alive.
        let name = Arc::new((kind, keys.map(|key| Bytes::copy_from_slice(key)).collect()));
        let (mut state, waiter) = (self.0.lock(), Waiter::default());
        let arrival = state.tick();
        state.waiters.insert((name.clone(), arrival), waiter.clone());
        state.promote(&name);
        Turn { state: self.0.clone(), name, arrival, waiter, began: 0 }
    }
}

/// Runs work that keeps a connection from watching its keys. If that takes long, it leaves its queue.
pub(super) async fn away<T>(turn: &mut Option<Turn>, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    if turn.is_some() {
        if let Ok(done) = clock::timeout(YIELD_FOR, &mut work).await {
            return done;
        }
        *turn = None;
    }
    work.await
}

impl Turn {
    pub(super) fn is_head(&self) -> bool {
        self.waiter.borrow().is_head
    }

    /// Called after an attempt that found nothing. Waits until the connection is the head of its queue, a key is written
    /// or a younger head requests a retry, and the older heads have retried.
    pub(super) async fn next(&mut self, written: impl Future) {
        self.waiter.send_modify(|standing| standing.tried = self.began);
        let mut standing = self.waiter.subscribe();
        drop(standing.wait_for(|standing| standing.is_head).await);
        // Forwarding the requester's tick limits each older head to one retry per wake-up.
        let asked = async { standing.wait_for(|it| it.asked > it.tried).await.map_or(0, |it| it.asked) };
        let tick = tokio::select! {
            biased;
            tick = asked => tick,
            _ = written => self.state.lock().tick(),
        };
        let _ = clock::timeout(YIELD_FOR, self.give_way(tick)).await;
        self.began = self.state.lock().ticks;
    }

    /// Waits until the older heads that share a key, and the older waiters that succeed them, have tried since a tick.
    async fn give_way(&self, tick: u64) {
        while let Some(head) = self.untried_head(tick) {
            head.send_modify(|standing| standing.asked = standing.asked.max(tick));
            drop(head.subscribe().wait_for(|standing| standing.tried >= tick).await);
        }
    }

    fn untried_head(&self, tick: u64) -> Option<Waiter> {
        let (state, (kind, keys)) = (self.state.lock(), &*self.name);
        let older =
            |key: &Bytes| state.heads.range((kind.clone(), key.clone(), 0)..(kind.clone(), key.clone(), self.arrival));
        keys.iter().flat_map(older).map(|(_, head)| head).find(|head| head.borrow().tried < tick).cloned()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let (mut state, (kind, keys)) = (self.state.lock(), &*self.name);
        keys.iter().for_each(|key| drop(state.heads.remove(&(kind.clone(), key.clone(), self.arrival))));
        state.waiters.remove(&(self.name.clone(), self.arrival));
        state.promote(&self.name);
        self.waiter.send_modify(|standing| standing.tried = GONE);
    }
}
