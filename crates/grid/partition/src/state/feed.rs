//! The change feed: the recent changes to a replica's map entries, from which a watch can resume.
//!
//! Applied batches are appended in order. A read returns the changes after a revision or, if those were evicted, the
//! floor at or below which nothing is kept.
//!
//! Every replica, leader or not, builds the same feed, in RAM only. After a restart it starts with the replayed log;
//! after a snapshot install, with the entries that follow the snapshot. It is bounded in bytes, per partition and per
//! node, and the oldest batches are evicted first. Readers do not pin history: a slow reader gets `Compacted`.
//!
//! The full limits apply only to a partition that was watched recently. Any other keeps a short history, which is
//! enough to start a watch.

#[cfg(test)]
pub(crate) mod tests;

use super::memory::Memory;
use crate::entry::{Batch, Change};
use crate::rows;
use crate::rows::PartitionRow;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use keystead_base::clock::Instant;
use keystead_base::types::{HybridTime, RemovalCause};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// Bounds of the history that a node keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeedLimits {
    /// Bytes per partition.
    pub per_partition: usize,
    /// Bytes of all partitions that the node holds.
    pub per_node: usize,
}

/// A feed keeps its full history for this long after it was last marked as watched.
const WATCHED_FOR: Duration = Duration::from_secs(10 * 60);
/// Unwatched feeds get equal shares of this many bytes, or of 1/32 of the node's limit if that is more.
const UNWATCHED_BYTES: usize = 8 << 20;
/// An unwatched feed keeps changes this recent even beyond its share, so that a watch can start under any load.
const UNWATCHED_MIN_MS: u64 = 2_000;

/// Fixed memory overhead per block.
const BLOCK_OVERHEAD: usize = 96;

/// Approximate bytes of history that one read examines, regardless of the filter. A read does not hold the lock, but it
/// occupies the thread.
const READ_BYTES: usize = 4 << 20;

/// One change, as a reader gets it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedChange {
    /// The partition's revision of the change.
    pub revision: u64,
    /// The partition's time, Unix milliseconds.
    pub time_ms: u64,
    /// The entry's row.
    pub row: Bytes,
    /// The stored value, or the cause of the removal.
    pub change: std::result::Result<Bytes, RemovalCause>,
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedPage {
    /// The matching changes, in order.
    pub changes: Vec<FeedChange>,
    /// All changes up to this revision were examined.
    pub upto: u64,
    /// The newest revision.
    pub head: u64,
}

/// The requested changes were evicted: nothing at or below this revision is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compacted(pub u64);

/// The changes of one batch: per change revision (8) | row length (4) | row | 0, 1 or 2 for a
/// removal's cause, or 255 | value length (4) | value. In RAM only.
#[derive(Clone)]
struct Block {
    last: u64,
    time_ms: u64,
    changes: Bytes,
}

impl Block {
    fn cost(&self) -> usize {
        BLOCK_OVERHEAD + self.changes.len()
    }
}

#[derive(Default)]
struct History {
    blocks: VecDeque<Block>,
    floor: u64,
    head: u64,
    /// Nothing was appended since the rows were loaded from a checkpoint or snapshot. The rows can be newer than the
    /// start of the log replay, so the floor may still move down.
    fresh: bool,
    watched_until: Option<Instant>,
}

impl History {
    /// Whether the oldest block is kept only for the sake of a watch, and there is none.
    fn oldest_is_unneeded(&self) -> bool {
        let (Some(oldest), Some(newest)) = (self.blocks.front(), self.blocks.back()) else { return false };
        newest.time_ms.saturating_sub(oldest.time_ms) > UNWATCHED_MIN_MS
            && self.watched_until.is_none_or(|until| until <= Instant::now())
    }
}

/// One replica's feed.
pub struct Feed {
    pool: Arc<FeedPool>,
    history: Mutex<History>,
    bytes: AtomicUsize,
    head: watch::Sender<u64>,
}

/// The feeds of a node, which share a bound.
pub struct FeedPool {
    limits: FeedLimits,
    /// The node's memory accounting, which includes the feeds.
    memory: Arc<Memory>,
    bytes: AtomicUsize,
    feeds: Mutex<Vec<Weak<Feed>>>,
    /// The number of live feeds.
    count: AtomicUsize,
}

impl FeedPool {
    /// An empty pool.
    pub fn new(limits: FeedLimits, memory: Arc<Memory>) -> Arc<Self> {
        Arc::new(FeedPool {
            limits,
            memory,
            bytes: AtomicUsize::new(0),
            feeds: Mutex::default(),
            count: AtomicUsize::new(0),
        })
    }

