//! Reads and writes the rows of SQL's tables. The router stamps and retries each write, so none is repeated here.

use super::host::{PeerHost, RETRY_FOR};
use crate::step::map_codec;
use crate::{entries, push, watches};
use bytes::Bytes;
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::{self, Action, Outcome, TableOp};
use keystead_base::types::{Condition, MapDescriptor, Op, ReplyBody, Request, SlotRange, StoredValue, Value};
use keystead_index::Search;
use keystead_meta::MetaView;
use keystead_node::{GridService, Node};
use keystead_runtime::value_codec;
use keystead_sql::session::Source;
use keystead_sql_tables::Transaction;
use keystead_sql_tables::store::Slots;
use keystead_sql_tables::store::{
    Batch, Change, Entry, Expected, Found, Reserved, RowStore, Start, Store, Version, Watch,
};
use keystead_stream::MapCodec;
use keystead_transactions::snapshots::look;
use keystead_transactions::tables::{Changes, Reservation, slot_in};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The limits of one request, which must fit into a log entry.
pub(super) const REQUEST_ROWS: usize = 2_048;
const REQUEST_BYTES: usize = 384 << 10;
/// The keys of one read. The sizes of their values are not known.
const READ_KEYS: usize = 16;
pub(super) const PARALLEL_REQUESTS: usize = 32;
/// The pause of a statement that has lost a race is random, up to this.
const MAX_PAUSE_MICROS: u64 = 8_000;

fn command(op: Op) -> Request {
    let (read, ack, deadline_ms) = (Default::default(), Default::default(), RETRY_FOR.as_millis() as u32);
    Request { affinity: None, op, read, ack, stamp: None, deadline_ms }
}

pub(super) async fn execute(node: &Node, op: Op) -> Result<ReplyBody> {
    Ok(node.execute(command(op), 0).await?.body)
}

pub(super) fn unexpected() -> Error {
    Error::internal("an operation on a table has a reply of another kind")
}

pub(super) async fn act(node: &Node, map: &str, action: Action) -> Result<Outcome> {
    match execute(node, Op::Table(TableOp { map: map.to_owned(), action })).await? {
        ReplyBody::Table(outcome) => Ok(outcome),
        _ => Err(unexpected()),
    }
}

/// Performs an action that takes numbers, and returns the first.
async fn take_numbers(node: &Node, map: &str, action: Action) -> Result<u64> {
    let Outcome::First(first) = act(node, map, action).await? else { return Err(unexpected()) };
    Ok(first)
}

pub(super) fn descriptor<'a>(view: &'a MetaView, map: &str) -> Result<&'a MapDescriptor> {
    view.map(map).ok_or_else(|| Error::new(Code::NoSuchMap, format!("map {map:?} has been dropped")))
}

/// Divides keys, each with the size of its item, into requests for one partition. Returns their indexes, in order.
fn requests<'a>(
    view: &MetaView,
    map: &MapDescriptor,
    items: impl Iterator<Item = (&'a Bytes, usize)>,
    most: usize,
) -> Vec<Vec<usize>> {
    let (mut full, mut open) = (Vec::new(), BTreeMap::<_, (Vec<usize>, usize)>::new());
    for (at, (key, bytes)) in items.enumerate() {
        let request = open.entry(view.partition_of(slot_in(map, key))).or_default();
        if request.0.len() == most || !request.0.is_empty() && request.1 + bytes > REQUEST_BYTES {
            full.push(std::mem::take(request).0);
        }
        request.0.push(at);
        request.1 += bytes;
    }
    full.extend(open.into_values().map(|(request, _)| request));
    full
}

pub(super) fn change_of(
    map: &MapDescriptor,
    codec: MapCodec,
    Change { key, expected, value }: Change,
) -> table::Change {
    let condition = match expected {
        Expected::Any => Condition::Always,
        Expected::Absent => Condition::Absent,
        Expected::Revision(revision) => Condition::Revision(revision),
    };
    let value = value.map(|data| Value { codec: value_codec(codec), schema: map.schema, data });
    table::Change { key, condition, value }
}

