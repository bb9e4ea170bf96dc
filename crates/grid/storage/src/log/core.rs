//! The log thread's logic, as synchronous steps called by the drivers. [`LogCore::commit`] writes a batch of requests
//! with one sync and runs their callbacks; [`LogCore::idle`] seals the tail and probes a full disk for free space. It
//! blocks only on the disk.

use super::cache::Cache;
use super::compose::Verdict;
use super::config::LogConfig;
use super::format::{BatchWriter, CHECKPOINT, Kind, Position, SEAL, SEGMENT_HEADER, segment_header};
use super::image::Image;
use super::queue::{Op, Taken};
use super::segment::{Segments, WriteError, disk_error};
use super::shared::{Shared, to_io};
use super::{LogHealth, ReplicaKey};
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error};
use keystead_base::failpoint;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Truncations and purges that are still to be written because the disk was full.
#[derive(Default)]
pub(super) struct DeferredCuts {
    pub(super) truncate: Option<Option<u64>>,
    pub(super) purge: Option<(u64, Bytes)>,
}

/// The log thread's state.
pub(super) struct LogCore {
    pub(super) config: LogConfig,
    pub(super) shared: Arc<Shared>,
    pub(super) segments: Segments,
    /// The on-disk state of each registered replica.
    pub(super) images: BTreeMap<ReplicaKey, Image>,
    pub(super) tombstones: BTreeSet<ReplicaKey>,
    pub(super) writer: BatchWriter,
    /// The images before the current batch, for rollback.
    pub(super) before: BTreeMap<ReplicaKey, Option<Image>>,
    /// Replica ids retired by the current batch.
    pub(super) newly_retired: Vec<ReplicaKey>,
    pub(super) deferred: BTreeMap<ReplicaKey, DeferredCuts>,
    pub(super) deferred_committed: BTreeMap<ReplicaKey, Bytes>,
    pub(super) cache: Cache,
    pub(super) sealed: bool,
    /// Length of the current segment's checkpoint, as far as known.
    start_bytes: u64,
    full: bool,
    failed: bool,
    /// The log shut down cleanly.
    finished: bool,
    /// Entries were dropped or a segment was started, so a segment may be removable.
    pub(super) clean_up: bool,
    /// Compaction has more entries to move.
    pub(super) moving: bool,
}

/// The first bytes of a segment: its header and a checkpoint of all replica metadata.
pub(super) fn segment_start(
    writer: &mut BatchWriter,
    sequence: u64,
    durable: Position,
    images: &BTreeMap<ReplicaKey, Image>,
    tombstones: &BTreeSet<ReplicaKey>,
) -> Vec<u8> {
    writer.begin();
    for key in tombstones {
        writer.record(Kind::Tombstone, *key, 0, &[]);
    }
    for (key, image) in images {
        writer.record(Kind::Replica, *key, 0, &image.encode());
    }
    let mut start = segment_header(sequence).to_vec();
    let at = Position { segment: sequence, offset: SEGMENT_HEADER as u64 };
    start.extend_from_slice(writer.finish(CHECKPOINT, at, durable));
    start
}

impl LogCore {
    pub(super) fn new(
        config: LogConfig,
        shared: Arc<Shared>,
        segments: Segments,
        images: BTreeMap<ReplicaKey, Image>,
        tombstones: BTreeSet<ReplicaKey>,
    ) -> LogCore {
        LogCore {
            cache: Cache::new(config.cache_bytes),
            config,
            shared,
            segments,
            images,
            tombstones,
            writer: BatchWriter::default(),
            before: BTreeMap::new(),
            newly_retired: Vec::new(),
            deferred: BTreeMap::new(),
            deferred_committed: BTreeMap::new(),
            sealed: false,
            start_bytes: 0,
            finished: false,
            full: false,
            failed: false,
            clean_up: true,
            moving: false,
        }
    }

    /// How long the driver may wait for requests before it calls [`LogCore::idle`].
    pub(super) fn idle_timeout(&self) -> Option<Duration> {
        match self {
            _ if self.failed => None,
            _ if self.moving && !self.full => Some(Duration::ZERO),
            _ if self.full => Some(self.config.probe_every),
            _ if self.sealed => None,
            _ => Some(self.config.seal_after),
        }
    }

    /// Writes the dequeued requests with one sync and runs their callbacks.
    pub(super) fn commit(&mut self, taken: Taken) {
        if self.failed {
            return self.refuse(taken.ops, &self.shared.end_error());
        }
        self.before.clear();
        self.newly_retired.clear();
        if let Err(error) = self.begin_segment() {
            return self.abort_batch(taken, error);
        }
        self.writer.begin();
        self.put_deferred();
        let verdicts: Vec<Verdict> = taken.ops.iter().map(|op| self.put(op)).collect();
        for (key, mark) in &taken.committed {
            self.put_committed(*key, mark.clone());
        }
        if !self.writer.is_empty() {
            if let Err(error) = self.write(0) {
                return self.abort_batch(taken, error);
            }
            self.shared.stats().batches += 1;
            // Before the callbacks: a peer that learns of these writes must also see this position.
            self.shared.acknowledged.store(self.segments.end().as_number(), Ordering::Release);
        }
        self.deferred.clear();
        self.deferred_committed.clear();
        self.settle(taken.ops, verdicts);
        self.cache.evict(Instant::now());
        self.probe_free_space();
    }

    /// Called when the queue has been idle: seals the tail, or probes a full disk.
    pub(super) fn idle(&mut self) {
        if self.failed || self.moving && !self.full {
            return;
        }
        if self.full {
            return self.probe_free_space();
        }
        self.seal();
    }

