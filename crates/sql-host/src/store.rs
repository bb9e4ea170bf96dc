//! Creates and writes the maps of SQL's tables. The router stamps and retries each write, so none is repeated here.

use super::host::{PeerHost, RETRY_FOR, change_metadata, unless_absent};
use crate::errors::of_statement;
use crate::step::map_codec;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::{self, Action, TableOp};
use keystead_base::types::{
    Command, Condition, MapDescriptor, MapOptions, MapSpec, Op, Operation, ReplyBody, SLOTS, Slot, Value, affinity_of,
    msgpack, slot_of,
};
use keystead_meta::pipelines::{TABLES_VERSION, activate};
use keystead_meta::{MetaView, catalog, new_map};
use keystead_node::{GridService, Node};
use keystead_runtime::PipelineService;
use keystead_runtime::builtin::hashes;
use keystead_runtime::{key_codec, new_sink_map, value_codec};
use keystead_sql::session::{self, Store};
use keystead_sql_write::{Change, Expected, Version};
use keystead_stream::{KeyFormat, MapCodec};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

/// The limits of one request, which must fit into a log entry.
const REQUEST_ROWS: usize = 2_048;
const REQUEST_BYTES: usize = 384 << 10;
/// The keys of one read. The sizes of their values are not known.
const READ_KEYS: usize = 16;
const PARALLEL_REQUESTS: usize = 32;

async fn execute(node: &Node, op: Operation) -> Result<ReplyBody> {
    let (read, ack, deadline_ms) = (Default::default(), Default::default(), RETRY_FOR.as_millis() as u32);
    Ok(node.execute_command(Command { affinity: None, op, read, ack, stamp: None, deadline_ms }, 0).await?.body)
}

fn unexpected() -> Error {
    Error::internal("an operation on a table has a reply of another kind")
}

async fn act(node: &Node, map: &str, action: Action) -> Result<Vec<u64>> {
    require_version(node).await?;
    match execute(node, Operation::Table(TableOp { map: map.to_owned(), action })).await? {
        ReplyBody::Task(reply) => msgpack::from_slice(&reply.data).map_err(|_| unexpected()),
        _ => Err(unexpected()),
    }
}

async fn require_version(node: &Node) -> Result<()> {
    if node.directory.view().active_version() >= TABLES_VERSION {
        return Ok(());
    }
    change_metadata(node, &|view| activate(view, TABLES_VERSION)).await
}

fn descriptor(view: &MetaView, map: &str) -> Result<MapDescriptor> {
    view.map(map).cloned().ok_or_else(|| Error::new(Code::NoSuchMap, format!("map {map:?} has been dropped")))
}

