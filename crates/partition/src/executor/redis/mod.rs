//! Executes a batch of Redis commands. The batch is one write of its session, so a retry gets the stored replies; each
//! unit in it succeeds or fails alone.
//!
//! A unit first runs here with a small budget. If it needs more, needs the disk, or is a script, it runs again on
//! another thread while the executor waits, so that Raft's threads are never held up.

mod pages;

use crate::redis_value;
pub(super) use pages::{Collections, ORPHANS, PAGE_TABLE, weight_of};

use super::BoxedJob;
use super::run::{Ended, Run};
use super::turn::{Turn, slot_of};
use crate::entry::{RemovalCause, RowWrite};
use crate::operations::mirror;
use crate::{View, rows};
use bytes::Bytes;
use futures::StreamExt;
use keystead_base::clock::{self, Instant, ThreadKind, run_on};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Eviction, MapDescriptor, MapId, Operation, ReplyBody, Slot, redis};
use keystead_resp::limits::{MAX_READ_BYTES, MAX_UNIT_BYTES};
use keystead_resp::unit::{Answer, Unit, VERSION};
use keystead_resp::{Appended, Entry, Environment, Outcome, Rows, Writes};
use pages::{Paged, page_row};
use std::cell::Cell;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

/// Bytes that a unit may read on the executor's thread.
const INLINE_BUDGET: usize = 256 << 10;
/// A batch ends early after so many bytes read, bytes of replies, or time on other threads. Its sender submits the
/// rest again.
const BATCH_BUDGET: usize = 4 << 20;
const BATCH_REPLY_BYTES: usize = 1 << 20;
const BATCH_TIME: Duration = Duration::from_millis(100);
/// A script cannot be interrupted inside a pattern match. While this many threads of the process are still running
/// past their deadline, no other is started.
const MAX_OVERDUE_THREADS: usize = 8;

static OVERDUE_THREADS: AtomicUsize = AtomicUsize::new(0);

/// The rows of one slot.
struct SlotRows<'a> {
    view: &'a View,
    map: MapId,
    slot: Slot,
    /// On the executor's thread: set instead of loading a value from the disk.
    needs_disk: Option<&'a Cell<bool>>,
}

pub(crate) fn rows_of_slot(view: &View, map: MapId, slot: Slot) -> impl Rows {
    SlotRows { view, map, slot, needs_disk: None }
}

impl SlotRows<'_> {
    fn get(&self, row: &[u8]) -> std::result::Result<Option<Bytes>, String> {
        if let Some(needs_disk) = self.needs_disk.filter(|_| self.view.replica.may_block())
            && self.view.pending_number(row).is_none()
            && self.view.replica.cold_len(row).is_some()
        {
            needs_disk.set(true);
            return Err(String::new());
        }
        self.view.get(row).map_err(|error| error_text(&error))
    }
}

impl Rows for SlotRows<'_> {
    fn entry(&self, key: &[u8]) -> std::result::Result<Option<Entry>, String> {
        let value = self.get(&rows::map_row(self.slot, self.map, key))?;
        let stored = value.map(|value| keystead_base::types::StoredValue::decode(&value)).transpose();
        Ok(stored.map_err(|error| error_text(&error))?.map(redis_value::entry_of))
    }

    fn page(&self, id: u64, page: u64) -> std::result::Result<Option<Bytes>, String> {
        self.get(&page_row(self.slot, self.map, id, page))
    }
}

/// An error as Redis clients get it. They retry after `CLUSTERDOWN`, so it is only for commands that had no effect.
pub fn error_text(error: &Error) -> String {
    let prefix = match error.code {
        Code::MemoryFull | Code::MapFull => "OOM",
        Code::NoLeader | Code::NoMajority | Code::NotReady => "CLUSTERDOWN",
        _ => "ERR",
    };
    format!("{prefix} {error}")
}

/// Stops a unit's thread when the executor no longer waits for it. Whichever side sets the flag first, the other
/// learns of it.
struct Interrupt(Arc<AtomicBool>);

