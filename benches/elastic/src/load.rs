//! An open-loop load: operations start on a fixed schedule regardless of earlier ones, so a stalled grid shows up in
//! the latencies.
//!
//! Produces [`Answer`]s and checks reads against a [`Ledger`]. Partitions are visited round-robin, with alternating
//! reads and writes. A share of the operations goes to focus partitions, because the interval between requests limits
//! the resolution of a measured pause.

use crate::answers::{Answer, Kind};
use crate::caller::Caller;
use crate::keys::{self, Keys};
use crate::ledger::Ledger;
use anyhow::Result;
use keystead::clock::{self, Instant, JoinHandle};
use keystead::error::Error;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum operations in flight. Further ones wait, and the wait counts as latency.
const MAX_IN_FLIGHT: u32 = 50_000;
/// The pacing task's minimum sleep.
const TICK: Duration = Duration::from_millis(1);
/// Concurrent reads during the final verification.
const READERS: u32 = 64;
/// One in this many keys belongs to the simple clients, if there are any.
const SIMPLE_PART: u32 = 10;
/// One in this many operations goes to a focus partition, if there are any.
const FOCUS_ONE_IN: u64 = 3;

/// The parameters of a load.
pub struct Plan {
    /// The main clients.
    pub clients: Vec<Caller>,
    /// Simple clients, which send a tenth of the operations; may be empty.
    pub simple: Vec<Caller>,
    /// Operations a second, half of them reads.
    pub rate: u32,
    /// How many keys there are.
    pub keys: u32,
    /// What a write does.
    pub writes: Writes,
    /// The first slot of each partition.
    pub first_slots: Vec<u16>,
}

/// What a write does. Either way the key holds a number that the [`Ledger`] knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writes {
    /// Adds one to a counter, which begins at 0.
    Increments,
    /// Overwrites an existing value with one of this many bytes.
    Values(usize),
}

/// A running load.
pub struct Load {
    shared: Arc<Shared>,
    pacing: JoinHandle<()>,
}

struct Shared {
    plan: Plan,
    keys: Keys,
    ledger: Ledger,
    begun: Instant,
    stop: AtomicBool,
    in_flight: Arc<Semaphore>,
    noted: Mutex<Noted>,
    /// The focus partitions, which get extra requests.
    close: Mutex<Vec<u16>>,
}

#[derive(Default)]
struct Noted {
    answers: Vec<Answer>,
    errors: BTreeMap<String, Failures>,
    /// The pacing task's maximum lag, which is caused by this machine and not by the grid.
    late: Duration,
}

/// Failed operations of one kind.
#[derive(Clone, Debug, Default)]
pub struct Failures {
    /// How many there were.
    pub count: u64,
    /// The time, latency and error of the first failure.
    pub first: String,
}

/// A value of `bytes` bytes that starts with `number`; the rest is pseudo-random.
pub fn value(key: u32, number: u32, bytes: usize) -> Vec<u8> {
    let mut value = u64::from(number).to_le_bytes().to_vec();
    let mut at = u64::from(key) << 32 | u64::from(number);
    while value.len() < bytes {
        at = keystead_util::mix(at);
        value.extend_from_slice(&at.to_le_bytes());
    }
    value.truncate(bytes.max(8));
    value
}