    /// A new replica's feed.
    pub fn feed(self: &Arc<Self>) -> Arc<Feed> {
        let feed = Arc::new(Feed {
            pool: self.clone(),
            history: Mutex::default(),
            bytes: AtomicUsize::new(0),
            head: watch::Sender::new(0),
        });
        self.count.fetch_add(1, Ordering::Relaxed);
        let mut feeds = self.feeds.lock();
        feeds.retain(|feed| feed.strong_count() > 0);
        feeds.push(Arc::downgrade(&feed));
        feed
    }

    /// Bytes that all feeds hold.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The bytes that one unwatched feed keeps.
    fn unwatched_share(&self) -> usize {
        UNWATCHED_BYTES.max(self.limits.per_node / 32) / self.count.load(Ordering::Relaxed).max(1)
    }

    /// Evicts from the largest feeds until the node's bound is met. The caller must not hold a feed's lock.
    fn trim(&self) {
        while self.bytes() > self.limits.per_node {
            let feeds: Vec<Arc<Feed>> = self.feeds.lock().iter().filter_map(Weak::upgrade).collect();
            let largest = feeds.iter().max_by_key(|feed| feed.bytes.load(Ordering::Relaxed));
            if !largest.is_some_and(|feed| feed.drop_oldest()) {
                return;
            }
        }
    }
}

impl Feed {
    fn account(&self, more: usize, less: usize) {
        self.bytes.fetch_add(more, Ordering::Relaxed);
        self.bytes.fetch_sub(less, Ordering::Relaxed);
        self.pool.bytes.fetch_add(more, Ordering::Relaxed);
        self.pool.bytes.fetch_sub(less, Ordering::Relaxed);
        self.pool.memory.account(less, more);
    }

    /// Clears the feed after rows were loaded from a checkpoint or snapshot whose newest revision is `revision`.
    pub fn reset(&self, revision: u64) {
        let mut history = self.history.lock();
        self.account(0, history.blocks.iter().map(Block::cost).sum());
        let head = history.head.max(revision);
        *history = History { blocks: VecDeque::new(), floor: revision, head, fresh: true, ..*history };
        drop(history);
        self.head.send_replace(head);
    }

    /// Appends an applied batch. Called under the state lock, so a reader that sees the new head also sees its rows.
    pub fn append(&self, batch: &Batch) {
        let Some(block) = block_of(batch) else { return };
        let mut history = self.history.lock();
        if let Some((first, block)) = block.changes {
            if std::mem::take(&mut history.fresh) {
                history.floor = history.floor.min(first.saturating_sub(1));
            }
            self.account(block.cost(), 0);
            history.blocks.push_back(block);
            let (limit, share) = (self.pool.limits.per_partition, self.pool.unwatched_share());
            let bytes = || self.bytes.load(Ordering::Relaxed);
            while bytes() > limit || (bytes() > share && history.oldest_is_unneeded()) {
                if !self.drop_from(&mut history) {
                    break;
                }
            }
        }
        history.head = history.head.max(block.head);
        let head = history.head;
        drop(history);
        self.head.send_if_modified(|now| std::mem::replace(now, head) != head);
        self.pool.trim();
    }

    fn drop_from(&self, history: &mut History) -> bool {
        let Some(oldest) = history.blocks.pop_front() else { return false };
        self.account(0, oldest.cost());
        history.floor = history.floor.max(oldest.last);
        true
    }

    fn drop_oldest(&self) -> bool {
        self.drop_from(&mut self.history.lock())
    }

    /// Keeps the full history for the next ten minutes, so that a watch can resume here.
    pub fn mark_watched(&self) {
        self.history.lock().watched_until = Some(Instant::now() + WATCHED_FOR);
    }

    /// Whether any reader is waiting for changes.
    pub fn is_followed(&self) -> bool {
        self.head.receiver_count() > 0
    }

    /// Subscribes to the newest revision.
    pub fn head(&self) -> watch::Receiver<u64> {
        self.head.subscribe()
    }

