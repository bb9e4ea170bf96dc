//! Reads one split of a source and sends its records. The input is not logged, since it can be replayed.
//!
//! A checkpoint is committed only when every record before it has been acknowledged. The next reader starts there and
//! repeats what came after; the receivers skip what they have.

use super::{Instance, RETRY, Stop, chunk_of};
use crate::errors::cut;
use crate::exchange::Outgoing;
use crate::stored::{ProgressRow, load_seen};
use keystead_base::clock::{self, Instant, WallClock};
use keystead_base::error::Result;
use keystead_base::flow::Backoff;
use keystead_base::planted::{Bug, planted};
use keystead_partition::executor::Commit;
use keystead_stream::engine::{Code, Output, Read, Reader, Role, Section, contain, event_end};
use keystead_stream::{Error, ErrorKind, Timestamp};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// A source waits while this much of its output is unacknowledged, over all of its splits.
const SOURCE_WINDOW: usize = 16 << 20;
const BATCH_BYTES: usize = 1 << 20;
/// Bounds a batch whose events are mostly filtered out.
const BATCH_EVENTS: u64 = 1 << 17;
/// The clock is read once for this many events.
const CLOCK_EVERY: u64 = 64;
const CHECKPOINT_EVERY: Duration = Duration::from_secs(1);
const HELD_PAUSE: Duration = Duration::from_millis(100);
const ALIGNMENT_PAUSE: Duration = Duration::from_millis(10);
const MAX_CHECKPOINT_BYTES: usize = 2 << 20;

/// The part of a split that moves to a thread for each batch.
struct Reading {
    code: Code,
    split: u32,
    /// `None` until the first batch, and after an error.
    reader: Option<Box<dyn Reader>>,
    out: Output,
    /// The state after the last batch.
    progress: ProgressRow,
    clock: Arc<dyn WallClock>,
    interval: Duration,
    batch_bytes: usize,
    /// A batch ends when the watermark has passed this.
    ceiling: Timestamp,
}

pub(super) struct Split<'a> {
    instance: &'a Instance,
    node: usize,
    split: u32,
    reading: Option<Reading>,
    /// The state after each batch in flight.
    in_flight: VecDeque<ProgressRow>,
    delivered: ProgressRow,
    committed: ProgressRow,
    committed_at: Instant,
    wake: Arc<Notify>,
}

impl<'a> Split<'a> {
    pub fn load(instance: &'a Instance, node: usize, split: u32) -> Result<Self> {
        let (layout, wake) = (instance.layout(), Arc::<Notify>::default());
        let progress = instance.progress(node, split)?;
        let splits = if let Role::Source { splits, .. } = layout.graph.nodes[node].role { splits as usize } else { 1 };
        let limit = instance.endpoint.port.rows.memory().limit().map_or(usize::MAX, |limit| (limit / 16) as usize);
        let window = (SOURCE_WINDOW.min(limit) / splits).max(256 << 10);
        let mut outgoing = Outgoing::new(window);
        outgoing.watermark = if progress.ended { Timestamp::MAX } else { progress.watermark };
        instance.endpoint.shared().senders.insert((node, split), (outgoing, wake.clone()));
        let mut out = instance.output(node, split)?;
        out.reset(0, progress.watermark, progress.metrics.clone());
        if !planted(Bug::ReplayAll) {
            out.skip(load_seen(&instance.endpoint.port.rows, layout.progress(node), split)?);
        }
        let reading = Reading {
            code: instance.pipeline.dataflow.code()[node].clone(),
            split,
            reader: None,
            out,
            progress: progress.clone(),
            clock: instance.pipeline.env.clock.clone(),
            interval: layout.commit_interval(),
            batch_bytes: BATCH_BYTES.min(window / 2),
            ceiling: Timestamp::MAX,
        };
        let (reading, in_flight, delivered, committed_at) =
            (Some(reading), VecDeque::new(), progress.clone(), Instant::now());
        Ok(Split { instance, node, split, reading, in_flight, delivered, committed: progress, committed_at, wake })
    }

