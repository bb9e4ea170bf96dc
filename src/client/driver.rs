//! Executes the core's decisions: one task per client that owns the core, its streams and the
//! callers that wait.
//!
//! In: calls, replies, ends of streams, placements. Out: messages on streams, answers. Requests
//! that are due together travel together.

use super::config::ClientConfig;
use super::core::{Call, Core, Effect, LaneKey};
use super::lane::{self, Outgoing, Requests};
use super::local::PendingWrite;
use super::peers::{CALL_TIMEOUT, Peers};
use crate::clock::{self, Instant, JoinHandle};
use crate::error::{Code, Error, Result};
use crate::node::PlacementTable;
use crate::types::{Condition, HybridTime, Op, Reply, Request};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, RwLock};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Inputs taken before what they led to is sent.
const INPUTS_AT_ONCE: usize = 1024;
/// Of fewer calls in the queue nobody looks whether their callers have gone.
const TIDY_LEAST: usize = 1024;

/// What the driver is told.
pub(super) enum Input {
    /// A call, and who waits for it.
    Call { call: Call, waiter: Waiter },
    /// Replies came.
    Replies { lane: LaneKey, epoch: u64, replies: Vec<(u64, Result<Reply>)> },
    /// A stream ended; `connected`: it had a connection, so that something may have been sent.
    LaneDown { lane: LaneKey, epoch: u64, error: Error, connected: bool },
    /// A placement came, or did not.
    Placement { table: Option<PlacementTable> },
    /// A peer's sight of the grid's time.
    Time(HybridTime),
}

/// What callers see of the core without asking the driver.
#[derive(Default)]
pub(super) struct Sight {
    /// First slots of the partitions, ascending.
    pub(super) boundaries: Vec<u16>,
    /// Known peers.
    pub(super) peers: Vec<super::core::Peer>,
}

struct Lane {
    epoch: u64,
    outgoing: Outgoing,
    waiting: Requests,
    bytes: usize,
    task: JoinHandle<()>,
}

/// Takes a call's outcome.
pub(super) struct Waiter {
    pub(super) answer: oneshot::Sender<Result<Reply>>,
    /// Kept here and not by the caller, because a write goes on when its caller has gone.
    pub(super) write: Option<PendingWrite>,
}

impl Waiter {
    fn is_closed(&self) -> bool {
        self.answer.is_closed()
    }

    /// Answers the caller, if it still waits.
    fn send(self, outcome: Result<Reply>) {
        drop(self.write);
        drop(self.answer.send(outcome));
    }
}

pub(super) struct Driver {
    config: ClientConfig,
    core: Core,
    peers: Arc<Peers>,
    sight: Arc<RwLock<Sight>>,
    inputs: mpsc::UnboundedSender<Input>,
    waiters: BTreeMap<u64, Waiter>,
    /// Calls beyond the outstanding ones, in the order in which they began: so writes to a slot take effect.
    queue: VecDeque<(Call, Waiter)>,
    /// None of them has to end before.
    queue_ends: Option<Instant>,
    /// With so many in the queue those are thrown away whose callers have gone.
    tidy_at: usize,
    lanes: BTreeMap<LaneKey, Lane>,
    next_id: u64,
    flush_at: Option<Instant>,
}

impl Driver {
    pub(super) fn new(
        config: ClientConfig,
        core: Core,
        peers: Arc<Peers>,
        sight: Arc<RwLock<Sight>>,
        inputs: mpsc::UnboundedSender<Input>,
    ) -> Self {
        let mut driver = Driver {
            config,
            core,
            peers,
            sight,
            inputs,
            waiters: BTreeMap::new(),
            queue: VecDeque::new(),
            queue_ends: None,
            tidy_at: TIDY_LEAST,
            lanes: BTreeMap::new(),
            next_id: 1,
            flush_at: None,
        };
        driver.show();
        driver
    }

