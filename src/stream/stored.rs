//! The runtime's own rows in a partition: progress and outboxes. They are partition-wide, so they stay in memory.
//! Both formats are persisted and start with their version.

use super::exchange::Chunk;
use crate::error::{Code, Error, Result};
use crate::partition::ReplicaState;
use bytes::Bytes;
use keystead_stream::engine::rows::{self, RowKey, Table, Writes};
use keystead_stream::engine::varint::{put, put_bytes, put_signed, take, take_bytes, take_signed};
use keystead_stream::engine::{Metrics, Scope};
use keystead_stream::{Progress, Timestamp};
use serde::{Deserialize, Serialize};

const VERSION: u8 = 1;

/// How far one split, or one stage or sink in one partition, has come. Stored as positional MessagePack.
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
    fn key(id: u32, sender: u32) -> RowKey {
        rows::key(Table::Progress, id, Scope::OPERATOR, &sender.to_be_bytes())
    }

    pub fn load(rows: &ReplicaState, id: u32, sender: u32) -> Result<Self> {
        let Some(bytes) = rows.get(&Self::key(id, sender))? else { return Ok(Self::default()) };
        let body = bytes.strip_prefix(&[VERSION]).ok_or_else(|| damaged("progress"))?;
        rmp_serde::from_slice(body).map_err(|_| damaged("progress"))
    }

    pub fn store(&self, id: u32, sender: u32, writes: &mut Writes) -> Result<()> {
        let mut bytes = vec![VERSION];
        rmp_serde::encode::write(&mut bytes, self).map_err(|error| Error::internal(error.to_string()))?;
        writes.put(&Self::key(id, sender), &bytes);
        Ok(())
    }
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

    /// version | floor | per chunk: edge, sender, receiver, end, count, records; all as varints.
    pub fn store(&self, id: u32, writes: &mut Writes) {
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
        writes.put(&Self::key(id, self.end), &bytes);
    }

    /// At most `limit` rows that end after a position, oldest first.
    pub fn load(rows: &ReplicaState, id: u32, after: u64, limit: usize) -> Result<Vec<Self>> {
        let prefix = rows::key(Table::Outbox, id, Scope::OPERATOR, &[]);
        let found = rows.scan(&prefix, Some(&Self::key(id, after)), limit)?;
        found.iter().map(|(row, value)| Self::decode(row, value).ok_or_else(|| damaged("outbox"))).collect()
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

fn damaged(what: &str) -> Error {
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
