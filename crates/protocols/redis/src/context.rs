//! What a command sees: the stored rows under the writes of its own unit, the time, and a budget.

use crate::args::{DAMAGED, Fail, Result, WRONG_TYPE, ensure, refuse};
use crate::events::Change;
use crate::limits::MAX_STRING_BYTES;
use crate::origin::Origin;
use crate::stored::{Header, Kind};
use crate::tree::Tree;
use crate::unit::Effect;
use bytes::Bytes;
use keystead_util::SplitMix;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The entry of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// A string, or the [`Header`] of a collection.
    pub data: Bytes,
    /// Whether `data` is a header.
    pub is_collection: bool,
    /// When it expires, in Unix milliseconds; 0: never.
    pub expires_ms: u64,
    /// The revision of its last write. Ignored in writes.
    pub revision: u64,
}

impl Entry {
    /// The header, if it is a readable collection.
    pub fn header(&self) -> Option<Header> {
        self.is_collection.then(|| Header::decode(&self.data)).flatten()
    }

    /// The name that `TYPE` replies.
    pub fn type_name(&self) -> &'static str {
        self.header().map_or("string", |header| header.kind.name())
    }
}

/// The stored rows of one slot. An error is the text for the client.
pub trait Rows {
    /// The entry of a key, unless it has expired.
    fn entry(&self, key: &[u8]) -> std::result::Result<Option<Entry>, String>;

    /// A page of a collection.
    fn page(&self, id: u64, page: u64) -> std::result::Result<Option<Bytes>, String>;

    /// All keys that start with `prefix` and are in its slot, perhaps with expired ones.
    fn keys(&self, prefix: &[u8]) -> std::result::Result<Vec<Bytes>, String>;

    /// Whether these are the rows of all slots. A page is then in the slot of the entry that has its id, and that entry
    /// is read first.
    fn spans_slots(&self) -> bool {
        false
    }

    /// Notes that the unit shows or stores [`Environment::now_ms`], other than in a key's expiry or a stream's id.
    fn note_time_read(&self) {}
}

/// What a unit needs besides rows.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    /// The partition's time, in Unix milliseconds.
    pub now_ms: u64,
    /// The partition's newest revision.
    pub revision: u64,
    /// Seeds the ids of collections and the choice of random members.
    pub seed: u64,
    /// How much work the unit may do, in bytes read.
    pub budget: usize,
    /// Set to stop the unit. Scripts run only if there is such a flag.
    pub interrupt: Option<Arc<AtomicBool>>,
}

/// What a unit writes. `None` deletes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Writes {
    /// Entries by key. A write that replaces or deletes a collection's entry must delete its pages, unless another
    /// entry written here has the same id.
    pub entries: BTreeMap<Bytes, Option<Entry>>,
    /// Pages by collection and number.
    pub pages: BTreeMap<(u64, u64), Option<Bytes>>,
}

/// The state of a running unit.
pub(crate) struct Context<'a> {
    rows: &'a dyn Rows,
    pub environment: &'a Environment,
    pub now_ms: u64,
    /// The slot of the first key; `None` for a script that has declared none.
    pub slot: Option<u16>,
    pub resp3: Cell<bool>,
    pub origin: Origin,
    /// What the running command has done, if that is to be announced.
    pub changes: RefCell<Option<Vec<Change>>>,
    pub writes: RefCell<Writes>,
    pub effects: RefCell<Vec<Effect>>,
    /// What `XADD` has added, even if it has been trimmed since.
    pub appended: RefCell<Vec<crate::Appended>>,
    /// The ids issued by this unit.
    created: RefCell<Vec<u64>>,
    spent: Cell<usize>,
    random: Cell<u64>,
}

/// A state to which a unit can return.
pub(crate) struct Mark {
    writes: Writes,
    effects: usize,
    appended: usize,
    random: u64,
    spent: usize,
}

fn unreadable(text: String) -> Fail {
    Fail::Refused(text.into())
}

impl<'a> Context<'a> {
    pub(crate) fn new(rows: &'a dyn Rows, environment: &'a Environment, slot: Option<u16>, resp3: bool) -> Self {
        Context {
            rows,
            environment,
            now_ms: environment.now_ms,
            slot,
            resp3: resp3.into(),
            origin: Origin::default(),
            changes: RefCell::default(),
            writes: RefCell::default(),
            effects: RefCell::default(),
            appended: RefCell::default(),
            created: RefCell::default(),
            spent: 0.into(),
            random: environment.seed.into(),
        }
    }

    pub(crate) fn database(&self) -> u8 {
        self.origin.database
    }

    /// Records a change of the running command, if notifications are on.
    pub(crate) fn note(&self, change: impl FnOnce() -> Change) {
        if let Some(changes) = &mut *self.changes.borrow_mut() {
            changes.push(change());
        }
    }

    fn note_write(&self, key: &Bytes, is: Option<u64>) {
        self.note(|| {
            let was = self.entry(key).ok().flatten().map(|entry| entry.expires_ms);
            Change::Written { key: key.clone(), was, is }
        });
    }