    /// Runs until the client is dropped.
    pub(super) async fn run(mut self, mut inputs: mpsc::UnboundedReceiver<Input>, stop: CancellationToken) {
        let mut taken = Vec::with_capacity(INPUTS_AT_ONCE);
        loop {
            let wakeup = [self.core.next_wakeup(), self.flush_at, self.queue_ends].into_iter().flatten().min();
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                _ = inputs.recv_many(&mut taken, INPUTS_AT_ONCE) => {}
                () = until(wakeup) => {}
            }
            self.take(&mut taken);
            // Callers that were just answered often have a next request: it shall travel along.
            tokio::task::yield_now().await;
            while let Ok(input) = inputs.try_recv() {
                taken.push(input);
            }
            self.take(&mut taken);
            let now = Instant::now();
            self.core.tick(now);
            self.settle(now);
            self.flush_if_due();
        }
        for lane in self.lanes.values() {
            lane.task.abort();
        }
    }

    fn take(&mut self, inputs: &mut Vec<Input>) {
        if inputs.is_empty() {
            return;
        }
        let now = Instant::now();
        for input in inputs.drain(..) {
            self.on_input(input, now);
        }
        self.settle(now);
    }

    /// Executes what the core has decided, and begins the calls for which that has made room.
    fn settle(&mut self, now: Instant) {
        self.end_overdue(now);
        loop {
            self.execute();
            if self.queue.is_empty() || self.waiters.len() >= self.config.max_outstanding {
                break;
            }
            while self.waiters.len() < self.config.max_outstanding
                && let Some((call, waiter)) = self.queue.pop_front()
            {
                // Of a call whose caller has gone nothing was sent.
                if !waiter.is_closed() {
                    self.waiters.insert(self.next_id, waiter);
                    self.core.submit(self.next_id, call, now);
                    self.next_id += 1;
                }
            }
        }
        if self.queue.is_empty() {
            self.queue_ends = None;
        }
    }

    /// Answers the calls in the queue whose time is over.
    fn end_overdue(&mut self, now: Instant) {
        if self.queue_ends.is_none_or(|ends| now < ends) {
            return;
        }
        let all = std::mem::take(&mut self.queue).into_iter();
        let (over, rest): (VecDeque<_>, VecDeque<_>) = all.partition(|(call, _)| call.deadline <= now);
        self.queue = rest;
        self.queue_ends = self.queue.iter().map(|(call, _)| call.deadline).min();
        for (_, waiter) in over {
            waiter.send(Err(Error::new(Code::DeadlineExceeded, "too many requests are outstanding")));
        }
    }

    fn on_input(&mut self, input: Input, now: Instant) {
        match input {
            Input::Call { call, waiter } => {
                let ends = self.queue_ends.map_or(call.deadline, |ends| ends.min(call.deadline));
                self.queue_ends = Some(ends);
                self.queue.push_back((call, waiter));
                if self.queue.len() >= self.tidy_at {
                    self.queue.retain(|(_, waiter)| !waiter.is_closed());
                    self.tidy_at = (self.queue.len() * 2).max(TIDY_LEAST);
                }
            }
            Input::Replies { lane, epoch, replies } => {
                // A stream that was given up may still talk.
                if self.lanes.get(&lane).is_some_and(|known| known.epoch == epoch) {
                    for (wire_id, outcome) in replies {
                        self.core.on_reply(&lane, wire_id, outcome, now);
                    }
                }
            }
            Input::LaneDown { lane, epoch, error, connected } => {
                self.core.lane_down(&lane, epoch, &error, connected, now);
            }
            Input::Time(time) => self.core.on_time(time, now),
            Input::Placement { table } => {
                self.core.on_placement(table, now);
                self.show();
            }
        }
    }

    fn show(&mut self) {
        if let Ok(mut sight) = self.sight.write() {
            *sight = Sight { boundaries: self.core.boundaries(), peers: self.core.peers() };
        }
    }

    fn execute(&mut self) {
        for effect in self.core.take_effects() {
            match effect {
                Effect::Send { lane, epoch, wire_id, request } => self.send(lane, epoch, wire_id, request),
                Effect::Close { lane } => {
                    if let Some(closed) = self.lanes.remove(&lane) {
                        closed.task.abort();
                        self.peers.forget(&lane.0);
                    }
                }
                Effect::Refresh { peer, within } => {
                    let (peers, inputs) = (self.peers.clone(), self.inputs.clone());
                    clock::spawn(async move {
                        let table = peers.placement(&peer, within).await.ok();
                        drop(inputs.send(Input::Placement { table }));
                    });
                }
                Effect::AskTime { peer } => {
                    let (peers, inputs) = (self.peers.clone(), self.inputs.clone());
                    clock::spawn(async move {
                        if let Ok(time) = peers.time(&peer, CALL_TIMEOUT).await {
                            drop(inputs.send(Input::Time(time)));
                        }
                    });
                }
                Effect::Answer { id, outcome } => {
                    if let Some(waiter) = self.waiters.remove(&id) {
                        // The caller may have gone; its write stands all the same.
                        waiter.send(outcome);
                    }
                }
            }
        }
    }

    fn send(&mut self, key: LaneKey, epoch: u64, wire_id: u64, request: Request) {
        let lane = self.lanes.entry(key).or_insert_with_key(|key| {
            let (outgoing, task) = lane::open(self.peers.clone(), key.clone(), epoch, self.inputs.clone());
            Lane { epoch, outgoing, waiting: Vec::new(), bytes: 0, task: clock::spawn(task) }
        });
        lane.bytes += size_of_op(&request.op);
        lane.waiting.push((wire_id, request));
        if lane.waiting.len() >= self.config.max_batch_requests || lane.bytes >= self.config.max_batch_bytes {
            lane.flush();
        }
    }

    fn flush_if_due(&mut self) {
        if self.lanes.values().all(|lane| lane.waiting.is_empty()) {
            self.flush_at = None;
            return;
        }
        let now = Instant::now();
        let at = *self.flush_at.get_or_insert(now + self.config.linger);
        if at <= now {
            self.lanes.values_mut().for_each(Lane::flush);
            self.flush_at = None;
        }
    }
}

