//! Coordinates a scatter on the peer that received it. Partitions are sent to their leaders in small chunks, and the
//! partial results are combined and reduced into the response.
//!
//! Partitions that a failed peer had not completed are retried on the next leader. A permanent error, or a partition
//! that stays unavailable until the deadline, either fails the scatter or is listed in a partial result, as the caller
//! chooses.

use super::broadcast::{PartitionSlots, partitions};
use crate::cluster::wire;
use crate::cluster::wire::kind;
use crate::lifecycle::node::Node;
use crate::routing::quorum;
use crate::routing::router::LEADER_MOVE_TIMEOUT;
use crate::service::compute::{MapReply, Scatter, ScatterAnswer, ScatterEvent, StepCall};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{BoxStream, FuturesUnordered};
use keystead_base::clock::{self, Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::types::{AckLevel, GroupId, NodeId, Op, PartitionId, ReadLevel, Request, SlotRange, Value};
use keystead_meta::MetaView;
use keystead_net::peer::Lane;
use keystead_partition::compute::{Reduced, ResultMap};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Partitions per request to one peer. This is the granularity of progress reports and of the work lost when a peer
/// fails.
const CHUNK_PARTITIONS: usize = 4;

/// Events buffered for a slow reader.
const BUFFER_SIZE: usize = 64;

/// Backoff before unavailable partitions are retried.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// How long to retry on a leader that does not know the map yet.
const MAP_WAIT: Duration = Duration::from_millis(500);

/// The part of the timeout reserved for combining, reducing and responding.
const RESPONSE_RESERVE: Duration = Duration::from_millis(500);

/// Maximum total size of the partial results held on the coordinating peer, in bytes.
const MAX_PARTS: usize = 64 << 20;

/// Maximum entries and bytes per chunk when a result is written to a map.
const WRITE_CHUNK: (usize, usize) = (256, 128 << 10);

/// Starts a scatter and returns the receiver of its events.
pub(crate) fn start(node: Arc<Node>, mut request: Scatter) -> Result<mpsc::Receiver<ScatterEvent>> {
    let partitions = partitions(&node.directory.view())?;
    let (sender, receiver) = mpsc::channel(BUFFER_SIZE);
    if request.id == 0 {
        request.id = node.hosting.parts.ports.random.next_u64();
    }
    clock::spawn(async move {
        let cancelled = node.hosting.cancelled.clone();
        let id = request.id;
        tokio::select! {
            biased;
            // The receiver was dropped: cancel the running steps.
            () = sender.closed() => drop(node.canceller.cancel(id).await.told),
            () = cancelled.cancelled(id) => {
                let error = Error::new(Code::TaskCancelled, "the scatter was cancelled").at(error_location(&request));
                drop(sender.send(ScatterEvent::End(Err(error))).await);
            }
            outcome = run(&node, &request, partitions, &sender) => {
                let outcome = outcome.map_err(|error| node.router.for_clients(error));
                drop(sender.send(ScatterEvent::End(outcome)).await);
            }
        }
    });
    Ok(receiver)
}

fn error_location(request: &Scatter) -> String {
    format!("scatter {}", request.name)
}

/// The results collected so far.
struct Collected {
    of: u32,
    done: u32,
    parts: Vec<Bytes>,
    bytes: usize,
    /// Partitions that failed permanently.
    failed: BTreeMap<PartitionId, Error>,
    /// Until this time, a leader may not know a new map yet.
    maps_known_by: Instant,
    /// Per partition, the deadline for leadership to move from a peer that has not registered the scatter to one that
    /// has.
    leader_move_deadline: BTreeMap<PartitionId, Instant>,
    /// The timeout for such a leadership transfer.
    leader_move_timeout: Duration,
    /// Partitions to retry, each with its last error.
    to_retry: BTreeMap<PartitionId, Error>,
    /// The slots to read in each of those.
    slots: BTreeMap<PartitionId, SlotRange>,
    /// Slots for a later round, because a merged partition is asked for one range at a time.
    later: Vec<SlotRange>,
}

impl Collected {
    fn new(partitions: &[PartitionSlots], time: Duration) -> Self {
        Collected {
            of: partitions.len() as u32,
            done: 0,
            parts: Vec::new(),
            bytes: 0,
            failed: BTreeMap::new(),
            to_retry: BTreeMap::new(),
            slots: partitions.iter().copied().collect(),
            later: Vec::new(),
            maps_known_by: Instant::now() + MAP_WAIT,
            leader_move_deadline: BTreeMap::new(),
            leader_move_timeout: LEADER_MOVE_TIMEOUT.min(time / 2),
        }
    }

    /// Counts every partition with unread slots as failed.
    fn give_up(&mut self, view: &MetaView) {
        // A merged partition may have answered for only one of its parents.
        self.follow_changes(view);
        self.failed.append(&mut self.to_retry);
    }

    /// Replaces the retired partitions among those to retry by the ones that have their slots now.
    fn follow_changes(&mut self, view: &MetaView) {
        let retired = self.to_retry.keys().filter(|partition| view.is_retired(partition.group()));
        self.later.extend(retired.filter_map(|partition| self.slots.remove(partition)));
        self.to_retry.retain(|partition, _| !view.is_retired(partition.group()));
        for (range, slots) in std::mem::take(&mut self.later).into_iter().flat_map(|slots| view.ranges_in(slots)) {
            if let Entry::Vacant(free) = self.to_retry.entry(range.id) {
                free.insert(Error::new(Code::NotReady, "it has just been split or merged"));
                self.slots.insert(range.id, slots);
            } else {
                self.later.push(slots);
            }
        }
        self.of = self.done + (self.failed.len() + self.to_retry.len() + self.later.len()) as u32;
    }
}

/// Batches of partitions that have lost their quorum.
type Losses<'a> = BoxStream<'a, Vec<(PartitionId, Error)>>;

fn losses<'a>(node: &'a Node, partitions: &[PartitionSlots], expires: Instant) -> Losses<'a> {
    let lost = |(partition, SlotRange { first: slot, .. }): PartitionSlots| async move {
        (partition, quorum::lost(&node.router, partition, slot, expires).await)
    };
    let all: FuturesUnordered<_> = partitions.iter().copied().map(lost).collect();
    all.ready_chunks(partitions.len().max(1)).boxed()
}

