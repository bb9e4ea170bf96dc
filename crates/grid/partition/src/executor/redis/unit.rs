//! Runs one unit over rows of any slots, and guards the threads on which that takes long.

use super::pages::page_row;
use crate::{View, redis_value, rows};
use bytes::Bytes;
use keystead_base::error::{Code, Error};
use keystead_base::types::{MapDescriptor, MapId, Slot, StoredValue, redis};
use keystead_resp::unit::{Answer, Unit};
use keystead_resp::{Entry, Environment, Rows};
use keystead_transactions::{Appended, Writes};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

/// A script cannot be interrupted inside a pattern match. While this many threads of the process are still running
/// past their deadline, no other is started.
const MAX_OVERDUE_THREADS: usize = 8;

static OVERDUE_THREADS: AtomicUsize = AtomicUsize::new(0);

pub(super) const OVER_BUDGET: &str = "ERR the command read more than 512 MiB, or its script exceeded 64 MiB of memory or two \
                                      billion instructions; nothing was written";
pub(super) const BUSY: &str = "BUSY too many scripts are still running after their time limit";

pub(super) fn too_slow(limit: Duration) -> String {
    format!("ERR the command ran longer than {} ms; nothing was written", limit.as_millis())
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

/// The map of a database.
#[derive(Clone, Copy)]
pub(super) struct Database {
    pub(super) map: MapId,
    /// Tables get the entries of streams only in database 0.
    has_tables: bool,
}

impl Database {
    pub(super) fn of(map: &MapDescriptor) -> Self {
        Database { map: map.id, has_tables: map.name == redis::MAP }
    }

    pub(super) fn row(self, key: &[u8]) -> Bytes {
        rows::map_row(Slot(keystead_resp::slot_of(key)), self.map, key)
    }
}

/// Does the work of [`Rows::keys`].
pub(super) type ListKeys<'a> = &'a dyn Fn(&[u8]) -> Result<Vec<Bytes>, String>;

/// The most keys that a script's `KEYS` or `SCAN` looks at.
const MAX_LISTED_KEYS: usize = 100_000;

/// [`Rows::keys`] for a slot of the view's partition.
pub(super) fn keys_in(view: &View, database: Database, prefix: &[u8]) -> Result<Vec<Bytes>, String> {
    let from = rows::map_prefix(Slot(keystead_resp::slot_of(prefix)), database.map, prefix);
    // The least bytes that are greater than every row with this prefix.
    let mut to = from.to_vec();
    while to.pop_if(|byte| *byte == u8::MAX).is_some() {}
    if let Some(last) = to.last_mut() {
        *last += 1;
    }
    let found = view.rows_between(&from, &to, false, MAX_LISTED_KEYS + 1);
    if found.len() > MAX_LISTED_KEYS {
        return Err(format!("ERR over {MAX_LISTED_KEYS} keys start like the pattern; run SCAN outside the script"));
    }
    Ok(found.iter().filter_map(|row| rows::map_key(row)).collect())
}

/// A database's keys and pages, over a function that reads a row.
struct DatabaseRows<'a, F> {
    database: Database,
    get: F,
    /// `None` in a transaction, which fetches single rows.
    list: Option<ListKeys<'a>>,
    /// The slots of the collections with pages whose entries have been read.
    slots: RefCell<BTreeMap<u64, Slot>>,
    reads_time: Cell<bool>,
}

impl<F: Fn(&Bytes) -> Result<Option<Bytes>, String>> DatabaseRows<'_, F> {
    fn note_slot(&self, row: &[u8], entry: &Entry) {
        if let Some(header) = entry.header().filter(|header| header.id != 0) {
            self.slots.borrow_mut().extend(rows::slot_of_row(row).map(|slot| (header.id, slot)));
        }
    }

    fn page_row(&self, id: u64, page: u64) -> Option<Bytes> {
        Some(page_row(*self.slots.borrow().get(&id)?, self.database.map, id, page))
    }
}