    /// Accounts for work that is comparable to reading so many bytes.
    pub(crate) fn charge(&self, bytes: usize) -> Result<()> {
        self.spent.set(self.spent.get().saturating_add(bytes));
        let interrupted = self.environment.interrupt.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed));
        ensure(self.spent.get() <= self.environment.budget && !interrupted, Fail::Aborted)
    }

    /// Whether keys of other slots can be used.
    pub(crate) fn spans_slots(&self) -> bool {
        self.rows.spans_slots()
    }

    /// See [`Rows::note_time_read`].
    pub(crate) fn note_time_read(&self) {
        self.rows.note_time_read();
    }

    pub(crate) fn spent(&self) -> usize {
        self.spent.get()
    }

    pub(crate) fn random(&self) -> u64 {
        let mut numbers = SplitMix(self.random.get());
        let number = numbers.next_u64();
        self.random.set(numbers.0);
        number
    }

    pub(crate) fn new_id(&self) -> u64 {
        let id = self.random().max(1);
        self.created.borrow_mut().push(id);
        id
    }

    pub(crate) fn entry(&self, key: &[u8]) -> Result<Option<Entry>> {
        let written = self.writes.borrow().entries.get(key).cloned();
        let entry = written.map_or_else(|| self.rows.entry(key), Ok).map_err(unreadable)?;
        self.charge(64 + entry.as_ref().map_or(0, |entry| entry.data.len()))?;
        Ok(entry)
    }

    /// [`Rows::keys`] and the unit's own. [`Context::entry`] tells which of them exist.
    pub(crate) fn possible_keys(&self, prefix: &[u8]) -> Result<BTreeSet<Bytes>> {
        let mut keys = BTreeSet::from_iter(self.rows.keys(prefix).map_err(unreadable)?);
        keys.extend(self.writes.borrow().entries.keys().filter(|key| key.starts_with(prefix)).cloned());
        self.charge(keys.iter().map(|key| 64 + key.len()).sum())?;
        Ok(keys)
    }

    pub(crate) fn page(&self, id: u64, page: u64) -> Result<Bytes> {
        let written = self.writes.borrow().pages.get(&(id, page)).cloned();
        let bytes = written.map_or_else(|| self.rows.page(id, page), Ok).map_err(unreadable)?.ok_or(DAMAGED)?;
        self.charge(256 + bytes.len())?;
        Ok(bytes)
    }

    /// Writes an entry; one whose time has passed deletes the key.
    pub(crate) fn put(&self, key: &Bytes, entry: Entry) {
        let is_alive = entry.expires_ms == 0 || entry.expires_ms > self.now_ms;
        self.note_write(key, is_alive.then_some(entry.expires_ms));
        self.writes.borrow_mut().entries.insert(key.clone(), is_alive.then_some(entry));
    }

    /// Deletes a key, and returns whether it existed.
    pub(crate) fn delete(&self, key: &Bytes) -> Result<bool> {
        let existed = self.entry(key)?.is_some();
        if existed {
            self.note_write(key, None);
            self.writes.borrow_mut().entries.insert(key.clone(), None);
        }
        Ok(existed)
    }

    /// The entry of a key that must be a string if it exists.
    pub(crate) fn string(&self, key: &[u8]) -> Result<Option<Entry>> {
        let entry = self.entry(key)?;
        ensure(!entry.as_ref().is_some_and(|entry| entry.is_collection), WRONG_TYPE)?;
        Ok(entry)
    }

    pub(crate) fn put_string(&self, key: &Bytes, data: impl Into<Bytes>, expires_ms: u64) {
        self.put(key, Entry { data: data.into(), expires_ms, ..Entry::default() });
    }

    /// The collection of a key, which is empty if the key does not exist.
    pub(crate) fn open(&self, key: &[u8], kind: Kind) -> Result<Tree<'_>> {
        let Some(entry) = self.entry(key)? else { return Ok(Tree::new(self, kind)) };
        let tree = Tree::of(self, &entry)?;
        ensure(tree.kind == kind, WRONG_TYPE)?;
        Ok(tree)
    }

    pub(crate) fn mark(&self) -> Mark {
        let (effects, appended) = (self.effects.borrow().len(), self.appended.borrow().len());
        Mark {
            writes: self.writes.borrow().clone(),
            effects,
            appended,
            random: self.random.get(),
            spent: self.spent.get(),
        }
    }

    /// As [`Context::undo`], for work that is to be repeated: it gets its budget and its random numbers again.
    pub(crate) fn rewind(&self, mark: Mark) {
        self.random.set(mark.random);
        self.spent.set(mark.spent);
        self.undo(mark);
    }

    /// Undoes what the unit has done since the mark, and returns whether that was anything.
    pub(crate) fn undo(&self, mark: Mark) -> bool {
        let has_changed = *self.writes.borrow() != mark.writes || self.effects.borrow().len() > mark.effects;
        self.writes.replace(mark.writes);
        self.effects.borrow_mut().truncate(mark.effects);
        self.appended.borrow_mut().truncate(mark.appended);
        has_changed
    }

    /// The unit's writes, without the pages of collections that it created and deleted again.
    pub(crate) fn into_writes(self) -> Writes {
        let (mut writes, created) = (self.writes.into_inner(), self.created.into_inner());
        if !created.is_empty() {
            let mut gone = BTreeSet::from_iter(created);
            for header in writes.entries.values().flatten().filter_map(Entry::header) {
                gone.remove(&header.id);
            }
            writes.pages.retain(|(id, _), _| !gone.contains(id));
        }
        writes
    }
}

/// Checks the length that a string is about to get.
pub(crate) fn check_length(length: u64) -> Result<()> {
    ensure(length <= MAX_STRING_BYTES as u64, refuse("ERR string exceeds maximum allowed size (8 MiB)"))
}
