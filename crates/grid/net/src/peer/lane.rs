//! One lane to one peer: its connection, reconnect backoff, and limits on in-flight calls.

use super::alarms::FalseAlarms;
use super::client::{CallEnd, Connection};
use super::dial::{Failure, Target, dial};
use super::link::{Epoch, Link};
use super::pack::HeldBytes;
use super::transport::Context;
use super::{Lane, PeerEvent, PeerIdentity};
use bytes::Bytes;
use grid_proto::keystead::peer::v1::RequestFrame;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_base::types::Incarnation;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;

/// The keepalive probe sent during a long call, and its interval.
pub(super) struct Keepalive {
    pub(super) frame: RequestFrame,
    pub(super) every: Duration,
}

enum State {
    Down,
    /// Backing off after a failed attempt: its epoch, the time of the next attempt, the backoff of later ones, and the
    /// error.
    BackingOff {
        epoch: Epoch,
        until: Instant,
        backoff: Backoff,
        error: Error,
    },
    /// Ends when the sender is dropped.
    Connecting(watch::Receiver<()>),
    Up(Arc<Connection>),
}

/// State of the adaptive timeout for stalled connections.
#[derive(Default)]
struct StallState {
    false_alarms: FalseAlarms,
    /// When a stalled connection was abandoned, after how long a silence, and the peer's incarnation then. Cleared on
    /// reconnect.
    abandoned: Option<(Instant, Duration, Incarnation)>,
}

/// A lane to a peer.
pub(super) struct LaneSlot {
    context: Arc<Context>,
    target: Target,
    link: Arc<Link>,
    /// Whether its calls are answered at once, so that they measure the round trip.
    is_measured: bool,
    state: Mutex<State>,
    has_failed: AtomicBool,
    stall_state: Mutex<StallState>,
    outstanding: AtomicUsize,
    queued_bytes: Arc<AtomicUsize>,
}

struct Outstanding<'a>(&'a AtomicUsize);

impl Drop for Outstanding<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl LaneSlot {
    pub(super) fn new(context: Arc<Context>, target: Target, lane: Option<Lane>, link: Arc<Link>) -> Arc<Self> {
        Arc::new(LaneSlot {
            context,
            // Calls to an address include joins, which take long.
            is_measured: lane == Some(Lane::Control) && matches!(target, Target::Node(_)),
            target,
            link,
            state: Mutex::new(State::Down),
            has_failed: AtomicBool::new(false),
            stall_state: Mutex::default(),
            outstanding: AtomicUsize::new(0),
            queued_bytes: Arc::default(),
        })
    }

    pub(super) fn idle(&self) -> bool {
        self.outstanding.load(Relaxed) == 0
    }

    /// Clears the backoff, so that the next call reconnects immediately.
    pub(super) fn reset(&self) {
        let mut state = self.state.lock();
        if matches!(*state, State::BackingOff { .. }) {
            *state = State::Down;
        }
    }

    /// Whether the last attempt to connect that has ended was a failure.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    /// Ends the connection and every call on it.
    pub(super) fn disconnect(&self) {
        let mut state = self.state.lock();
        if let State::Up(connection) = &*state {
            connection.close();
            *state = State::Down;
        }
    }

    /// Sends one frame, subject to the limits, and waits for its response.
    pub(super) async fn call(self: &Arc<Self>, frame: RequestFrame, wait: Duration) -> Result<(PeerIdentity, Bytes)> {
        self.call_while(frame, wait, None).await
    }

    /// As [`LaneSlot::call`], but also fails when keepalive probes on the same connection get no response.
    pub(super) async fn call_long(
        self: &Arc<Self>,
        frame: RequestFrame,
        wait: Duration,
        keepalive: Keepalive,
    ) -> Result<Bytes> {
        self.call_while(frame, wait, Some(keepalive)).await.map(|(_, response)| response)
    }

