//! The client's state machine: decides routing, retries and the outcome of each call.
//!
//! It turns calls, replies, stream failures, placement updates and the time into [`Effect`]s. It does no I/O and reads
//! no clock, so it is deterministic.
//!
//! These rules make retries safe and preserve order:
//! 1. A write gets its session number on submission and keeps it across retries.
//! 2. A write is never sent while an earlier write to the same slot is waiting to be sent. While the earlier one has no
//!    reply, the later one names it as its predecessor, and the partition executes them in that order.
//! 3. Predecessor chains cover only one slot. A multi-slot write is therefore sent only when no earlier write is
//!    outstanding in its other slots, and it holds back later writes there.

mod overload;
mod replies;
mod routes;
mod send;
mod session;
mod silence;
mod time;
mod timeouts;

#[cfg(test)]
mod tests;

pub(super) use routes::Routes;
pub(super) use time::GridTime;

use keystead_base::clock::{Instant, Random};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::{Backoff, RetryBudget};
use keystead_base::types::footprint::Keys;
use keystead_base::types::{AckLevel, HybridTime, Reply, Request, SessionId, Slot, SlotSet};
use overload::Patience;
use session::Sessions;
use silence::Silences;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use timeouts::AdaptiveTimeout;

/// A peer's address.
pub(super) type Peer = Arc<str>;

/// Which of a peer's streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LaneKind {
    Kv,
    Tasks,
    Transactions,
}

/// One stream to one peer.
pub(super) type LaneKey = (Peer, LaneKind);

/// The core's timeouts and backoff.
#[derive(Clone, Debug)]
pub(super) struct Timing {
    /// The timeout of a first attempt. It doubles after each attempt that times out, so that a request behind a long
    /// queue is not requeued forever.
    pub(super) attempt: Duration,
    /// The initial retry backoff; doubles up to the maximum.
    pub(super) backoff_min: Duration,
    /// The maximum retry backoff.
    pub(super) backoff_max: Duration,
}

/// Allowance for a reply's transit time after the peer's own deadline.
const GRACE: Duration = Duration::from_millis(500);

/// A call as it is submitted. `others` are the further slots that a write touches.
pub(super) struct Call {
    pub(super) request: Request,
    pub(super) slot: Slot,
    pub(super) others: Vec<Slot>,
    pub(super) deadline: Instant,
}

/// An action for the driver to execute.
#[derive(Debug)]
pub(super) enum Effect {
    /// Send a request on a stream, opening it if need be.
    Send { lane: LaneKey, epoch: u64, wire_id: u64, request: Request },
    /// Close a stream.
    Close { lane: LaneKey },
    /// Request the placement from a peer, with a timeout.
    Refresh { peer: Peer, within: Duration },
    /// Request the grid's time from a peer.
    AskTime { peer: Peer },
    /// Complete a call.
    Answer { id: u64, outcome: Result<Reply> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// Due to be sent at this time, if ordering allows.
    Waiting { until: Instant },
    /// In flight.
    Sent { lane: LaneKey, epoch: u64, at: Instant },
}

/// A write's position in its session.
struct Write {
    session: SessionId,
    number: u64,
    first_sent: Option<keystead_base::types::HybridTime>,
}

struct Pending {
    request: Request,
    slot: Slot,
    others: Vec<Slot>,
    deadline: Instant,
    /// Halfway to the deadline. Until then `DiskFull` is retried, since another peer may take over.
    half_time: Instant,
    write: Option<Write>,
    state: State,
    /// When its timer fires; `None` only during submission.
    timer: Option<Instant>,
    /// The number of attempts; its low bits match replies to attempts.
    attempts: u64,
    /// The partition's latest known term when the last attempt was sent.
    sent_term: u64,
    /// How many times the next attempt's timeout is doubled, because earlier attempts timed out.
    next_doublings: u32,
    /// How many times the current attempt's timeout was doubled.
    doublings: u32,
    patience: Patience,
    /// Failures that count towards the backoff.
    failures: u32,
    /// The peer to try next, after a redirect.
    target: Option<Peer>,
    /// The peer to avoid in the next attempt.
    avoid: Option<Peer>,
    last_error: Option<Error>,
    /// An attempt ended with an unknown outcome.
    unsure: bool,
    /// Attempts rejected because the task is not registered on the leader's peer.
    refused: u64,
    /// Attempts that failed to connect.
    unsent: u64,
}

impl Pending {
    /// The timeout of the current attempt.
    fn attempt_timeout(&self, timing: &Timing) -> Duration {
        Backoff::doubling(timing.attempt, MAX_DOUBLINGS).delay(self.doublings)
    }

    /// Whether the current attempt's timeout has elapsed.
    fn attempt_timed_out(&self, timing: &Timing, now: Instant) -> bool {
        matches!(self.state, State::Sent { at, .. } if now >= at + self.attempt_timeout(timing))
    }

