//! One running pipeline on one peer: routes its messages, exchanges promises with the other peers, and notices when it
//! has finished or failed.

use super::endpoint::Endpoint;
use super::link::Link;
use super::message::{Generation, Message, Report};
use super::news::News;
use super::promises::Promises;
use crate::cluster::Cluster;
use crate::layout::Layout;
use keystead_base::clock::Instant;
use keystead_base::error::Error;
use keystead_base::planted::{Bug, planted};
use keystead_base::types::NodeId;
use keystead_stream::Timestamp;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Reports are repeated every second, since frames may be lost. Without changes or failures it is this many seconds.
const QUIET_REPEAT_SECONDS: u64 = 3;
/// The least time between two rounds of reports, for each member. Every peer sends them to all others.
const REPORT_GAP: Duration = Duration::from_millis(4);
/// A route that no report has confirmed for this long yields even to a lower term, as after a forced recovery.
const ROUTE_EXPIRES: Duration = Duration::from_secs(5);
const PROBE_EVERY: Duration = Duration::from_millis(100);

/// Why a pipeline stops without being asked to.
#[derive(Clone, Debug)]
pub(crate) enum Conclusion {
    Finished,
    Failed(Error),
}

/// Where a shard's instance runs.
#[derive(Clone, Copy)]
struct Route {
    node: NodeId,
    term: u64,
    start: u64,
    heard: Instant,
}

struct State {
    /// By shard.
    routes: Vec<Option<Route>>,
    /// The instances here, with the report that was last sent for each.
    local: BTreeMap<u32, (Arc<Endpoint>, Option<Report>)>,
    links: BTreeMap<NodeId, Arc<Link>>,
    promises: Promises,
    /// When a report last changed or a frame was lost.
    unsettled: Instant,
}

pub(crate) struct Hub {
    pub news: Arc<News>,
    layout: Arc<Layout>,
    cluster: Arc<dyn Cluster>,
    me: NodeId,
    /// The highest epoch of a cut that this peer has heard of.
    epoch: Arc<AtomicU64>,
    /// Locked before an endpoint or a link, never after.
    state: Mutex<State>,
    /// By node; see [`Promises::watermarks`].
    watermarks: Vec<AtomicI64>,
    /// By shard: a bit for each node that is known to have delivered its output from before the last split.
    delivered: Vec<AtomicU64>,
    conclusion: watch::Sender<Option<Conclusion>>,
}

impl Hub {
    pub fn new(layout: Arc<Layout>, cluster: Arc<dyn Cluster>, epoch: Arc<AtomicU64>) -> Self {
        let state = State {
            routes: vec![None; layout.shards as usize],
            local: BTreeMap::new(),
            links: BTreeMap::new(),
            promises: Promises::new(&layout.graph, layout.shards),
            unsettled: Instant::now(),
        };
        let watermarks = layout.graph.nodes.iter().map(|_| AtomicI64::new(Timestamp::MIN.0)).collect();
        let conclusion = watch::Sender::new(None);
        let delivered = (0..layout.shards).map(|_| AtomicU64::new(0)).collect();
        Hub {
            news: Arc::default(),
            me: cluster.me(),
            epoch,
            layout,
            cluster,
            state: Mutex::new(state),
            watermarks,
            delivered,
            conclusion,
        }
    }

    pub fn generation(&self) -> Generation {
        let Layout { launch, shards, numbers, .. } = &*self.layout;
        Generation { launch: *launch, shards: (!numbers.former().is_empty()).then_some(*shards) }
    }

    /// Whether a stage of a new part must not run yet. Its output could overtake its parent's for the same keys.
    pub fn awaits_parent(&self, shard: u32, node: usize) -> bool {
        let parent = self.layout.numbers.recent_parent(shard).filter(|_| !planted(Bug::OvertakeParent));
        parent.is_some_and(|parent| self.delivered[parent as usize].load(Ordering::Acquire) >> node & 1 == 0)
    }

    /// A stage's input watermark; for a source, the watermark that its idle splits may assume.
    pub fn watermark(&self, node: usize) -> Timestamp {
        Timestamp(self.watermarks[node].load(Ordering::Acquire))
    }

    /// See [`Promises::least_active`].
    pub fn least_active(&self, sources: impl Iterator<Item = usize>) -> Timestamp {
        self.state.lock().promises.least_active(sources)
    }