/// The number that a key holds; 0 where there is none.
fn number(data: Option<&[u8]>) -> u64 {
    data.and_then(<[u8]>::first_chunk).map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

impl Load {
    /// Starts the load.
    pub fn start(plan: Plan) -> Load {
        let holds = if plan.writes == Writes::Increments { 0 } else { 1 };
        let shared = Arc::new(Shared {
            keys: Keys::new(plan.keys, &plan.first_slots),
            ledger: Ledger::new(plan.keys, holds),
            begun: Instant::now(),
            stop: AtomicBool::new(false),
            in_flight: Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize)),
            noted: Mutex::default(),
            close: Mutex::default(),
            plan,
        });
        let pacing = clock::spawn(pace(shared.clone()));
        Load { shared, pacing }
    }

    /// Time since the load started, the time base of all results.
    pub fn now(&self) -> Duration {
        self.shared.begun.elapsed()
    }

    /// How many partitions there are.
    pub fn partitions(&self) -> usize {
        self.shared.keys.partitions()
    }

    /// Sends more requests to these partitions and fewer to the others; the total rate is unchanged.
    pub fn focus_on(&self, partitions: Vec<u16>) {
        *self.shared.close.lock() = partitions;
    }

    /// The operations that completed at or after `then`.
    pub fn answers_since(&self, then: Duration) -> Vec<Answer> {
        self.shared.noted.lock().answers.iter().filter(|answer| answer.ended >= then).copied().collect()
    }

    /// Stops the load, waits for operations in flight, and reads every key once more.
    ///
    /// # Errors
    /// If a key cannot be read.
    pub async fn finish(self) -> Result<Finished> {
        self.shared.stop.store(true, Ordering::Relaxed);
        self.pacing.await?;
        drop(self.shared.in_flight.acquire_many(MAX_IN_FLIGHT).await?);
        let readers = (0..READERS).map(|first| clock::spawn(read_all(self.shared.clone(), first)));
        for reader in readers.collect::<Vec<_>>() {
            reader.await??;
        }
        let noted = std::mem::take(&mut *self.shared.noted.lock());
        let (violations, unknown) = (self.shared.ledger.violations(), self.shared.ledger.unknown());
        let (answers, errors, late) = (noted.answers, noted.errors, noted.late);
        Ok(Finished { answers, errors, late, unknown, lost: violations.lost, twice: violations.twice })
    }
}

/// The results of a finished load.
pub struct Finished {
    /// All answers.
    pub answers: Vec<Answer>,
    /// Failed operations, by client type and error code.
    pub errors: BTreeMap<String, Failures>,
    /// The load generator's maximum lag.
    pub late: Duration,
    /// Writes of unknown outcome.
    pub unknown: u64,
    /// Reads that miss an acknowledged write.
    pub lost: u64,
    /// Reads that show more writes than were sent.
    pub twice: u64,
}

impl Finished {
    /// A line for each kind of failed operation.
    pub fn failures(&self) -> impl Iterator<Item = String> {
        let line = |(kind, failures): (&String, &Failures)| {
            format!("{} operations failed: {kind}; the first {}", failures.count, failures.first)
        };
        self.errors.iter().map(line)
    }
}

impl Shared {
    /// The partition of operation `at`, and whether it is a write.
    fn turn(&self, at: u64) -> (usize, bool) {
        let close = self.close.lock();
        turn(at, self.keys.partitions(), &close)
    }

    /// The client for this key. It is always the same one, so that the key's writes stay in order.
    fn caller(&self, key: u32) -> &Caller {
        let Plan { clients, simple, .. } = &self.plan;
        let at = (key / SIMPLE_PART) as usize;
        match key.is_multiple_of(SIMPLE_PART) && !simple.is_empty() {
            true => &simple[at % simple.len()],
            false => &clients[key as usize % clients.len()],
        }
    }

    fn note(&self, begun: Duration, partition: usize, kind: Kind, caller: &Caller, error: Option<&Error>) {
        let ended = self.begun.elapsed();
        let mut noted = self.noted.lock();
        noted.answers.push(Answer { begun, ended, partition: partition as u16, kind, good: error.is_none() });
        if let Some(error) = error {
            let which = format!("{}: {kind:?}: {} {:?}", caller.name(), error.code, error.code);
            let failures = noted.errors.entry(which).or_insert_with(|| {
                let (at, took) = (ended.as_secs_f64(), (ended - begun.min(ended)).as_secs_f64());
                Failures { count: 0, first: format!("partition {partition}, at {at:.1} s, after {took:.1} s: {error}") }
            });
            failures.count += 1;
        }
    }

    fn was_late(&self, by: Duration) {
        let mut noted = self.noted.lock();
        noted.late = noted.late.max(by);
    }

