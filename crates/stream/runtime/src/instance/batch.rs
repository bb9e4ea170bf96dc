//! Reads a split one batch at a time, on the peer that leads its shard or on one without data.

use super::Launched;
use crate::stored::ProgressRow;
use keystead_base::clock::{Instant, WallClock};
use keystead_stream::engine::{Code, Output, Read, Reader, Section, Seen, contain};
use keystead_stream::{Error, ErrorKind, Timestamp};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// Bounds a batch whose events are mostly filtered out.
const BATCH_EVENTS: u64 = 1 << 17;
/// The clock is read once for this many events.
const CLOCK_EVERY: u64 = 64;
const MAX_CHECKPOINT_BYTES: usize = 2 << 20;

/// What a reader needs besides the pipeline's code.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Opening {
    pub shard: u32,
    /// By port.
    pub fixed_slots: Vec<Option<u16>>,
    pub seen: Vec<Seen>,
    pub progress: ProgressRow,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Bounds {
    /// The watermark rises to this first.
    pub floor: Timestamp,
    /// The batch ends when the watermark has passed this.
    pub ceiling: Timestamp,
    /// It also ends at so much output.
    pub bytes: usize,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Batch {
    pub sections: Vec<Section>,
    /// How it ended.
    pub read: Read,
    /// The state after it.
    pub progress: ProgressRow,
    pub is_backfilling: bool,
    pub is_cheap_to_poll: bool,
}

/// The part of a split that moves to a thread for each batch.
pub(super) struct Reading {
    code: Code,
    split: u32,
    /// `None` until the first batch, and after an error.
    reader: Option<Box<dyn Reader>>,
    out: Output,
    /// The state after the last batch.
    progress: ProgressRow,
    clock: Arc<dyn WallClock>,
    interval: Duration,
}

impl Reading {
    /// Opens nothing yet.
    pub fn new(pipeline: &Launched, node: usize, split: u32, opening: Opening) -> Box<Self> {
        let Opening { shard, fixed_slots, seen, progress } = opening;
        let mut out = pipeline.output(node, split, shard, fixed_slots);
        out.reset(0, progress.watermark, progress.metrics.clone());
        out.skip(seen);
        let (code, clock) = (pipeline.dataflow.code()[node].clone(), pipeline.env.clock.clone());
        let interval = pipeline.layout.commit_interval();
        Box::new(Reading { code, split, reader: None, out, progress, clock, interval })
    }

    /// The number of the next event.
    pub fn events(&self) -> u64 {
        self.progress.events_in
    }

    /// Blocks. An error leaves the state as it was before the batch.
    pub fn read_batch(mut self: Box<Self>, bounds: Bounds) -> (Box<Self>, Result<Batch, Error>) {
        let mut limit = BATCH_EVENTS;
        self.out.advance_watermark(bounds.floor);
        loop {
            let mut next = self.progress.events_in;
            let batch = contain(|| self.try_read_batch(&mut next, limit, bounds));
            let Err(error) = &batch else { return (self, batch) };
            self.reader = None;
            self.out.reset(0, self.progress.watermark, self.progress.metrics.clone());
            // The events in front of a bad one become a batch of their own, so that the pipeline stops exactly there.
            let good = next - self.progress.events_in;
            if !error.is_about_one_event() || !(1..limit).contains(&good) {
                return (self, batch);
            }
            limit = good;
        }
    }

    /// Reads at most `limit` events. `next` follows the number of the event that is being read.
    fn try_read_batch(&mut self, next: &mut u64, limit: u64, bounds: Bounds) -> Result<Batch, Error> {
        let reader = match (&mut self.reader, &self.code) {
            (Some(reader), _) => reader,
            (closed, Code::Source(open)) => closed.insert(open(self.split, self.progress.checkpoint.as_deref())?),
            _ => return Err(Error::new(ErrorKind::Fatal, "the node is not a source")),
        };
        let (first, began) = (self.progress.events_in, Instant::now());
        let (mut now, mut read) = (Timestamp::MIN, Read::Event);
        while read == Read::Event && self.out.bytes() < bounds.bytes && *next - first < limit {
            if (*next - first).is_multiple_of(CLOCK_EVERY) {
                if *next > first && began.elapsed() >= self.interval {
                    break;
                }
                now = Timestamp(self.clock.unix_ms().cast_signed());
            }
            self.out.begin_event(*next);
            read = reader.read(now, &mut self.out)?;
            *next += u64::from(read == Read::Event);
            if self.out.watermark() > bounds.ceiling {
                break;
            }
        }
        if *next > first || read != Read::Pending {
            let checkpoint = reader.checkpoint()?;
            if checkpoint.len() > MAX_CHECKPOINT_BYTES {
                let cause = format!("the source's checkpoint has {} bytes, which is too large", checkpoint.len());
                return Err(Error::new(ErrorKind::Fatal, cause));
            }
            self.progress.progress = reader.progress();
            self.progress.checkpoint = Some(checkpoint.into());
        }
        let (emitted, rejected) = self.out.take_counts();
        self.progress.events_in = *next;
        self.progress.events_out += emitted;
        self.progress.dead_letters += rejected;
        self.progress.watermark = self.out.watermark();
        self.progress.metrics.clone_from(self.out.metrics());
        self.progress.ended = read == Read::End;
        let (is_backfilling, is_cheap_to_poll) = (reader.is_backfilling(), reader.is_cheap_to_poll());
        Ok(Batch { sections: self.out.take(), read, progress: self.progress.clone(), is_backfilling, is_cheap_to_poll })
    }
}