    async fn call_while(
        self: &Arc<Self>,
        mut frame: RequestFrame,
        wait: Duration,
        keepalive: Option<Keepalive>,
    ) -> Result<(PeerIdentity, Bytes)> {
        let wait = wait + self.link.allowance();
        frame.deadline_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let deadline = Instant::now() + wait;
        let config = &self.context.config;
        let held_count = self.outstanding.fetch_add(1, Relaxed);
        let _outstanding = Outstanding(&self.outstanding);
        if held_count >= config.max_outstanding {
            return Err(self.error(Code::Overloaded, "too many unanswered calls"));
        }
        let bytes = frame.payload.len();
        if bytes > config.max_payload_bytes {
            return Err(self.error(Code::TooLarge, "the payload is over max_payload_bytes"));
        }
        let Some(held) = HeldBytes::take(&self.queued_bytes, bytes, config.max_queued_bytes) else {
            return Err(self.error(Code::Overloaded, "too many bytes are queued"));
        };
        let connection = self.connection(deadline).await?;
        self.context.stats.sent(frame.kind as u8, bytes);
        // Openraft drops a call when its own time is over, so this runs on drop as well.
        let _retire = RetireIfSilent { slot: self, connection: &connection };
        let sent = self.is_measured.then(Instant::now);
        let ended = tokio::select! {
            biased;
            ended = connection.call(frame, held, deadline) => ended,
            () = self.silence(&connection, keepalive) => {
                self.retire_if_silent(&connection);
                return Err(self.error(Code::OutcomeUnknown, "a keepalive probe failed while waiting for the response"));
            }
        };
        match ended {
            CallEnd::Responded(response) => {
                sent.into_iter().for_each(|sent| self.link.record_round_trip(sent.elapsed()));
                response.map(|payload| (connection.peer.clone(), payload))
            }
            CallEnd::NotSent => Err(self.error(Code::PeerUnreachable, "the connection has just ended")),
            CallEnd::Broken => {
                Err(self.error(Code::OutcomeUnknown, "the connection broke before the response arrived"))
            }
            CallEnd::TimedOut => {
                // Other responses arrive, so the peer is slow and not gone.
                if self.is_measured && !connection.silent_for(wait / 2) {
                    self.link.record_round_trip(wait);
                }
                self.retire_if_silent(&connection);
                Err(self.error(Code::DeadlineExceeded, "no answer in time"))
            }
        }
    }

    /// Completes when a probe fails and no other response has arrived either. Never completes without a probe.
    async fn silence(&self, connection: &Connection, keepalive: Option<Keepalive>) {
        let Some(Keepalive { frame, every }) = keepalive else { return std::future::pending().await };
        loop {
            clock::sleep(every).await;
            let Some(held) = HeldBytes::take(&self.queued_bytes, frame.payload.len(), usize::MAX) else { return };
            let within = every + self.link.allowance();
            match connection.call(frame.clone(), held, Instant::now() + within).await {
                CallEnd::Responded(_) => {}
                CallEnd::TimedOut if !connection.silent_for(within) => {}
                CallEnd::NotSent | CallEnd::Broken | CallEnd::TimedOut => return,
            }
        }
    }

    /// Returns the connection, connecting if needed.
    async fn connection(self: &Arc<Self>, deadline: Instant) -> Result<Arc<Connection>> {
        let me = (self.context.me)();
        // Bounded, in case connections close as soon as they open.
        for _ in 0..3 {
            let mut attempt = match self.next_step(&me) {
                NextStep::Use(connection) => return Ok(connection),
                NextStep::Fail(error) => return Err(error),
                NextStep::Wait(attempt) => attempt,
            };
            if clock::timeout_at(deadline, attempt.changed()).await.is_err() {
                return Err(self.error(Code::PeerUnreachable, "connection attempt timed out"));
            }
        }
        Err(self.error(Code::PeerUnreachable, "connections end as soon as they are made"))
    }

    fn next_step(self: &Arc<Self>, me: &PeerIdentity) -> NextStep {
        let epoch = self.link.epoch();
        let mut state = self.state.lock();
        let mut backoff = Backoff::new(self.context.config.backoff_first, self.context.config.backoff_max);
        match &*state {
            State::Up(connection)
                if !connection.ended() && connection.greeted_as == *me && connection.relay == epoch.relay =>
            {
                return NextStep::Use(connection.clone());
            }
            State::Connecting(attempt) => return NextStep::Wait(attempt.clone()),
            State::BackingOff { epoch: tried, .. } if *tried != epoch => {}
            State::BackingOff { until, error, .. } if *until > Instant::now() => return NextStep::Fail(error.clone()),
            State::BackingOff { backoff: continued, .. } => backoff = *continued,
            State::Up(_) | State::Down => {}
        }
        let (done, attempt) = watch::channel(());
        *state = State::Connecting(attempt.clone());
        let ending = AttemptEnding { slot: self.clone(), epoch, backoff, result: None, _done: done };
        clock::spawn(connect(ending));
        NextStep::Wait(attempt)
    }

