//! Executes a batch of Redis commands. The batch is one write of its session, so a retry gets the stored replies; each
//! unit in it succeeds or fails alone.
//!
//! A unit first runs here with a small budget. If it needs more, needs the disk, or is a script, it runs again on
//! [another thread](elsewhere), so that Raft's threads are never held up.
//!
//! A unit may need a locked slot or another partition. A batch for a whole partition *defers* it by an empty answer, so
//! that other connections are not held up, and with it the later units of its slot and those that follow it. Any other
//! batch keeps its order: it ends there, or if the unit is its first, it waits or becomes a [transaction](spanning).

mod ahead;
mod elsewhere;
mod guesses;
mod pages;
mod spanning;
mod unit;

pub(super) use ahead::{HotPages, rows_ahead};
pub(super) use elsewhere::SlowUnit;
pub(super) use guesses::Recent;
pub(super) use pages::{Collections, ORPHANS, OWNERS, PAGE_TABLE, weight_of};
pub(super) use spanning::Spanning;
pub use unit::error_text;
pub(crate) use unit::stored_rows;

use super::BoxedJob;
use super::direct::DirectReader;
use super::run::{Ended, Run};
use super::transactions::Work;
use super::turn::{Turn, slot_of};
use crate::entry::RowWrite;
use crate::operations::mirror;
use crate::{View, rows};
use bytes::Bytes;
use elsewhere::{Elsewhere, Running, Uses};
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Eviction, KeyCodec, MapDescriptor, Op, ReplyBody, Slot, redis};
use keystead_resp::Environment;
use keystead_resp::limits::MAX_UNIT_BYTES;
use keystead_resp::unit::{Answer, Unit, VERSION};
use keystead_transactions::{Appended, Needs, Writes, stored};
use pages::Paged;
use std::borrow::Cow;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;
use unit::{Database, Executed, OVER_BUDGET};

/// Bytes that a unit may read on the executor's thread.
const INLINE_BUDGET: usize = 256 << 10;
/// A batch ends early after so many bytes read, bytes of replies, or time on other threads. Its sender submits the
/// rest again.
const BATCH_BUDGET: usize = 4 << 20;
const BATCH_REPLY_BYTES: usize = 1 << 20;
const BATCH_TIME: Duration = Duration::from_millis(100);

/// The slots that a unit may use without a transaction.
struct Local<'a> {
    view: &'a View,
    slots: &'a RangeInclusive<u16>,
    direct: &'a DirectReader,
    /// Set on another thread, where the unit may outlast its turn.
    uses: Option<&'a Uses>,
}

/// How far a batch has got in a turn.
enum Batch {
    /// The answers to one or more of the first units.
    Answered(Vec<u8>),
    /// The first unit needs a transaction.
    Spans,
    /// The first unit is still running.
    Slow(Running),
}

/// How far a unit has got within the [`Local`] slots.
enum Tried {
    Done(Executed),
    /// It needs another thread; there, it has exceeded a limit.
    TooHeavy,
    /// It needs a transaction.
    Spans,
}

impl Local<'_> {
    fn has(&self, slot: Slot) -> bool {
        self.uses.is_some_and(|uses| uses.note(slot)) || self.slots.contains(&slot.0) && !self.direct.is_locked(slot)
    }

    fn execute(&self, database: Database, environment: &Environment, unit: &Unit) -> Tried {
        let (view, spans, needs_disk) = (self.view, Cell::new(false), Cell::new(false));
        let avoids_disk = environment.interrupt.is_none() && view.replica.may_block();
        let get = |row: &Bytes| {
            if !self.has(stored::slot_of(row)) {
                spans.set(true);
            } else if avoids_disk && view.pending_number(row).is_none() && view.replica.cold_len(row).is_some() {
                needs_disk.set(true);
            } else {
                return view.get(row).map_err(|error| error_text(&error));
            }
            Err(String::new())
        };
        let list = |prefix: &[u8]| {
            if self.has(Slot(keystead_resp::slot_of(prefix))) {
                return unit::keys_in(view, database, prefix);
            }
            spans.set(true);
            Err(String::new())
        };
        match unit::execute(database, get, Some(&list), environment, unit) {
            _ if spans.get() => Tried::Spans,
            Some(done) if done.writes.entries.iter().any(|(row, _)| !self.has(stored::slot_of(row))) => Tried::Spans,
            Some(done) if !needs_disk.get() => Tried::Done(done),
            _ => Tried::TooHeavy,
        }
    }
}

