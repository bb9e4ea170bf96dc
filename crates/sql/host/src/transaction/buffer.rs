//! What a transaction has read and written so far.

use super::indexed::{Indexed, Place};
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::Change;
use keystead_base::types::{Condition, MapDescriptor, MapId, SlotRange, StoredValue, Value};
use keystead_index::{Column, Search};
use keystead_transactions::tables::{Changes, Seen};
use keystead_transactions::{Mark, Named};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The memory of one transaction, and of all on a peer.
const MAX_BYTES: usize = 256 << 20;
const MAX_PEER_BYTES: usize = 1 << 30;
/// Drivers keep blocks open that only read. Beyond this their reads are forgotten, and they cannot write.
const MAX_READ_BYTES: usize = 16 << 20;
/// What a key counts besides its bytes and its value's.
const ENTRY_BYTES: usize = 128;
/// More searches of one map in one partition count as a scan.
const MAX_SEARCHES: usize = 64;

/// A put or delete, with what must hold of the entry before the transaction.
type Write = (Condition, Option<Value>);

/// One map's writes.
#[derive(Clone, Default)]
pub(super) struct Written {
    pub(super) entries: BTreeMap<Bytes, Write>,
    /// Each with its shard.
    pub(super) appended: Vec<(Bytes, Value)>,
}

struct Table {
    map: MapDescriptor,
    /// Shared with the scans that are running.
    written: Arc<Written>,
    read: BTreeMap<Bytes, Condition>,
    /// By partition: a scan, or searches.
    seen: BTreeMap<SlotRange, Vec<(Mark, Option<Search>)>>,
}

enum Undo {
    Entry(Bytes, Option<Write>),
    Appended(usize),
    Cleared(Vec<(Bytes, Value)>),
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Reads {
    #[default]
    Noted,
    /// A key was read twice, and had changed.
    Contradicted,
    /// A partition was split or merged before its scan could be noted.
    Repartitioned,
    Forgotten,
}

#[derive(Default)]
pub(super) struct Buffer {
    pub(super) uses_snapshot: bool,
    /// Whether a statement has read rows in order to change them.
    pub(super) will_write: bool,
    tables: BTreeMap<MapId, Table>,
    /// By map and fingerprint. A rollback empties it.
    indexed: BTreeMap<(MapId, u64), Indexed>,
    reads: Reads,
    undo: Vec<(MapId, Undo)>,
    bytes: usize,
    /// The bytes of all buffers of the peer.
    total: Arc<AtomicUsize>,
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Relaxed);
    }
}

pub(super) fn conflict(what: &str) -> Error {
    Error::new(Code::RowChanged, format!("could not serialize access: {what}")).remedy("repeat the transaction")
}

fn too_large(what: String) -> Error {
    Error::new(Code::TooLarge, what).remedy("commit more often")
}

impl Buffer {
    pub(super) fn new(total: Arc<AtomicUsize>) -> Self {
        let mut buffer = Buffer::default();
        buffer.total = total;
        buffer
    }

    fn table(&mut self, map: &MapDescriptor) -> &mut Table {
        self.tables.entry(map.id).or_insert_with(|| {
            let (written, read, seen) = Default::default();
            Table { map: map.clone(), written, read, seen }
        })
    }

    fn charge(&mut self, bytes: usize) -> Result<()> {
        if self.bytes + bytes > MAX_BYTES {
            return Err(too_large(format!("the transaction exceeds the limit of {} MiB", MAX_BYTES >> 20)));
        } else if self.total.load(Relaxed) + bytes > MAX_PEER_BYTES {
            return Err(too_large(format!("this peer's open transactions exceed {} MiB", MAX_PEER_BYTES >> 20)));
        }
        self.bytes += bytes;
        self.total.fetch_add(bytes, Relaxed);
        Ok(())
    }

    fn reset(&mut self) -> BTreeMap<MapId, Table> {
        self.total.fetch_sub(std::mem::take(&mut self.bytes), Relaxed);
        self.undo.clear();
        self.indexed.clear();
        std::mem::take(&mut self.tables)
    }

    /// Returns whether the read is to be noted.
    fn charge_read(&mut self, bytes: usize) -> Result<bool> {
        if self.reads == Reads::Noted && self.undo.is_empty() && !self.will_write && self.bytes > MAX_READ_BYTES {
            self.reads = Reads::Forgotten;
            self.reset();
        }
        if self.reads == Reads::Noted { self.charge(ENTRY_BYTES + bytes).map(|()| true) } else { Ok(false) }
    }

    pub(super) fn written(&self, map: MapId) -> Option<&Arc<Written>> {
        self.tables.get(&map).map(|table| &table.written)
    }

    pub(super) fn all_written(&self) -> BTreeMap<MapId, Arc<Written>> {
        self.tables.iter().map(|(id, table)| (*id, table.written.clone())).collect()
    }

    pub(super) fn has_writes(&self) -> bool {
        !self.undo.is_empty()
    }

    /// Whether the key has an entry, if that is known.
    pub(super) fn exists(&self, map: MapId, key: &Bytes) -> Option<bool> {
        let table = self.tables.get(&map)?;
        let written = table.written.entries.get(key).map(|(_, value)| value.is_some());
        written.or_else(|| table.read.get(key).map(|read| *read != Condition::Absent))
    }

    pub(super) fn note_read(&mut self, map: &MapDescriptor, key: &Bytes, entry: Option<&StoredValue>) -> Result<()> {
        let found = entry.map_or(Condition::Absent, |entry| Condition::Revision(entry.revision));
        if let Some(earlier) = self.table(map).read.get_mut(key) {
            if std::mem::replace(earlier, found.clone()) != found {
                self.reads = Reads::Contradicted;
            }
        } else if self.charge_read(key.len())? {
            self.table(map).read.insert(Bytes::copy_from_slice(key), found);
        }
        Ok(())
    }