    pub async fn work(mut self) -> Result<(), Stop> {
        let (instance, layout) = (self.instance, self.instance.layout());
        let edges: Vec<usize> = layout.graph.outputs(self.node).collect();
        let (mut batches, mut backoff, mut last_event) = (0, RETRY, Instant::now());
        // Measured at the last read that found nothing: a split that waits for its receivers is not idle.
        let mut quiet_for = None;
        let first_pauses = Backoff::new(layout.least_interval(), layout.commit_interval());
        let mut pauses = first_pauses;
        while !self.committed.ended {
            self.settle(|split| split.outgoing(|outgoing| outgoing.usage() < 1.0)).await?;
            self.wait_while_held().await?;
            let Some(mut reading) = self.reading.take() else { break };
            reading.ceiling = self.ceiling();
            // An idle split must still follow the others, and one that only waits here does not become idle.
            if reading.out.watermark() > reading.ceiling && !self.outgoing(|outgoing| outgoing.is_idle) {
                (self.reading, last_event, quiet_for) = (Some(reading), Instant::now(), None);
                clock::sleep(ALIGNMENT_PAUSE).await;
                continue;
            }
            let before = (reading.progress.events_in, reading.progress.watermark);
            self.follow_others_if_idle(&mut reading.out, quiet_for);
            let (reading, batch) = instance.pipeline.pool.io(move || reading.read_batch()).await?;
            if reading.reader.as_ref().is_some_and(|reader| reader.is_backfilling()) {
                last_event = Instant::now();
            }
            let after = self.reading.insert(reading).progress.clone();
            let (sections, read) = match batch {
                Ok(batch) => batch,
                Err(error) => {
                    if error.is_about_one_event() {
                        instance.endpoint.set_error(self.node, self.split, Some(cut(&error.to_string())));
                        self.settle(|split| split.in_flight.is_empty()).await?;
                        self.commit().await?;
                    } else if error.kind() == ErrorKind::Fatal {
                        // A deposed leader finds its input gone once its successor has released it.
                        instance.endpoint.port.confirm().await?;
                    }
                    instance.retry_or_fail((self.node, self.split), &error, &mut backoff).await?;
                    continue;
                }
            };
            backoff = RETRY;
            instance.endpoint.set_error(self.node, self.split, None);
            let has_events = after.events_in > before.0;
            quiet_for = (!has_events).then(|| last_event.elapsed());
            if has_events {
                (last_event, pauses) = (Instant::now(), first_pauses);
            } else if after.watermark > before.1 {
                // The watermark follows the clock or other splits, and a new leader may be reading already.
                instance.endpoint.port.confirm().await?;
            }
            if has_events || read != Read::Pending || after.watermark > before.1 {
                batches += 1;
                let whole_events =
                    sections.into_iter().map(|section| Section { end: event_end(section.end), ..section });
                let chunks = whole_events.map(|section| chunk_of(section, &edges, self.split)).collect();
                let mut messages = Vec::new();
                self.outgoing(|outgoing| {
                    outgoing.push(batches, before.1, chunks, Instant::now(), &mut messages);
                    outgoing.watermark = after.watermark;
                    outgoing.is_idle &= !has_events;
                });
                self.in_flight.push_back(after);
                instance.pipeline.hub.send(messages);
            }
            match read {
                Read::Pending => {
                    let reader = self.reading.as_ref().and_then(|reading| reading.reader.as_ref());
                    let is_soon = reader.is_some_and(|reader| reader.is_cheap_to_poll())
                        && !self.outgoing(|outgoing| outgoing.is_backed_up());
                    clock::sleep(if is_soon { pauses.next_delay() } else { layout.commit_interval() }).await;
                }
                Read::Commit | Read::End => {
                    self.settle(|split| split.in_flight.is_empty()).await?;
                    self.commit().await?;
                }
                _ => {}
            }
        }
        self.outgoing(|outgoing| outgoing.watermark = Timestamp::MAX);
        instance.endpoint.news.note_progress();
        Ok(())
    }

    fn outgoing<T: Default>(&self, work: impl FnOnce(&mut Outgoing) -> T) -> T {
        self.instance.endpoint.sender(self.node, self.split, work)
    }