impl Lane {
    fn flush(&mut self) {
        self.bytes = 0;
        if !self.waiting.is_empty() {
            self.outgoing.send(std::mem::take(&mut self.waiting));
        }
    }
}

async fn until(wakeup: Option<Instant>) {
    match wakeup {
        Some(at) => clock::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// About what an operation takes on the wire.
pub(super) fn size_of_op(op: &Op) -> usize {
    let of_op = match op {
        Op::Get { key, .. } | Op::Delete { key, .. } | Op::Increment { key, .. } | Op::Touch { key, .. } => key.len(),
        Op::Put { key, value, .. } => key.len() + value.data.len(),
        Op::Task { key, payload, .. } => key.len() + payload.data.len(),
        Op::PartitionTask { payload, .. } => payload.data.len(),
        Op::Barrier { .. } | Op::Job { .. } => 0,
        Op::GetMany { keys, .. } => keys.iter().map(bytes::Bytes::len).sum(),
        Op::PutMany { entries, .. } => entries.iter().map(|(key, value)| key.len() + value.data.len()).sum(),
        Op::Transact { checks, writes, .. } => {
            let checked = checks.iter().map(|(key, condition)| match condition {
                Condition::Value(value) => key.len() + value.data.len(),
                _ => key.len(),
            });
            let written =
                writes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, |value| value.data.len()));
            checked.chain(written).sum()
        }
        Op::Scan { prefix, from, .. } => {
            prefix.len() + from.as_ref().and_then(|from| from.after.as_ref()).map_or(0, bytes::Bytes::len)
        }
        Op::Clear { from, .. } => from.as_ref().and_then(|from| from.after.as_ref()).map_or(0, bytes::Bytes::len),
        Op::Size { .. } | Op::Forget { .. } => 0,
    };
    // Map name, stamp, options.
    of_op + 64
}
