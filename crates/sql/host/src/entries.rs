//! Reads maps and pipeline state for batch queries.

use super::host::ATTEMPT;
use crate::step::{Input, Part};
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    Cursor, KeyCodec, Op, ReplyBody, Request, SLOTS, Slot, SlotRange, StoredValue, TaskPayload, ValueCodec, msgpack,
};
use keystead_node::tasks::scatter;
use keystead_node::{GridService, Node, Scatter};
use keystead_partition::compute::SQL_STEP;
use keystead_runtime::{KeyFormat, PipelineService, StateKey, StatePage};
use keystead_sql::session::{Entries, Entry, Source};
use keystead_sql_tables::store::Slots;
use keystead_stream::engine::MapCodec;
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;

const PAGE_BYTES: u32 = 1 << 20;

async fn execute(node: &Node, op: Op) -> Result<ReplyBody> {
    let (read, ack, deadline_ms) = (Default::default(), Default::default(), ATTEMPT.as_millis() as u32);
    Ok(node.execute(Request { affinity: None, op, read, ack, stamp: None, deadline_ms }, 0).await?.body)
}

fn unexpected() -> Error {
    Error::internal("a read of a map has a reply of another kind")
}

fn of_map(key: Bytes, stored: StoredValue) -> Entry {
    let entry = crate::rows::entry_of(key, stored.value);
    Entry { key: entry.key, codec: entry.codec, value: entry.value }
}

fn of_state(page: StatePage) -> Entries {
    let entries =
        page.entries.into_iter().map(|each| Entry { key: each.key, codec: MapCodec::Msgpack, value: each.value });
    Entries { key_format: page.key_format, entries: entries.collect(), next: page.next }
}

pub(super) async fn get(node: Arc<Node>, source: &Source, key: Bytes) -> Result<Option<Entry>> {
    match source {
        Source::Map(map) => match execute(&node, Op::Get { map: map.clone(), key: key.clone() }).await? {
            ReplyBody::Entry(stored) => Ok(stored.map(|stored| of_map(key, stored))),
            _ => Err(unexpected()),
        },
        Source::State(pipeline, state) => {
            Ok(of_state(node.pipelines.get_state(pipeline, state, StateKey::Bytes(key), ATTEMPT).await?).entries.pop())
        }
    }
}

pub(super) async fn scan(node: Arc<Node>, source: &Source, cursor: Option<Bytes>, limit: usize) -> Result<Entries> {
    let map = match source {
        Source::Map(map) => map,
        Source::State(pipeline, state) => {
            return node.pipelines.scan_state(pipeline, state, cursor, limit, ATTEMPT).await.map(of_state);
        }
    };
    let (from, until) = (cursor.as_ref().map(Cursor::from_token).transpose()?, Slot(SLOTS - 1));
    let op =
        Op::Scan { map: map.clone(), prefix: Bytes::new(), from, until, limit: limit as u32, max_bytes: PAGE_BYTES };
    let ReplyBody::Page { entries, next } = execute(&node, op).await? else { return Err(unexpected()) };
    let key_format = match node.directory.view().map(map).map(|map| map.key_codec) {
        Some(KeyCodec::Utf8) => KeyFormat::Utf8,
        Some(KeyCodec::I64) => KeyFormat::I64,
        _ => KeyFormat::Bytes,
    };
    let entries = entries.into_iter().map(|(key, stored)| of_map(key, stored)).collect();
    Ok(Entries { key_format, entries, next: next.as_ref().map(Cursor::to_token) })
}

/// Asks the leader once that has the cursor's slot. The cursor is a slot (2, big-endian) to begin at, or else that of the
/// partition's last step followed by a zero byte.
pub(super) async fn step(
    node: Arc<Node>,
    (first, last): Slots,
    fragment: Bytes,
    cursor: Option<Bytes>,
) -> Result<(Bytes, Option<Bytes>)> {
    let from = cursor.as_deref().and_then(<[u8]>::first_chunk).map_or(first, |slot| u16::from_be_bytes(*slot));
    let cursor = cursor.filter(|cursor| cursor.len() > 2).map(|cursor| cursor.slice(..cursor.len() - 1));
    let found = node.directory.view().ranges_in(SlotRange::new(from, last)).first().copied();
    let (range, slots) = found.ok_or_else(|| Error::new(Code::NotReady, "this peer knows no partitions yet"))?;
    let (partition, router) = (range.id, &node.router);
    let no_leader =
        || Error::new(Code::NoLeader, "no leader is known at the moment").at(format!("partition {partition}"));
    let leader = router.leader_or_replica(partition.group()).ok_or_else(no_leader)?;
    let data =
        rmp_serde::to_vec_named(&Input { fragment, cursor }).map_err(|error| Error::internal(error.to_string()))?;
    let payload = TaskPayload { codec: ValueCodec::Msgpack, data: data.into() };
    let request = Scatter { name: SQL_STEP.to_owned(), payload, id: 0, partial: false, parts: true, deadline_ms: 0 };
    // A query may leave a read unpolled for long, which must not hold one of the peer's few places for steps.
    let (asking, until) = (node.clone(), Instant::now() + ATTEMPT);
    let asked =
        clock::spawn(async move { scatter::ask(&asking, &request, leader, vec![(partition, slots)], until).await });
    let stopped = |_| Error::new(Code::ShuttingDown, "the peer has stopped");
    let mut reply = AbortOnDropHandle::new(asked).await.map_err(stopped)?;
    if let Some((_, error)) = reply.failed.pop() {
        router.forget_leader(partition.group());
        if let Some(leader) = error.leader.as_deref().and_then(|leader| leader.parse().ok()) {
            router.note_leader(partition.group(), leader);
        }
        return Err(match error.code {
            Code::NoSuchTask | Code::TaskNotCarried => {
                Error::new(Code::ProtocolMismatch, "a partition's leader has no SQL")
                    .at(format!("peer {}", node.directory.name_of(leader)))
                    .remedy("build it with the feature sql")
            }
            // The leader is busy with other queries' steps.
            Code::Overloaded => Error { code: Code::DeadlineExceeded, ..error },
            _ => router.for_clients(error),
        });
    }
    let part: Part = reply.part.and_then(|part| msgpack::from_slice(&part).ok()).ok_or_else(unexpected)?;
    let next = (slots.last.0 < last).then(|| Bytes::copy_from_slice(&(slots.last.0 + 1).to_be_bytes()));
    Ok((part.rows, part.cursor.map(|cursor| [&cursor[..], &[0]].concat().into()).or(next)))
}