    /// The slots that it may write to.
    fn reach(&self) -> SlotSet {
        match self.request.op.footprint().keys {
            Keys::Partition(_) => SlotSet::new(),
            _ => std::iter::once(self.slot).chain(self.others.iter().copied()).collect(),
        }
    }
}

/// The maximum number of doublings of an attempt's timeout.
const MAX_DOUBLINGS: u32 = 6;

/// Call ids in ascending order, which is submission order.
#[derive(Default)]
struct Ids(VecDeque<u64>);

impl Ids {
    /// Adds the newest.
    fn push(&mut self, id: u64) {
        if self.last() != Some(id) {
            self.0.push_back(id);
        }
    }

    fn remove(&mut self, id: u64) {
        if let Ok(at) = self.0.binary_search(&id) {
            self.0.remove(at);
        }
    }

    fn last(&self) -> Option<u64> {
        self.0.back().copied()
    }

    /// Those before `id`, ascending.
    fn before(&self, id: u64) -> impl DoubleEndedIterator<Item = u64> {
        self.0.range(..self.0.partition_point(|other| *other < id)).copied()
    }
}

/// The outstanding writes that touch a slot, in order.
#[derive(Default)]
struct SlotQueue {
    ids: Ids,
    /// How many of them wait to be sent.
    waiting: usize,
}

/// Low bits of a wire id that number a call's attempts.
const ATTEMPT_BITS: u32 = 8;

/// The client's state.
pub(super) struct Core {
    timing: Timing,
    random: Arc<dyn Random>,
    routes: Routes,
    sessions: Sessions,
    time: GridTime,
    /// Boxed because calls are large, and a B-tree shifts neighbouring elements on insertion and removal.
    pending: BTreeMap<u64, Box<Pending>>,
    slots: BTreeMap<Slot, SlotQueue>,
    timers: BTreeSet<(Instant, u64)>,
    epochs: BTreeMap<LaneKey, u64>,
    silences: Silences,
    adaptive_timeout: AdaptiveTimeout,
    budget: RetryBudget,
    /// When an attempt last succeeded that took over half of the first attempt's timeout.
    slow_success: Option<Instant>,
    effects: Vec<Effect>,
}

impl Core {
    pub(super) fn new(timing: Timing, random: Arc<dyn Random>, routes: Routes, time: GridTime) -> Self {
        let sessions = Sessions::new(&*random);
        Core {
            timing,
            random,
            routes,
            sessions,
            time,
            pending: BTreeMap::new(),
            slots: BTreeMap::new(),
            timers: BTreeSet::new(),
            epochs: BTreeMap::new(),
            silences: Silences::default(),
            adaptive_timeout: AdaptiveTimeout::default(),
            budget: RetryBudget::default(),
            slow_success: None,
            effects: Vec::new(),
        }
    }

    /// Takes the effects produced since the last call.
    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        // Expect about as many next time.
        let next = Vec::with_capacity(self.effects.len());
        std::mem::replace(&mut self.effects, next)
    }

    /// The peers that are known.
    pub(super) fn peers(&self) -> Vec<Peer> {
        self.routes.peers()
    }

    /// The first slot of a slot's partition.
    pub(super) fn first_slot_of(&self, slot: Slot) -> u16 {
        self.routes.first_slot_of(slot)
    }

    /// Submits a call. `id` must increase from call to call.
    pub(super) fn submit(&mut self, id: u64, call: Call, now: Instant) {
        let write = (!call.request.op.is_read()).then(|| {
            let (session, number) = self.sessions.begin();
            Write { session, number, first_sent: None }
        });
        let is_write = write.is_some();
        let pending = Pending {
            request: call.request,
            slot: call.slot,
            others: if is_write { call.others } else { Vec::new() },
            deadline: call.deadline,
            half_time: now + call.deadline.saturating_duration_since(now) / 2,
            write,
            state: State::Waiting { until: now },
            timer: None,
            attempts: 0,
            sent_term: 0,
            next_doublings: 0,
            doublings: 0,
            patience: Patience::default(),
            failures: 0,
            target: None,
            avoid: None,
            last_error: None,
            unsure: false,
            refused: 0,
            unsent: 0,
        };
        if is_write {
            for slot in std::iter::once(&pending.slot).chain(&pending.others) {
                let queue = self.slots.entry(*slot).or_default();
                queue.ids.push(id);
                queue.waiting += 1;
            }
        }
        self.pending.insert(id, Box::new(pending));
        self.pump(id, now);
        // Usually it has been sent, which set its timer.
        if let Some(deadline) =
            self.pending.get(&id).filter(|pending| pending.timer.is_none()).map(|call| call.deadline)
        {
            self.set_timer(id, deadline);
        }
    }

    /// Records the grid's time as reported by a peer.
    pub(super) fn on_time(&mut self, time: HybridTime, now: Instant) {
        self.time.observe(time, now);
    }

    /// When [`Core::tick`] is next due.
    pub(super) fn next_wakeup(&self) -> Option<Instant> {
        let timer = self.timers.first().map(|(at, _)| *at);
        [timer, self.routes.refresh_at(), self.silences.next()].into_iter().flatten().min()
    }