    async fn read(&self, caller: &Caller, key: u32) -> Result<(), Error> {
        let floor = self.ledger.floor(key);
        let data = caller.get(keys::name(key)).await?;
        self.ledger.seen(key, floor, number(data.as_deref()));
        Ok(())
    }

    async fn write(&self, caller: &Caller, key: u32, write: u32) -> Result<(), Error> {
        match self.plan.writes {
            Writes::Increments => {
                let written = caller.increment(keys::name(key)).await;
                self.ledger.incremented(key, caller.outcome(written.as_ref().err()));
                written
            }
            Writes::Values(bytes) => {
                let written = caller.put(keys::name(key), value(key, write, bytes)).await;
                self.ledger.put(key, write, caller.outcome(written.as_ref().err()));
                written
            }
        }
    }
}

async fn pace(shared: Arc<Shared>) {
    let time_of = |at: u64| Duration::from_secs_f64(at as f64 / f64::from(shared.plan.rate));
    let mut at: u64 = 0;
    while !shared.stop.load(Ordering::Relaxed) {
        let now = shared.begun.elapsed();
        let late = now.saturating_sub(time_of(at));
        while time_of(at) <= now {
            let Ok(permit) = shared.in_flight.clone().acquire_owned().await else { return };
            let (due, shared) = (time_of(at), shared.clone());
            clock::spawn(async move {
                operate(&shared, at, due).await;
                drop(permit);
            });
            at += 1;
        }
        shared.was_late(late);
        clock::sleep(TICK).await;
    }
}

/// Picks the partition of operation `at`, favouring the focus partitions in `close`, and whether it is a write.
fn turn(at: u64, partitions: usize, close: &[u16]) -> (usize, bool) {
    let by_turns = |at: u64, among: usize| ((at % among as u64) as usize, (at / among as u64).is_multiple_of(2));
    if close.is_empty() {
        return by_turns(at, partitions);
    }
    if at.is_multiple_of(FOCUS_ONE_IN) {
        let (which, writes) = by_turns(at / FOCUS_ONE_IN, close.len());
        return (usize::from(close[which]), writes);
    }
    by_turns(at - at / FOCUS_ONE_IN - 1, partitions)
}

/// Runs operation `at`.
async fn operate(shared: &Shared, at: u64, due: Duration) {
    let (partition, is_write) = shared.turn(at);
    let Some(key) = shared.keys.draw(partition, at) else { return };
    let caller = shared.caller(key);
    let write = if is_write { shared.ledger.begin(key) } else { None };
    let (kind, ended) = match write {
        Some(write) => (Kind::Write, shared.write(caller, key, write).await),
        None => (Kind::Read, shared.read(caller, key).await),
    };
    shared.note(due, partition, kind, caller, ended.as_ref().err());
}

async fn read_all(shared: Arc<Shared>, first: u32) -> Result<()> {
    let mut key = first;
    while key < shared.plan.keys {
        // A simple client's only peer may be down by now.
        let caller = &shared.plan.clients[key as usize % shared.plan.clients.len()];
        shared.read(caller, key).await?;
        key += READERS;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn focus_partitions_get_more_requests_and_no_partition_is_skipped() {
        let asked = |close: &[u16]| {
            let mut asked = [[0; 2]; 8];
            for at in 0..480 {
                let (partition, writes) = turn(at, 8, close);
                asked[partition][usize::from(writes)] += 1;
            }
            asked
        };
        assert_eq!(asked(&[]), [[30; 2]; 8]);
        let mut expected = [[20; 2]; 8];
        expected[3] = [60; 2];
        expected[6] = [60; 2];
        assert_eq!(asked(&[3, 6]), expected);
    }

    #[test]
    fn a_value_carries_its_number_and_has_its_size() {
        let value = value(7, 300, 1024);
        assert_eq!((value.len(), number(Some(&value))), (1024, 300));
        assert_eq!(number(None), 0);
        assert_eq!(number(Some(&5i64.to_le_bytes())), 5, "as a counter is stored");
    }
}