    /// Clears the disk-full state only when a large write succeeds. Otherwise each small write would bring leaderships
    /// back, and the next large one would transfer them away again.
    fn probe_free_space(&mut self) {
        if self.full && self.segments.probe(self.config.probe_bytes as usize).is_ok() {
            self.set_full(false);
        }
    }

    /// Seals the log at shutdown.
    pub(super) fn finish(&mut self) {
        self.seal();
        self.finished = true;
    }

    /// Records that all earlier data is durable, so that recovery can distinguish corruption from a torn write.
    pub(super) fn seal(&mut self) {
        if self.sealed || self.failed {
            return;
        }
        self.before.clear();
        self.writer.begin();
        // Pending committed marks piggyback on this sync.
        let marks = self.shared.queue.take_committed();
        for (key, mark) in &marks {
            self.put_committed(*key, mark.clone());
        }
        failpoint::reach("seal-before-write");
        match self.write(SEAL) {
            Ok(()) => {
                failpoint::reach("seal-after-write");
                self.sealed = true;
            }
            Err(error) => {
                self.deferred_committed.extend(marks);
                self.on_write_error(error);
            }
        }
    }

    /// Writes and syncs the current batch.
    pub(super) fn write(&mut self, flags: u32) -> Result<(), WriteError> {
        let end = self.segments.end();
        let batch = self.writer.finish(flags, end, end);
        let began = Instant::now();
        self.segments.write(batch)?;
        self.shared.synced(began, self.segments.lag());
        self.sealed = false;
        let mut stats = self.shared.stats();
        stats.syncs += 1;
        stats.disk_bytes = self.segments.total_bytes();
        Ok(())
    }

    /// Begins a new segment if the current one is full.
    pub(super) fn begin_segment(&mut self) -> Result<(), WriteError> {
        // Many replicas make a large checkpoint, which must not dominate the bytes written.
        let enough = self.config.segment_bytes.max(self.start_bytes.saturating_mul(4));
        if self.segments.end().offset < enough { Ok(()) } else { self.roll() }
    }

    /// Begins a new segment.
    pub(super) fn roll(&mut self) -> Result<(), WriteError> {
        let next = self.segments.current() + 1;
        let start = segment_start(&mut self.writer, next, self.segments.end(), &self.images, &self.tombstones);
        self.segments.roll(&start)?;
        self.start_bytes = start.len() as u64;
        self.sealed = false;
        self.clean_up = true;
        self.shared.stats().syncs += 1;
        Ok(())
    }

    /// Rolls back a batch that could not be written and fails its requests.
    fn abort_batch(&mut self, taken: Taken, error: WriteError) {
        for key in self.newly_retired.drain(..) {
            self.tombstones.remove(&key);
        }
        for (key, image) in std::mem::take(&mut self.before) {
            match image {
                Some(image) => drop(self.images.insert(key, image)),
                None => drop(self.images.remove(&key)),
            }
        }
        let error = self.on_write_error(error);
        for op in &taken.ops {
            self.defer(op);
        }
        self.deferred_committed.extend(taken.committed);
        self.refuse(taken.ops, &error);
    }

    /// Keeps a truncation or purge for the next batch, since it has already taken effect in RAM.
    fn defer(&mut self, op: &Op) {
        match op {
            Op::Truncate { key, after } => {
                let deferred = self.deferred.entry(*key).or_default();
                deferred.truncate = Some(deferred.truncate.map_or(*after, |before| before.min(*after)));
            }
            Op::Purge { key, index, id } => {
                self.deferred.entry(*key).or_default().purge = Some((*index, id.clone()));
            }
            _ => {}
        }
    }

    /// Fails the requests with `error`.
    fn refuse(&self, ops: Vec<Op>, error: &Error) {
        ops.iter().for_each(roll_back);
        for op in ops {
            if let Op::Append { done, .. }
            | Op::Vote { done, .. }
            | Op::Register { done, .. }
            | Op::Tombstone { done, .. } = op
            {
                done(Err(to_io(error)));
            }
        }
    }

    /// Updates the log's health after a write error and returns the error for callers.
    pub(super) fn on_write_error(&mut self, error: WriteError) -> Error {
        match error {
            WriteError::Full(error) => {
                self.set_full(true);
                disk_error("the log was not written", self.segments.dir(), &error)
            }
            WriteError::Failed(error) => {
                let mut error = disk_error("the log could not be written", self.segments.dir(), &error);
                // Fatal whatever the cause: a partly completed write or sync is never retried.
                error.code = Code::DiskFailed;
                self.fail(error.clone());
                error
            }
        }
    }

    fn fail(&mut self, error: Error) {
        tracing::error!(%error, "the log has failed permanently");
        self.failed = true;
        self.shared.health.send_replace(LogHealth::Failed(error));
        self.shared.queue.close();
    }

    fn set_full(&mut self, full: bool) {
        if self.full != full {
            tracing::warn!(full, "the log's disk");
            self.full = full;
            self.shared.health.send_replace(if full { LogHealth::DiskFull } else { LogHealth::Ok });
        }
    }
}

impl Drop for LogCore {
    fn drop(&mut self) {
        // However the log thread exits, no request may be left waiting.
        self.shared.queue.close();
        if !self.finished && !self.failed {
            self.fail(Error::internal("the log thread has ended"));
        }
        let error = self.shared.end_error();
        let left = self.shared.queue.take();
        self.refuse(left.ops, &error);
        self.shared.stopped.send_replace(true);
    }
}

/// Removes an unwritten append from its group.
pub(super) fn roll_back(op: &Op) {
    if let Op::Append { cell, epoch, entries, .. } = op
        && let Some((first, _)) = entries.first()
    {
        cell.lock().roll_back(*first, *epoch);
    }
}