impl Run {
    /// Executes a batch, or as much of it as fits in the turn. `rest` are the turn's later commands.
    pub(super) async fn execute_redis(
        &mut self,
        turn: &mut Turn,
        job: BoxedJob,
        rest: &mut VecDeque<BoxedJob>,
    ) -> std::result::Result<(), Ended> {
        let (slots, (map, units)) = match self.own_slots().and_then(|slots| Ok((slots, self.units_of(&job)?))) {
            Ok(batch) => batch,
            Err(error) => {
                self.record(turn, job, Err(error), Vec::new(), &[]);
                return Ok(());
            }
        };
        let defers = matches!(&job.request.op, Op::Redis(batch) if batch.defers);
        let first = units.first().and_then(|unit| unit.slot).map_or_else(|| slot_of(&job), Slot);
        if !defers && self.direct.is_locked(first) {
            self.park(job, Needs::Slots(vec![first]));
            return Ok(());
        }
        match self.execute_units(turn, &map, (&slots, first, defers), &units).await {
            Ok(Batch::Answered(replies)) => self.record_replies(turn, job, replies),
            Ok(Batch::Spans) => {
                let map = map.into_owned();
                self.coordinate_units(job, map, units);
            }
            Ok(Batch::Slow(running)) => {
                let map = map.into_owned();
                self.detach_unit(turn, job, (map, units), running);
            }
            Err(ended) => {
                let turned = std::mem::take(turn);
                let waiting = turned.waiting.into_iter().chain(turned.reads).map(|waiting| waiting.job);
                self.unexecuted.extend(waiting.chain([job]).chain(std::mem::take(rest)));
                return Err(ended);
            }
        }
        Ok(())
    }