    /// At least the own rows that a search finds.
    pub(super) fn find(&mut self, (map, columns): (&MapDescriptor, &[Column]), search: &Search) -> BTreeSet<Place> {
        let Some(table) = self.tables.get(&map.id) else { return BTreeSet::new() };
        let indexed = self.indexed.entry((map.id, search.index)).or_default();
        let keys = self.undo[indexed.logged..].iter().filter_map(|(of, undo)| match undo {
            Undo::Entry(key, _) if *of == map.id => Some(key),
            _ => None,
        });
        indexed.add((map, columns), &table.written, keys);
        indexed.logged = self.undo.len();
        indexed.find(search)
    }

    pub(super) fn has_scanned(&self, map: MapId, partition: SlotRange) -> bool {
        let seen = self.tables.get(&map).and_then(|table| table.seen.get(&partition)?.first());
        seen.is_some_and(|(_, search)| search.is_none())
    }

    pub(super) fn note_repartitioned(&mut self) {
        self.reads = Reads::Repartitioned;
    }

    pub(super) fn note_seen(
        &mut self,
        map: &MapDescriptor,
        (partition, mark): (SlotRange, Mark),
        search: Option<&Search>,
    ) -> Result<()> {
        let bytes = search.iter().flat_map(|it| &it.ranges).map(|it| ENTRY_BYTES + it.from.len() + it.to.len()).sum();
        if self.has_scanned(map.id, partition) || !self.charge_read(bytes)? {
            return Ok(());
        }
        let seen = self.table(map).seen.entry(partition).or_default();
        seen.push((mark, search.cloned()));
        if search.is_none() || seen.len() > MAX_SEARCHES {
            *seen = vec![(seen[0].0, None)];
        }
        Ok(())
    }

    pub(super) fn change(&mut self, map: &MapDescriptor, changes: Vec<Change>) -> Result<()> {
        self.charge(changes.iter().map(|change| ENTRY_BYTES + change.bytes()).sum())?;
        for Change { key, condition, value } in changes {
            let entries = &mut Arc::make_mut(&mut self.table(map).written).entries;
            let condition = entries.get(&key).map_or(condition, |(first, _)| first.clone());
            let earlier = entries.insert(key.clone(), (condition, value));
            self.undo.push((map.id, Undo::Entry(key, earlier)));
        }
        Ok(())
    }

    pub(super) fn append(&mut self, map: &MapDescriptor, shard: &Bytes, values: Vec<Value>) -> Result<()> {
        self.charge(values.iter().map(|value| ENTRY_BYTES + value.data.len()).sum())?;
        let appended = &mut Arc::make_mut(&mut self.table(map).written).appended;
        let undo = Undo::Appended(appended.len());
        appended.extend(values.into_iter().map(|value| (shard.clone(), value)));
        self.undo.push((map.id, undo));
        Ok(())
    }

    pub(super) fn clear_appended(&mut self, map: &MapDescriptor) {
        let appended = std::mem::take(&mut Arc::make_mut(&mut self.table(map).written).appended);
        self.undo.push((map.id, Undo::Cleared(appended)));
        self.indexed.clear();
    }

    pub(super) fn forget(&mut self, map: &str) {
        self.tables.retain(|_, table| table.map.name != map);
    }

    pub(super) fn position(&self) -> usize {
        self.undo.len()
    }

    /// What was read stays, since the client may act on it.
    pub(super) fn roll_back_to(&mut self, position: usize) {
        for (map, undo) in self.undo.split_off(position.min(self.undo.len())).into_iter().rev() {
            let Some(written) = self.tables.get_mut(&map).map(|table| Arc::make_mut(&mut table.written)) else {
                continue;
            };
            match undo {
                Undo::Entry(key, Some(earlier)) => drop(written.entries.insert(key, earlier)),
                Undo::Entry(key, None) => drop(written.entries.remove(&key)),
                Undo::Appended(length) => written.appended.truncate(length),
                Undo::Cleared(appended) => written.appended = appended,
            }
        }
        self.indexed.clear();
    }

    /// Moves the writes into a commit, with what they depend on.
    pub(super) fn drain_into(&mut self, changes: &mut Changes) -> Result<()> {
        let tables = self.reset();
        let writes = tables.values().any(|it| !it.written.entries.is_empty() || !it.written.appended.is_empty());
        match self.reads {
            _ if !writes => return Ok(()),
            Reads::Contradicted => return Err(conflict("a row has changed between two reads")),
            Reads::Repartitioned => return Err(conflict("a scanned partition was split or merged")),
            Reads::Forgotten => {
                return Err(too_large(format!(
                    "the keys read before the first write exceed {} MiB",
                    MAX_READ_BYTES >> 20
                )));
            }
            Reads::Noted => {}
        }
        for Table { map, written, mut read, seen } in tables.into_values() {
            let Written { entries, appended } = Arc::unwrap_or_clone(written);
            for (key, (condition, value)) in entries {
                changes.change(&map, Change { condition: read.remove(&key).unwrap_or(condition), key, value });
            }
            appended.into_iter().for_each(|(shard, value)| changes.append(&map, shard, value));
            read.into_iter().for_each(|(key, condition)| changes.check(&map, key, condition));
            for (partition, all) in seen {
                for (mark, search) in all {
                    changes.require(partition, Seen { map: map.id, mark, search: Named(search) });
                }
            }
        }
        Ok(())
    }
}