    fn retire_if_silent(&self, connection: &Arc<Connection>) {
        let stalled = self.context.config.stall_after;
        // The first check almost always decides, which avoids the lock.
        if !connection.silent_for(stalled) {
            return;
        }
        let silence = stalled * self.stall_state.lock().false_alarms.factor(Instant::now()) + self.link.allowance();
        if !connection.silent_for(silence) {
            return;
        }
        let mut state = self.state.lock();
        if matches!(&*state, State::Up(current) if Arc::ptr_eq(current, connection)) {
            tracing::debug!(target_peer = ?self.target, "abandoning a stalled connection");
            *state = State::Down;
            drop(state);
            self.stall_state.lock().abandoned = Some((Instant::now(), silence, connection.peer.incarnation));
            // Calls still waiting on it keep their own deadlines; it ends with the last of them.
            self.context.notify(PeerEvent::Lost(connection.peer.node));
        }
    }

    fn error(&self, code: Code, what: &str) -> Error {
        self.target.error(code, what)
    }
}

enum NextStep {
    Use(Arc<Connection>),
    Wait(watch::Receiver<()>),
    Fail(Error),
}

struct RetireIfSilent<'a> {
    slot: &'a LaneSlot,
    connection: &'a Arc<Connection>,
}

impl Drop for RetireIfSilent<'_> {
    fn drop(&mut self) {
        self.slot.retire_if_silent(self.connection);
    }
}

/// Records the outcome of a connection attempt, even if its task is cancelled, and wakes the waiters.
struct AttemptEnding {
    slot: Arc<LaneSlot>,
    epoch: Epoch,
    backoff: Backoff,
    result: Option<Result<Connection>>,
    _done: watch::Sender<()>,
}

impl Drop for AttemptEnding {
    fn drop(&mut self) {
        let result = self.result.take().unwrap_or_else(|| Err(self.slot.error(Code::PeerUnreachable, "not connected")));
        self.slot.has_failed.store(result.is_err(), Relaxed);
        let (state, event) = match result {
            Ok(connection) => {
                let mut stall_state = self.slot.stall_state.lock();
                if let Some((abandoned, silence, known_incarnation)) = stall_state.abandoned.take()
                    && known_incarnation == connection.peer.incarnation
                    && stall_state.false_alarms.was_there(abandoned, Instant::now())
                    && self.slot.is_measured
                {
                    // Calls that time out give no sample, so the timeouts would never grow.
                    self.slot.link.record_round_trip(silence);
                }
                drop(stall_state);
                let event = PeerEvent::Connected(connection.peer.node, connection.peer.incarnation);
                (State::Up(Arc::new(connection)), Some(event))
            }
            Err(error) => {
                tracing::debug!(%error, "no connection to a peer");
                let event = match self.slot.target {
                    Target::Node(node) => Some(PeerEvent::Lost(node)),
                    Target::Address(_) => None,
                };
                let until = Instant::now() + self.backoff.next_delay();
                (State::BackingOff { epoch: self.epoch, until, backoff: self.backoff, error }, event)
            }
        };
        *self.slot.state.lock() = state;
        if let Some(event) = event {
            self.slot.context.notify(event);
        }
    }
}

/// Runs as its own task, so that a caller's short deadline does not cancel an attempt that the next caller needs.
async fn connect(mut ending: AttemptEnding) {
    let (slot, relay) = (ending.slot.clone(), ending.epoch.relay);
    let LaneSlot { context, target, link, .. } = &*slot;
    ending.result = Some(match dial(context, target, relay, link.allowance()).await {
        Ok(greeted) => {
            link.connected(greeted.round_trip);
            // The end of a relayed connection may be the relay's doing.
            let (told, event) = (context.clone(), if relay.is_some() { PeerEvent::Lost } else { PeerEvent::Broke });
            Ok(Connection::start(context, greeted, relay, move |peer| told.notify(event(peer.node))))
        }
        Err(Failure { error, is_cut }) => {
            if let (true, Target::Node(node)) = (is_cut, target) {
                link.failed(context, *node, relay);
            }
            Err(*error)
        }
    });
}