fn slot_in(map: &MapDescriptor, key: &[u8]) -> Slot {
    map.affinity().map_or_else(|| slot_of(affinity_of(key)), |affinity| slot_of(&affinity))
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

/// The changes in the grid's form, and the requests that they make.
fn divide(
    node: &Node,
    map: &str,
    codec: MapCodec,
    changes: Vec<Change>,
) -> Result<(Vec<table::Change>, Vec<Vec<usize>>)> {
    let view = node.directory.view();
    let (map, codec) = (descriptor(&view, map)?, value_codec(codec));
    let convert = |Change { key, expected, value }| {
        let condition = match expected {
            Expected::Any => Condition::Always,
            Expected::Absent => Condition::Absent,
            Expected::Revision(revision) => Condition::Revision(revision),
        };
        table::Change { key, condition, value: value.map(|data| Value { codec, schema: map.schema, data }) }
    };
    let changes: Vec<table::Change> = changes.into_iter().map(convert).collect();
    let requests = requests(&view, &map, changes.iter().map(|change| (&change.key, change.bytes())), REQUEST_ROWS);
    Ok((changes, requests))
}

async fn change_some(node: &Node, map: &str, all: &[table::Change], request: Vec<usize>) -> Result<Vec<usize>> {
    let changes: Vec<table::Change> = request.iter().map(|at| all[*at].clone()).collect();
    // Peers of 0.1.1 take these too.
    if changes.iter().all(|change| change.condition == Condition::Always && change.value.is_some()) {
        let entries = changes.into_iter().filter_map(|change| Some((change.key, change.value?))).collect();
        return execute(node, Op::PutMany { map: map.to_owned(), entries }.into()).await.map(|_| Vec::new());
    }
    let slot = slot_in(&descriptor(&node.directory.view(), map)?, &changes[0].key);
    let failed = act(node, map, Action::Change(slot, changes)).await?;
    failed.into_iter().map(|at| request.get(at as usize).copied().ok_or_else(unexpected)).collect()
}

async fn read_some(node: &Node, map: &str, all: &[Bytes], request: Vec<usize>) -> Result<Vec<(usize, Version)>> {
    let op = Op::GetMany { map: map.to_owned(), keys: request.iter().map(|at| all[*at].clone()).collect() };
    let ReplyBody::Entries(entries) = execute(node, op.into()).await? else { return Err(unexpected()) };
    let found = request.into_iter().zip(entries).filter_map(|(at, entry)| Some((at, entry?)));
    let version = |revision, value: Value| match keystead_partition::redis_value::collection_summary(&value) {
        Some(_) => {
            Err(Error::new(Code::WrongCodec, "a key holds a Redis collection").remedy("change it with Redis commands"))
        }
        None => Ok(Version { revision, codec: map_codec(value.codec), value: value.data }),
    };
    found.map(|(at, entry)| Ok((at, version(entry.revision, entry.value)?))).collect()
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl Store for PeerHost {
    async fn metadata_version(&self) -> session::Result<u64> {
        Ok(self.current_view().await?.version)
    }

    fn state_of(&self, job: &str) -> Option<&'static str> {
        Some(self.node().ok()?.directory.view().extensions.pipelines.get(job)?.row.state.name())
    }

    fn has_map(&self, map: &str) -> bool {
        self.node().is_ok_and(|node| node.directory.view().map(map).is_some())
    }

    fn followers(&self, map: &str) -> Vec<String> {
        let Ok(view) = self.node().map(|node| node.directory.view()) else { return Vec::new() };
        let rows = view.extensions.pipelines.all().map(|each| &each.row);
        rows.filter(|row| row.followed_maps().any(|followed| followed == map)).map(|row| row.name.clone()).collect()
    }

    fn derived_maps(&self, map: &str) -> Vec<String> {
        let Ok(view) = self.node().map(|node| node.directory.view()) else { return Vec::new() };
        let followers = self.followers(map).into_iter().filter_map(|name| view.extensions.pipelines.get(&name));
        followers.flat_map(|each| each.row.written_maps().map(str::to_owned)).collect()
    }

    async fn launch_hashes(&self, job: &str, view: &str, prefix: &str) -> session::Result<()> {
        let arguments = &json!({ "map": view, "prefix": prefix });
        self.call(|node| async move { node.pipelines.launch(job, hashes::KIND, arguments.clone()).await.map(drop) })
            .await
    }

    async fn replace_view(
        &self,
        name: &str,
        job: (&str, Json),
        standby: (&str, Json),
        (old, new): (&str, &str),
    ) -> session::Result<()> {
        let define = &|view: &MetaView| catalog::replace(view, name, Some(old), Some(new));
        self.once(|node| async move { node.pipelines.replace(session::job::KIND, job, standby, define).await }).await
    }

    async fn create_map(&self, map: &str, formats: (KeyFormat, MapCodec)) -> session::Result<()> {
        self.call(|node| async move { change_metadata(&node, &|view| new_sink_map(view, map, formats)).await }).await
    }

    async fn create_table(
        &self,
        name: &str,
        definition: &str,
        formats: (KeyFormat, MapCodec),
        ttl_ms: u64,
    ) -> session::Result<()> {
        let spec = MapSpec::new(name, key_codec(formats.0), value_codec(formats.1));
        let spec = &spec.options(MapOptions { ttl_ms, ..MapOptions::default() });
        let create = &|view: &MetaView| {
            let (mut changes, map) =
                (catalog::replace(view, name, None, Some(definition))?, new_map(view, spec)?.changes);
            if map.is_empty() && !changes.is_empty() {
                return Err(Error::new(Code::MapExists, format!("a map named {name} exists")));
            }
            changes.extend(map);
            Ok(changes)
        };
        self.call(|node| async move {
            require_version(&node).await?;
            change_metadata(&node, create).await
        })
        .await
    }

    async fn read(&self, map: &str, keys: Vec<Bytes>) -> session::Result<Vec<Option<Version>>> {
        self.once(|node| async move {
            let (view, mut entries) = (node.directory.view(), vec![None; keys.len()]);
            let requests =
                requests(&view, &descriptor(&view, map)?, keys.iter().map(|key| (key, key.len())), READ_KEYS);
            let reads = stream::iter(requests).map(|request| read_some(&node, map, &keys, request));
            let found = reads.buffer_unordered(PARALLEL_REQUESTS).try_concat().await?;
            found.into_iter().for_each(|(at, version)| entries[at] = Some(version));
            Ok(entries)
        })
        .await
    }

    async fn change(&self, map: &str, codec: MapCodec, changes: Vec<Change>) -> session::Result<Vec<usize>> {
        self.once(|node| async move {
            let (changes, requests) = divide(&node, map, codec, changes)?;
            let writes = stream::iter(requests).map(|request| change_some(&node, map, &changes, request));
            writes.buffer_unordered(PARALLEL_REQUESTS).try_concat().await
        })
        .await
    }

    async fn append(&self, map: &str, codec: MapCodec, shard: u32, changes: Vec<Change>) -> session::Result<()> {
        self.once(|node| async move {
            let (mut changes, requests) = divide(&node, map, codec, changes)?;
            for request in requests {
                let values = request.into_iter().filter_map(|at| changes[at].value.take()).collect();
                act(&node, map, Action::Append(table::shard(map, shard), values)).await?;
            }
            Ok(())
        })
        .await
    }

    async fn reserve(&self, map: &str, column: &str, count: u64) -> session::Result<u64> {
        let action = Action::Reserve(format!("{map}.{column}").into(), count);
        self.once(|node| async move { act(&node, map, action).await?.pop().ok_or_else(unexpected) }).await
    }

    async fn clear(&self, map: &str) -> session::Result<()> {
        self.once(|node| async move {
            let mut from = None;
            loop {
                let op = Op::Clear { map: map.to_owned(), from, until: Slot(SLOTS - 1), limit: REQUEST_ROWS as u32 };
                match execute(&node, op.into()).await {
                    Ok(ReplyBody::Cleared { next: Some(next), .. }) => from = Some(next),
                    done => return unless_absent(done),
                }
            }
        })
        .await
    }

    async fn flush(&self, job: Option<&str>) -> session::Result<Vec<(String, session::Error)>> {
        let stopped = self.call(|node| async move { node.pipelines.flush(job).await }).await?;
        Ok(stopped.into_iter().map(|(name, error)| (name, of_statement(error))).collect())
    }
}
