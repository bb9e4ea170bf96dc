//! Sends the units of all connections to their partitions, in batches.
//!
//! A partition has one lane for reads and one for writes in each database, and each lane has one batch in flight.
//! Units that arrive meanwhile form the next batch. That keeps their order through every retry, and one session stamp
//! covers them all.
//! One more pair of lanes takes the units that span slots. Each of its batches goes to the partition of its first unit.
//! And each partition has a second pair for the units that it has deferred, because they wait for a lock, need a
//! transaction or are slow.

use super::{DEADLINE, Server};
use crate::routing::router::Getter;
use bytes::Bytes;
use keystead_base::clock::{self, Instant, Random};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::redis::{RedisBatch, Scope};
use keystead_base::types::{Op, ReplyBody, Request, SessionId, SessionStamp, Slot, SlotRange, redis};
use keystead_meta::MetaView;
use keystead_partition::executor::redis::error_text;
use keystead_partition::redis_value;
use keystead_resp::reply::Reply;
use keystead_resp::unit::{Answer, Effect, Repeated, Unit, VERSION};
use parking_lot::Mutex;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// A batch is closed at this many units or bytes.
const BATCH_UNITS: usize = 2048;
const BATCH_BYTES: usize = 512 << 10;
/// Bytes of replies that one connection may have gathered. Beyond that, it is closed.
const MAX_ROUND_BYTES: usize = 256 << 20;

/// Collects the answers that one connection is waiting for.
#[derive(Default)]
pub(super) struct Round {
    state: Mutex<Gathered>,
    complete: Notify,
}

#[derive(Default)]
struct Gathered {
    answers: Vec<Answer>,
    missing: usize,
    bytes: usize,
}

impl Round {
    async fn answered(&self) {
        while self.state.lock().missing > 0 {
            self.complete.notified().await;
        }
    }

    fn deliver(&self, index: usize, answer: Answer) {
        let mut state = self.state.lock();
        state.bytes += answer.reply.len();
        for effect in &answer.effects {
            if let Effect::Publish(args) = effect {
                state.bytes += args.iter().map(Bytes::len).sum::<usize>();
            }
        }
        if state.bytes <= MAX_ROUND_BYTES {
            state.answers[index] = answer;
        }
        state.missing -= 1;
        if state.missing == 0 {
            self.complete.notify_one();
        }
    }
}

/// A unit, after its partition and its position in the round.
type Routed = (usize, usize, Unit);

/// A unit, with the round and the position that its answer goes to.
type Queued = (Unit, Arc<Round>, usize);

/// Bounded, since every connection waits for its round before it reads on.
#[derive(Default)]
struct Lane {
    queue: VecDeque<Queued>,
    /// Whether a task is sending its batches.
    is_active: bool,
    /// The number of batches so far.
    batches: u64,
}

impl Lane {
    /// Delivers the answers to the first of `count` units. Returns those that the leader has deferred, followed by their
    /// connections' units that must not overtake them.
    fn settle(&mut self, count: usize, answers: Vec<Answer>) -> Vec<Queued> {
        let mut deferred = Vec::new();
        for (queued, answer) in self.queue.drain(..answers.len().min(count)).zip(answers) {
            if answer.reply.is_empty() { deferred.push(queued) } else { queued.1.deliver(queued.2, answer) }
        }
        if !deferred.is_empty() {
            let order_of = |(unit, round, _): &Queued| (Arc::as_ptr(round), unit.slot);
            let behind = BTreeSet::from_iter(deferred.iter().map(order_of));
            let rounds = BTreeSet::from_iter(behind.iter().map(|(round, _)| *round));
            let must_wait = |queued: &Queued| {
                behind.contains(&order_of(queued)) || (queued.0.follows && rounds.contains(&Arc::as_ptr(&queued.1)))
            };
            let later: VecDeque<Queued>;
            (later, self.queue) = self.queue.drain(..).partition(must_wait);
            deferred.extend(later);
        }
        deferred
    }
}

/// The lanes of one partition.
struct Lanes {
    /// The session of database 0. Those of the others follow it.
    session: u64,
    /// For each database: for reads, and for writes.
    lanes: [[Mutex<Lane>; 2]; redis::DATABASES as usize],
}

/// The lanes for one generation of partitions. After a split, a child defers the units of its siblings.
pub(super) struct LaneTable {
    pub(super) generation: u64,
    partitions: Vec<SlotRange>,
    /// For each partition, for units that span slots, and for those that each partition defers.
    all: Vec<Lanes>,
}

