//! The client's I/O task, which owns the core, the streams and the waiting callers.
//!
//! It feeds calls, replies, stream failures and placement updates to the core and executes the resulting effects.
//! Requests that are due at the same time are batched into one message.

use super::admission::{Admission, Ticket};
use super::config::ClientConfig;
use super::core::{Call, Core, Effect, LaneKey};
use super::lane::{self, Outgoing, Requests};
use super::local::PendingWrite;
use super::peers::{CALL_TIMEOUT, Peers};
use super::security::is_refusal;
use keystead_base::clock::{self, Instant, JoinHandle};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{HybridTime, Op, Reply, Request};
use keystead_wire::report::PlacementTable;
use parking_lot::RwLock;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// The maximum number of inputs received per batch.
const INPUT_BATCH_SIZE: usize = 1024;
/// The minimum queue length at which cancelled calls are pruned.
const MIN_PRUNE_LEN: usize = 1024;

/// The least time between two searches for overdue calls, each of which walks the whole queue.
const PRUNE_INTERVAL: Duration = Duration::from_millis(20);

/// An event for the driver.
pub(super) enum Input {
    /// A call and the channel for its outcome.
    Call { call: Box<Call>, waiter: Waiter },
    /// Replies arrived on a stream.
    Replies { lane: LaneKey, epoch: u64, replies: Vec<(u64, Result<Reply>)> },
    /// A stream ended. `connected`: it had a connection, so requests may have been sent.
    LaneDown { lane: LaneKey, epoch: u64, error: Error, connected: bool },
    /// A placement refresh finished; `None` if it failed.
    Placement { table: Option<PlacementTable> },
    /// A placement refresh failed because the credentials were refused.
    PlacementRefused,
    /// The grid's time as reported by a peer.
    Time(HybridTime),
}

/// A snapshot of the routing state that callers read without going through the driver.
#[derive(Default)]
pub(super) struct RoutingView {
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

/// Delivers a call's outcome.
pub(super) struct Waiter {
    pub(super) answer: oneshot::Sender<Result<Reply>>,
    /// Kept here and not by the caller, because a write continues after its caller is dropped.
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
    routing_view: Arc<RwLock<RoutingView>>,
    inputs: mpsc::UnboundedSender<Input>,
    admission: Admission,
    waiters: BTreeMap<u64, (Waiter, Ticket)>,
    /// Calls beyond the in-flight limit, in submission order, which is the order in which writes to a slot take effect.
    queue: VecDeque<(Box<Call>, Waiter, Ticket)>,
    /// A lower bound on the deadlines of the queued calls.
    queue_deadline: Option<Instant>,
    /// The queue length at which cancelled calls are next pruned.
    prune_at: usize,
    lanes: BTreeMap<LaneKey, Lane>,
    next_id: u64,
    flush_at: Option<Instant>,
}

impl Driver {
    pub(super) fn new(
        config: ClientConfig,
        core: Core,
        peers: Arc<Peers>,
        routing_view: Arc<RwLock<RoutingView>>,
        inputs: mpsc::UnboundedSender<Input>,
    ) -> Self {
        let mut driver = Driver {
            config,
            core,
            peers,
            routing_view,
            inputs,
            admission: Admission::default(),
            waiters: BTreeMap::new(),
            queue: VecDeque::new(),
            queue_deadline: None,
            prune_at: MIN_PRUNE_LEN,
            lanes: BTreeMap::new(),
            next_id: 1,
            flush_at: None,
        };
        driver.show();
        driver
    }