    /// Fires the timers that are due.
    pub(super) fn tick(&mut self, now: Instant) {
        while let Some((at, id)) = self.timers.first().copied()
            && at <= now
        {
            let Some(pending) = self.pending.get(&id) else {
                self.timers.remove(&(at, id));
                continue;
            };
            if pending.deadline <= now {
                let error = timed_out(pending);
                if let Some(pending) = self.pending.get_mut(&id) {
                    // The request may still arrive.
                    pending.unsure |= matches!(pending.state, State::Sent { .. });
                }
                self.finish(id, Err(error), now);
                // Its partition's leader may have changed.
                self.routes.want_refresh();
                continue;
            }
            match pending.state.clone() {
                State::Sent { lane, epoch, at } => {
                    self.set_timer(id, pending.deadline);
                    if !self.on_overdue(id, &lane, at, now) {
                        self.on_attempt_timeout(id, &lane, epoch, at, now);
                    }
                }
                State::Waiting { .. } => {
                    // If an earlier write holds it back, it is retried when that write is sent or completes.
                    self.set_timer(id, pending.deadline);
                    self.pump(id, now);
                }
            }
        }
        self.check_silent_streams(now);
        self.refresh_if_due(now);
    }

    fn set_timer(&mut self, id: u64, at: Instant) {
        if let Some(pending) = self.pending.get_mut(&id) {
            if pending.timer == Some(at) {
                return;
            }
            if let Some(before) = pending.timer.replace(at) {
                self.timers.remove(&(before, id));
            }
            self.timers.insert((at, id));
        }
    }

    fn set_state(&mut self, id: u64, state: State) {
        let Some(pending) = self.pending.get_mut(&id) else { return };
        let waits = |state: &State| matches!(state, State::Waiting { .. });
        let (before, after) = (waits(&pending.state), waits(&state));
        if pending.write.is_some() && before != after {
            for slot in std::iter::once(&pending.slot).chain(&pending.others) {
                if let Some(queue) = self.slots.get_mut(slot) {
                    queue.waiting = if after { queue.waiting + 1 } else { queue.waiting.saturating_sub(1) };
                }
            }
        }
        let attempt = pending.attempt_timeout(&self.timing);
        let timer = match &state {
            State::Waiting { until } => (*until).min(pending.deadline),
            State::Sent { lane, at, .. } => {
                self.silences.sent(lane, *at);
                (*at + attempt + GRACE).min(pending.deadline)
            }
        };
        if let State::Sent { lane, .. } = &pending.state {
            self.silences.ended(lane);
        }
        pending.state = state;
        self.set_timer(id, timer);
    }

    /// Completes a call and removes it.
    fn finish(&mut self, id: u64, outcome: Result<Reply>, now: Instant) {
        let Some(pending) = self.pending.remove(&id) else { return };
        if let Some(timer) = pending.timer {
            self.timers.remove(&(timer, id));
        }
        if let State::Sent { lane, .. } = &pending.state {
            self.silences.ended(lane);
        }
        let kept = outcome.is_ok() && pending.request.ack == AckLevel::MajorityFsync;
        self.effects.push(Effect::Answer { id, outcome });
        let Some(write) = &pending.write else { return };
        // A durably acknowledged write has a deduplication record, which catches late duplicates. Other writes with an
        // uncertain attempt are marked abandoned.
        self.sessions.end(write.session, write.number, (!kept && pending.unsure).then(|| pending.reach()));
        let waited = matches!(pending.state, State::Waiting { .. });
        for slot in std::iter::once(pending.slot).chain(pending.others) {
            let Some(queue) = self.slots.get_mut(&slot) else { continue };
            queue.ids.remove(id);
            queue.waiting -= usize::from(waited && queue.waiting > 0);
            if queue.ids.0.is_empty() {
                self.slots.remove(&slot);
            } else if queue.waiting > 0 {
                self.pump_slot(slot, now);
            }
        }
    }
}

/// The error for a call that reached its deadline. A write that was sent may have taken effect.
fn timed_out(pending: &Pending) -> Error {
    let sent = matches!(pending.state, State::Sent { .. });
    let unsure = pending.write.is_some() && (pending.unsure || sent);
    // Every attempt was rejected, so none took effect.
    let refused = pending.refused > 0 && pending.refused + pending.unsent == pending.attempts;
    // If a peer reported a definite cause, return that error unchanged.
    if let Some(error) = &pending.last_error
        && (refused || (matches!(error.code, Code::NoMajority | Code::DiskFull) && !unsure))
    {
        return error.clone();
    }
    let last_error = pending.last_error.as_ref().map_or(String::new(), |error| format!("; last: {}", error.brief()));
    if pending.write.is_some() && pending.attempts > pending.unsent {
        return Error::new(Code::OutcomeUnknown, format!("no answer within the deadline{last_error}"))
            .remedy("read the key to see whether the write took effect");
    }
    Error::new(Code::DeadlineExceeded, format!("no answer within the deadline{last_error}"))
        .remedy("allow more time; `keystead members` shows which peers are reachable")
}
