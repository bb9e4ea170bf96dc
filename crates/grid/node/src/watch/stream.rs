//! A single watch: chooses the node to pull each partition from, and turns the results into messages. It runs only
//! while its consumer is waiting for the next message.

use super::pulls::{Pull, Pulled};
use super::retention::RENEW_EVERY;
use super::{WatchStream, Watching};
use super::{lineage, slots_of};
use crate::cluster::wire;
use crate::cluster::wire::kind;
use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    GroupId, MapDescriptor, NodeId, PartitionId, Position, WatchEvent, WatchKind, WatchMessage, WatchToken,
};
use keystead_meta::MetaView;
use keystead_meta::partitions::Range;
use keystead_net::peer::Lane;
use keystead_partition::WatchTarget;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// Backoff before retrying when no replica could serve a pull.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Margin added to a remote pull's wait time to get its timeout.
const SLACK: Duration = Duration::from_secs(1);
/// How long a pull waits at its source while other pulls are queued.
const CONTENDED_WAIT: Duration = Duration::from_millis(50);

/// How long all replicas are retried when some have compacted the history and another does not respond.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a pull waits if it is for a retired partition, whose end it must report even without an event.
const RETIRED_WAIT: Duration = Duration::from_millis(10);

/// One partition of a watch.
struct Part {
    position: Position,
    /// A pull or a backoff is in progress.
    busy: bool,
    /// Nodes that could not continue from the position.
    tried: BTreeSet<NodeId>,
    /// The lowest feed floor among the nodes that have compacted the position, if any have.
    compacted: Option<u64>,
    /// Some node could not report whether it has the position.
    unresponsive: bool,
    /// When the retries caused by such a node started.
    retrying_since: Option<Instant>,
}

impl Part {
    fn at(position: Position) -> Self {
        Part {
            position,
            busy: false,
            tried: BTreeSet::new(),
            compacted: None,
            unresponsive: false,
            retrying_since: None,
        }
    }
}

/// The response to a pull, or the end of a backoff.
struct PullResponse {
    source: Option<NodeId>,
    asked: Vec<PartitionId>,
    reply: Result<Vec<(PartitionId, Pulled)>>,
}

/// The effect of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    /// None: its source could not continue.
    Nothing,
    /// A source confirmed that there is nothing new.
    Unchanged,
    /// A position has advanced.
    Moved,
}

/// A running watch.
pub(super) struct Watcher {
    watching: Arc<Watching>,
    map: MapDescriptor,
    followed: WatchTarget,
    resnapshot: bool,
    parts: BTreeMap<PartitionId, Part>,
    pulls: FuturesUnordered<BoxFuture<'static, PullResponse>>,
    asking: BTreeSet<NodeId>,
    /// Received events for the next message.
    events: Vec<WatchEvent>,
    /// Rotates the first partition of each pull, so that no partition starves.
    turn: usize,
    /// The generation of partitions for which the pulls were begun.
    generation: u64,
    /// Whether the consumer may know entries by partitions that the watch has left behind.
    knows_ancestors: bool,
    last_sent: Option<Instant>,
    /// When the replicas were last told to keep their history.
    retained: Instant,
    /// A permit that counts against the limit on client watches.
    _permit: Option<OwnedSemaphorePermit>,
}

