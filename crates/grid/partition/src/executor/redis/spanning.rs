//! Runs units that use other partitions or locked slots, many of them as one transaction.
//!
//! A script may use keys that it has not declared, and any command may need pages. So a run guesses each row that is
//! not fetched yet: it takes this peer's copy, or else assumes that there is none. The guessed rows are then locked and
//! fetched, and the units run again unless every guess was right.

use super::guesses::{Guesses, Recent, Rows, Timing, are_absent};
use super::unit::{self, BUSY, Database, Executed, Interrupt, OVER_BUDGET, error_text, too_slow};
use super::{BATCH_TIME, pages};
use crate::executor::transactions::Draft;
use bytes::Bytes;
use keystead_base::clock::{self, Instant, ThreadKind, Threads, run_on};
use keystead_base::error::{Code, Result};
use keystead_base::types::{MapDescriptor, ReplyBody, Slot};
use keystead_resp::Environment;
use keystead_resp::limits::MAX_READ_BYTES;
use keystead_resp::unit::{Answer, Unit, VERSION, Work};
use keystead_transactions::{Attempt, Fetched, Writes};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

/// The most units of one transaction.
const MAX_UNITS: usize = 256;
/// It ends after the unit with which its writes or its replies reach this size.
const MAX_BYTES: usize = 512 << 10;
/// After so many fetches, it commits the units that are complete. Their sender submits the others again.
const PATIENCE: u32 = 7;
/// The guesses after which a unit is stopped, in case it waits for a key to change.
const MAX_GUESSES: usize = 1 << 16;

/// The units of a batch.
pub(in crate::executor) struct Spanning {
    pub(in crate::executor) map: MapDescriptor,
    pub(super) units: Arc<[Unit]>,
    pub(super) recent: Arc<Recent>,
    pub(super) threads: Arc<dyn Threads>,
    /// The time limit of a unit.
    pub(super) limit: Duration,
    pub(super) seed: u64,
}

/// Where guesses come from.
#[derive(Clone, Copy)]
struct Sources {
    /// Whether all units are scripts, which may use [`Recent`].
    are_scripts: bool,
    /// Otherwise every missing row is taken to be absent.
    has_copies: bool,
}

/// How a run has ended.
enum Ran {
    Ended(Result<Box<Pass>>),
    /// The unit at this position has exceeded the time limit; with whether the run has used a copy.
    TooLong(usize, bool),
    Busy,
}

/// The result of one run over the units.
struct Pass {
    replies: Vec<u8>,
    writes: Vec<Writes>,
    /// How many units have run.
    ran: usize,
    complete: Complete,
    missing: BTreeSet<Bytes>,
    guesses: Guesses,
    timing: Timing,
    /// The last value of each row that it writes.
    written: Rows,
}

/// The first units, which have missed nothing, and the lengths of their replies and writes.
#[derive(Default)]
struct Complete {
    units: usize,
    replies: usize,
    writes: usize,
}

impl Pass {
    /// Whether its result stands, now that the missing rows are fetched.
    fn was_right(&self, attempt: &Attempt, sources: Sources, is_early: bool) -> bool {
        let fetched = attempt.fetched();
        let has_only_new_rows = !is_early && are_absent(&self.missing, fetched);
        // A script that names its keys after the time needs new ones in every run.
        let is_overdue = has_only_new_rows && attempt.fetches() > PATIENCE;
        self.guesses.were_right(fetched, sources.are_scripts)
            && (is_overdue || self.timing.holds(fetched.time.ms(), has_only_new_rows))
    }

    fn into_result(mut self) -> (ReplyBody, Vec<Writes>) {
        // Nothing shows the pages between two units.
        let mut later = BTreeSet::new();
        for writes in self.writes.iter_mut().rev() {
            writes.pages.retain(|(row, _)| later.insert(row.clone()));
        }
        (ReplyBody::Redis(self.replies.into()), self.writes)
    }
}

fn refusal(text: String) -> (ReplyBody, Vec<Writes>) {
    let mut replies = vec![VERSION];
    Answer::error(text).encode(&mut replies);
    (ReplyBody::Redis(replies.into()), Vec::new())
}