impl Drop for Interrupt {
    fn drop(&mut self) {
        OVERDUE_THREADS.fetch_add(1, Ordering::Relaxed);
        if self.0.swap(true, Ordering::AcqRel) {
            OVERDUE_THREADS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// The thread's side of an [`Interrupt`].
struct Running(Arc<AtomicBool>);

impl Drop for Running {
    fn drop(&mut self) {
        if self.0.swap(true, Ordering::AcqRel) {
            OVERDUE_THREADS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// A unit's outcome, and what it adds to streams.
type Executed = (Outcome, Vec<Appended>);

fn refusal(text: impl Into<String>) -> Executed {
    (Outcome { answer: Answer::error(text), ..Outcome::default() }, Vec::new())
}

impl Run {
    /// Executes a batch, or as much of it as fits in the turn. `rest` are the turn's later commands.
    pub(super) async fn execute_redis(
        &mut self,
        turn: &mut Turn,
        job: BoxedJob,
        rest: &mut VecDeque<BoxedJob>,
    ) -> std::result::Result<(), Ended> {
        let body = match self.units_of(&job) {
            Ok((map, units)) => match self.execute_units(turn, map, slot_of(&job), &units).await {
                Ok(replies) => Ok(ReplyBody::Task(redis::payload(replies))),
                Err(ended) => {
                    let turned = std::mem::take(turn);
                    let waiting = turned.waiting.into_iter().chain(turned.reads).map(|waiting| waiting.job);
                    self.unexecuted.extend(waiting.chain([job]).chain(std::mem::take(rest)));
                    return Err(ended);
                }
            },
            Err(error) => Err(error),
        };
        self.record(turn, job, body, Vec::new(), &[]);
        Ok(())
    }

    fn units_of<'a>(&self, job: &'a BoxedJob) -> Result<(&'a MapDescriptor, Vec<Unit>)> {
        let invalid = || Error::new(Code::InvalidRequest, "a batch of Redis commands is malformed");
        let (Operation::Redis(batch), Some(map)) = (&job.request.op, &job.map) else { return Err(invalid()) };
        self.check_not_dropped(map)?;
        if self.maps.active_version() < redis::FORMAT_VERSION {
            self.maps.request_newest_version();
            return Err(Error::new(Code::NotReady, "Redis commands need every member to run this release"));
        }
        if map.options.replicated || map.key_codec == keystead_base::types::KeyCodec::I64 {
            let what = "the map \"redis\" is replicated or has i64 keys, so it cannot hold Redis keys";
            return Err(Error::new(Code::WrongCodec, what).remedy("export and drop that map"));
        }
        let slots = match batch.scope {
            redis::Scope::Slots(first, last) => first.0..=last.0,
            redis::Scope::Key(_) => slot_of(job).0..=slot_of(job).0,
        };
        let encoded = &batch.units.data;
        let (mut input, mut units) =
            (encoded.slice_ref(encoded.strip_prefix(&[VERSION]).ok_or_else(invalid)?), Vec::new());
        while !input.is_empty() {
            let is_allowed =
                |unit: &Unit| (batch.writes || !unit.writes) && unit.slot.is_none_or(|slot| slots.contains(&slot));
            units.push(Unit::decode(&mut input).filter(is_allowed).ok_or_else(invalid)?);
        }
        Ok((map, units))
    }

    async fn execute_units(
        &mut self,
        turn: &mut Turn,
        map: &MapDescriptor,
        first_slot: Slot,
        units: &[Unit],
    ) -> std::result::Result<Vec<u8>, Ended> {
        let mut replies = Vec::with_capacity(1 + 8 * units.len());
        replies.push(VERSION);
        let (mut spent, mut waited) = (0, Duration::ZERO);
        for unit in units {
            let slot = unit.slot.map_or(first_slot, Slot);
            let (now_ms, revision, seed) = (self.view.now_ms(), self.revision, self.random.next_u64());
            let environment = Environment { now_ms, revision, seed, budget: INLINE_BUDGET, interrupt: None };
            let (mut outcome, appended) = match self.execute_here(map.id, slot, &environment, unit) {
                Some(outcome) => outcome,
                None => {
                    let began = Instant::now();
                    let outcome = Box::pin(self.execute_elsewhere(map.id, slot, environment, unit.clone())).await?;
                    waited += began.elapsed();
                    outcome
                }
            };
            if map.options.eviction != Eviction::None {
                unit.keys().iter().for_each(|key| self.note_read(map, &rows::map_row(slot, map.id, key)));
            }
            if let Err(error) = self.put_redis_writes(turn, map, slot, outcome.writes, &appended) {
                outcome.answer = Answer::error(error_text(&error));
            }
            outcome.answer.encode(&mut replies);
            spent += outcome.spent;
            let is_full = turn.bytes >= self.config.max_batch_bytes || replies.len() >= BATCH_REPLY_BYTES;
            if is_full || spent >= BATCH_BUDGET || waited >= BATCH_TIME {
                break;
            }
        }
        Ok(replies)
    }

    /// Runs a unit on the executor's thread; `None` if it is not fit for that.
    fn execute_here(&self, map: MapId, slot: Slot, environment: &Environment, unit: &Unit) -> Option<Executed> {
        let needs_disk = Cell::new(false);
        let rows = SlotRows { view: &self.view, map, slot, needs_disk: Some(&needs_disk) };
        keystead_resp::execute_noting(&rows, environment, unit).filter(|_| !needs_disk.get())
    }

    /// Runs a unit on its own thread, and handles the outcomes of earlier batches meanwhile.
    async fn execute_elsewhere(
        &mut self,
        map: MapId,
        slot: Slot,
        environment: Environment,
        unit: Unit,
    ) -> std::result::Result<Executed, Ended> {
        if OVERDUE_THREADS.load(Ordering::Relaxed) >= MAX_OVERDUE_THREADS {
            return Ok(refusal("BUSY too many scripts are still running after their time limit"));
        }
        // Release the permit, so that other partitions' batches are not delayed.
        self.permit = None;
        let interrupt = Interrupt(Arc::default());
        let environment = Environment { budget: MAX_READ_BYTES, interrupt: Some(interrupt.0.clone()), ..environment };
        let (view, running) = (self.view.clone(), Running(interrupt.0.clone()));
        let job = move || {
            let _running = running;
            keystead_resp::execute_noting(&rows_of_slot(&view, map, slot), &environment, &unit)
        };
        let (threads, limit) = (self.replica.threads.clone(), self.config.task_deadline);
        let mut outcome = pin!(clock::timeout(limit, run_on(&threads, ThreadKind::Task, job)));
        let (mut leadership, term) = (self.group.leadership(), self.term);
        let mut deposed = pin!(async move { drop(leadership.wait_for(|now| !now.is_me || now.term != term).await) });
        loop {
            tokio::select! {
                biased;
                () = &mut deposed => {
                    self.settle_ready();
                    return Err(Ended::LeadershipLost);
                }
                outcome = &mut outcome => return Ok(match outcome {
                    Ok(Ok(Some(outcome))) => outcome,
                    Ok(Ok(None)) => refusal(
                        "ERR the command read more than 512 MiB, or its script exceeded 64 MiB of memory or two billion \
                         instructions; nothing was written",
                    ),
                    Ok(Err(error)) => refusal(error_text(&error)),
                    Err(_) => refusal(format!("ERR the command ran longer than {} ms; nothing was written", limit.as_millis())),
                }),
                Some(verdict) = self.verdicts.next(), if !self.verdicts.is_empty() => {
                    if !self.settle(verdict) {
                        return Err(Ended::ProposalFailed);
                    }
                }
            }
        }
    }

    /// Adds a unit's writes to the turn, all under one revision.
    ///
    /// # Errors
    /// `MemoryFull`, `MapFull`: nothing is written.
    fn put_redis_writes(
        &mut self,
        turn: &mut Turn,
        map: &MapDescriptor,
        slot: Slot,
        writes: Writes,
        appended: &[Appended],
    ) -> Result<()> {
        if writes.entries.is_empty() {
            return Ok(());
        }
        let (revision, mut entries) = (self.revision + 1, Vec::with_capacity(writes.entries.len()));
        for (key, entry) in writes.entries {
            let row = rows::map_row(slot, map.id, &key);
            match entry {
                Some(entry) => entries.push(RowWrite::put(row, redis_value::stored_of(entry, revision).encode())),
                None if self.view.contains(&row) => {
                    entries.push(RowWrite::remove(row, revision, RemovalCause::Deleted))
                }
                None => {}
            }
        }
        self.check_backlog([map.id])?;
        // The journal repeats the entries, and the largest commands would then not fit into a log entry.
        let limit = self.config.max_batch_bytes;
        if self.journals.is_followed(map.id) && entries.iter().map(crate::entry::encoded_len).sum::<usize>() > limit {
            let what = format!("while a pipeline follows the keys, a command writes at most {limit} bytes of strings");
            return Err(Error::new(Code::TooLarge, what));
        }
        let mirrored = mirror::writes_for(&self.view, slot, revision, appended)?;
        if !mirrored.is_empty() {
            self.check_backlog(mirrored.iter().filter_map(|write| rows::map_of_row(&write.row)))?;
            let bytes = |writes: &[RowWrite]| writes.iter().map(crate::entry::encoded_len).sum::<usize>();
            let pages: usize = writes.pages.values().flatten().map(Bytes::len).sum();
            // A table's journal repeats its rows.
            if bytes(&entries) + pages + 2 * bytes(&mirrored) > MAX_UNIT_BYTES {
                return Err(Error::new(Code::TooLarge, "with the rows for its tables, the command writes over 12 MiB"));
            }
            entries.extend(mirrored);
        }
        // Removing elements rewrites an entry, and must work when memory is exhausted.
        let is_bounded = map.options.is_limited() || self.replica.memory().is_exhausted();
        let limited = if map.options.is_limited() { std::slice::from_ref(map) } else { &[] };
        let victims = match is_bounded && entries.iter().any(|write| weight_of(write) > self.weight(&write.row)) {
            true => self.victims_for(limited, &entries)?,
            false => Vec::new(),
        };
        self.revision = revision;
        for ((id, page), value) in writes.pages {
            let row = page_row(slot, map.id, id, page);
            self.put(turn, if let Some(value) = value { RowWrite::put(row, value) } else { RowWrite::drop(row) });
        }
        self.collections.kept.extend(entries.iter().filter_map(Paged::of).map(|paged| paged.id));
        entries.into_iter().for_each(|write| self.put(turn, write));
        self.collections.kept.clear();
        self.evict(turn, victims);
        Ok(())
    }
}