async fn run(
    node: &Node,
    request: &Scatter,
    partitions: Vec<PartitionSlots>,
    events: &mpsc::Sender<ScatterEvent>,
) -> Result<ScatterAnswer> {
    let time = Duration::from_millis(request.deadline_ms.into());
    // Finish early enough for the caller to receive the result or the error before its deadline.
    let expires = Instant::now() + time.saturating_sub(RESPONSE_RESERVE.min(time / 5));
    let unregistered_error = |error| node.directory.unregistered_error(error, &request.name, "");
    node.registry.check_scatter(&request.name).map_err(unregistered_error)?;
    let mut collected = Collected::new(&partitions, time);
    let mut lost = losses(node, &partitions, expires);
    let mut wanted: Vec<PartitionId> = partitions.iter().map(|(partition, _)| *partition).collect();
    while !wanted.is_empty() && Instant::now() < expires {
        let late = || Error::new(Code::DeadlineExceeded, "its leader did not respond in time");
        collected.to_retry.extend(wanted.iter().map(|partition| (*partition, late())));
        let round = round(node, request, wanted, expires, events, &mut lost, &mut collected);
        match clock::timeout_at(expires, round).await {
            Ok(outcome) => outcome?,
            Err(clock::Elapsed) => break,
        }
        let view = node.directory.view();
        if collected.to_retry.keys().any(|partition| !view.is_retired(partition.group())) {
            clock::sleep(RETRY_BACKOFF).await;
        }
        collected.follow_changes(&node.directory.view());
        wanted = collected.to_retry.keys().copied().collect();
    }
    collected.give_up(&node.directory.view());
    if !request.partial
        && let Some((partition, first)) = collected.failed.first_key_value()
    {
        return Err(failure(request, *partition, first, &collected));
    }
    finish(node, request, collected, losses(node, &partitions, expires), expires).await
}

/// The error of a failed scatter. If all failures have the same permanent cause, that error is returned with its code.
fn failure(request: &Scatter, partition: PartitionId, first: &Error, collected: &Collected) -> Error {
    let whole = first.code.retry() == Retry::Never || first.code == Code::TaskNotCarried;
    if whole && collected.failed.values().all(|error| error.code == first.code) {
        return first.clone();
    }
    let what = format!(
        "{} of {} partitions returned no result; first partition {partition}: {first}",
        collected.failed.len(),
        collected.of
    );
    Error::new(Code::PartitionsFailed, what).at(error_location(request))
}