    fn units_of<'a>(&self, job: &'a BoxedJob) -> Result<(Cow<'a, MapDescriptor>, Vec<Unit>)> {
        let invalid = || Error::new(Code::InvalidRequest, "a batch of Redis commands is malformed");
        let (Op::Redis(batch), Some(map)) = (&job.request.op, &job.map) else { return Err(invalid()) };
        let map = match batch.database {
            0 => Cow::Borrowed(map),
            database @ 1..redis::DATABASES => {
                let name = redis::map_of(database);
                let unknown = || Error::new(Code::NoSuchMap, format!("there is no map {name:?}"));
                Cow::Owned(self.maps.map(&name).filter(MapDescriptor::is_redis_database).ok_or_else(unknown)?)
            }
            _ => return Err(invalid()),
        };
        self.check_not_dropped(&map)?;
        if map.options.replicated || map.key_codec == KeyCodec::I64 {
            let what = format!("the map {:?} is replicated or has i64 keys, so it cannot hold Redis keys", map.name);
            return Err(Error::new(Code::WrongCodec, what).remedy("export and drop that map"));
        }
        let mut input = batch.units.slice_ref(batch.units.strip_prefix(&[VERSION]).ok_or_else(invalid)?);
        let mut units = Vec::new();
        let mut repeated = keystead_resp::unit::Repeated::default();
        while !input.is_empty() {
            units.push(repeated.decode(&mut input).filter(|unit| batch.writes || !unit.writes).ok_or_else(invalid)?);
        }
        Ok((map, units))
    }

    /// `first` is the slot at which the batch waits for a lock, unless it `defers`.
    async fn execute_units(
        &mut self,
        turn: &mut Turn,
        map: &MapDescriptor,
        (slots, first, defers): (&RangeInclusive<u16>, Slot, bool),
        units: &[Unit],
    ) -> std::result::Result<Batch, Ended> {
        let mut replies = Vec::with_capacity(1 + 8 * units.len());
        replies.push(VERSION);
        let (database, mut spent, mut waited) = (Database::of(map), 0, Duration::ZERO);
        let (mut deferred, mut is_deferring) = (BTreeSet::new(), false);
        for (at, unit) in units.iter().enumerate() {
            is_deferring = deferred.contains(&unit.slot) || (is_deferring && unit.follows);
            if is_deferring {
                Answer::default().encode(&mut replies);
                continue;
            }
            let (now_ms, revision, seed) = (self.view.now_ms(), self.revision, self.random.next_u64());
            let environment = Environment { now_ms, revision, seed, budget: INLINE_BUDGET, interrupt: None };
            let local = Local { view: &self.view, slots, direct: &self.direct, uses: None };
            let mut tried = local.execute(database, &environment, unit);
            if matches!(tried, Tried::TooHeavy) {
                tried = Tried::Spans;
                if unit.keys().iter().all(|key| local.has(Slot(keystead_resp::slot_of(key)))) {
                    let began = Instant::now();
                    let alone = (at == 0 && !defers).then_some(first);
                    match Box::pin(self.execute_elsewhere((database, slots), environment, unit, alone)).await? {
                        Elsewhere::Ended(ended) => tried = ended,
                        Elsewhere::Running(running) => return Ok(Batch::Slow(running)),
                    }
                    waited += began.elapsed();
                }
            }
            let executed = match tried {
                Tried::Done(executed) => executed,
                Tried::TooHeavy => Executed::refusal(OVER_BUDGET),
                Tried::Spans if defers => {
                    deferred.insert(unit.slot);
                    is_deferring = true;
                    Executed::default()
                }
                Tried::Spans if at == 0 => return Ok(Batch::Spans),
                Tried::Spans => break,
            };
            spent += executed.spent;
            self.settle_unit(turn, (map, unit), executed, &mut replies);
            let is_full = turn.bytes >= self.config.max_batch_bytes || replies.len() >= BATCH_REPLY_BYTES;
            if is_full || spent >= BATCH_BUDGET || waited >= BATCH_TIME {
                break;
            }
        }
        Ok(Batch::Answered(replies))
    }

    /// Adds a unit's writes to the turn, and its answer to the replies.
    fn settle_unit(
        &mut self,
        turn: &mut Turn,
        (map, unit): (&MapDescriptor, &Unit),
        executed: Executed,
        replies: &mut Vec<u8>,
    ) {
        if map.options.eviction != Eviction::None {
            unit.keys().iter().for_each(|key| self.note_read(map, &Database::of(map).row(key)));
        }
        match self.put_redis_writes(turn, map, executed.writes) {
            Ok(()) => executed.answer.encode(replies),
            Err(error) => Answer::error(error_text(&error)).encode(replies),
        }
    }

    fn record_replies(&mut self, turn: &mut Turn, job: BoxedJob, replies: Vec<u8>) {
        self.record(turn, job, Ok(ReplyBody::Redis(replies.into())), Vec::new(), &[]);
    }

    fn coordinate_units(&mut self, job: BoxedJob, map: MapDescriptor, units: Vec<Unit>) {
        let (threads, limit, seed) = (self.replica.threads.clone(), self.config.task_deadline, self.random.next_u64());
        let (units, recent) = (units.into(), self.transactions.recent_scripts.clone());
        self.coordinate(job, Work::Redis(Spanning { map, units, recent, threads, limit, seed }));
    }

    /// Adds a unit's writes to the turn, all under one revision.
    ///
    /// # Errors
    /// `MemoryFull`, `MapFull`: nothing is written.
    fn put_redis_writes(&mut self, turn: &mut Turn, map: &MapDescriptor, writes: Writes) -> Result<()> {
        if writes.entries.is_empty() {
            return Ok(());
        }
        let mut entries = self.entry_rows(writes.entries);
        self.check_backlog([map.id])?;
        let bytes = |writes: &[RowWrite]| writes.iter().map(crate::entry::encoded_len).sum::<usize>();
        // The journal repeats the entries, and the largest commands would then not fit into a log entry.
        let limit = self.config.max_batch_bytes;
        if self.journals.is_followed(map.id) && bytes(&entries) > limit {
            let what = format!("while a pipeline follows the keys, a command's strings may not exceed {limit} bytes");
            return Err(Error::new(Code::TooLarge, what));
        }
        let mirrored = self.mirrored(&writes.appended)?;
        if !mirrored.is_empty() {
            self.check_backlog(mirrored.iter().filter_map(|write| rows::map_of_row(&write.row)))?;
            let pages: usize = writes.pages.iter().filter_map(|(_, page)| page.as_ref()).map(Bytes::len).sum();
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
        self.put_with_pages(turn, entries, writes.pages, victims);
        Ok(())
    }

    /// The rows that tables get for these entries of streams, with the next revision.
    pub(super) fn mirrored(&self, appended: &[Appended]) -> Result<Vec<RowWrite>> {
        let (mut by_slot, mut writes) = (BTreeMap::<Slot, Vec<_>>::new(), Vec::new());
        for Appended { slot, key, id, fields } in appended {
            by_slot.entry(*slot).or_default().push(keystead_resp::Appended::new(key.clone(), *id, fields.clone()));
        }
        for (slot, entries) in by_slot {
            writes.extend(mirror::writes_for(&self.view, slot, self.revision + 1, &entries)?);
        }
        Ok(writes)
    }

    /// Writes entries that have the next revision, with their pages.
    pub(super) fn put_with_pages(
        &mut self,
        turn: &mut Turn,
        entries: Vec<RowWrite>,
        pages: Vec<(Bytes, Option<Bytes>)>,
        victims: Vec<Bytes>,
    ) {
        self.revision += u64::from(!entries.is_empty());
        for (row, value) in pages {
            self.put(turn, if let Some(value) = value { RowWrite::put(row, value) } else { RowWrite::drop(row) });
        }
        self.collections.kept.extend(entries.iter().filter_map(Paged::of).map(|paged| paged.id));
        entries.into_iter().for_each(|write| self.put(turn, write));
        self.collections.kept.clear();
        self.evict(turn, victims);
    }
}
