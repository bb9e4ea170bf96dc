//! A SQL transaction. It reads through its own writes, and sends them to the grid only to commit.

mod buffer;
mod indexed;

use crate::host::PeerHost;
use crate::rows::{self, PARALLEL_REQUESTS, change_of, entry_of, found_of, unexpected, version_of};
use buffer::{Buffer, Written, conflict};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use indexed::Place;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::{self, Action, TableOp};
use keystead_base::types::{Condition, MapDescriptor, MapId, Op, ReplyBody, SlotRange, StoredValue};
use keystead_index::Search;
use keystead_node::Node;
use keystead_sql_tables::store::Slots;
use keystead_sql_tables::store::{Change, Entry, Expected, Found, RowStore, Version};
use keystead_sql_tables::{Pages, Transaction};
use keystead_stream::MapCodec;
use keystead_transactions::snapshots::{self, Snapshot, look};
use keystead_transactions::tables::{Changes, slot_in};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The revision of an entry that the transaction has written.
const UNCOMMITTED: u64 = u64::MAX;
/// The transaction's own rows in one page of a scan.
const PAGE_ENTRIES: usize = 1_024;

struct Shared {
    host: PeerHost,
    buffer: Mutex<Buffer>,
    snapshot: tokio::sync::Mutex<Option<Arc<Snapshot>>>,
}

#[derive(Clone)]
struct Open {
    shared: Arc<Shared>,
    /// The writes that its scans and searches show, unless they are the newest.
    frozen: Option<Arc<BTreeMap<MapId, Arc<Written>>>>,
}

pub(super) fn begin(host: PeerHost) -> Arc<dyn Transaction> {
    let buffer = Mutex::new(Buffer::new(host.buffered.clone()));
    Arc::new(Open { shared: Arc::new(Shared { host, buffer, snapshot: Default::default() }), frozen: None })
}

/// Drivers repeat a transaction after a conflict, which also helps when its snapshot is lost.
fn as_conflict(error: Error) -> Error {
    if error.code == Code::Compacted { conflict(&error.what) } else { error }
}

impl Written {
    fn places(&self) -> BTreeSet<Place> {
        self.entries.keys().cloned().map(Place::Key).chain((0..self.appended.len()).map(Place::Appended)).collect()
    }

    /// Those of its rows that are in these slots.
    fn entries_in(&self, (map, slots): (&MapDescriptor, SlotRange), places: &BTreeSet<Place>) -> Vec<Entry> {
        let is_here = |key: &[u8]| slots.contains(slot_in(map, key));
        let entry = |place: &Place| match place {
            Place::Key(key) if is_here(key) => Some(entry_of(key.clone(), self.entries.get(key)?.1.clone()?)),
            Place::Key(_) => None,
            Place::Appended(at) => {
                let (shard, value) = self.appended.get(*at).filter(|(shard, _)| is_here(shard))?;
                Some(entry_of(table::appended_key(shard, 1 << 63 | *at as u64).into(), value.clone()))
            }
        };
        places.iter().filter_map(entry).collect()
    }
}

impl Open {
    /// Runs a call on a map.
    async fn on<T, F: Future<Output = Result<T>>>(
        &self,
        map: &str,
        call: impl FnOnce(Arc<Node>, MapDescriptor) -> F,
    ) -> keystead_stream::Result<T> {
        let work = |node: Arc<Node>| async move {
            let map = rows::descriptor(&node.directory.view(), map)?.clone();
            call(node, map).await.map_err(as_conflict)
        };
        self.shared.host.lowered(work).await
    }

    /// It is taken at the first read.
    async fn snapshot(&self, node: &Node) -> Result<Option<Arc<Snapshot>>> {
        if !self.shared.buffer.lock().uses_snapshot {
            return Ok(None);
        }
        let mut snapshot = self.shared.snapshot.lock().await;
        if snapshot.is_none() {
            *snapshot = Some(Box::pin(node.snapshots.take()).await?);
        }
        Ok(snapshot.clone())
    }

    fn written(&self, map: MapId) -> Arc<Written> {
        let newest = || self.shared.buffer.lock().written(map).cloned();
        self.frozen.as_ref().map_or_else(newest, |frozen| frozen.get(&map).cloned()).unwrap_or_default()
    }

    async fn stored(&self, node: &Node, map: &MapDescriptor, keys: &[Bytes]) -> Result<Vec<Option<StoredValue>>> {
        let written = self.written(map.id);
        let others = Vec::from_iter(keys.iter().filter(|key| !written.entries.contains_key(*key)).cloned());
        let snapshot = self.snapshot(node).await?.map(|snapshot| snapshot.id);
        let mut found = rows::read(node, map, &others, snapshot).await?.into_iter();
        let mut buffer = self.shared.buffer.lock();
        let entry = |key: &Bytes| match written.entries.get(key) {
            Some((_, value)) => Ok(value.clone().map(|value| StoredValue::new(UNCOMMITTED, value))),
            None => {
                let entry = found.next().flatten();
                buffer.note_read(map, key, entry.as_ref()).map(|()| entry)
            }
        };
        keys.iter().map(entry).collect()
    }