    /// The instance of a shard, if it runs here.
    pub fn endpoint(&self, shard: u32) -> Option<Arc<Endpoint>> {
        self.state.lock().local.get(&shard).map(|(endpoint, _)| endpoint.clone())
    }

    /// Whether an instance has been heard of in every shard.
    pub fn knows_all_shards(&self) -> bool {
        self.state.lock().routes.iter().all(Option::is_some)
    }

    /// Connects an instance until the guard is dropped.
    pub fn connect(self: &Arc<Self>, endpoint: Arc<Endpoint>) -> Connection {
        let mut state = self.state.lock();
        state.local.insert(endpoint.shard, (endpoint.clone(), None));
        let mut unacknowledged = Vec::new();
        for (outgoing, _) in endpoint.shared().senders.values_mut() {
            outgoing.resend(|_| true, Instant::now(), &mut unacknowledged);
        }
        self.take_report(&mut state, self.me, &endpoint.report());
        self.route(&mut state, unacknowledged, true);
        self.news.note_progress();
        Connection { hub: self.clone(), endpoint }
    }

    /// Sends chunks and acknowledgements to the shards that they are for.
    pub fn send(&self, messages: Vec<Message>) {
        if !messages.is_empty() {
            self.route(&mut self.state.lock(), messages, true);
        }
    }

    /// Takes the messages of another peer's frame.
    pub fn receive(&self, from: NodeId, epoch: u64, mut messages: Vec<Message>) {
        self.epoch.fetch_max(epoch, Ordering::SeqCst);
        let mut state = self.state.lock();
        for message in messages.extract_if(.., |message| matches!(message, Message::Report(_))) {
            if let Message::Report(report) = message {
                self.take_report(&mut state, from, &report);
            }
        }
        self.route(&mut state, messages, false);
    }

    /// A message without a route is dropped: its sender resends when the route becomes known.
    fn route(&self, state: &mut State, mut messages: Vec<Message>, mut may_forward: bool) {
        let now = Instant::now();
        while !messages.is_empty() {
            let mut answers = Vec::new();
            for message in messages {
                let shard = match &message {
                    Message::Chunk(chunk) => Some(chunk.receiver),
                    Message::Ack(ack) => {
                        self.layout.graph.edges.get(ack.edge).map(|edge| self.layout.host(edge.from, ack.sender))
                    }
                    Message::Report(_) => None,
                };
                let Some(shard) = shard else { continue };
                let route = state.routes.get(shard as usize).copied().flatten();
                match (route.filter(|route| route.node != self.me && may_forward), state.local.get(&shard)) {
                    (Some(route), _) => self.link(state, route.node).send(message),
                    (None, Some((endpoint, _))) => endpoint.receive(message, now, &mut answers),
                    (None, None) => {}
                }
            }
            (messages, may_forward) = (answers, true);
        }
    }