impl<F: Fn(&Bytes) -> Result<Option<Bytes>, String>> Rows for DatabaseRows<'_, F> {
    fn entry(&self, key: &[u8]) -> Result<Option<Entry>, String> {
        let row = self.database.row(key);
        let stored = (self.get)(&row)?.map(|value| StoredValue::decode(&value)).transpose();
        let entry = stored.map_err(|error| error_text(&error))?.map(redis_value::entry_of);
        Ok(entry.inspect(|entry| self.note_slot(&row, entry)))
    }

    fn page(&self, id: u64, page: u64) -> Result<Option<Bytes>, String> {
        self.page_row(id, page).map_or(Ok(None), |row| (self.get)(&row))
    }

    fn keys(&self, prefix: &[u8]) -> Result<Vec<Bytes>, String> {
        const REFUSAL: &str = "ERR a script cannot list keys in a transaction across partitions; give all its keys \
                               one {tag}, or run KEYS or SCAN outside the script";
        self.list.ok_or(REFUSAL)?(prefix)
    }

    fn spans_slots(&self) -> bool {
        true
    }

    fn note_time_read(&self) {
        self.reads_time.set(true);
    }
}

/// The keys of the map `redis`, for a caller that stays within the view's partition.
pub(crate) fn stored_rows(view: &View, map: MapId) -> impl Rows {
    let get = |row: &Bytes| view.get(row).map_err(|error| error_text(&error));
    DatabaseRows {
        database: Database { map, has_tables: true },
        get,
        list: None,
        slots: RefCell::default(),
        reads_time: Cell::default(),
    }
}

/// The result of a unit.
#[derive(Default)]
pub(super) struct Executed {
    pub(super) answer: Answer,
    /// How much of its budget it used.
    pub(super) spent: usize,
    pub(super) writes: Writes,
    /// See [`Rows::note_time_read`].
    pub(super) reads_time: bool,
}

impl Executed {
    pub(super) fn refusal(text: impl Into<String>) -> Self {
        Executed { answer: Answer::error(text), ..Executed::default() }
    }
}

/// As [`keystead_resp::execute`], with the writes as rows.
pub(super) fn execute(
    database: Database,
    get: impl Fn(&Bytes) -> Result<Option<Bytes>, String>,
    list: Option<ListKeys<'_>>,
    environment: &Environment,
    unit: &Unit,
) -> Option<Executed> {
    let rows = DatabaseRows { database, get, list, slots: RefCell::default(), reads_time: Cell::default() };
    let (outcome, appended) = keystead_resp::execute_noting(&rows, environment, unit)?;
    let mut writes = Writes::default();
    for (key, entry) in outcome.writes.entries {
        let row = database.row(&key);
        entry.iter().filter(|_| !outcome.writes.pages.is_empty()).for_each(|entry| rows.note_slot(&row, entry));
        writes.entries.push((row, entry.map(|entry| redis_value::stored_of(entry, 0))));
    }
    let pages = outcome.writes.pages.into_iter();
    writes.pages.extend(pages.filter_map(|((id, page), value)| Some((rows.page_row(id, page)?, value))));
    writes.appended.extend(appended.into_iter().filter(|_| database.has_tables).map(|each| Appended {
        slot: Slot(keystead_resp::slot_of(&each.key)),
        key: each.key,
        id: each.id,
        fields: each.fields,
    }));
    Some(Executed { answer: outcome.answer, spent: outcome.spent, writes, reads_time: rows.reads_time.get() })
}

/// Stops a unit's thread when nothing waits for it any longer. Whichever side sets the flag first, the other learns of
/// it.
pub(super) struct Interrupt(pub(super) Arc<AtomicBool>);

impl Interrupt {
    /// Whether a script may be stopped early. Its thread counts as overdue until it notices.
    pub(super) fn has_spare_threads() -> bool {
        OVERDUE_THREADS.load(Ordering::Relaxed) < MAX_OVERDUE_THREADS / 2
    }

    /// Both sides, unless too many threads are overdue.
    pub(super) fn new() -> Option<(Interrupt, Running)> {
        let flag = Arc::<AtomicBool>::default();
        (OVERDUE_THREADS.load(Ordering::Relaxed) < MAX_OVERDUE_THREADS)
            .then(|| (Interrupt(flag.clone()), Running(flag)))
    }
}

impl Drop for Interrupt {
    fn drop(&mut self) {
        OVERDUE_THREADS.fetch_add(1, Ordering::Relaxed);
        if self.0.swap(true, Ordering::AcqRel) {
            OVERDUE_THREADS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// The thread's side of an [`Interrupt`].
pub(super) struct Running(Arc<AtomicBool>);

impl Drop for Running {
    fn drop(&mut self) {
        if self.0.swap(true, Ordering::AcqRel) {
            OVERDUE_THREADS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
