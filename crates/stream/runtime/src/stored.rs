//! The runtime's own rows in a shard: progress and outboxes. They have no key's slot, so they stay in memory.
//! Their formats are persisted and start with their version.

use super::exchange::Chunk;
use super::layout::Layout;
use super::shard::ShardRows;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_stream::engine::rows::{self, RowKey, Table, Writes};
use keystead_stream::engine::savepoint::Position;
use keystead_stream::engine::varint::{put, put_bytes, put_signed, take, take_bytes, take_signed};
use keystead_stream::engine::{Metrics, Scope, Seen};
use keystead_stream::{Progress, Timestamp};
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;
/// Follows a split's number in the sub-key of what it leaves out after a restore.
pub(super) const SEEN: u8 = b's';
/// The key of the rows with the records that a restore has left for a stage.
const INHERITED: Scope<'static> = Scope { key: b"in", ..Scope::OPERATOR };

/// How far one split, or one stage or sink in one shard, has come. Stored as positional MessagePack.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ProgressRow {
    /// A stage's input watermark, or a source's own.
    pub watermark: Timestamp,
    /// The end of the input has been processed.
    pub ended: bool,
    /// A stage: the position of its next output. A sink or subscription: the end of what has been delivered.
    pub position: u64,
    /// For a split this is also the number of its next event.
    pub events_in: u64,
    pub events_out: u64,
    pub late: u64,
    /// Always 0 for a sink: its dead letters are the events that came in and did not go out.
    pub dead_letters: u64,
    pub metrics: Metrics,
    /// A stage, by input and sender: every record below this position has been processed.
    pub marks: Vec<Vec<u64>>,
    /// A split: its reader's checkpoint.
    pub checkpoint: Option<Bytes>,
    pub progress: Option<Progress>,
    /// A sink: the number of batches that have been published.
    pub batches: u64,
    /// A sink: the end of the batch that is being published.
    pub sealed: Option<u64>,
}

impl Default for ProgressRow {
    fn default() -> Self {
        ProgressRow {
            watermark: Timestamp::MIN,
            ended: false,
            position: 0,
            events_in: 0,
            events_out: 0,
            late: 0,
            dead_letters: 0,
            metrics: Metrics::default(),
            marks: Vec::new(),
            checkpoint: None,
            progress: None,
            batches: 0,
            sealed: None,
        }
    }
}

impl ProgressRow {
    pub fn key(id: u32, sender: u32) -> RowKey {
        rows::key(Table::Progress, id, Scope::OPERATOR, &sender.to_be_bytes())
    }

    pub fn load(rows: &ShardRows, id: u32, sender: u32) -> Result<Self> {
        rows.get(&Self::key(id, sender))?.map_or_else(|| Ok(Self::default()), |bytes| Self::read(&bytes))
    }

    pub fn read(bytes: &[u8]) -> Result<Self> {
        let body = bytes.strip_prefix(&[VERSION]).ok_or_else(|| damaged("progress"))?;
        rmp_serde::from_slice(body).map_err(|_| damaged("progress"))
    }

    pub fn store(&self, id: u32, sender: u32, writes: &mut Writes) -> Result<()> {
        let mut bytes = vec![VERSION];
        rmp_serde::encode::write(&mut bytes, self).map_err(|error| Error::internal(error.to_string()))?;
        writes.put(&Self::key(id, sender), &bytes);
        Ok(())
    }

    /// As a savepoint stores it.
    pub fn saved(self, node: usize, sender: u32) -> Position {
        let counts = [self.events_in, self.events_out, self.late, self.dead_letters];
        let ProgressRow { watermark, ended, position, metrics, marks, checkpoint, progress, batches, sealed, .. } =
            self;
        let seen = Vec::new();
        Position {
            node,
            sender,
            watermark,
            ended,
            position,
            counts,
            metrics,
            marks,
            checkpoint,
            progress,
            seen,
            batches,
            sealed,
        }
    }

    pub fn restored(saved: Position) -> Self {
        let Position { watermark, ended, position, counts, metrics, marks, checkpoint, progress, .. } = saved;
        let [events_in, events_out, late, dead_letters] = counts;
        let counted = ProgressRow { events_in, events_out, late, dead_letters, ..ProgressRow::default() };
        ProgressRow { watermark, ended, position, metrics, marks, checkpoint, progress, ..counted }
    }
}

/// The last cut of a pipeline in a shard: version | epoch | 0, or 1 + the fence; as varints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct CutRow {
    pub epoch: u64,
    /// Nothing is committed for this revision of the pipeline's meta row, or an earlier one.
    pub fence: Option<u64>,
}

/// A row about the whole pipeline. Its sub-key is shorter than those of its first node's progress.
pub(super) fn own_key(layout: &Layout, name: &[u8; 3]) -> RowKey {
    rows::key(Table::Progress, layout.progress(0), Scope::OPERATOR, name)
}

impl CutRow {
    /// Whether the shard has the row. It gets it at its first start, and loses it before any other row.
    pub fn exists(rows: &ShardRows, layout: &Layout) -> bool {
        rows.row_len(&own_key(layout, b"cut")).is_some()
    }