    /// Reads about `max_bytes` of changes after `after` that match the filter. The changes of one revision are never
    /// split.
    ///
    /// # Errors
    /// [`Compacted`].
    pub fn read(
        &self,
        after: u64,
        max_bytes: usize,
        mut wants: impl FnMut(&[u8]) -> bool,
    ) -> std::result::Result<FeedPage, Compacted> {
        let (blocks, head, all) = self.blocks_after(after)?;
        let mut page = FeedPage { changes: Vec::new(), upto: after, head };
        let mut bytes = 0;
        for block in blocks {
            let mut input = block.changes.clone();
            while let Some((revision, row, change)) = take_change(&mut input) {
                if revision <= after {
                    continue;
                }
                if bytes >= max_bytes && revision > page.upto {
                    return Ok(page);
                }
                page.upto = revision;
                if wants(&row) {
                    bytes += row.len() + change.as_ref().map_or(0, Bytes::len) + 32;
                    page.changes.push(FeedChange { revision, time_ms: block.time_ms, row, change });
                }
            }
            page.upto = page.upto.max(block.last);
        }
        if all {
            page.upto = page.upto.max(head);
        }
        Ok(page)
    }

    /// Returns about [`READ_BYTES`] of blocks after a revision, the newest revision, and whether no blocks remain.
    fn blocks_after(&self, after: u64) -> std::result::Result<(Vec<Block>, u64, bool), Compacted> {
        let history = self.history.lock();
        if after < history.floor {
            return Err(Compacted(history.floor));
        }
        let first = history.blocks.partition_point(|block| block.last <= after);
        let mut bytes = 0;
        let few = history.blocks.range(first..).take_while(|block| {
            let room = bytes < READ_BYTES;
            bytes += block.changes.len();
            room
        });
        let few: Vec<Block> = few.cloned().collect();
        let all = first + few.len() == history.blocks.len();
        Ok((few, history.head, all))
    }

    /// Returns the floor, the newest revision and the size in bytes.
    pub fn extent(&self) -> (u64, u64, usize) {
        let history = self.history.lock();
        (history.floor, history.head, self.bytes.load(Ordering::Relaxed))
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        let bytes = *self.bytes.get_mut();
        self.pool.count.fetch_sub(1, Ordering::Relaxed);
        self.pool.bytes.fetch_sub(bytes, Ordering::Relaxed);
        self.pool.memory.account(bytes, 0);
    }
}

/// A batch's contribution: its first revision and block, if it changes entries, and the newest revision.
struct Added {
    changes: Option<(u64, Block)>,
    head: u64,
}

fn block_of(batch: &Batch) -> Option<Added> {
    let number = |which| {
        let row = rows::partition_row(which);
        let value = batch.writes.iter().rev().find(|write| write.row == row)?.value()?.clone();
        rows::decode_number(&value)
    };
    let head = number(PartitionRow::Revision)?;
    let time_ms = HybridTime(number(PartitionRow::Time).unwrap_or(0)).ms();
    let entries = || batch.writes.iter().filter(|write| rows::is_map_row(&write.row));
    let size: usize =
        entries().map(|write| 8 + 4 + write.row.len() + 1 + write.value().map_or(0, |value| 4 + value.len())).sum();
    if size == 0 {
        return Some(Added { changes: None, head });
    }
    let mut out = BytesMut::with_capacity(size);
    let (mut first, mut last) = (None, 0);
    for write in entries() {
        let revision = match &write.change {
            Change::Put(value) => {
                keystead_base::types::StoredValue::decode(value).map_or(head, |stored| stored.revision)
            }
            Change::Remove { revision, .. } => *revision,
            // A removal from before removals had revisions.
            Change::Drop => head,
        };
        out.put_u64_le(revision);
        out.put_u32_le(write.row.len() as u32);
        out.put_slice(&write.row);
        match &write.change {
            Change::Put(value) => {
                out.put_u8(255);
                out.put_u32_le(value.len() as u32);
                out.put_slice(value);
            }
            Change::Remove { cause, .. } => out.put_u8(*cause as u8),
            Change::Drop => out.put_u8(RemovalCause::Deleted as u8),
        }
        first = first.or(Some(revision));
        last = last.max(revision);
    }
    Some(Added { changes: first.map(|first| (first, Block { last, time_ms, changes: out.freeze() })), head })
}

type Taken = (u64, Bytes, std::result::Result<Bytes, RemovalCause>);

fn take_change(input: &mut Bytes) -> Option<Taken> {
    let revision = input.try_get_u64_le().ok()?;
    let length = input.try_get_u32_le().ok()? as usize;
    let row = (length <= input.len()).then(|| input.split_to(length))?;
    let change = match input.try_get_u8().ok()? {
        255 => {
            let length = input.try_get_u32_le().ok()? as usize;
            Ok((length <= input.len()).then(|| input.split_to(length))?)
        }
        cause => Err(RemovalCause::from_number(cause)?),
    };
    Some((revision, row, change))
}