impl Spanning {
    /// Returns the answers and the writes of one or more of the first units.
    pub(in crate::executor) async fn run(&self, attempt: &mut Attempt) -> Result<(ReplyBody, Vec<Writes>)> {
        // What follows a write in the same transaction has no revision yet.
        let reads_revisions = self.units.iter().skip(1).position(|unit| matches!(unit.work, Work::Revisions(_)));
        let most = reads_revisions.map_or(self.units.len(), |at| at + 1).min(MAX_UNITS);
        let (database, units) = (Database::of(&self.map), &self.units);
        let declared =
            |units: &[Unit]| BTreeSet::from_iter(units.iter().flat_map(Unit::keys).map(|key| database.row(&key)));
        let (mut count, mut missing, mut guessed) = (most, declared(&units[..most]), None::<(Pass, u32)>);
        let mut sources = Sources { are_scripts: units[..most].iter().all(Unit::is_script), has_copies: true };
        // Scripts nearly always need more than their declared keys, so a right guess of all saves a round of locks.
        let mut is_early = sources.are_scripts && self.recent.take_turn();
        if is_early && let Ran::Ended(Ok(pass)) = self.run_pass(attempt, count, sources, 2 * BATCH_TIME).await {
            missing.retain(|_| pass.guesses.has_gap || pass.missing.is_empty());
            missing.extend(pass.missing.iter().cloned());
            guessed = Some((*pass, attempt.restarts()));
        }
        loop {
            attempt.wants_ahead = guessed.as_ref().is_none_or(|(pass, _)| pass.guesses.has_gap);
            match attempt.fetch(std::mem::take(&mut missing)).await {
                Ok(()) => {}
                Err(error) if error.code == Code::TooLarge && (count > 1 || std::mem::take(&mut is_early)) => {
                    attempt.start_over();
                    (count, missing, guessed) = (1, declared(&units[..1]), None);
                    continue;
                }
                Err(error) if error.code == Code::TooLarge => {
                    return Ok(refusal(format!("{}; nothing was written", error_text(&error))));
                }
                Err(error) => return Err(error),
            }
            // A run without locks has used no row that a restart could have changed.
            if let Some((mut pass, restarts)) = guessed.take()
                && (is_early || restarts == attempt.restarts())
                && pass.was_right(attempt, sources, is_early)
            {
                pass.writes.iter_mut().for_each(|writes| writes.appended.clear());
                return Ok(self.finish(pass, sources));
            } else if std::mem::take(&mut is_early) {
                self.recent.pause();
            }
            let mut pass = match self.run_pass(attempt, count, sources, self.limit).await {
                Ran::Busy => return Ok(refusal(BUSY.to_owned())),
                // Copies may be on disk or out of date, and pages of different moments may not form a tree.
                Ran::TooLong(0, true) | Ran::Ended(Err(_)) if sources.has_copies => {
                    sources.has_copies = false;
                    continue;
                }
                // The slow unit gets its error when it is the first.
                Ran::TooLong(0, _) => return Ok(refusal(too_slow(self.limit))),
                Ran::TooLong(at, _) => {
                    count = at;
                    continue;
                }
                Ran::Ended(pass) => *pass?,
            };
            if pass.missing.is_empty() || (pass.complete.units > 0 && attempt.fetches() > PATIENCE) {
                pass.replies.truncate(pass.complete.replies);
                pass.writes.truncate(pass.complete.writes);
                return Ok(self.finish(pass, sources));
            }
            (count, missing) = (pass.ran, pass.missing.clone());
            guessed = Some((pass, attempt.restarts()));
        }
    }