    /// The row's key, if `id` is that of a first node's progress and `own` the slot number of a shard's own rows.
    pub fn key(id: u32, own: u16) -> Vec<u8> {
        [&own.to_be_bytes(), &rows::key(Table::Progress, id, Scope::OPERATOR, b"cut")[2..]].concat()
    }

    pub fn load(rows: &ShardRows, layout: &Layout) -> Result<Self> {
        let Some(bytes) = rows.get(&own_key(layout, b"cut"))? else { return Ok(Self::default()) };
        let read = |mut rest: &[u8]| Some(CutRow { epoch: take(&mut rest)?, fence: take(&mut rest)?.checked_sub(1) });
        bytes.strip_prefix(&[VERSION]).and_then(read).ok_or_else(|| damaged("cut"))
    }

    pub fn store(&self, layout: &Layout, writes: &mut Writes) {
        writes.put(&own_key(layout, b"cut"), &self.encode());
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        [self.epoch, self.fence.map_or(0, |fence| fence + 1)].into_iter().for_each(|number| put(&mut bytes, number));
        bytes
    }
}

/// Whether a shard has loaded the savepoint that its pipeline was launched from.
pub(super) fn is_restored(rows: &ShardRows, layout: &Layout) -> Result<bool> {
    Ok(rows.get(&own_key(layout, b"res"))?.is_some())
}

pub(super) fn mark_restored(layout: &Layout, writes: &mut Writes) {
    writes.put(&own_key(layout, b"res"), &[VERSION]);
}

pub(super) fn seen_key(id: u32, split: u32) -> RowKey {
    rows::key(Table::Progress, id, Scope::OPERATOR, &[&split.to_be_bytes()[..], &[SEEN]].concat())
}

/// Stores what a split leaves out after a restore, as positional MessagePack.
pub(super) fn store_seen(id: u32, split: u32, seen: &[Seen], writes: &mut Writes) -> Result<()> {
    if !seen.is_empty() {
        let mut bytes = vec![VERSION];
        rmp_serde::encode::write(&mut bytes, seen).map_err(|error| Error::internal(error.to_string()))?;
        writes.put(&seen_key(id, split), &bytes);
    }
    Ok(())
}

pub(super) fn load_seen(rows: &ShardRows, id: u32, split: u32) -> Result<Vec<Seen>> {
    rows.get(&seen_key(id, split))?.map_or(Ok(Vec::new()), |bytes| read_seen(&bytes))
}

pub(super) fn read_seen(bytes: &[u8]) -> Result<Vec<Seen>> {
    bytes.strip_prefix(&[VERSION]).and_then(|body| rmp_serde::from_slice(body).ok()).ok_or_else(|| damaged("replay"))
}

/// The row that holds a push producer's next number.
pub(super) fn producer_key(id: u32, producer: &str) -> RowKey {
    rows::key(Table::Progress, id, Scope { key: producer.as_bytes(), ..Scope::OPERATOR }, &[])
}

/// One step's output, kept until its receivers have it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct OutboxRow {
    /// The stage's position after the step.
    pub end: u64,
    /// The stage's watermark before the step.
    pub floor: Timestamp,
    pub chunks: Vec<Chunk>,
}

impl OutboxRow {
    pub fn key(id: u32, end: u64) -> RowKey {
        rows::key(Table::Outbox, id, Scope::OPERATOR, &end.to_be_bytes())
    }

    /// The key of records that a restore has left for the stage whose outbox has this id.
    pub fn inherited_key(id: u32, edge: usize, end: u64) -> RowKey {
        rows::key(Table::Outbox, id, INHERITED, &[&(edge as u16).to_be_bytes()[..], &end.to_be_bytes()].concat())
    }

    pub fn load_inherited(rows: &ShardRows, id: u32) -> Result<Vec<Self>> {
        let found = rows.scan(&rows::key(Table::Outbox, id, INHERITED, &[]), None, usize::MAX)?;
        found.iter().map(|(row, value)| Self::read(row, value)).collect()
    }

    pub fn has_inherited(rows: &ShardRows, id: u32) -> bool {
        !rows.lengths(&rows::key(Table::Outbox, id, INHERITED, &[]), None, 1).is_empty()
    }

    /// The end of the first row that ends after a position.
    pub fn first_end(rows: &ShardRows, id: u32, after: u64) -> Option<u64> {
        let prefix = rows::key(Table::Outbox, id, Scope::OPERATOR, &[]);
        let (row, _) = rows.lengths(&prefix, Some(&Self::key(id, after)), 1).pop()?;
        row.last_chunk().copied().map(u64::from_be_bytes)
    }

    pub fn store(&self, id: u32, writes: &mut Writes) {
        self.store_as(&Self::key(id, self.end), writes);
    }