impl Watcher {
    pub(super) fn new(
        watching: Arc<Watching>,
        map: MapDescriptor,
        followed: WatchTarget,
        positions: BTreeMap<PartitionId, Position>,
        resnapshot: bool,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Self {
        Watcher {
            watching,
            map,
            followed,
            resnapshot,
            parts: positions.into_iter().map(|(partition, position)| (partition, Part::at(position))).collect(),
            pulls: FuturesUnordered::new(),
            asking: BTreeSet::new(),
            events: Vec::new(),
            turn: 0,
            generation: 0,
            knows_ancestors: true,
            last_sent: None,
            retained: Instant::now(),
            _permit: permit,
        }
    }

    pub(super) fn into_stream(self) -> WatchStream {
        let next = |watcher: Option<Watcher>| async {
            let mut watcher = watcher?;
            match watcher.next().await {
                Ok(message) => Some((Ok(message), Some(watcher))),
                Err(error) => Some((Err(error), None)),
            }
        };
        Box::pin(futures::stream::unfold(Some(self), next))
    }

    async fn next(&mut self) -> Result<WatchMessage> {
        let mut views = self.watching.directory.watch_view();
        loop {
            if self.watching.directory.view().map_by_id(self.map.id).is_none() {
                return Err(Error::new(Code::NoSuchMap, format!("the map {:?} was dropped", self.map.name)));
            }
            if self.retained.elapsed() >= RENEW_EVERY {
                self.retained = Instant::now();
                self.watching.retain_history(self.map.id, self.parts.keys().copied());
            }
            let view = self.watching.directory.view();
            self.follow_changes(&view)?;
            self.begin_pulls(&view)?;
            if !self.events.is_empty() && !self.is_starting() {
                return Ok(self.message());
            }
            let answer = tokio::select! {
                biased;
                () = self.watching.stop.cancelled() => {
                    return Err(Error::new(Code::ShuttingDown, "this peer is shutting down"));
                }
                answer = self.pulls.next() => answer,
                true = async { views.wait_for(|now| now.generation() != view.generation()).await.is_ok() } => continue,
            };
            let answer = answer.ok_or_else(|| Error::internal("a watch without partitions"))?;
            let effect = self.process_response(answer);
            let is_due = self.last_sent.is_none_or(|last_sent| last_sent.elapsed() >= self.watching.config.progress);
            if !self.is_starting()
                && (effect == Effect::Moved || !self.events.is_empty() || (effect == Effect::Unchanged && is_due))
            {
                return Ok(self.message());
            }
        }
    }

    /// Whether some partition has no start position yet, which a token could not represent.
    pub(super) fn is_starting(&self) -> bool {
        self.parts.values().any(|part| part.position == Position::Now)
    }

    /// Builds a message from the received events and the token after them.
    pub(super) fn message(&mut self) -> WatchMessage {
        self.last_sent = Some(Instant::now());
        let positions = self.parts.iter().map(|(partition, part)| (*partition, part.position.clone())).collect();
        let token = WatchToken { map: self.map.id, positions, origin: None };
        WatchMessage { events: std::mem::take(&mut self.events), live: token.is_live(), token }
    }

    /// Replaces the parents that have been read to their ends by their children.
    fn follow_changes(&mut self, view: &MetaView) -> Result<()> {
        if view.generation() == 0 {
            return Ok(());
        }
        if std::mem::replace(&mut self.generation, view.generation()) != view.generation() {
            self.cancel_pulls();
            self.watching.retain_history(self.map.id, self.parts.keys().copied());
        }
        let slots = slots_of(&self.followed);
        while let Some((parents, children)) = self.parts.keys().find_map(|parent| {
            lineage::succession(view, slots, |id| self.parts.get(&id).map(|part| &part.position), *parent)
        }) {
            // A pull that waits would keep its node from being asked for the children.
            self.cancel_pulls();
            self.knows_ancestors = true;
            self.parts.retain(|id, _| !parents.contains(id));
            self.watching.retain_history(self.map.id, children.keys().copied());
            self.parts.extend(children.into_iter().map(|(id, position)| (id, Part::at(position))));
        }
        let is_deleted = |id: &PartitionId| view.is_retired(id.group()) && view.placement_of(id.group()).is_none();
        let lost =
            self.parts.iter().find(|(id, part)| is_deleted(id) && !lineage::is_finished(view, **id, &part.position));
        match lost.map(|(id, _)| *id) {
            Some(id) if !self.resnapshot => {
                let what = format!("partition {id} has been split or merged, and its last changes are no longer kept");
                Err(Error::new(Code::Compacted, what).at(format!("map {:?}", self.map.name)))
            }
            Some(_) => {
                self.reset_all(view, 0);
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn cancel_pulls(&mut self) {
        self.pulls.clear();
        self.asking.clear();
        self.parts.values_mut().for_each(|part| part.busy = false);
    }

    /// Starts again from a snapshot. The consumer knows an entry by the partition that has sent it, which may be any
    /// ancestor of the entry's present one, so all are reset.
    fn reset_all(&mut self, view: &MetaView, floor: u64) {
        self.cancel_pulls();
        self.knows_ancestors = false;
        let slots = slots_of(&self.followed);
        let reset = |partition| WatchEvent {
            partition,
            key: Bytes::new(),
            revision: floor,
            time_ms: 0,
            kind: WatchKind::Reset,
        };
        self.events.extend(lineage::all_ever(view, slots).map(reset));
        let restarted = |(range, _): (Range, _)| {
            let revision = self.parts.get(&range.id).map_or(0, |part| revision_of(&part.position));
            (range.id, Part::at(Position::Scan { revision, after: Bytes::new() }))
        };
        self.parts = view.ranges_in(slots).into_iter().map(restarted).collect();
    }

    /// Starts pulls for all idle partitions, with at most one pull in flight per node.
    fn begin_pulls(&mut self, view: &MetaView) -> Result<()> {
        let starting = self.is_starting();
        let idle = |id: PartitionId, part: &Part| {
            !part.busy
                && (!starting || part.position == Position::Now)
                && !lineage::is_finished(view, id, &part.position)
        };
        let mut idle: Vec<PartitionId> =
            self.parts.iter().filter(|(id, part)| idle(**id, part)).map(|(partition, _)| *partition).collect();
        if idle.is_empty() {
            return Ok(());
        }
        let turn = self.turn % idle.len();
        idle.rotate_left(turn);
        self.turn = self.turn.wrapping_add(1);
        let mut by_source: BTreeMap<Option<NodeId>, Vec<PartitionId>> = BTreeMap::new();
        for partition in idle {
            let source = match self.source(partition) {
                None => match self.without_source(view, partition)? {
                    true => return self.begin_pulls(view),
                    false => None,
                },
                some => some,
            };
            if source.is_none_or(|source| !self.asking.contains(&source)) {
                by_source.entry(source).or_default().push(partition);
            }
        }
        for (source, partitions) in by_source {
            for partition in &partitions {
                if let Some(part) = self.parts.get_mut(partition) {
                    part.busy = true;
                }
            }
            match source {
                Some(node) => {
                    self.asking.insert(node);
                    self.pulls.push(self.pull(node, partitions));
                }
                None => self.pulls.push(Box::pin(async move {
                    clock::sleep(RETRY_BACKOFF).await;
                    PullResponse { source: None, asked: partitions, reply: Ok(Vec::new()) }
                })),
            }
        }
        Ok(())
    }

    /// The node to pull a partition from: this one, otherwise the leader's, otherwise any live one.
    fn source(&self, partition: PartitionId) -> Option<NodeId> {
        let part = self.parts.get(&partition)?;
        let watching = &self.watching;
        let (group, me) = (partition.group(), watching.directory.me());
        let hosted = watching.hosting.get(group).filter(|hosted| watching.hosting.may_serve(hosted));
        // A replica that knows no leader may be cut off from new writes.
        let in_touch = hosted.as_ref().filter(|hosted| hosted.leadership().leader.is_some()).map(|_| me);
        let here = hosted.map(|_| me);
        let leader = watching.router.leader_of(group).filter(|node| *node != me);
        let view = watching.directory.view();
        let others = view.replicas(group).iter().map(|(_, node)| *node).filter(|node| *node != me);
        let mut all = in_touch.into_iter().chain(leader).chain(others).chain(here);
        all.find(|node| !part.tried.contains(node) && watching.directory.is_alive(*node))
    }

    /// Handles a partition whose replicas have all been tried. If the history is compacted, the partition restarts from
    /// a snapshot or the watch fails; otherwise the replicas are retried after a backoff. Returns whether all
    /// partitions have restarted.
    fn without_source(&mut self, view: &MetaView, partition: PartitionId) -> Result<bool> {
        let Some(part) = self.parts.get_mut(&partition) else { return Ok(false) };
        part.tried.clear();
        // A node that did not respond may have the history and return shortly.
        let unresponsive = std::mem::take(&mut part.unresponsive);
        if unresponsive && part.retrying_since.get_or_insert_with(Instant::now).elapsed() < UNRESPONSIVE_TIMEOUT {
            return Ok(false);
        }
        let Some(floor) = part.compacted.take() else { return Ok(false) };
        if !self.resnapshot {
            let what = format!("partition {partition} no longer keeps the changes up to revision {floor}");
            return Err(Error::new(Code::Compacted, what).at(format!("map {:?}", self.map.name)));
        }
        // The scan starts at the newest revision, and never before the position already reached.
        part.position = Position::Scan { revision: revision_of(&part.position).max(floor), after: Bytes::new() };
        if view.is_child(partition) && self.knows_ancestors {
            self.reset_all(view, floor);
            return Ok(true);
        }
        let reset = WatchKind::Reset;
        self.events.push(WatchEvent { partition, key: Bytes::new(), revision: floor, time_ms: 0, kind: reset });
        Ok(false)
    }

    fn pull(&self, node: NodeId, asked: Vec<PartitionId>) -> BoxFuture<'static, PullResponse> {
        let watching = self.watching.clone();
        let positions = asked.iter().filter_map(|partition| Some((*partition, self.parts.get(partition)?)));
        let is_ending = asked.iter().any(|partition| watching.directory.view().is_retired(partition.group()));
        let mut pull = Pull {
            map: self.map.id,
            keys: self.followed.keys.clone(),
            slot: self.followed.slot,
            positions: positions.map(|(partition, part)| (partition, part.position.clone())).collect(),
            max_bytes: u32::try_from(watching.config.message_bytes).unwrap_or(u32::MAX),
            wait_ms: if is_ending { RETIRED_WAIT } else { watching.config.progress }.as_millis() as u32,
        };
        Box::pin(async move {
            let source = Some(node);
            if node == watching.directory.me() {
                return PullResponse { source, asked, reply: watching.pulls.pull(pull).await };
            }
            let Ok(_turn) = watching.remote.acquire().await else {
                let stopped = Error::new(Code::ShuttingDown, "this peer is shutting down");
                return PullResponse { source, asked, reply: Err(stopped) };
            };
            if watching.remote.available_permits() == 0 {
                pull.wait_ms = pull.wait_ms.min(CONTENDED_WAIT.as_millis() as u32);
            }
            let reply = ask(&watching, node, &pull).await;
            PullResponse { source, asked, reply }
        })
    }

    /// Processes a response.
    fn process_response(&mut self, answer: PullResponse) -> Effect {
        if let Some(source) = answer.source {
            self.asking.remove(&source);
        }
        for partition in &answer.asked {
            if let Some(part) = self.parts.get_mut(partition) {
                part.busy = false;
            }
        }
        let Some(source) = answer.source else { return Effect::Nothing };
        let pulled = match answer.reply {
            Ok(pulled) => pulled,
            Err(error) => {
                tracing::debug!(%source, %error, "a watch pull failed; trying another peer");
                for partition in &answer.asked {
                    if let Some(part) = self.parts.get_mut(partition) {
                        part.tried.insert(source);
                        part.unresponsive = true;
                    }
                }
                return Effect::Nothing;
            }
        };
        let mut effect = Effect::Nothing;
        for (partition, pulled) in pulled {
            let Some(part) = self.parts.get_mut(&partition) else { continue };
            match pulled {
                Pulled::On(events, position) => {
                    effect = effect.max(if position == part.position { Effect::Unchanged } else { Effect::Moved });
                    part.position = position;
                    part.tried.clear();
                    (part.compacted, part.unresponsive, part.retrying_since) = (None, false, None);
                    self.events.extend(events);
                }
                Pulled::Compacted(floor) => {
                    part.tried.insert(source);
                    part.compacted = Some(part.compacted.map_or(floor, |other| other.min(floor)));
                }
                Pulled::Unable => {
                    part.tried.insert(source);
                    part.unresponsive = true;
                }
            }
        }
        effect
    }
}

fn revision_of(position: &Position) -> u64 {
    match position {
        Position::Live { revision } | Position::Scan { revision, .. } => *revision,
        Position::Now | Position::Begin => 0,
    }
}

pub(super) async fn ask(watching: &Watching, node: NodeId, pull: &Pull) -> Result<Vec<(PartitionId, Pulled)>> {
    let time = Duration::from_millis(u64::from(pull.wait_ms)) + SLACK;
    let transport = &watching.hosting.parts.transport;
    let answer = transport.call(node, Lane::Watch, GroupId::META, kind::WATCH, wire::encode(pull)?, time).await?;
    wire::decode(&answer)
}