/// Asks the leaders of some partitions once. Ends early when one of them has lost its quorum: a call that waits for it
/// holds up the other partitions of its peer.
async fn round(
    node: &Node,
    request: &Scatter,
    wanted: Vec<PartitionId>,
    expires: Instant,
    events: &mpsc::Sender<ScatterEvent>,
    lost: &mut Losses<'_>,
    collected: &mut Collected,
) -> Result<()> {
    let mut by_leader: BTreeMap<NodeId, Vec<PartitionSlots>> = BTreeMap::new();
    for (partition, slots) in wanted.into_iter().filter_map(|id| Some((id, *collected.slots.get(&id)?))) {
        match node.router.leader_or_replica(partition.group()) {
            Some(leader) => by_leader.entry(leader).or_default().push((partition, slots)),
            None => drop(
                collected.to_retry.insert(partition, Error::new(Code::NoLeader, "no leader is known at the moment")),
            ),
        }
    }
    let chunks = by_leader.into_iter().map(|(leader, partitions)| {
        let chunks = Vec::from_iter(partitions.chunks(CHUNK_PARTITIONS).map(<[PartitionSlots]>::to_vec));
        let ask = move |chunk: Vec<PartitionSlots>| async move { ask(node, request, leader, chunk, expires).await };
        Box::pin(futures::stream::iter(chunks).then(ask))
    });
    let mut replies = futures::stream::select_all(chunks);
    loop {
        tokio::select! {
            biased;
            Some(mut lost) = lost.next() => {
                lost.retain(|(partition, _)| collected.to_retry.remove(partition).is_some());
                let Some((partition, error)) = lost.first().cloned() else { continue };
                collected.failed.extend(lost);
                return if request.partial { Ok(()) } else { Err(failure(request, partition, &error, collected)) };
            }
            reply = replies.next() => match reply {
                Some(reply) => take(node, request, reply, events, collected).await?,
                None => return Ok(()),
            },
        }
    }
}

/// Runs the steps for one chunk of partitions on one peer, which may be this one.
pub async fn ask(
    node: &Node,
    request: &Scatter,
    leader: NodeId,
    chunk: Vec<(PartitionId, SlotRange)>,
    expires: Instant,
) -> MapReply {
    let left = expires.saturating_duration_since(Instant::now());
    let view = node.directory.view();
    let is_whole = chunk.iter().all(|(id, slots)| view.range_of(*id).is_some_and(|range| range.slots() == *slots));
    let (chunk, slots): (Vec<_>, Vec<_>) = chunk.into_iter().unzip();
    let call = StepCall {
        slots: if is_whole { Vec::new() } else { slots },
        name: request.name.clone(),
        payload: request.payload.clone(),
        partitions: chunk.clone(),
        id: request.id,
        deadline_ms: left.as_millis() as u32,
    };
    if leader == node.id() {
        return node.mapper.map(call).await;
    }
    let asked = async {
        let transport = &node.hosting.parts.transport;
        let answer =
            transport.call(leader, Lane::Request, GroupId::META, kind::MAP, wire::encode(&call)?, left).await?;
        wire::decode::<MapReply>(&answer)
    };
    asked.await.unwrap_or_else(|error| MapReply {
        failed: chunk.into_iter().map(|partition| (partition, error.clone())).collect(),
        ..MapReply::default()
    })
}

/// Processes a peer's reply. An error ends the scatter.
async fn take(
    node: &Node,
    request: &Scatter,
    reply: MapReply,
    events: &mpsc::Sender<ScatterEvent>,
    collected: &mut Collected,
) -> Result<()> {
    for partition in &reply.done {
        collected.to_retry.remove(partition);
    }
    for (partition, error) in reply.failed {
        let group = partition.group();
        node.router.forget_leader(group);
        if let Some(leader) = error.leader.as_deref().and_then(|leader| leader.parse().ok()) {
            node.router.note_leader(group, leader);
        }
        let map_unknown = error.code == Code::NoSuchMap && Instant::now() < collected.maps_known_by;
        let unregistered = error.code == Code::TaskNotCarried && {
            let now = Instant::now();
            now >= *collected.leader_move_deadline.entry(partition).or_insert(now + collected.leader_move_timeout)
        };
        if !unregistered && (error.code.retry() != Retry::Never || map_unknown) {
            collected.to_retry.insert(partition, error);
            continue;
        }
        if error.code == Code::MemberRemoved {
            // This peer was removed, so all its requests will fail. Another peer can run the whole scatter.
            return Err(error);
        }
        collected.to_retry.remove(&partition);
        collected.failed.insert(partition, error.clone());
        if !request.partial {
            return Err(failure(request, partition, &error, collected));
        }
    }
    let Some(part) = reply.part else { return Ok(()) };
    collected.done += reply.done.len() as u32;
    let shown = request.parts.then(|| part.clone());
    if !request.parts {
        collected.bytes += part.len();
        collected.parts.push(part);
    }
    if collected.bytes > MAX_PARTS {
        let what = format!("the peers' results exceed {MAX_PARTS} bytes in total");
        return Err(Error::new(Code::TooLarge, what).at(error_location(request)));
    }
    let progress = ScatterEvent::Progress { done: collected.done, of: collected.of, part: shown };
    // The receiver may have been dropped; the task that started the scatter detects that.
    drop(events.send(progress).await);
    Ok(())
}