/// The changes in the grid's form, and the requests that they make.
pub(super) fn divide(
    node: &Node,
    map: &str,
    codec: MapCodec,
    changes: Vec<Change>,
) -> Result<(Vec<table::Change>, Vec<Vec<usize>>)> {
    let view = node.directory.view();
    let map = descriptor(&view, map)?;
    let changes = Vec::from_iter(changes.into_iter().map(|change| change_of(map, codec, change)));
    let requests = requests(&view, map, changes.iter().map(|change| (&change.key, change.bytes())), REQUEST_ROWS);
    Ok((changes, requests))
}

/// Writes a request in one batch. `CrossSlot` means that its partition has been split, and that nothing is written.
async fn change_some(node: &Node, map: &str, all: &[table::Change], request: Vec<usize>) -> Result<Vec<usize>> {
    let changes: Vec<table::Change> = request.iter().map(|at| all[*at].clone()).collect();
    let slot = slot_in(descriptor(&node.directory.view(), map)?, &changes[0].key);
    let Outcome::Changed(failed) = act(node, map, Action::Change(slot, changes)).await? else {
        return Err(unexpected());
    };
    failed.into_iter().map(|at| request.get(at as usize).copied().ok_or_else(unexpected)).collect()
}

/// As [`change_some`], but divides the request again after a split.
async fn change_each(node: &Node, map: &str, all: &[table::Change], request: Vec<usize>) -> Result<Vec<usize>> {
    let (mut open, mut failed) = (vec![request], Vec::new());
    while let Some(request) = open.pop() {
        match change_some(node, map, all, request.clone()).await {
            Err(error) if error.code == Code::CrossSlot => {
                let parts = divide_again(node, map, request.iter().map(|at| &all[*at].key))?;
                if parts.len() < 2 {
                    return Err(error);
                }
                open.extend(parts.into_iter().map(|part| part.into_iter().map(|at| request[at]).collect()));
            }
            some => failed.extend(some?),
        }
    }
    Ok(failed)
}

/// The indexes of one request's keys, by their present partitions.
pub(super) fn divide_again<'a>(
    node: &Node,
    map: &str,
    keys: impl Iterator<Item = &'a Bytes>,
) -> Result<Vec<Vec<usize>>> {
    let view = node.directory.view();
    Ok(requests(&view, descriptor(&view, map)?, keys.map(|key| (key, 0)), usize::MAX))
}

/// The entries of these keys: the newest, or those of a snapshot.
pub(super) async fn read(
    node: &Node,
    map: &MapDescriptor,
    keys: &[Bytes],
    snapshot: Option<u64>,
) -> Result<Vec<Option<StoredValue>>> {
    let read_some = |request: Vec<usize>| async move {
        let (name, first) = (map.name.clone(), &keys[request[0]]);
        let op = match request.len() {
            1 => Op::Get { map: name, key: first.clone() },
            _ => Op::GetMany { map: name, keys: request.iter().map(|at| keys[*at].clone()).collect() },
        };
        let reply = match snapshot {
            None => Some(execute(node, op).await?),
            _ => {
                let links = &**node.snapshots.links();
                // The snapshot is lost if this partition is no longer that of all the keys.
                look(links, (snapshot, links.partition_of(slot_in(map, first))), Some((map.clone(), op))).await?.1
            }
        };
        match reply {
            Some(ReplyBody::Entry(entry)) => Ok(vec![(request[0], entry)]),
            Some(ReplyBody::Entries(entries)) => Ok(request.into_iter().zip(entries).collect()),
            _ => Err(unexpected()),
        }
    };
    let requests = requests(&node.directory.view(), map, keys.iter().map(|key| (key, key.len())), READ_KEYS);
    let found: Vec<_> = stream::iter(requests).map(read_some).buffer_unordered(PARALLEL_REQUESTS).try_concat().await?;
    let mut entries = vec![None; keys.len()];
    found.into_iter().for_each(|(at, entry)| entries[at] = entry);
    Ok(entries)
}

pub(super) fn version_of(StoredValue { revision, value, .. }: StoredValue) -> Result<Version> {
    if keystead_partition::redis_value::collection_summary(&value).is_some() {
        return Err(
            Error::new(Code::WrongCodec, "a key holds a Redis collection").remedy("change it with Redis commands")
        );
    }
    Ok(Version { revision, codec: map_codec(value.codec), value: value.data })
}

pub(super) fn entry_of(key: Bytes, value: Value) -> Entry {
    let value =
        keystead_partition::redis_value::collection_summary(&value).map_or(value, |it| Value::utf8(it.to_string()));
    Entry { key, codec: map_codec(value.codec), value: value.data }
}

