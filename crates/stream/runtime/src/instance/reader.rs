//! Reads one split of a source and sends its records. The input is not logged, since it can be replayed.
//!
//! A checkpoint is committed only when every record before it has been acknowledged. The next reader starts there and
//! repeats what came after; the receivers skip what they have.

use super::batch::{Batch, Bounds, Opening, Reading};
use super::delegate::{Choice, Session};
use super::{Instance, RETRY, Stop, chunk_of};
use crate::errors::cut;
use crate::exchange::Outgoing;
use crate::stored::{ProgressRow, load_seen};
use keystead_base::clock::{self, Instant};
use keystead_base::error::Result;
use keystead_base::flow::Backoff;
use keystead_base::planted::{Bug, planted};
use keystead_partition::executor::Commit;
use keystead_stream::engine::{Read, Role, Section, event_end};
use keystead_stream::{Error, ErrorKind, Timestamp};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// A source waits while this much of its output is unacknowledged, over all of its splits.
const SOURCE_WINDOW: usize = 16 << 20;
const BATCH_BYTES: usize = 1 << 20;
const CHECKPOINT_EVERY: Duration = Duration::from_secs(1);
/// After so long without progress, a split checks that its leader has a majority. If not, the instance restarts, which
/// closes the reader: that may hold what the next leader's needs, such as a replication slot.
const DOUBT_AFTER: Duration = Duration::from_secs(5);
const HELD_PAUSE: Duration = Duration::from_millis(100);
const ALIGNMENT_PAUSE: Duration = Duration::from_millis(10);

/// Where a split's reader is.
enum Place {
    /// `None` while a thread has it.
    Here(Option<Box<Reading>>),
    Away(Box<Session>),
}

pub(super) struct Split<'a> {
    instance: &'a Instance,
    node: usize,
    split: u32,
    /// Its `progress` is the state after the last batch.
    opening: Opening,
    place: Place,
    choice: Choice,
    /// The state after each batch in flight.
    in_flight: VecDeque<ProgressRow>,
    delivered: ProgressRow,
    committed: ProgressRow,
    committed_at: Instant,
    /// Since when the oldest batch in flight has waited, or the last check of the majority.
    waiting_since: Instant,
    wake: Arc<Notify>,
}

/// That of each split. It shrinks as further pipelines start, and while memory is short.
fn window(instance: &Instance, node: usize) -> usize {
    let splits = if let Role::Source { splits, .. } = instance.layout().graph.nodes[node].role { splits } else { 1 };
    (SOURCE_WINDOW.min(instance.pipeline.env.allowance().unwrap_or(usize::MAX)) / splits as usize).max(256 << 10)
}