    /// Runs until the client is dropped.
    pub(super) async fn run(mut self, mut inputs: mpsc::UnboundedReceiver<Input>, stop: CancellationToken) {
        let mut taken = Vec::with_capacity(INPUT_BATCH_SIZE);
        // Starts a placement refresh if the first placement was empty.
        self.core.tick(Instant::now());
        self.execute(Instant::now());
        loop {
            let wakeup = [self.core.next_wakeup(), self.flush_at, self.queue_deadline].into_iter().flatten().min();
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                _ = inputs.recv_many(&mut taken, INPUT_BATCH_SIZE) => {}
                () = until(wakeup) => {}
            }
            self.take(&mut taken);
            // Callers that just got a reply often send another request: let it join this batch.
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

    /// Executes the core's effects and starts queued calls as capacity frees up.
    fn settle(&mut self, now: Instant) {
        self.end_overdue(now);
        loop {
            self.execute(now);
            if self.queue.is_empty() || self.waiters.len() >= self.config.max_outstanding {
                break;
            }
            while self.waiters.len() < self.config.max_outstanding
                && let Some((call, waiter, ticket)) = self.queue.pop_front()
            {
                // A call that was cancelled while queued is never sent.
                if waiter.is_closed() || call.deadline <= now {
                    self.drop_queued(waiter, &ticket, now);
                } else {
                    self.waiters.insert(self.next_id, (waiter, ticket));
                    self.core.submit(self.next_id, *call, now);
                    self.next_id += 1;
                }
            }
        }
        if self.queue.is_empty() {
            self.queue_deadline = None;
        }
    }

    /// Fails the queued calls whose deadline has passed.
    fn end_overdue(&mut self, now: Instant) {
        if self.queue_deadline.is_some_and(|ends| now >= ends) {
            self.prune(now);
        }
    }

    /// Removes the queued calls that are overdue or cancelled.
    fn prune(&mut self, now: Instant) {
        let all = std::mem::take(&mut self.queue).into_iter();
        let (over, rest): (VecDeque<_>, VecDeque<_>) =
            all.partition(|(call, waiter, _)| call.deadline <= now || waiter.is_closed());
        self.queue = rest;
        self.queue_deadline =
            self.queue.iter().map(|(call, ..)| call.deadline).min().map(|at| at.max(now + PRUNE_INTERVAL));
        for (_, waiter, ticket) in over {
            self.drop_queued(waiter, &ticket, now);
        }
    }

    fn drop_queued(&mut self, waiter: Waiter, ticket: &Ticket, now: Instant) {
        let error = Error::new(Code::DeadlineExceeded, "too many requests are outstanding");
        self.admission.end(ticket, Some(&error), now);
        waiter.send(Err(error));
    }

    fn on_input(&mut self, input: Input, now: Instant) {
        match input {
            Input::Call { call, waiter } => {
                let ticket = match self.admission.admit(&call, self.core.first_slot_of(call.slot), now) {
                    Ok(ticket) => ticket,
                    Err(refusal) => return waiter.send(Err(refusal)),
                };
                let ends = self.queue_deadline.map_or(call.deadline, |ends| ends.min(call.deadline));
                self.queue_deadline = Some(ends);
                self.queue.push_back((call, waiter, ticket));
                if self.queue.len() >= self.prune_at {
                    self.prune(now);
                    self.prune_at = (self.queue.len() * 2).max(MIN_PRUNE_LEN);
                }
            }
            Input::Replies { lane, epoch, replies } => {
                // An abandoned stream may still deliver replies.
                if self.lanes.get(&lane).is_some_and(|known| known.epoch == epoch) {
                    for (wire_id, outcome) in replies {
                        self.core.on_reply(&lane, wire_id, outcome, now);
                    }
                }
            }
            Input::LaneDown { lane, epoch, error, connected } => {
                self.admission.forget();
                self.core.lane_down(&lane, epoch, &error, connected, now);
            }
            Input::PlacementRefused => self.core.on_placement_refused(now),
            Input::Time(time) => self.core.on_time(time, now),
            Input::Placement { table } => {
                self.core.on_placement(table, now);
                self.show();
            }
        }
    }

    fn show(&mut self) {
        *self.routing_view.write() = RoutingView { boundaries: self.core.boundaries(), peers: self.core.peers() };
    }

    fn execute(&mut self, now: Instant) {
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
                        let table = peers.placement(&peer, within).await;
                        if let Ok(table) = &table {
                            // A client that connected before the bootstrap learns its grid only now.
                            peers.bind_to_grid(table.grid);
                        }
                        drop(inputs.send(match table {
                            Err(error) if is_refusal(&error) => Input::PlacementRefused,
                            table => Input::Placement { table: table.ok() },
                        }));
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
                    if let Some((waiter, ticket)) = self.waiters.remove(&id) {
                        self.admission.end(&ticket, outcome.as_ref().err(), now);
                        // The caller may have dropped the call; its write still takes effect.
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

/// The approximate encoded size of an operation.
pub(super) fn size_of_op(op: &Op) -> usize {
    // Map name, stamp, options.
    op.footprint().size() + 64
}