pub(super) fn partitions(node: &Node) -> Vec<Slots> {
    node.snapshots.links().partitions().into_iter().map(|slots| (slots.first.0, slots.last.0)).collect()
}

async fn find_in(node: &Node, map: &str, (first, last): Slots, search: &Search) -> Result<Found> {
    match act(node, map, Action::Find(SlotRange::new(first, last), search.clone())).await {
        Err(error) if error.code == Code::CrossSlot => Ok(Found::Building(0)),
        Err(error) => Err(error),
        Ok(Outcome::Found(found)) => Ok(found_of(found)),
        Ok(_) => Err(unexpected()),
    }
}

pub(super) fn found_of(found: table::Found) -> Found {
    let entries = |all: Vec<(Bytes, Value)>| all.into_iter().map(|(key, value)| entry_of(key, value)).collect();
    match found {
        table::Found::Entries { sorted, irregular, has_more } => {
            Found::Entries { sorted: entries(sorted), irregular: entries(irregular), has_more }
        }
        table::Found::TooMany => Found::TooMany,
        table::Found::Building(entries) => Found::Building(entries),
    }
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl RowStore for PeerHost {
    fn partitions(&self) -> Vec<Slots> {
        self.node().map_or(Vec::new(), |node| partitions(&node))
    }

    async fn entries(&self, map: &str, keys: Vec<Bytes>) -> keystead_stream::Result<Vec<Entry>> {
        let (node, mut found, mut open) = (self.node(), Vec::new(), Vec::new());
        for key in keys {
            let get = command(Op::Get { map: map.to_owned(), key: key.clone() });
            match node.as_ref().ok().and_then(|node| node.get_now(&get)).map(|reply| reply.body) {
                Some(ReplyBody::Entry(stored)) => found.extend(stored.map(|stored| entry_of(key, stored.value))),
                _ => open.push(key),
            }
        }
        if !open.is_empty() {
            let source = &Source::Map(map.to_owned());
            let get = |key: Bytes| Box::pin(self.call(move |node| entries::get(node, source, key.clone())));
            let routed: Vec<_> = stream::iter(open)
                .map(get)
                .buffered(PARALLEL_REQUESTS)
                .try_collect()
                .await
                .map_err(|it| it.lowered())?;
            found.extend(routed.into_iter().flatten().map(|it| Entry {
                key: it.key,
                codec: it.codec,
                value: it.value,
            }));
        }
        Ok(found)
    }

    async fn find(&self, map: &str, partitions: &[Slots], search: &Search) -> keystead_stream::Result<Vec<Found>> {
        self.lowered(|node| async move {
            let searches =
                stream::iter(partitions.iter().copied()).map(|partition| find_in(&node, map, partition, search));
            searches.buffered(PARALLEL_REQUESTS).try_collect().await
        })
        .await
    }

    async fn read(&self, map: &str, keys: Vec<Bytes>) -> keystead_stream::Result<Vec<Option<Version>>> {
        self.lowered(|node| async move {
            let entries = read(&node, descriptor(&node.directory.view(), map)?, &keys, None).await?;
            entries.into_iter().map(|entry| entry.map(version_of).transpose()).collect()
        })
        .await
    }

    async fn change(&self, map: &str, codec: MapCodec, changes: Vec<Change>) -> keystead_stream::Result<Vec<usize>> {
        self.lowered(|node| async move {
            let (changes, requests) = divide(&node, map, codec, changes)?;
            let writes = stream::iter(requests).map(|request| change_each(&node, map, &changes, request));
            writes.buffer_unordered(PARALLEL_REQUESTS).try_concat().await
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
        self.lowered(|node| async move {
            let (mut changes, requests) = divide(&node, map, codec, changes)?;
            for request in requests {
                let values = request.into_iter().filter_map(|at| changes[at].value.take()).collect();
                take_numbers(&node, map, Action::Append(table::shard(map, shard), values)).await?;
            }
            Ok(())
        })
        .await
    }
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl Store for PeerHost {
    fn clock_ms(&self) -> u64 {
        self.ports.clock.unix_ms()
    }

    fn count_cached(&self) {
        if let Ok(node) = self.node() {
            node.tables.cached_statements.fetch_add(1, Relaxed);
        }
    }

    fn known_version(&self) -> u64 {
        self.node().map_or(u64::MAX, |node| node.directory.view().version)
    }

    async fn metadata_version(&self) -> keystead_stream::Result<u64> {
        if let Ok(node) = self.node()
            && node.router.is_caught_up()
        {
            let view = node.directory.view();
            node.access.follow(&view);
            return Ok(view.version);
        }
        Ok(Box::pin(self.current_view()).await.map_err(|error| error.lowered())?.version)
    }

    async fn next_numbers(
        &self,
        map: &str,
        shards: u32,
        stream: Option<&str>,
    ) -> keystead_stream::Result<BTreeMap<Bytes, u64>> {
        self.lowered(|node| async move {
            let next = |shard: Bytes| {
                take_numbers(&node, map, Action::Append(shard.clone(), Vec::new())).map_ok(|next| (shard, next))
            };
            stream::iter(0..shards)
                .map(|index| {
                    next(stream.map_or_else(|| table::shard(map, index), |key| table::shard_beside(key.as_bytes())))
                })
                .buffered(PARALLEL_REQUESTS)
                .try_collect()
                .await
        })
        .await
    }

    async fn watch(&self, map: &str, start: Start) -> keystead_stream::Result<Watch> {
        self.lowered(|node| watches::watch(node, map, start)).await
    }

    async fn push(&self, map: &str, codec: MapCodec, batch: Batch) -> keystead_stream::Result<[u64; 2]> {
        self.lowered(|node| async move { push::push(&node, map, codec, batch).await }).await
    }

    fn begin(&self) -> Arc<dyn Transaction> {
        crate::transaction::begin(self.clone())
    }

    async fn change_all(
        &self,
        map: &str,
        codec: MapCodec,
        shard: Option<u32>,
        changes: Vec<Change>,
        reserved: &mut Option<Reserved>,
    ) -> keystead_stream::Result<bool> {
        let mut reservation = reserved.take().and_then(|it| Some(*it.locks.downcast::<Reservation>().ok()?));
        let is_blind = changes.iter().all(|change| change.expected == Expected::Any);
        let divided = self.lowered(|node| {
            let changes = changes.clone();
            async move { divide(&node, map, codec, changes) }
        });
        let (divided, requests) = divided.await?;
        let needs_no_locks = changes.len() <= 1 || is_blind && requests.len() == 1;
        if needs_no_locks && reservation.is_none() {
            let whole = match (shard, &requests[..]) {
                (Some(shard), _) => return self.append(map, codec, shard, changes).await.map(|()| true),
                (None, [whole]) => whole.clone(),
                (None, _) => return self.change(map, codec, changes).await.map(|failed| failed.is_empty()),
            };
            let divided = &divided;
            let written = self.lowered(|node| async move {
                match change_some(&node, map, divided, whole).await {
                    // The keys are in several partitions now, so they need locks.
                    Err(error) if error.code == Code::CrossSlot => Ok(None),
                    failed => failed.map(Some),
                }
            });
            if let Some(failed) = written.await? {
                return Ok(failed.is_empty());
            }
        }
        self.lowered(|node| async move {
            let (view, mut all) = (node.directory.view(), Changes::new(node.snapshots.links().clone()));
            let (map, shard) = (descriptor(&view, map)?, shard.map(|shard| table::shard(map, shard)));
            for change in divided {
                match (&shard, change) {
                    (Some(shard), table::Change { value: Some(value), .. }) => all.append(map, shard.clone(), value),
                    (_, change) => all.change(map, change),
                }
            }
            let is_written = all.commit_or_reserve(self.random_id(), &mut reservation).await?;
            if let Some(mut locks) = reservation {
                let version = |(key, entry): (_, Option<_>)| Ok((key, entry.map(version_of).transpose()?));
                let entries = std::mem::take(&mut locks.entries).into_iter().map(version).collect::<Result<_>>()?;
                *reserved = Some(Reserved { entries, locks: Box::new(locks) });
            } else if !is_written {
                clock::sleep(Duration::from_micros(self.ports.random.next_u64() % MAX_PAUSE_MICROS)).await;
            }
            Ok(is_written)
        })
        .await
    }

    async fn reserve(&self, map: &str, column: &str, count: u64) -> keystead_stream::Result<u64> {
        let action = Action::Reserve(format!("{map}.{column}").into(), count);
        self.lowered(|node| async move { take_numbers(&node, map, action).await }).await
    }
}
