//! One attempt to publish a batch, and the dead letters of the records that its sink refuses.

use super::Instance;
use crate::exchange::Chunk;
use crate::host::slot_in;
use crate::stored::OutboxRow;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{MapDescriptor, Value, ValueCodec};
use keystead_partition::executor::{Commit, MapWrite};
use keystead_stream::BatchId;
use keystead_stream::engine::{Cursor, Publisher, Record, publish_or_refuse};
use keystead_util::fence;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

/// The dead letters of one commit. Further records are refused again at the next attempt.
const LETTER_BYTES: usize = 1 << 20;
/// The suffixes that are tried for a key. With one slot to a shard, all of them miss once in 10^27 keys.
const SUFFIXES: u32 = 1 << 20;
/// How long a sink waits for the proof that this instance is the current one.
const FENCE_WAIT: Duration = Duration::from_secs(30);

/// A batch that has not been published because of some of its records.
pub(super) struct Refused {
    /// The batch's rows without those records.
    pub rest: Vec<OutboxRow>,
    pub letters: u64,
    /// Writes the dead letters.
    pub commit: Commit,
}

/// `None` if the batch has been published. The inner error is the sink's.
pub(super) async fn publish(
    instance: &Instance,
    publisher: &Arc<dyn Publisher>,
    id: &BatchId,
    batch: &Arc<Vec<OutboxRow>>,
) -> Result<keystead_stream::Result<Option<Refused>>> {
    let graph = &instance.layout().graph;
    let (publisher, batch, batch_id, policy) = (publisher.clone(), batch.clone(), id.clone(), graph.on_error);
    let attempt = move || {
        let chunks = batch.iter().flat_map(|row| &row.chunks);
        let records = chunks.map(records_of).collect::<keystead_stream::Result<Vec<_>>>()?.concat();
        let mut letters = publish_or_refuse(&*publisher, &batch_id, &records, policy)?;
        if letters.is_empty() {
            return Ok(None);
        }
        let mut bytes = 0;
        letters.retain(|_, letter| {
            let fits = bytes < LETTER_BYTES;
            bytes += letter.len();
            fits
        });
        let rest = batch.iter().map(|row| without(row, &letters)).collect::<keystead_stream::Result<_>>()?;
        Ok(Some((rest, letters)))
    };
    let (rest, letters) = match fenced(instance, attempt).await? {
        Ok(Some(refused)) => refused,
        Ok(None) => return Ok(Ok(None)),
        Err(error) => return Ok(Err(error)),
    };
    let map = instance.map_of(graph.nodes.len() - 1)?.ok_or_else(|| Error::internal("no map for dead letters"))?;
    let slots = instance.endpoint.port.rows.slots.numbers();
    let launch = instance.layout().launch;
    // A restore numbers the records of each inherited batch from 0.
    let origin = if id.launch == launch { String::new() } else { format!("{:016x}/", id.launch) };
    let name = |position: u64| format!("{}/{launch:016x}/{origin}{}/{position:020}", id.sink, id.partition);
    let write = |(position, letter)| letter_write(&map, &slots, &name(position), letter);
    let writes = letters.into_iter().map(write).collect::<Result<Vec<_>>>()?;
    let letters = writes.len() as u64;
    Ok(Ok(Some(Refused { rest, letters, commit: Commit { maps: vec![(map, writes)], ..Commit::default() } })))
}

/// Runs a sink's job, which can ask whether this instance still publishes the shard's output. Its thread outlives a
/// dropped instance, and then gets no answer.
async fn fenced<T: Send + 'static>(instance: &Instance, job: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let (ask, mut questions) = tokio::sync::mpsc::channel(1);
    let holds = move || {
        let (reply, answer) = sync_channel(1);
        ask.try_send(reply).is_ok() && answer.recv_timeout(FENCE_WAIT) == Ok(true)
    };
    let mut running = std::pin::pin!(instance.pipeline.pool.io(move || fence::run(holds, job)));
    loop {
        let reply = tokio::select! {
            biased;
            result = &mut running => return result,
            Some(reply) = questions.recv() => reply,
        };
        let is_current = instance.endpoint.port.confirm().await.is_ok();
        reply.try_send(is_current).ok();
    }
}

fn records_of(chunk: &Chunk) -> keystead_stream::Result<Vec<Record<'_>>> {
    let mut cursor = Cursor::default();
    std::iter::from_fn(|| cursor.read(&chunk.records).transpose()).collect()
}

fn without(row: &OutboxRow, letters: &BTreeMap<u64, String>) -> keystead_stream::Result<OutboxRow> {
    let filtered = |chunk: &Chunk| {
        let (mut cursor, mut records, mut count) = (Cursor::default(), Vec::new(), 0);
        for record in records_of(chunk)?.iter().filter(|record| !letters.contains_key(&record.position)) {
            cursor.write(&mut records, record);
            count += 1;
        }
        Ok(Chunk { count, records: records.into(), ..*chunk })
    };
    Ok(OutboxRow { chunks: row.chunks.iter().map(filtered).collect::<keystead_stream::Result<_>>()?, ..*row })
}

/// A sink has no edge to the map. A suffix to `name` puts the key into these slots, where it commits with the sink.
pub(super) fn letter_write(
    map: &MapDescriptor,
    slots: &RangeInclusive<u16>,
    name: &str,
    letter: String,
) -> Result<MapWrite> {
    let mut keys =
        (0..SUFFIXES).map(|suffix| format!("{name}-{suffix}")).map(|key| (slot_in(map, key.as_bytes()), key));
    let (slot, key) = keys.find(|(slot, _)| slots.contains(&slot.0)).ok_or_else(|| {
        Error::new(
            Code::InvalidRequest,
            format!("a sink cannot write dead letters to the replicated map {:?}", map.name),
        )
        .remedy("drop the map and run `keystead pipeline resume`, which creates it again")
    })?;
    let value = Value { codec: ValueCodec::Json, schema: map.schema, data: letter.into() };
    Ok(MapWrite { slot, key: key.into(), value: Some(value) })
}