impl<'a> Split<'a> {
    pub fn load(instance: &'a Instance, node: usize, split: u32) -> Result<Self> {
        let (layout, wake) = (instance.layout(), Arc::<Notify>::default());
        let progress = instance.progress(node, split)?;
        let mut outgoing = Outgoing::new(window(instance, node));
        outgoing.watermark = if progress.ended { Timestamp::MAX } else { progress.watermark };
        instance.endpoint.shared().senders.insert((node, split), (outgoing, wake.clone()));
        let seen = load_seen(&instance.endpoint.port.rows, layout.progress(node), split)?;
        let opening = Opening {
            shard: instance.endpoint.shard,
            fixed_slots: instance.fixed_slots(node)?,
            seen: if planted(Bug::ReplayAll) { Vec::new() } else { seen },
            progress: progress.clone(),
        };
        Ok(Split {
            instance,
            node,
            split,
            place: Place::Here(Some(Reading::new(&instance.pipeline, node, split, opening.clone()))),
            opening,
            choice: Choice::new(node, split),
            in_flight: VecDeque::new(),
            delivered: progress.clone(),
            committed: progress,
            committed_at: Instant::now(),
            waiting_since: Instant::now(),
            wake,
        })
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
            let window = window(instance, self.node);
            self.outgoing(|outgoing| outgoing.window = window);
            self.settle(|split| split.outgoing(|outgoing| outgoing.usage() < 1.0)).await?;
            self.wait_while_held().await?;
            if self.move_if_due().await? {
                // The time that a failed reader has taken does not make the split idle.
                (last_event, quiet_for) = (Instant::now(), None);
            }
            let (before, ceiling) =
                ((self.opening.progress.events_in, self.opening.progress.watermark), self.ceiling());
            // An idle split must still follow the others, and one that only waits here does not become idle.
            if before.1 > ceiling && !self.outgoing(|outgoing| outgoing.is_idle) {
                (last_event, quiet_for) = (Instant::now(), None);
                clock::sleep(ALIGNMENT_PAUSE).await;
                continue;
            }
            let bounds = Bounds { floor: self.floor(quiet_for), ceiling, bytes: BATCH_BYTES.min(window / 2) };
            let Some(batch) = self.read(bounds).await? else { continue };
            let Batch { sections, read, progress: after, is_backfilling, is_cheap_to_poll } = match batch {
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
            (backoff, self.opening.progress) = (RETRY, after.clone());
            self.choice.stays = is_backfilling;
            if is_backfilling {
                last_event = Instant::now();
            }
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
                if self.in_flight.is_empty() {
                    self.waiting_since = Instant::now();
                }
                self.in_flight.push_back(after);
                instance.pipeline.hub.send(messages);
            }
            match read {
                Read::Pending => {
                    let is_soon = is_cheap_to_poll && !self.outgoing(|outgoing| outgoing.is_backed_up());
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

    /// `None` if another peer has failed to read. It is then read elsewhere, and only an error here counts.
    async fn read(&mut self, bounds: Bounds) -> Result<Option<Result<Batch, Error>>> {
        let pipeline = &self.instance.pipeline;
        match &mut self.place {
            Place::Here(place) => {
                let reading = place.take().ok_or_else(|| keystead_base::error::Error::internal("a reader is lost"))?;
                let (reading, batch) = pipeline.pool.io(move || reading.read_batch(bounds)).await?;
                *place = Some(reading);
                Ok(Some(batch))
            }
            Place::Away(session) => {
                let batch = session.read(pipeline, bounds).await;
                Ok(batch.inspect_err(|error| self.choice.avoid(pipeline, session, error)).ok().map(Ok))
            }
        }
    }

    /// A reader moves as it does at a failover: the next one starts at a committed checkpoint. Returns whether it has.
    async fn move_if_due(&mut self) -> Result<bool> {
        let (pipeline, node, split) = (&self.instance.pipeline, self.node, self.split);
        let Some(peer) = self.choice.changed(pipeline) else { return Ok(false) };
        self.settle(|split| split.in_flight.is_empty()).await?;
        self.commit().await?;
        if let Place::Away(session) = &self.place {
            session.close(pipeline).await;
        }
        self.opening.progress = self.committed.clone();
        self.place = match peer {
            Some(peer) => Place::Away(Session::new(pipeline, peer, (node, split), self.opening.clone())?),
            None => Place::Here(Some(Reading::new(pipeline, node, split, self.opening.clone()))),
        };
        Ok(true)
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

    /// The watermark of the other splits, if this one is idle.
    fn floor(&self, quiet_for: Option<Duration>) -> Timestamp {
        let Role::Source { idle_after_ms: Some(ms), .. } = self.instance.layout().graph.nodes[self.node].role else {
            return Timestamp::MIN;
        };
        if quiet_for.is_none_or(|quiet_for| quiet_for < Duration::from_millis(ms)) {
            return Timestamp::MIN;
        }
        self.outgoing(|outgoing| outgoing.is_idle = true);
        self.instance.pipeline.hub.watermark(self.node)
    }

    /// Takes in acknowledgements and commits checkpoints until the condition holds.
    async fn settle(&mut self, until: impl Fn(&Self) -> bool) -> Result<()> {
        loop {
            let delivered = self.outgoing(Outgoing::take_delivered).len();
            if let Some(progress) = self.in_flight.drain(..delivered).next_back() {
                self.instance.count(self.node, &self.delivered, &progress);
                (self.delivered, self.waiting_since) = (progress, Instant::now());
            } else if !self.in_flight.is_empty() && self.waiting_since.elapsed() >= DOUBT_AFTER {
                self.instance.endpoint.port.confirm().await?;
                self.waiting_since = Instant::now();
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
        let mut committed = std::pin::pin!(self.instance.commit(commit));
        loop {
            match clock::timeout(DOUBT_AFTER, committed.as_mut()).await {
                Ok(result) => break result?,
                Err(_) => self.instance.endpoint.port.confirm().await?,
            }
        }
        (self.committed, self.committed_at) = (self.delivered.clone(), Instant::now());
        Ok(())
    }
}