    /// While a stop drains the pipeline, waits with nothing in flight and the checkpoint committed.
    async fn wait_while_held(&mut self) -> Result<()> {
        if self.instance.gate.is_held() {
            self.settle(|split| split.in_flight.is_empty()).await?;
            self.commit().await?;
            self.outgoing(|outgoing| outgoing.is_held = true);
            while self.instance.gate.is_held() {
                clock::sleep(HELD_PAUSE).await;
            }
            self.outgoing(|outgoing| outgoing.is_held = false);
        }
        Ok(())
    }

    /// The watermark above which it waits for the sources that it is aligned with.
    fn ceiling(&self) -> Timestamp {
        let alignments = &self.instance.pipeline.dataflow.alignments;
        let Some((group, drift)) = alignments.get(&self.node) else { return Timestamp::MAX };
        let sources = alignments.iter().filter(|(_, (other, _))| other == group).map(|(node, _)| *node);
        self.instance.pipeline.hub.least_active(sources) + *drift
    }

    fn follow_others_if_idle(&self, out: &mut Output, quiet_for: Option<Duration>) {
        let Role::Source { idle_after_ms: Some(ms), .. } = self.instance.layout().graph.nodes[self.node].role else {
            return;
        };
        if quiet_for.is_some_and(|quiet_for| quiet_for >= Duration::from_millis(ms)) {
            self.outgoing(|outgoing| outgoing.is_idle = true);
            out.advance_watermark(self.instance.pipeline.hub.watermark(self.node));
        }
    }

    /// Takes in acknowledgements and commits checkpoints until the condition holds.
    async fn settle(&mut self, until: impl Fn(&Self) -> bool) -> Result<()> {
        loop {
            let delivered = self.outgoing(Outgoing::take_delivered).len();
            if let Some(progress) = self.in_flight.drain(..delivered).next_back() {
                self.instance.count(self.node, &self.delivered, &progress);
                self.delivered = progress;
            }
            // A watermark that merely follows the clock is not worth a log entry.
            if self.delivered.events_in > self.committed.events_in && self.committed_at.elapsed() >= CHECKPOINT_EVERY {
                self.commit().await?;
            }
            if until(self) {
                return Ok(());
            }
            let _ = clock::timeout(CHECKPOINT_EVERY, self.wake.notified()).await;
        }
    }

    async fn commit(&mut self) -> Result<()> {
        let mut commit = Commit::default();
        self.delivered.store(self.instance.layout().progress(self.node), self.split, &mut commit.writes)?;
        self.instance.commit(commit).await?;
        (self.committed, self.committed_at) = (self.delivered.clone(), Instant::now());
        Ok(())
    }
}

impl Reading {
    /// Reads a batch, and says how it ended. An error leaves the state as it was before the batch.
    fn read_batch(mut self) -> (Self, Result<(Vec<Section>, Read), Error>) {
        let mut limit = BATCH_EVENTS;
        loop {
            let mut next = self.progress.events_in;
            let batch = contain(|| self.try_read_batch(&mut next, limit));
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
    fn try_read_batch(&mut self, next: &mut u64, limit: u64) -> Result<(Vec<Section>, Read), Error> {
        let reader = match (&mut self.reader, &self.code) {
            (Some(reader), _) => reader,
            (closed, Code::Source(open)) => closed.insert(open(self.split, self.progress.checkpoint.as_deref())?),
            _ => return Err(Error::new(ErrorKind::Fatal, "the node is not a source")),
        };
        let (first, began) = (self.progress.events_in, Instant::now());
        let (mut now, mut read) = (Timestamp::MIN, Read::Event);
        while read == Read::Event && self.out.bytes() < self.batch_bytes && *next - first < limit {
            if (*next - first).is_multiple_of(CLOCK_EVERY) {
                if *next > first && began.elapsed() >= self.interval {
                    break;
                }
                now = Timestamp(self.clock.unix_ms().cast_signed());
            }
            self.out.begin_event(*next);
            read = reader.read(now, &mut self.out)?;
            *next += u64::from(read == Read::Event);
            if self.out.watermark() > self.ceiling {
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
        Ok((self.out.take(), read))
    }
}