    /// At least the own rows that a search finds.
    fn own_rows(&self, node: &Node, map: &MapDescriptor, search: &Search) -> BTreeSet<Place> {
        let written = self.written(map.id);
        if written.entries.is_empty() && written.appended.is_empty() {
            return BTreeSet::new();
        }
        let view = node.directory.view();
        let mut indexes = view.catalog.indexes().map(|index| index.columns);
        let columns = indexes.find(|columns| keystead_index::fingerprint(columns) == search.index);
        let mut buffer = self.shared.buffer.lock();
        match columns.filter(|_| buffer.written(map.id).is_some_and(|newest| Arc::ptr_eq(newest, &written))) {
            Some(columns) => buffer.find((map, &columns), search),
            None => written.places(),
        }
    }

    async fn search(
        &self,
        node: &Node,
        (map, (first, last)): (&MapDescriptor, Slots),
        search: &Search,
        own: &BTreeSet<Place>,
    ) -> Result<Found> {
        let (slots, snapshot) = (SlotRange::new(first, last), self.snapshot(node).await?.map(|snapshot| snapshot.id));
        let op = Op::Table(TableOp { map: map.name.clone(), action: Action::Find(slots, search.clone()) });
        let looked = match look(&**node.snapshots.links(), (snapshot, slots), Some((map.clone(), op))).await {
            // The partition was split or merged. As outside of a transaction, the statement scans instead.
            Err(error) if snapshot.is_none() && error.code == Code::Compacted => return Ok(Found::Building(0)),
            looked => looked?,
        };
        let (mark, Some(ReplyBody::Table(table::Outcome::Found(found)))) = looked else {
            return Err(unexpected());
        };
        let mut found = found_of(found);
        if let Found::Entries { sorted, irregular, .. } = &mut found {
            self.shared.buffer.lock().note_seen(map, (slots, mark), Some(search))?;
            let written = self.written(map.id);
            sorted.retain(|entry| !written.entries.contains_key(&entry.key));
            irregular.retain(|entry| !written.entries.contains_key(&entry.key));
            irregular.extend(written.entries_in((map, slots), own));
        }
        Ok(found)
    }