    /// Runs the first `count` units on another thread.
    async fn run_pass(&self, attempt: &Attempt, count: usize, sources: Sources, limit: Duration) -> Ran {
        let Some((interrupt, running)) = Interrupt::new() else { return Ran::Busy };
        let (fetched, flag, at) = (attempt.fetched().clone(), interrupt.0.clone(), Arc::<AtomicUsize>::default());
        let (database, units, progress, seed) = (Database::of(&self.map), self.units.clone(), at.clone(), self.seed);
        let copies = sources.has_copies.then(|| attempt.local_copies());
        let recent = if sources.has_copies && sources.are_scripts { self.recent.written() } else { Arc::default() };
        let has_copied = Arc::<AtomicBool>::default();
        let noted = has_copied.clone();
        let work = move || {
            let _running = running;
            let guess = |row: &[u8]| {
                let found = recent.get(row).cloned().unwrap_or_else(|| copies.as_ref()?(row));
                found.inspect(|_| noted.store(true, Ordering::Relaxed))
            };
            pass(database, (&fetched, &guess), &units[..count], (seed, flag), &progress)
        };
        match clock::timeout(limit, run_on(&self.threads, ThreadKind::Task, work)).await {
            Ok(ended) => Ran::Ended(ended.map(Box::new)),
            Err(_) => Ran::TooLong(at.load(Ordering::Relaxed), has_copied.load(Ordering::Relaxed)),
        }
    }

    fn finish(&self, mut pass: Pass, sources: Sources) -> (ReplyBody, Vec<Writes>) {
        if sources.are_scripts && !pass.written.is_empty() {
            self.recent.remember(std::mem::take(&mut pass.written));
        }
        pass.into_result()
    }
}

/// Runs units until a limit is reached. `progress` is the position of the one that is running.
fn pass(
    database: Database,
    (fetched, guess): (&Fetched, &impl Fn(&[u8]) -> Option<Bytes>),
    units: &[Unit],
    (seed, interrupt): (u64, Arc<AtomicBool>),
    progress: &AtomicUsize,
) -> Pass {
    let (mut draft, began, mut replies) = (Draft::new(fetched), Instant::now(), vec![VERSION]);
    let (mut ran, mut complete, guesses) = (0, Complete::default(), RefCell::new(Guesses::default()));
    let mut timing = Timing { now_ms: draft.now_ms(), ..Timing::default() };
    for unit in units {
        progress.store(ran, Ordering::Relaxed);
        let partition = unit.slot.and_then(|slot| fetched.partitions.get(&Slot(slot)));
        let environment = Environment {
            now_ms: draft.now_ms(),
            revision: partition.and_then(|partition| fetched.revisions.get(partition)).copied().unwrap_or(0),
            // The same in every run, so that random choices need the same rows again.
            seed: xxhash_rust::xxh3::xxh3_64_with_seed(&ran.to_le_bytes(), seed),
            budget: MAX_READ_BYTES,
            interrupt: Some(interrupt.clone()),
        };
        let count = Cell::new(0);
        let get = |row: &Bytes| {
            if let Some(value) = draft.get(row) {
                return Ok(value);
            }
            let value = guesses.borrow_mut().get(row, draft.now_ms(), || guess(row));
            if value.is_none() && pages::is_page(row) || count.replace(count.get() + 1) >= MAX_GUESSES {
                guesses.borrow_mut().has_gap = true;
                return Err(String::new());
            }
            Ok(value)
        };
        let executed = unit::execute(database, get, None, &environment, unit);
        let Executed { mut answer, writes, reads_time, .. } =
            executed.unwrap_or_else(|| Executed::refusal(OVER_BUDGET));
        timing.is_read |= reads_time;
        if let Err(error) = draft.add(writes) {
            answer = Answer::error(error_text(&error));
        }
        answer.encode(&mut replies);
        ran += 1;
        if draft.missing.borrow().is_empty() {
            complete = Complete { units: ran, replies: replies.len(), writes: draft.writes.len() };
        }
        if draft.bytes.max(replies.len()) >= MAX_BYTES || began.elapsed() >= BATCH_TIME {
            break;
        }
    }
    timing.expires_ms = Timing::first_expiry(&draft.written);
    let (missing, guesses) = (draft.missing.into_inner(), guesses.into_inner());
    Pass { replies, writes: draft.writes, ran, complete, missing, guesses, timing, written: draft.written }
}