    /// version | floor | per chunk: edge, sender, receiver, end, count, records; all as varints.
    pub fn store_as(&self, key: &[u8], writes: &mut Writes) {
        let mut bytes =
            Vec::with_capacity(16 + self.chunks.iter().map(|chunk| 24 + chunk.records.len()).sum::<usize>());
        bytes.push(VERSION);
        put_signed(&mut bytes, self.floor.0);
        for chunk in &self.chunks {
            let numbers =
                [chunk.edge as u64, chunk.sender.into(), chunk.receiver.into(), chunk.end, chunk.count.into()];
            numbers.into_iter().for_each(|number| put(&mut bytes, number));
            put_bytes(&mut bytes, &chunk.records);
        }
        writes.put(key, &bytes);
    }

    /// At most `limit` rows that end after a position, oldest first.
    pub fn load(rows: &ShardRows, id: u32, after: u64, limit: usize) -> Result<Vec<Self>> {
        let prefix = rows::key(Table::Outbox, id, Scope::OPERATOR, &[]);
        let found = rows.scan(&prefix, Some(&Self::key(id, after)), limit)?;
        found.iter().map(|(row, value)| Self::read(row, value)).collect()
    }

    pub fn read(row: &[u8], value: &Bytes) -> Result<Self> {
        Self::decode(row, value).ok_or_else(|| damaged("outbox"))
    }

    fn decode(row: &[u8], value: &Bytes) -> Option<Self> {
        let rest = &mut value.strip_prefix(&[VERSION])?;
        let small = |rest: &mut &[u8]| u32::try_from(take(rest)?).ok();
        let (floor, mut chunks) = (Timestamp(take_signed(rest)?), Vec::new());
        while !rest.is_empty() {
            chunks.push(Chunk {
                edge: small(rest)? as usize,
                sender: small(rest)?,
                receiver: small(rest)?,
                after: 0,
                end: take(rest)?,
                count: small(rest)?,
                records: value.slice_ref(take_bytes(rest)?),
            });
        }
        Some(OutboxRow { end: u64::from_be_bytes(*row.last_chunk()?), floor, chunks })
    }

    pub fn count(&self) -> u64 {
        self.chunks.iter().map(|chunk| u64::from(chunk.count)).sum()
    }
}

pub(super) fn damaged(what: &str) -> Error {
    Error::new(Code::CorruptRow, format!("a pipeline's {what} row cannot be decoded"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn only_row(writes: &Writes) -> (Vec<u8>, Bytes) {
        let (row, value) = writes.iter().next().expect("a write");
        (row.to_vec(), Bytes::copy_from_slice(value.expect("a put")))
    }

    #[test]
    fn progress_has_golden_bytes() {
        let mut progress = ProgressRow { watermark: Timestamp(1), position: 2, events_in: 3, ..ProgressRow::default() };
        progress.metrics.count("c", 4);
        (progress.marks, progress.checkpoint) = (vec![vec![5]], Some(Bytes::from_static(b"k")));
        let mut writes = Writes::default();
        progress.store(7, 258, &mut writes).expect("encodes");
        let (row, value) = only_row(&writes);
        assert_eq!(row, b"\xff\xff\x0a\0\0\0\x07\0\0\0\x01\x02");
        assert_eq!(
            &value[..],
            b"\x01\x9d\x01\xc2\x02\x03\0\0\0\x92\x91\x92\xa1c\x04\x90\x91\x91\x05\xc4\x01k\xc0\0\xc0"
        );
    }

    #[test]
    fn the_rows_of_cuts_and_restores_have_golden_bytes() {
        assert_eq!(CutRow { epoch: 300, fence: Some(4) }.encode(), b"\x01\xac\x02\x05");
        let (seen, mut writes) = (vec![Seen { port: 1, marks: vec![2, 3] }], Writes::default());
        store_seen(7, 258, &seen, &mut writes).expect("encodes");
        let (row, value) = only_row(&writes);
        assert_eq!(row, b"\xff\xff\x0a\0\0\0\x07\0\0\0\x01\x02s");
        assert_eq!((&value[..], read_seen(&value)), (&b"\x01\x91\x92\x01\x92\x02\x03"[..], Ok(seen)));
        assert_eq!(&OutboxRow::inherited_key(7, 1, 2)[..], b"\xff\xff\x08\0\0\0\x07\x02in\0\x01\0\0\0\0\0\0\0\x02");
    }

    #[test]
    fn an_outbox_row_has_golden_bytes() {
        let chunk = Chunk { edge: 1, sender: 2, receiver: 3, after: 0, end: 4, count: 5, records: "rr".into() };
        let outbox = OutboxRow { end: 6, floor: Timestamp(-1), chunks: vec![chunk] };
        let mut writes = Writes::default();
        outbox.store(7, &mut writes);
        let (row, value) = only_row(&writes);
        assert_eq!(row, b"\xff\xff\x08\0\0\0\x07\0\0\0\0\0\0\0\0\x06");
        assert_eq!(&value[..], b"\x01\x01\x01\x02\x03\x04\x05\x02rr");
        assert_eq!(OutboxRow::decode(&row, &value), Some(outbox));
        assert_eq!(OutboxRow::decode(&row, &value.slice(..9)), None);
    }
}