/// Reduces the partial results, writes the output maps and builds the response.
async fn finish(
    node: &Node,
    request: &Scatter,
    collected: Collected,
    mut lost: Losses<'_>,
    expires: Instant,
) -> Result<ScatterAnswer> {
    let failed: Vec<(PartitionId, Error)> = collected.failed.into_iter().collect();
    if request.parts {
        return Ok(ScatterAnswer { answer: None, failed });
    }
    let all = match collected.parts.is_empty() {
        true => None,
        false => {
            let combined = node.mapper.combine(request.name.clone(), request.payload.clone(), collected.parts);
            Some(combined.await?)
        }
    };
    let (registry, name, payload) = (node.registry.clone(), request.name.clone(), request.payload.clone());
    let reduce = move || registry.scatter_reduce(&name, &payload, all);
    let Reduced { answer, writes } = run_on(&node.hosting.parts.ports.threads, ThreadKind::Task, reduce).await??;
    // Clients retry `NoMajority` until their deadline, so it is wrapped in a code that is final.
    let unwritten = |error: Error| match error.code {
        Code::NoMajority => {
            let what = format!("the result could not be written completely: {}", error.what);
            Error::new(Code::PartitionsFailed, what).at(error_location(request)).remedy(error.remedy)
        }
        _ => error,
    };
    for result in writes {
        let first_loss = async { lost.next().await?.into_iter().next() };
        tokio::select! {
            biased;
            written = write(node, result, expires) => written.map_err(unwritten)?,
            Some((_, error)) = first_loss => return Err(unwritten(error)),
        }
    }
    Ok(ScatterAnswer { answer: Some(answer), failed })
}

/// Writes a result's entries in chunks. The writes are idempotent, because each sets an absolute value.
async fn write(node: &Node, result: ResultMap, expires: Instant) -> Result<()> {
    node.map_for_result(&result).await?;
    let mut chunk: Vec<(Bytes, Value)> = Vec::new();
    let mut bytes = 0;
    let mut entries = result.entries.into_iter().peekable();
    while let Some((key, value)) = entries.next() {
        bytes += key.len() + value.data.len();
        chunk.push((key, value));
        if entries.peek().is_some() && chunk.len() < WRITE_CHUNK.0 && bytes < WRITE_CHUNK.1 {
            continue;
        }
        bytes = 0;
        let left = expires.saturating_duration_since(Instant::now());
        let request = Request {
            affinity: None,
            op: Op::PutMany { map: result.map.clone(), entries: std::mem::take(&mut chunk) },
            read: ReadLevel::default(),
            ack: AckLevel::default(),
            stamp: None,
            deadline_ms: left.as_millis() as u32,
        };
        node.router.execute(request, 0).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::repartitioned;

    #[test]
    fn a_merged_partition_that_has_answered_for_one_parent_is_missing_at_the_deadline() {
        let (view, merged) = (repartitioned(2, 1), PartitionId(2));
        let parents = [0, 1].map(PartitionId).map(|id| (id, view.range_of(id).unwrap().slots()));
        let mut collected = Collected::new(&parents, Duration::ZERO);
        collected.to_retry.extend(parents.map(|(id, _)| (id, Error::new(Code::NotLeader, "retired"))));
        collected.follow_changes(&view);
        assert!(collected.to_retry.remove(&merged).is_some());
        collected.give_up(&view);
        assert_eq!(Vec::from_iter(collected.failed.into_keys()), [merged]);
    }
}