    fn link<'a>(&self, state: &'a mut State, node: NodeId) -> &'a Arc<Link> {
        state.links.entry(node).or_insert_with(|| {
            Link::new(node, self.generation(), self.epoch.clone(), self.cluster.clone(), self.news.clone())
        })
    }

    fn take_report(&self, state: &mut State, node: NodeId, report: &Report) {
        if state.promises.take(report) && node != self.me {
            self.news.note_change();
        }
        let now = Instant::now();
        let Some(route) = state.routes.get_mut(report.shard as usize) else { return };
        self.delivered[report.shard as usize].fetch_or(!report.older, Ordering::AcqRel);
        if route.is_some_and(|known| known.term > report.term && now < known.heard + ROUTE_EXPIRES) {
            return;
        }
        let before = route.replace(Route { node, term: report.term, start: report.start, heard: now });
        if before.is_some_and(|before| (before.node, before.start) == (node, report.start)) {
            return;
        }
        // A new instance has lost what the old one had queued, and its peer may not know our routes yet.
        self.news.note_progress();
        let mut resent = Vec::new();
        for (endpoint, last_report) in state.local.values_mut() {
            *last_report = None;
            let mut shared = endpoint.shared();
            shared
                .senders
                .values_mut()
                .for_each(|(outgoing, _)| outgoing.resend(|to| to == report.shard, now, &mut resent));
        }
        self.route(state, resent, true);
    }

    /// Stops the pipeline. The first conclusion counts.
    pub fn conclude(&self, conclusion: Conclusion) {
        self.conclusion.send_if_modified(|first| first.is_none().then(|| *first = Some(conclusion)).is_some());
    }

    /// Waits until the pipeline has finished or failed.
    pub async fn concluded(&self) -> Option<Conclusion> {
        self.conclusion.subscribe().wait_for(Option::is_some).await.ok()?.clone()
    }

    /// Exchanges reports and probes silent channels, until it is dropped. Repeats are whole seconds after `origin`, so
    /// that those of all pipelines share packets.
    pub async fn work(&self, origin: Instant) {
        let period = (self.layout.commit_interval() / 2).clamp(Duration::from_millis(5), Duration::from_millis(100));
        let (mut repeated, mut probed) = (Instant::now(), Instant::now());
        let mut repeat_at = repeated;
        loop {
            let now = Instant::now();
            let deadline = {
                let mut state = self.state.lock();
                self.publish_reports(&mut state, now >= repeat_at);
                self.advance_watermarks(&state);
                if now >= probed + PROBE_EVERY {
                    self.probe(&mut state, now);
                    probed = now;
                }
                if state.promises.is_finished() && state.local.contains_key(&self.layout.home()) {
                    self.conclude(Conclusion::Finished);
                }
                if now >= repeat_at {
                    repeated = now;
                }
                let is_quiet = now.saturating_duration_since(state.unsettled).as_secs() >= QUIET_REPEAT_SECONDS;
                let second = repeated.saturating_duration_since(origin).as_secs() + 1;
                repeat_at = origin
                    + Duration::from_secs(second.next_multiple_of(if is_quiet { QUIET_REPEAT_SECONDS } else { 1 }));
                let is_sending = state.local.values().any(|(endpoint, _)| endpoint.is_sending());
                let has_failure = state.links.values().any(|link| link.has_failure());
                if is_sending || has_failure { repeat_at.min(probed + PROBE_EVERY) } else { repeat_at }
            };
            let gap = (REPORT_GAP * self.cluster.view().members.len() as u32).max(self.layout.least_interval());
            self.news.wait((gap.min(period), period), deadline).await;
        }
    }

    fn publish_reports(&self, state: &mut State, repeat: bool) {
        let mut reports = Vec::new();
        for (endpoint, last) in state.local.values_mut() {
            let report = endpoint.report();
            let has_changed = last.as_ref() != Some(&report);
            if has_changed {
                state.unsettled = Instant::now();
            }
            if repeat || has_changed {
                reports.push(last.insert(report).clone());
            }
        }
        if reports.is_empty() {
            return;
        }
        let view = self.cluster.view();
        state.links.retain(|node, _| view.members.contains_key(node));
        for report in &reports {
            self.take_report(state, self.me, report);
            for node in view.members.keys().filter(|node| **node != self.me) {
                self.link(state, *node).send(Message::Report(report.clone()));
            }
        }
    }

    fn advance_watermarks(&self, state: &State) {
        let mut changed = false;
        for (known, new) in self.watermarks.iter().zip(state.promises.watermarks()) {
            changed |= known.swap(new.0, Ordering::Release) != new.0;
        }
        if changed {
            state.local.values().for_each(|(endpoint, _)| endpoint.wake.notify_one());
        }
    }

    fn probe(&self, state: &mut State, now: Instant) {
        let mut probes = Vec::new();
        for (endpoint, _) in state.local.values() {
            endpoint.shared().senders.values_mut().for_each(|(outgoing, _)| outgoing.probe(now, &mut probes));
        }
        self.route(state, probes, true);
        for link in state.links.values().filter(|link| link.take_failure()) {
            state.unsettled = now;
            let there =
                (0..).zip(&state.routes).filter(|(_, route)| route.is_some_and(|route| route.node == link.node));
            there.for_each(|(shard, _)| {
                self.cluster.suspect_leader(self.cluster.partition_of(self.layout.slots(shard)))
            });
        }
    }
}

/// Disconnects an instance when it is dropped.
pub(crate) struct Connection {
    hub: Arc<Hub>,
    endpoint: Arc<Endpoint>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The shard's next instance may have connected already.
        self.hub.state.lock().local.retain(|_, (endpoint, _)| !Arc::ptr_eq(endpoint, &self.endpoint));
    }
}