impl LaneTable {
    pub(super) fn new(view: &MetaView, random: &dyn Random) -> Self {
        let partitions = Vec::from_iter(view.ranges().iter().map(|range| range.slots()));
        let lanes = |_| Lanes { session: random.next_u64(), lanes: Default::default() };
        LaneTable { generation: view.generation(), all: (0..=2 * partitions.len()).map(lanes).collect(), partitions }
    }
}

/// A linearizable request that waits through a failover.
pub(super) fn request(op: Op) -> Request {
    Request::new(op, DEADLINE)
}

/// Answers a `GET` without the executor, if this peer leads its key and can prove that at once.
fn answer_now(getter: &mut Getter<'_>, unit: &Unit) -> Option<Answer> {
    let ReplyBody::Entry(stored) = getter.get(Slot(unit.slot?), unit.plain_get()?)?.body else { return None };
    let entry = stored.map(redis_value::entry_of);
    let is_string = entry.as_ref().is_none_or(|entry| !entry.is_collection);
    is_string.then(|| Answer::of(&Reply::from(entry.map(|entry| entry.data)), unit.resp3))
}

impl Server {
    /// Runs one connection's units: with `in_order` in the lane of those that span slots, and otherwise at their
    /// partitions. `None` if their replies exceed the limit.
    pub(super) async fn execute(
        self: &Arc<Self>,
        round: &Arc<Round>,
        database: u8,
        units: Vec<Unit>,
        in_order: bool,
    ) -> Option<Vec<Answer>> {
        let table = match self.prepared(database).await {
            Ok(table) => table,
            Err(error) => return Some(vec![Answer::error(error_text(&error)); units.len()]),
        };
        *round.state.lock() = Gathered { answers: vec![Answer::default(); units.len()], ..Gathered::default() };
        let partition_of = |unit: &Unit| match in_order {
            true => table.partitions.len(),
            false => table.partitions.partition_point(|slots| slots.last.0 < unit.slot.unwrap_or(0)),
        };
        // The units that may run concurrently.
        let mut together: Vec<Routed> = Vec::with_capacity(units.len());
        for (at, unit) in units.into_iter().enumerate() {
            let partition = partition_of(&unit);
            if unit.follows && together.last().is_some_and(|(previous, ..)| *previous != partition) {
                self.enqueue(&table, round, database, std::mem::take(&mut together));
                round.answered().await;
            }
            together.push((partition, at, unit));
        }
        self.enqueue(&table, round, database, together);
        round.answered().await;
        let Gathered { answers, bytes, .. } = std::mem::take(&mut *round.state.lock());
        (bytes <= MAX_ROUND_BYTES).then_some(answers)
    }

    /// Adds units to the lanes of their partitions, unless this peer can answer them at once.
    fn enqueue(self: &Arc<Self>, table: &Arc<LaneTable>, round: &Arc<Round>, database: u8, mut routed: Vec<Routed>) {
        round.state.lock().missing += routed.len();
        routed.sort_unstable_by_key(|(partition, at, _)| (*partition, *at));
        let has_gets = routed.iter().any(|each| each.2.plain_get().is_some());
        let mut getter = has_gets.then(|| self.node.router.getter(redis::map_of(database))).flatten();
        let mut is_answered = move |at: usize, unit: &Unit| {
            getter
                .as_mut()
                .and_then(|getter| answer_now(getter, unit))
                .map(|answer| round.deliver(at, answer))
                .is_some()
        };
        let mut routed = routed.into_iter();
        while let Some(&(partition, ..)) = routed.as_slice().first() {
            let count = routed.as_slice().iter().take_while(|each| each.0 == partition).count();
            // A connection's units for one partition stay in one lane, in order.
            let writes = routed.as_slice()[..count].iter().any(|each| each.2.writes);
            let mut units = routed.by_ref().take(count);
            let Some((_, at, first)) = units.find(|(_, at, unit)| !is_answered(*at, unit)) else {
                continue;
            };
            let mut lane = table.all[partition].lanes[usize::from(database)][usize::from(writes)].lock();
            // What precedes it in the lane is another connection's.
            lane.queue.push_back((Unit { follows: false, ..first }, round.clone(), at));
            lane.queue.extend(units.map(|(_, at, unit)| (unit, round.clone(), at)));
            if !std::mem::replace(&mut lane.is_active, true) {
                self.start_draining(table, partition, database, writes);
            }
        }
    }

    fn start_draining(self: &Arc<Self>, table: &Arc<LaneTable>, partition: usize, database: u8, writes: bool) {
        clock::spawn(self.clone().drain(table.clone(), partition, database, writes));
    }

