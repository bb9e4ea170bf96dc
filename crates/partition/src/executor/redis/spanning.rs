//! Runs units that use other partitions or locked slots, many of them as one transaction.
//!
//! A script may use keys that it has not declared, and any command may need pages. So a run guesses each row that is
//! not fetched yet: it takes this peer's copy, or else assumes that there is none. The guessed rows are then locked and
//! fetched, and the units run again unless every guess was right.

use super::unit::{self, BUSY, Database, Executed, Interrupt, OVER_BUDGET, error_text, too_slow};
use super::{BATCH_TIME, pages};
use crate::executor::transactions::Draft;
use crate::state::expiry::is_expired;
use crate::state::indexes::Indexes;
use bytes::Bytes;
use keystead_base::clock::{self, Instant, ThreadKind, Threads, run_on};
use keystead_base::error::{Code, Result};
use keystead_base::types::{MapDescriptor, ReplyBody, Slot, redis};
use keystead_resp::Environment;
use keystead_resp::limits::MAX_READ_BYTES;
use keystead_resp::unit::{Answer, Unit, VERSION, Work};
use keystead_transactions::{Attempt, Fetched, Writes};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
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
    pub(super) threads: Arc<dyn Threads>,
    /// The time limit of a unit.
    pub(super) limit: Duration,
    pub(super) seed: u64,
}

/// The result of one run over the units.
struct Pass {
    replies: Vec<u8>,
    writes: Vec<Writes>,
    /// How many units have run.
    ran: usize,
    complete: Complete,
    missing: BTreeSet<Bytes>,
    /// What the missing rows that were read are assumed to be; `None` if a unit has failed for want of a guess.
    guessed: Option<BTreeMap<Bytes, Option<Bytes>>>,
}

/// The first units, which have missed nothing, and the lengths of their replies and writes.
#[derive(Default)]
struct Complete {
    units: usize,
    replies: usize,
    writes: usize,
}

impl Pass {
    /// Whether another run would give the same, now that the missing rows are fetched.
    fn was_right(&self, fetched: &Fetched) -> bool {
        fetched.rooms.values().all(Vec::is_empty)
            && self
                .guessed
                .as_ref()
                .is_some_and(|all| all.iter().all(|(row, guess)| fetched.rows.get(row) == Some(guess)))
    }

    fn into_result(mut self) -> (ReplyBody, Vec<Writes>) {
        // Nothing shows the pages between two units.
        let mut later = BTreeSet::new();
        for writes in self.writes.iter_mut().rev() {
            writes.pages.retain(|(row, _)| later.insert(row.clone()));
        }
        (ReplyBody::Task(redis::payload(self.replies)), self.writes)
    }
}

fn refusal(text: String) -> (ReplyBody, Vec<Writes>) {
    let mut replies = vec![VERSION];
    Answer::error(text).encode(&mut replies);
    (ReplyBody::Task(redis::payload(replies)), Vec::new())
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
        let mut uses_copies = true;
        loop {
            match attempt.fetch(std::mem::take(&mut missing)).await {
                Ok(()) => {}
                Err(error) if error.code == Code::TooLarge && count > 1 => {
                    attempt.start_over();
                    (count, missing, guessed) = (1, declared(&units[..1]), None);
                    continue;
                }
                Err(error) if matches!(error.code, Code::TooLarge | Code::ProtocolMismatch) => {
                    return Ok(refusal(format!("{}; nothing was written", error_text(&error))));
                }
                Err(error) => return Err(error),
            }
            if let Some((mut pass, restarts)) = guessed.take()
                && restarts == attempt.restarts()
                && pass.was_right(attempt.fetched())
            {
                pass.writes.iter_mut().for_each(|writes| writes.appended.clear());
                return Ok(pass.into_result());
            }
            let Some((interrupt, running)) = Interrupt::new() else { return Ok(refusal(BUSY.to_owned())) };
            let (fetched, flag, at) = (attempt.fetched().clone(), interrupt.0.clone(), Arc::<AtomicUsize>::default());
            let (all, progress, seed) = (units.clone(), at.clone(), self.seed);
            let copies = uses_copies.then(|| attempt.local_copies());
            let work = move || {
                let _running = running;
                let copy = |row: &[u8]| copies.as_ref().and_then(|copies| copies(row));
                pass(database, (&fetched, &copy), &all[..count], (seed, flag), &progress)
            };
            let Ok(pass) = clock::timeout(self.limit, run_on(&self.threads, ThreadKind::Task, work)).await else {
                // The slow unit gets its error when it is the first.
                count = at.load(Ordering::Relaxed);
                match count {
                    0 => return Ok(refusal(too_slow(self.limit))),
                    _ => continue,
                }
            };
            let mut pass = match pass {
                // Pages of different moments may not form a tree.
                Err(_) if std::mem::take(&mut uses_copies) => continue,
                pass => pass?,
            };
            if pass.missing.is_empty() || (pass.complete.units > 0 && attempt.fetches() > PATIENCE) {
                pass.replies.truncate(pass.complete.replies);
                pass.writes.truncate(pass.complete.writes);
                return Ok(pass.into_result());
            }
            (count, missing) = (pass.ran, pass.missing.clone());
            guessed = Some((pass, attempt.restarts()));
        }
    }
}

/// Runs units until a limit is reached. `progress` is the position of the one that is running.
fn pass(
    database: Database,
    (fetched, copy): (&Fetched, &impl Fn(&[u8]) -> Option<Bytes>),
    units: &[Unit],
    (seed, interrupt): (u64, Arc<AtomicBool>),
    progress: &AtomicUsize,
) -> Pass {
    let (mut draft, began, mut replies) = (Draft::new(fetched), Instant::now(), vec![VERSION]);
    let (mut ran, mut complete, has_only_guessed) = (0, Complete::default(), Cell::new(true));
    let guessed = RefCell::new(BTreeMap::new());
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
        let guesses = Cell::new(0);
        let get = |row: &Bytes| {
            if let Some(value) = draft.get(row) {
                return Ok(value);
            }
            let guess = guessed.borrow_mut().entry(row.clone()).or_insert_with(|| copy(row)).clone();
            if guess.is_none() && pages::is_page(row) || guesses.replace(guesses.get() + 1) >= MAX_GUESSES {
                has_only_guessed.set(false);
                return Err(String::new());
            }
            Ok(guess.filter(|value| !is_expired(Indexes::expiry_of(row, value), draft.now_ms())))
        };
        let executed = unit::execute(database, get, &environment, unit);
        let Executed { mut answer, writes, .. } = executed.unwrap_or_else(|| Executed::refusal(OVER_BUDGET));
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
    let (missing, guessed) = (draft.missing.into_inner(), has_only_guessed.get().then(|| guessed.into_inner()));
    Pass { replies, writes: draft.writes, ran, complete, missing, guessed }
}
