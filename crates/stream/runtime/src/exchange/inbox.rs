//! The receiving ends of one stage's channels in one shard. Pure.

use super::message::{Ack, Chunk};
use bytes::Bytes;
use keystead_stream::engine::Cursor;
use std::collections::BTreeMap;

/// This much waiting input is worth a step before the commit interval is over.
const FULL_RECORDS: usize = 4_096;
const FULL_BYTES: usize = 256 << 10;

/// A chunk that has been accepted and not yet processed to its end.
#[derive(Debug)]
pub(crate) struct Received {
    pub edge: usize,
    pub sender: u32,
    /// Records below this position are duplicates.
    pub from: u64,
    pub end: u64,
    pub records: Bytes,
    /// Where processing continues.
    pub cursor: Cursor,
}

#[derive(Clone, Copy, Default)]
struct Marks {
    committed: u64,
    /// Everything below is committed or queued.
    received: u64,
}

/// Its size is bounded by the senders' windows, since a chunk is queued at most once.
#[derive(Default)]
pub(crate) struct Inbox {
    /// By edge and sender.
    marks: BTreeMap<(usize, u32), Marks>,
    queue: Vec<Received>,
    records: usize,
    bytes: usize,
}

impl Inbox {
    /// Queues a chunk. A duplicate, a probe and a chunk behind a gap are answered instead.
    pub fn offer(&mut self, chunk: Chunk) -> Option<Ack> {
        let Chunk { edge, sender, receiver, after, end, count, records } = chunk;
        let marks = self.marks.entry((edge, sender)).or_default();
        let has_gap = after > marks.received;
        if has_gap || end <= marks.received {
            return Some(Ack { edge, sender, receiver, next: marks.committed, resend: has_gap });
        }
        let from = std::mem::replace(&mut marks.received, end);
        self.records += count as usize;
        self.bytes += records.len();
        self.queue.push(Received { edge, sender, from, end, records, cursor: Cursor::default() });
        None
    }

    /// Notes that a channel's records below `next` are committed.
    pub fn commit(&mut self, edge: usize, sender: u32, next: u64) {
        let marks = self.marks.entry((edge, sender)).or_default();
        *marks = Marks { committed: next, received: marks.received.max(next) };
    }

    pub fn take(&mut self) -> Vec<Received> {
        (self.records, self.bytes) = (0, 0);
        std::mem::take(&mut self.queue)
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.records >= FULL_RECORDS || self.bytes >= FULL_BYTES
    }
}
