//! Tracks the in-flight requests of one stream.
//!
//! Validated requests start in stream order, either on the fast path (directly at a local executor) or through the
//! router. Replies are returned in completion order. A request that fails on the fast path is retried through the
//! router with its remaining time; one that gets no reply in time is timed out here.

use super::exchange::Lane;
use super::{DEADLINE_GRACE, Edge};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::flow::is_shed;
use keystead_base::types::{GroupId, Reply, Request};
use keystead_node::{StreamAnswer, StreamOutcome, StreamReply, spans};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::pin::Pin;
use std::time::Duration;
use tokio::sync::mpsc;
use tracing::{Instrument, Span};

/// How often fast-path requests are checked for timeouts.
const TIMEOUT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A fast-path request waiting at an executor.
struct Open<T> {
    tag: T,
    is_read: bool,
    group: GroupId,
    timeout: Instant,
    span: Span,
}

/// A stream's in-flight requests.
pub(super) struct InFlight<L: Lane> {
    edge: Edge,
    routed: FuturesUnordered<BoxFuture<'static, (L::Item, usize)>>,
    /// Replies of routed requests that ended while the client was not reading.
    held: VecDeque<(L::Item, usize)>,
    fast_path: BTreeMap<u64, Open<L::Tag>>,
    answers: mpsc::UnboundedReceiver<StreamAnswer>,
    sender: mpsc::UnboundedSender<StreamAnswer>,
    next: u64,
    timeout_poll: Pin<Box<clock::Sleep>>,
}

/// A reply and its size.
fn item<L: Lane>(edge: &Edge, tag: &L::Tag, outcome: Result<Reply>) -> (L::Item, usize) {
    let item = L::item(tag, outcome);
    let bytes = L::size(&item);
    match edge.check_answer(bytes) {
        Ok(()) => (item, bytes),
        Err(error) => (L::item(tag, Err(error)), 0),
    }
}

/// Whether a retry through the router would fail in the same way.
fn is_final(error: &Error) -> bool {
    let may_differ = matches!(error.code, Code::NoSuchMap | Code::NoSuchTask | Code::MemberRemoved);
    is_shed(error) || error.code.retry() == Retry::Never && !may_differ
}

/// The error for a request that its executor did not reply to, with the cause if this peer knows it.
fn unanswered<T>(edge: &Edge, open: &Open<T>, what: &str) -> Error {
    match edge.service.trouble(open.group) {
        Some(error) if open.is_read => error,
        Some(error) => error.of_unsure_write(),
        None => Error::new(if open.is_read { Code::DeadlineExceeded } else { Code::OutcomeUnknown }, what),
    }
}

impl<L: Lane> InFlight<L> {
    pub(super) fn new(edge: Edge) -> Self {
        let (sender, answers) = mpsc::unbounded_channel();
        let timeout_poll = Box::pin(clock::sleep(TIMEOUT_POLL_INTERVAL));
        InFlight {
            edge,
            routed: FuturesUnordered::new(),
            held: VecDeque::new(),
            fast_path: BTreeMap::new(),
            answers,
            sender,
            next: 0,
            timeout_poll,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.routed.len() + self.held.len() + self.fast_path.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Starts a request.
    pub(super) fn begin(&mut self, tag: L::Tag, request: Result<Request>) {
        let request = match request {
            Ok(request) => request,
            Err(error) => return self.route(tag, Err(error), false, Span::none()),
        };
        let ticket = self.next;
        self.next += 1;
        let is_read = request.op.is_read();
        let timeout = Instant::now() + Duration::from_millis(request.deadline_ms.into()) + DEADLINE_GRACE;
        let span = spans::streamed(&request);
        match self.edge.submit_here(request, StreamReply::new(ticket, self.sender.clone())) {
            Ok(group) => {
                spans::place(&span, group);
                self.fast_path.insert(ticket, Open { tag, is_read, group, timeout, span });
            }
            Err(request) => self.route(tag, Ok(*request), false, span),
        }
    }

    /// Sends a request through the router. `unsure`: an earlier fast-path attempt of this write may have reached a log.
    fn route(&mut self, tag: L::Tag, request: Result<Request>, unsure: bool, span: Span) {
        let edge = self.edge.clone();
        let mut going: BoxFuture<'static, (L::Item, usize)> = Box::pin(async move {
            let outcome = match request {
                Ok(request) => edge.execute(request).instrument(span.clone()).await,
                Err(error) => Err(error),
            };
            let outcome = outcome.map_err(|error| if unsure { error.of_unsure_write() } else { error });
            item::<L>(&edge, &tag, spans::finish(&span, outcome))
        });
        // Poll it once now so that it starts before later requests, which may take the fast path.
        self.routed.push(match (&mut going).now_or_never() {
            Some(item) => Box::pin(std::future::ready(item)),
            None => going,
        });
    }