    /// Sends a lane's batches until it is empty.
    async fn drain(self: Arc<Self>, table: Arc<LaneTable>, partition: usize, database: u8, writes: bool) {
        let all = &table.all;
        let lane = &all[partition].lanes[usize::from(database)][usize::from(writes)];
        let (session, mut missing_since) = (SessionId(all[partition].session.wrapping_add(database.into())), None);
        let partitions = all.len() / 2;
        loop {
            // Lets the connections that are ready add their units first.
            tokio::task::yield_now().await;
            let mut encoded = vec![VERSION];
            let (count, number, first) = {
                let mut lane = lane.lock();
                if lane.queue.is_empty() {
                    lane.is_active = false;
                    lane.queue.shrink_to(64);
                    return;
                }
                encoded.reserve(64 * lane.queue.len().min(BATCH_UNITS));
                let (mut count, mut repeated) = (0, Repeated::default());
                while let Some((unit, ..)) =
                    lane.queue.get(count).filter(|_| count < BATCH_UNITS && encoded.len() < BATCH_BYTES)
                {
                    repeated.encode(unit, &mut encoded);
                    count += 1;
                }
                lane.batches += 1;
                (count, lane.batches, lane.queue.front().and_then(|(unit, ..)| unit.slot))
            };
            let slots = table.partitions.get(partition).copied().unwrap_or(SlotRange::only(Slot(first.unwrap_or(0))));
            let mut batch = request(Op::Redis(RedisBatch {
                scope: Scope::Slots(slots.first, slots.last),
                database,
                writes,
                defers: partition < partitions,
                units: encoded.into(),
            }));
            // Every earlier batch is answered or abandoned, so its partition refuses a late copy after this one.
            batch.stamp = writes.then(|| {
                let (first_sent, given_up) = (self.node.router.time(), Vec::new());
                SessionStamp { session, number, lowest_unanswered: number, previous: None, first_sent, given_up }
            });
            let outcome = self.send(batch).await;
            if database != 0 && Box::pin(self.awaits_map(&outcome, database, &mut missing_since)).await {
                continue;
            }
            let mut lane = lane.lock();
            match outcome {
                // The leader may have answered only the first units. The others stay queued.
                Ok(answers) => {
                    let deferred = lane.settle(count, answers);
                    if !deferred.is_empty() {
                        let mut second =
                            all[partitions + 1 + partition].lanes[usize::from(database)][usize::from(writes)].lock();
                        second.queue.extend(deferred);
                        if !std::mem::replace(&mut second.is_active, true) {
                            self.start_draining(&table, partitions + 1 + partition, database, writes);
                        }
                    }
                }
                Err(error) => {
                    let answer = Answer::error(error_text(&error));
                    lane.queue.drain(..count).for_each(|(_, round, at)| round.deliver(at, answer.clone()));
                }
            }
        }
    }

    /// Whether to send the units again, because the leader does not know the database's map yet, or it was dropped.
    async fn awaits_map(&self, outcome: &Result<Vec<Answer>>, database: u8, since: &mut Option<Instant>) -> bool {
        let is_missing = outcome.as_ref().is_err_and(|error| error.code == Code::NoSuchMap);
        *since = is_missing.then(|| since.unwrap_or_else(Instant::now));
        if since.is_none_or(|since| since.elapsed() >= DEADLINE) {
            return false;
        }
        clock::sleep(Duration::from_millis(10)).await;
        self.prepared(database).await.is_ok()
    }

    async fn send(&self, batch: Request) -> Result<Vec<Answer>> {
        let ReplyBody::Redis(answers) = self.call(batch, 0).await? else { return Err(unexpected()) };
        decode_answers(&answers)
    }

    /// Executes a request on the map of a database, and creates the map again if it was dropped.
    pub(super) async fn call(&self, request: Request, database: u8) -> Result<ReplyBody> {
        let mut reply = self.node.router.execute(request.clone(), 0).await;
        if reply.as_ref().is_err_and(|error| error.code == Code::NoSuchMap) {
            self.prepared(database).await?;
            reply = Box::pin(self.node.router.execute(request, 0)).await;
        }
        reply.map(|reply| reply.body).map_err(|error| self.node.router.for_clients(error))
    }
}

pub(super) fn unexpected() -> Error {
    Error::internal("a partition's reply to Redis commands cannot be read")
}

/// The answers in the reply to a batch; at least one.
pub fn decode_answers(reply: &Bytes) -> Result<Vec<Answer>> {
    let (mut input, mut answers) =
        (reply.slice_ref(reply.strip_prefix(&[VERSION]).ok_or_else(unexpected)?), Vec::new());
    while answers.is_empty() || !input.is_empty() {
        answers.push(Answer::decode(&mut input).ok_or_else(unexpected)?);
    }
    Ok(answers)
}
