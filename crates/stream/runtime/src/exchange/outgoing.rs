//! The sending ends of one sender's channels: the batches in flight, and the watermark that they hold back. Pure.

use super::message::{Ack, Chunk, Message};
use keystead_base::clock::Instant;
use keystead_base::flow::Backoff;
use keystead_base::planted::{Bug, planted};
use keystead_stream::Timestamp;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// A channel without progress is probed after this time, then with exponential backoff.
const FIRST_PROBE: Duration = Duration::from_millis(300);
const PROBES: Backoff = Backoff::new(FIRST_PROBE, Duration::from_secs(2));
/// Every chunk behind a gap asks for a resend; one answer in this time is enough.
const RESEND_PAUSE: Duration = Duration::from_millis(100);

/// Batches without records take no bytes of the window, so their number is limited too.
const MAX_BATCHES: usize = 256;

/// The output of one step, or of one read.
struct Batch {
    id: u64,
    /// The sender's watermark before the batch.
    floor: Timestamp,
    bytes: usize,
    unacknowledged: usize,
}

/// A channel with chunks in flight. It is dropped when they are acknowledged.
struct Channel {
    /// With the id of their batch.
    chunks: VecDeque<(u64, Chunk)>,
    probe_at: Instant,
    /// Probes since the last progress.
    probes: u32,
    resent_at: Option<Instant>,
}

pub(crate) struct Outgoing {
    /// The sender's committed watermark.
    pub watermark: Timestamp,
    /// Whether it is a split that has had no events for its idle timeout.
    pub is_idle: bool,
    /// Whether it is a split that waits for a stop, with its checkpoint committed.
    pub is_held: bool,
    pub window: usize,
    bytes: usize,
    /// By rising id. The first is not acknowledged completely.
    batches: VecDeque<Batch>,
    /// By edge and receiver.
    channels: BTreeMap<(usize, u32), Channel>,
    delivered: Vec<u64>,
}

impl Outgoing {
    /// A sender that stops producing while `window` bytes are in flight.
    pub fn new(window: usize) -> Self {
        let (batches, channels) = Default::default();
        Outgoing {
            watermark: Timestamp::MIN,
            is_idle: false,
            is_held: false,
            window,
            bytes: 0,
            batches,
            channels,
            delivered: Vec::new(),
        }
    }

    /// Takes a batch whose `id` is above all earlier ones, and adds the messages to send.
    pub fn push(&mut self, id: u64, floor: Timestamp, chunks: Vec<Chunk>, now: Instant, send: &mut Vec<Message>) {
        let bytes = chunks.iter().map(|chunk| chunk.records.len()).sum();
        self.bytes += bytes;
        self.batches.push_back(Batch { id, floor, bytes, unacknowledged: chunks.len() });
        for mut chunk in chunks {
            let channel = self.channels.entry((chunk.edge, chunk.receiver)).or_insert_with(|| Channel {
                chunks: VecDeque::new(),
                probe_at: now + FIRST_PROBE,
                probes: 0,
                resent_at: None,
            });
            chunk.after = channel.chunks.back().map_or(0, |(_, previous)| previous.end);
            channel.chunks.push_back((id, chunk.clone()));
            send.push(Message::Chunk(chunk));
        }
        self.retire();
    }

    /// Takes an acknowledgement. Returns whether a batch is now delivered.
    pub fn acknowledge(&mut self, ack: &Ack, now: Instant, send: &mut Vec<Message>) -> bool {
        let Some(channel) = self.channels.get_mut(&(ack.edge, ack.receiver)) else { return false };
        while let Some(&(id, _)) = channel.chunks.front().filter(|(_, chunk)| chunk.end <= ack.next) {
            channel.chunks.pop_front();
            (channel.probe_at, channel.probes) = (now + FIRST_PROBE, 0);
            if let Ok(at) = self.batches.binary_search_by_key(&id, |batch| batch.id) {
                self.batches[at].unacknowledged -= 1;
            }
        }
        if channel.chunks.is_empty() {
            self.channels.remove(&(ack.edge, ack.receiver));
        } else if ack.resend && channel.resent_at.is_none_or(|at| now >= at + RESEND_PAUSE) {
            channel.resend(now, send);
        }
        self.retire()
    }

    fn retire(&mut self) -> bool {
        let before = self.delivered.len();
        while let Some(batch) = self.batches.front().filter(|batch| batch.unacknowledged == 0) {
            self.bytes -= batch.bytes;
            self.delivered.push(batch.id);
            self.batches.pop_front();
        }
        self.delivered.len() > before
    }

    /// Sends everything for some receivers again.
    pub fn resend(&mut self, receivers: impl Fn(u32) -> bool, now: Instant, send: &mut Vec<Message>) {
        let channels = self.channels.iter_mut().filter(|((_, to), _)| receivers(*to));
        channels.for_each(|(_, channel)| channel.resend(now, send));
    }

    /// Probes the channels that have made no progress. A slow receiver is not sent the same records again.
    pub fn probe(&mut self, now: Instant, send: &mut Vec<Message>) {
        for channel in self.channels.values_mut().filter(|channel| channel.probe_at <= now) {
            channel.probes = channel.probes.saturating_add(1);
            channel.probe_at = now + PROBES.delay(channel.probes);
            let probe =
                |(_, last): &(u64, Chunk)| Chunk { after: last.end, count: 0, records: Default::default(), ..*last };
            send.extend(channel.chunks.back().map(probe).map(Message::Chunk));
        }
    }

    /// The ids of the batches that were delivered since the last call, in order.
    pub fn take_delivered(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.delivered)
    }

    /// Whether no batch up to this id is in flight.
    pub fn has_delivered(&self, id: u64) -> bool {
        self.batches.front().is_none_or(|oldest| oldest.id > id)
    }

    /// The watermark that receivers may assume: it never overtakes a record in flight.
    pub fn promise(&self) -> Timestamp {
        let in_flight = self.batches.front().filter(|_| !planted(Bug::UngatedWatermark));
        in_flight.map_or(self.watermark, |oldest| oldest.floor.min(self.watermark))
    }

    /// Whether small batches pile up, as while a receiver has no leader. The sender then makes fewer, so that it can go
    /// on serving the others.
    pub fn is_backed_up(&self) -> bool {
        self.batches.len() >= MAX_BATCHES / 8
    }

    /// The share of the window that is in use; from 1 on the sender waits.
    pub fn usage(&self) -> f64 {
        (self.bytes as f64 / self.window as f64).max(self.batches.len() as f64 / MAX_BATCHES as f64)
    }
}

impl Channel {
    fn resend(&mut self, now: Instant, send: &mut Vec<Message>) {
        (self.resent_at, self.probe_at, self.probes) = (Some(now), now + FIRST_PROBE, 0);
        send.extend(self.chunks.iter().map(|(_, chunk)| Message::Chunk(chunk.clone())));
    }
}