    /// Notes the scan of a partition, and returns its stored entries.
    async fn pages(
        &self,
        node: &Node,
        map: &MapDescriptor,
        slots: SlotRange,
    ) -> Result<snapshots::Pages<snapshots::Entries>> {
        let (links, snapshot) = (node.snapshots.links(), self.snapshot(node).await?);
        if !self.shared.buffer.lock().has_scanned(map.id, slots) {
            let (mark, _) = look(&**links, (snapshot.as_ref().map(|snapshot| snapshot.id), slots), None).await?;
            self.shared.buffer.lock().note_seen(map, (slots, mark), None)?;
        }
        Ok(snapshots::pages(links.clone(), (snapshot, slots), map.clone(), Bytes::new()))
    }
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl RowStore for Open {
    fn partitions(&self) -> Vec<Slots> {
        RowStore::partitions(&self.shared.host)
    }

    async fn entries(&self, map: &str, keys: Vec<Bytes>) -> keystead_stream::Result<Vec<Entry>> {
        self.on(map, |node, map| async move {
            let found = self.stored(&node, &map, &keys).await?;
            Ok(keys.into_iter().zip(found).filter_map(|(key, entry)| Some(entry_of(key, entry?.value))).collect())
        })
        .await
    }

    async fn read(&self, map: &str, keys: Vec<Bytes>) -> keystead_stream::Result<Vec<Option<Version>>> {
        self.shared.buffer.lock().will_write = true;
        self.on(map, |node, map| async move {
            self.stored(&node, &map, &keys).await?.into_iter().map(|it| it.map(version_of).transpose()).collect()
        })
        .await
    }

    async fn find(&self, map: &str, partitions: &[Slots], search: &Search) -> keystead_stream::Result<Vec<Found>> {
        self.on(map, |node, map| async move {
            let own = self.own_rows(&node, &map, search);
            let searches =
                stream::iter(partitions.iter().copied()).map(|it| self.search(&node, (&map, it), search, &own));
            searches.buffered(PARALLEL_REQUESTS).try_collect().await
        })
        .await
    }

    async fn change(&self, map: &str, codec: MapCodec, changes: Vec<Change>) -> keystead_stream::Result<Vec<usize>> {
        self.on(map, |node, map| async move {
            let inserts = || changes.iter().enumerate().filter(|(_, change)| change.expected == Expected::Absent);
            let is_unknown = |key: &&Bytes| self.shared.buffer.lock().exists(map.id, key).is_none();
            let unknown = Vec::from_iter(inserts().map(|(_, change)| &change.key).filter(is_unknown).cloned());
            let snapshot = self.snapshot(&node).await?.map(|snapshot| snapshot.id);
            let found = rows::read(&node, &map, &unknown, snapshot).await?;
            let mut buffer = self.shared.buffer.lock();
            // That a key was absent is the condition of its write.
            for (key, entry) in unknown.iter().zip(found).filter(|(_, entry)| entry.is_some()) {
                buffer.note_read(&map, key, entry.as_ref())?;
            }
            let failed = inserts().filter(|(_, change)| buffer.exists(map.id, &change.key) == Some(true));
            let failed = Vec::from_iter(failed.map(|(at, _)| at));
            let others = changes.into_iter().enumerate().filter(|(at, _)| failed.binary_search(at).is_err());
            buffer.change(&map, others.map(|(_, change)| change_of(&map, codec, change)).collect())?;
            Ok(failed)
        })
        .await
    }

    async fn append(
        &self,
        map: &str,
        codec: MapCodec,
        shard: u32,
        changes: Vec<Change>,
    ) -> keystead_stream::Result<()> {
        self.on(map, |_, map| async move {
            let values = changes.into_iter().filter_map(|change| change_of(&map, codec, change).value).collect();
            self.shared.buffer.lock().append(&map, &table::shard(&map.name, shard), values)
        })
        .await
    }
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl Transaction for Open {
    fn use_snapshot(&self) {
        self.shared.buffer.lock().uses_snapshot = true;
    }

    fn has_writes(&self) -> bool {
        self.shared.buffer.lock().has_writes()
    }

    fn position(&self) -> usize {
        self.shared.buffer.lock().position()
    }

    fn roll_back_to(&self, position: usize) {
        self.shared.buffer.lock().roll_back_to(position);
    }

    fn forget(&self, map: &str) {
        self.shared.buffer.lock().forget(map);
    }

    fn frozen(&self) -> Arc<dyn Transaction> {
        Arc::new(Open { shared: self.shared.clone(), frozen: Some(Arc::new(self.shared.buffer.lock().all_written())) })
    }

    async fn scan(&self, map: &str, (first, last): Slots) -> keystead_stream::Result<Option<Pages>> {
        self.on(map, |node, map| async move {
            let (slots, written) = (SlotRange::new(first, last), self.written(map.id));
            let wants_newest =
                written.entries.is_empty() && written.appended.is_empty() && self.snapshot(&node).await?.is_none();
            let stored = match self.pages(&node, &map, slots).await {
                // An ordinary scan follows the slots to their new partitions. Only a commit with writes must fail.
                Err(error) if wants_newest && error.code == Code::Compacted => {
                    self.shared.buffer.lock().note_repartitioned();
                    return Ok(None);
                }
                Ok(_) if wants_newest => return Ok(None),
                stored => stored?,
            };
            let own = Vec::from_iter(
                written.entries_in((&map, slots), &written.places()).chunks(PAGE_ENTRIES).map(|it| Ok(it.to_vec())),
            );
            let next = |(host, mut pages): (PeerHost, snapshots::Pages<_>)| async move {
                let page = host.lowered(|_| async { pages.try_next().await.map_err(as_conflict) }).await?;
                Ok(page.map(|page| (page, (host, pages))))
            };
            let stored =
                stream::try_unfold((self.shared.host.clone(), stored), next).map_ok(move |page: snapshots::Entries| {
                    let others = page.into_iter().filter(|(key, _)| !written.entries.contains_key(key));
                    others.map(|(key, stored)| entry_of(key, stored.value)).collect()
                });
            Ok(Some(stored.chain(stream::iter(own)).boxed()))
        })
        .await
    }

    async fn clear(&self, map: &str) -> keystead_stream::Result<()> {
        self.on(map, |node, map| async move {
            let delete = |keys: Vec<Bytes>| {
                let changes =
                    keys.into_iter().map(|key| table::Change { key, condition: Condition::Always, value: None });
                self.shared.buffer.lock().change(&map, changes.collect())
            };
            self.shared.buffer.lock().clear_appended(&map);
            let own = Vec::from_iter(self.written(map.id).entries.keys().cloned());
            delete(own)?;
            for slots in node.snapshots.links().partitions() {
                let mut pages = self.pages(&node, &map, slots).await?;
                while let Some(page) = pages.try_next().await? {
                    delete(page.iter().map(|(key, _)| Bytes::copy_from_slice(key)).collect())?;
                }
            }
            Ok(())
        })
        .await
    }

    async fn commit(&self) -> keystead_stream::Result<()> {
        let host = &self.shared.host;
        host.lowered(|node| async move {
            let mut changes = Changes::new(node.snapshots.links().clone());
            self.shared.buffer.lock().drain_into(&mut changes)?;
            let is_committed = changes.commit(host.random_id()).await?;
            // An open portal may outlive the transaction, and must not keep its snapshot.
            self.shared.snapshot.lock().await.take();
            is_committed.then_some(()).ok_or_else(|| conflict("what the transaction has read has changed"))
        })
        .await
    }
}