    /// Waits for the next reply and its size. Never completes if no request is in flight. Cancel-safe.
    pub(super) async fn next(&mut self) -> (L::Item, usize) {
        if let Some(item) = self.held.pop_front() {
            return item;
        }
        loop {
            tokio::select! {
                biased;
                Some(answered) = self.answers.recv() => {
                    if let Some(item) = self.take(answered) {
                        return item;
                    }
                }
                Some(item) = self.routed.next(), if !self.routed.is_empty() => return item,
                () = &mut self.timeout_poll => {
                    self.timeout_poll = Box::pin(clock::sleep(TIMEOUT_POLL_INTERVAL));
                    if let Some(item) = self.timeout() {
                        return item;
                    }
                }
            }
        }
    }

    /// Returns a reply if one is ready, without waiting.
    pub(super) fn ready(&mut self) -> Option<(L::Item, usize)> {
        while let Ok(answered) = self.answers.try_recv() {
            if let Some(item) = self.take(answered) {
                return Some(item);
            }
        }
        self.held.pop_front().or_else(|| self.routed.next().now_or_never().flatten())
    }

    /// Runs the routed requests without taking their replies, since other clients wait behind them. Cancel-safe.
    pub(super) async fn run_routed(&mut self) -> Infallible {
        while let Some(item) = self.routed.next().await {
            self.held.push_back(item);
        }
        std::future::pending().await
    }

    /// Converts an executor's result to a reply; `None` if the request was rerouted or has already timed out.
    fn take(&mut self, answered: StreamAnswer) -> Option<(L::Item, usize)> {
        // A request that timed out has already been removed.
        let open = self.fast_path.remove(&answered.ticket)?;
        let outcome = match answered.outcome {
            StreamOutcome::Done(reply) => Ok(reply),
            StreamOutcome::Failed(error, _) if is_final(&error) => Err(error),
            StreamOutcome::Failed(error, mut request) => {
                let left = open.timeout.saturating_duration_since(Instant::now()).saturating_sub(DEADLINE_GRACE);
                request.deadline_ms = (left.as_millis() as u32).max(1);
                let unsure = !open.is_read && error.code == Code::OutcomeUnknown;
                self.route(open.tag, Ok(*request), unsure, open.span);
                return None;
            }
            StreamOutcome::Dropped => {
                Err(unanswered(&self.edge, &open, "the partition did not respond: it stopped or the deadline passed"))
            }
        };
        Some(item::<L>(&self.edge, &open.tag, spans::finish(&open.span, outcome)))
    }

    /// Times out one overdue request.
    fn timeout(&mut self) -> Option<(L::Item, usize)> {
        let now = Instant::now();
        let ticket = self.fast_path.iter().find(|(_, open)| open.timeout <= now).map(|(ticket, _)| *ticket)?;
        // More may be overdue, so check again immediately.
        self.timeout_poll = Box::pin(clock::sleep(Duration::ZERO));
        let open = self.fast_path.remove(&ticket)?;
        let error = unanswered(&self.edge, &open, "no answer within the deadline");
        Some(item::<L>(&self.edge, &open.tag, spans::finish(&open.span, Err(error))))
    }
}
