//! The part of an instance that other tasks reach: its channel ends, push requests and live figures.
//!
//! Messages are handled here as they arrive, also while the instance computes or commits a step.

use super::inbox::Inbox;
use super::message::{Message, Promise, Report};
use super::news::News;
use super::outgoing::Outgoing;
use crate::Push;
use crate::layout::Layout;
use crate::metrics::Meter;
use crate::shard::ShardPort;
use keystead_base::clock::Instant;
use keystead_base::error::Result;
use keystead_stream::Timestamp;
use keystead_stream::engine::Role;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Acquire};
use tokio::sync::{Notify, oneshot};

/// Pushed events that wait for their step.
pub(crate) struct PushRequest {
    pub push: Push,
    /// Gets the producer's next number after the commit.
    pub reply: oneshot::Sender<Result<u64>>,
}

/// How far a stage has committed.
#[derive(Default)]
pub(crate) struct Settled {
    /// No timer is left up to this time. `None` while it has work from a scan, a restore or an acknowledged record.
    pub watermark: Option<Timestamp>,
    /// Its first processing timer.
    pub timer: Option<Timestamp>,
    /// The positions in the journal that it follows, and of its output.
    pub input: u64,
    pub output: u64,
    pub steps: u64,
}

#[derive(Default)]
pub(crate) struct Shared {
    /// By node.
    pub settled: BTreeMap<usize, Settled>,
    /// By node.
    pub inboxes: BTreeMap<usize, Inbox>,
    /// By node and sender, each with the task to wake when a batch has been delivered.
    pub senders: BTreeMap<(usize, u32), (Outgoing, Arc<Notify>)>,
    /// By node.
    pub pushes: BTreeMap<usize, Vec<PushRequest>>,
    /// By node and sender: what is being retried.
    pub errors: BTreeMap<(usize, u32), String>,
    /// By node.
    pub meters: BTreeMap<usize, Meter>,
}

pub(crate) struct Endpoint {
    pub shard: u32,
    pub port: ShardPort,
    /// Differs for each start of the instance.
    pub start: u64,
    /// Wakes the task that runs the stages.
    pub wake: Arc<Notify>,
    /// Wakes the sinks and subscribers after a step.
    pub stepped: Notify,
    pub news: Arc<News>,
    /// After a split, a bit for each node whose older output is undelivered, and has no known end.
    pub undelivered: AtomicU64,
    pub unbounded: AtomicU64,
    layout: Arc<Layout>,
    shared: Mutex<Shared>,
}

impl Endpoint {
    pub fn new(layout: Arc<Layout>, shard: u32, port: ShardPort, start: u64, news: Arc<News>) -> Self {
        let (wake, stepped, undelivered, unbounded, shared) = Default::default();
        Endpoint { shard, port, start, wake, stepped, news, undelivered, unbounded, layout, shared }
    }

    pub fn has_older_output(&self) -> bool {
        self.undelivered.load(Acquire) != 0
    }

    pub fn is_unbounded(&self, node: usize) -> bool {
        self.unbounded.load(Acquire) >> node & 1 != 0
    }

    pub fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }

    /// Works on one sender. Every sender is registered before the endpoint is connected.
    pub fn sender<T: Default>(&self, node: usize, sender: u32, work: impl FnOnce(&mut Outgoing) -> T) -> T {
        let mut shared = self.shared();
        let Some((outgoing, _)) = shared.senders.get_mut(&(node, sender)) else { return T::default() };
        let summary = |outgoing: &Outgoing| (outgoing.watermark, outgoing.is_idle, outgoing.has_delivered(u64::MAX));
        let (before, result) = (summary(outgoing), work(outgoing));
        if before != summary(outgoing) {
            self.news.note_change();
        }
        result
    }

    /// Shows or clears an error that is being retried.
    pub fn set_error(&self, node: usize, sender: u32, error: Option<String>) {
        match error {
            Some(error) => self.shared().errors.insert((node, sender), error),
            None => self.shared().errors.remove(&(node, sender)),
        };
    }

    /// Handles a chunk or acknowledgement for this shard, and adds the answers to `send`.
    pub(super) fn receive(&self, message: Message, now: Instant, send: &mut Vec<Message>) {
        let edges = &self.layout.graph.edges;
        let mut shared = self.shared();
        match message {
            Message::Chunk(chunk) => {
                let Some(inbox) = edges.get(chunk.edge).and_then(|edge| shared.inboxes.get_mut(&edge.to)) else {
                    return;
                };
                if chunk.sender >= self.layout.sender_count(chunk.edge) {
                    return;
                }
                let before = (inbox.is_empty(), inbox.is_full());
                send.extend(inbox.offer(chunk).map(Message::Ack));
                if before != (inbox.is_empty(), inbox.is_full()) {
                    self.wake.notify_one();
                }
            }
            Message::Ack(ack) => {
                let sender = edges.get(ack.edge).and_then(|edge| shared.senders.get_mut(&(edge.from, ack.sender)));
                if let Some((outgoing, wake)) = sender
                    && outgoing.acknowledge(&ack, now, send)
                {
                    wake.notify_one();
                    self.news.note_progress();
                }
            }
            Message::Report(_) => {}
        }
    }

    /// Whether some batch is in flight.
    pub(super) fn is_sending(&self) -> bool {
        self.shared().senders.values().any(|(outgoing, _)| !outgoing.has_delivered(u64::MAX))
    }

    /// What this shard promises now.
    pub(super) fn report(&self) -> Report {
        let graph = &self.layout.graph;
        let nothing = Promise { watermark: Timestamp::MAX, least_active: Timestamp::MAX, greatest: Timestamp::MIN };
        let mut nodes = vec![nothing; graph.nodes.len()];
        for ((node, _), (outgoing, _)) in &self.shared().senders {
            let promise = &mut nodes[*node];
            promise.watermark = promise.watermark.min(outgoing.promise());
            let is_source =
                matches!(graph.nodes[*node].role, Role::Source { .. } | Role::Push { .. } | Role::Follow(_));
            if is_source && outgoing.watermark < Timestamp::MAX {
                promise.greatest = promise.greatest.max(outgoing.watermark);
                if !outgoing.is_idle {
                    promise.least_active = promise.least_active.min(outgoing.watermark);
                }
            }
        }
        // The outboxes are looked at last: once every stage has ended, they only shrink.
        let is_drained = |node: usize| self.port.rows.pipeline_size(self.layout.outbox(node)).entries == 0;
        let done = nodes.iter().all(|promise| promise.watermark == Timestamp::MAX)
            && (0..nodes.len()).filter(|node| graph.nodes[*node].role != Role::Subscription).all(is_drained);
        Report {
            shard: self.shard,
            term: self.port.term,
            start: self.start,
            done,
            older: self.undelivered.load(Acquire),
            nodes,
        }
    }
}
