//! Gathers the records that a source or stage emits, already divided by edge and receiving partition.

use super::dead_letters::dead_letter;
use super::graph::Routing;
use super::metrics::Metrics;
use super::record::{Cursor, Kind, Record, SLOTS, Scope};
use super::shards::Shards;
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use bytes::Bytes;

/// The largest encoded event.
pub const MAX_EVENT_BYTES: usize = 1 << 20;
/// The largest encoded key.
pub const MAX_KEY_BYTES: usize = 4 << 10;
/// The output of one source event, or of one step. It must fit into a log entry and into a frame between peers.
const MAX_OUTPUT_BYTES: usize = 6 << 20;
/// The low bits of a source's positions number the outputs of one input event.
pub(super) const INDEX_BITS: u32 = 16;

/// The first position of the source event that a position belongs to.
#[inline]
pub fn event_start(position: u64) -> u64 {
    position >> INDEX_BITS << INDEX_BITS
}

/// The end of the source event whose records end at a position.
pub fn event_end(end: u64) -> u64 {
    end.next_multiple_of(1 << INDEX_BITS)
}

/// The records of a split that were processed before a restore, although they follow its checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Seen {
    /// The index among the source's outgoing edges.
    pub port: usize,
    /// By partition of the savepoint: it has processed its records below this position.
    pub marks: Vec<u64>,
}

/// One outgoing edge of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    /// How records find their partition.
    pub routing: Routing,
    /// Overrides the slot of every key: all entries of a replicated map are in one slot.
    pub fixed_slot: Option<u16>,
    /// Whether this is the edge to the dead letters.
    pub dead_letters: bool,
}

/// The records for one receiver on one edge.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Section {
    /// The index among the node's outgoing edges.
    pub port: usize,
    /// The receiving partition.
    pub receiver: u32,
    /// The position after the last record.
    pub end: u64,
    /// The number of records.
    pub count: u32,
    /// The records, to be read with a [`Cursor`].
    pub records: Bytes,
}

#[derive(Default)]
struct Buffer {
    cursor: Cursor,
    records: Vec<u8>,
    end: u64,
    count: u32,
}

/// What a source or stage has emitted since the output was last taken.
pub struct Output {
    ports: Vec<Port>,
    partitions: u32,
    shards: Shards,
    own: u32,
    /// Names the sender in the keys of dead letters.
    origin: String,
    /// By port, then by receiver or, on a keyed edge, by its range of slots; empty until a port is used.
    buffers: Vec<Vec<Buffer>>,
    /// By port: the mean size of a buffer when the output was last taken. New buffers start that large.
    usual_bytes: Vec<usize>,
    position: u64,
    /// Positions from here on belong to the source's next event.
    position_limit: u64,
    seen: Vec<Seen>,
    /// No record from this position on is among them.
    seen_below: u64,
    watermark: Timestamp,
    /// While it is set, it rises instead of the watermark.
    held: Option<Timestamp>,
    bytes: usize,
    bytes_limit: usize,
    emitted: u64,
    rejected: u64,
    metrics: Metrics,
    key: Vec<u8>,
    payload: Vec<u8>,
}

impl Output {
    /// An empty output of a node in partition `own`. `origin` is unique to the sender within the grid.
    pub fn new(ports: Vec<Port>, partitions: u32, own: u32, origin: String) -> Self {
        Output::among(ports, Shards::new(&[], partitions), own, origin)
    }

    /// As [`Output::new`], for shards that may have been split.
    #[doc(hidden)]
    pub fn among(ports: Vec<Port>, shards: Shards, own: u32, origin: String) -> Self {
        Output {
            buffers: ports.iter().map(|_| Vec::new()).collect(),
            usual_bytes: vec![0; ports.len()],
            ports,
            partitions: shards.count(),
            shards,
            own,
            origin,
            position: 0,
            position_limit: u64::MAX,
            seen: Vec::new(),
            seen_below: 0,
            watermark: Timestamp::MIN,
            held: None,
            bytes: 0,
            bytes_limit: MAX_OUTPUT_BYTES,
            emitted: 0,
            rejected: 0,
            metrics: Metrics::default(),
            key: Vec::new(),
            payload: Vec::new(),
        }
    }

    /// Emits a record on the node's `port`th outgoing edge. The key is empty unless the edge is keyed.
    #[inline]
    pub fn emit(&mut self, port: usize, kind: Kind, time: Timestamp, key: &[u8], payload: &[u8]) -> Result<()> {
        let copies = if self.ports.get(port).is_some_and(|port| port.routing == Routing::Broadcast) {
            self.partitions
        } else {
            1
        };
        if self.bytes + copies as usize * payload.len().min(MAX_EVENT_BYTES) > self.bytes_limit {
            return Err(too_much_output());
        }
        self.route(port, kind, time, key, payload)?;
        self.emitted += 1;
        Ok(())
    }

    /// As [`Output::emit`], with key and payload written by `encode` into reused buffers.
    #[inline]
    pub fn emit_with(
        &mut self,
        port: usize,
        kind: Kind,
        time: Timestamp,
        encode: impl FnOnce(&mut Vec<u8>, &mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let (mut key, mut payload) = (std::mem::take(&mut self.key), std::mem::take(&mut self.payload));
        key.clear();
        payload.clear();
        let emitted = encode(&mut key, &mut payload).and_then(|()| self.emit(port, kind, time, &key, &payload));
        (self.key, self.payload) = (key, payload);
        emitted
    }

    /// Emits an update, given as the (key, payload) before and after. If the key changes, the two records may go to
    /// different partitions, so they become a delete and an insert.
    pub fn emit_update(
        &mut self,
        port: usize,
        time: Timestamp,
        old: (&[u8], &[u8]),
        new: (&[u8], &[u8]),
    ) -> Result<()> {
        let spreads = self.ports.get(port).is_some_and(|port| port.routing == Routing::Spread);
        let kinds = match old.0 == new.0 && !spreads {
            true => (Kind::UpdateBefore, Kind::UpdateAfter),
            false => (Kind::Delete, Kind::Insert),
        };
        self.emit(port, kinds.0, time, old.0, old.1)?;
        self.emit(port, kinds.1, time, new.0, new.1)
    }

    /// Sets aside an input that cannot be processed and has changed no state. With the policy `DeadLetter` it
    /// becomes a dead letter; otherwise, or if the error is not about one event, the error is returned.
    pub fn reject(&mut self, error: Error, input: &str) -> Result<()> {
        let port = self.ports.iter().position(|port| port.dead_letters).filter(|_| error.is_about_one_event());
        let Some(port) = port else { return Err(error) };
        let key = format!("{}/{:020}", self.origin, self.position);
        // A source event's last position is kept for the one letter which says that the rest of its output is missing.
        let limit = self.position_limit;
        if self.position > limit {
            return Ok(());
        }
        let error = if self.position == limit { too_large(0, 0).at(error.location()) } else { error };
        let letter = dead_letter(&error, input);
        self.position_limit = limit.saturating_add(1);
        let routed = self.route(port, Kind::Insert, Timestamp::MIN, key.as_bytes(), letter.as_bytes());
        self.position_limit = limit;
        routed?;
        self.rejected += 1;
        Ok(())
    }

    /// For sources: raises the watermark, which the records emitted afterwards carry. It never goes back, and only
    /// the end of the input takes it to [`Timestamp::MAX`].
    #[inline]
    pub fn advance_watermark(&mut self, watermark: Timestamp) {
        let raised = self.held.as_mut().unwrap_or(&mut self.watermark);
        *raised = watermark.min(Timestamp::MAX.previous()).max(*raised);
    }

    /// For a stage that passes its records on in order: the next ones carry this watermark of their split.
    #[doc(hidden)]
    pub fn relay_watermark(&mut self, watermark: Timestamp) {
        self.watermark = watermark;
    }

    /// For the runtime: begins or ends input that is not in the order of time. Returns the watermark held so far.
    #[doc(hidden)]
    pub fn hold_watermark(&mut self, held: Option<Timestamp>) -> Option<Timestamp> {
        std::mem::replace(&mut self.held, held)
    }

    /// For sources: the watermark.
    #[inline]
    pub fn watermark(&self) -> Timestamp {
        self.watermark
    }

    /// The node's counters and gauges.
    #[inline]
    pub fn metrics(&mut self) -> &mut Metrics {
        &mut self.metrics
    }

    /// For the runtime: what follows is the output of a split's event with this number.
    #[inline]
    pub fn begin_event(&mut self, number: u64) {
        self.bytes_limit = self.bytes + MAX_OUTPUT_BYTES;
        self.position = number << INDEX_BITS;
        self.position_limit = self.position + (1 << INDEX_BITS) - 1;
    }

    /// For the runtime: leaves out the records of a split that were processed before a restore.
    pub fn skip(&mut self, seen: Vec<Seen>) {
        self.seen_below = seen.iter().flat_map(|seen| &seen.marks).copied().max().unwrap_or(0);
        self.seen = seen;
    }

    #[cold]
    fn was_seen(&self, port: usize, routing: Routing, slot: u16) -> bool {
        self.seen.iter().filter(|seen| seen.port == port && !seen.marks.is_empty()).any(|Seen { marks, .. }| {
            let mark = match routing {
                Routing::Keyed => marks.get(partition_of(slot, marks.len() as u32) as usize),
                Routing::Spread => marks.get((spread(self.position) % marks.len() as u64) as usize),
                Routing::Forward | Routing::Broadcast => marks.iter().max(),
            };
            mark.is_some_and(|mark| self.position < *mark)
        })
    }

    /// For the runtime: the position of the next record.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// For the runtime: discards what was emitted and continues from a committed state.
    pub fn reset(&mut self, position: u64, watermark: Timestamp, metrics: Metrics) {
        self.buffers.iter_mut().for_each(Vec::clear);
        (self.position, self.watermark, self.metrics) = (position, watermark, metrics);
        (self.bytes, self.emitted, self.rejected, self.held) = (0, 0, 0, None);
    }

    /// The encoded size of what was emitted.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// For the runtime: takes the numbers of (emitted records, dead letters).
    pub fn take_counts(&mut self) -> (u64, u64) {
        (std::mem::take(&mut self.emitted), std::mem::take(&mut self.rejected))
    }

    /// For the runtime: takes the records, ordered by port and receiver.
    pub fn take(&mut self) -> Vec<Section> {
        self.bytes = 0;
        let mut sections = Vec::new();
        for (port, buffers) in self.buffers.iter_mut().enumerate() {
            let total: usize = buffers.iter().map(|buffer| buffer.records.len()).sum();
            self.usual_bytes[port] = total / self.partitions as usize;
            for (at, buffer) in (0..).zip(std::mem::take(buffers)).filter(|(_, buffer)| buffer.count > 0) {
                let receiver = if self.ports[port].routing == Routing::Keyed { self.shards.at_range(at) } else { at };
                let Buffer { records, end, count, .. } = buffer;
                sections.push(Section { port, receiver, end, count, records: records.into() });
            }
        }
        sections
    }

    #[inline]
    fn route(&mut self, port: usize, kind: Kind, time: Timestamp, key: &[u8], payload: &[u8]) -> Result<()> {
        let Some(&Port { routing, fixed_slot, .. }) = self.ports.get(port) else {
            return Err(Error::new(ErrorKind::Fatal, format!("the operator has no outgoing edge {port}")));
        };
        if key.len() > MAX_KEY_BYTES || payload.len() > MAX_EVENT_BYTES || self.position >= self.position_limit {
            return Err(too_large(key.len(), payload.len()));
        }
        let scope = match (routing, fixed_slot) {
            (Routing::Keyed, None) => Scope::of(key),
            (Routing::Keyed, Some(slot)) => Scope { slot, key },
            _ => Scope { key, ..Scope::OPERATOR },
        };
        if self.position < self.seen_below && self.was_seen(port, routing, scope.slot) {
            self.position += 1;
            return Ok(());
        }
        let only = |receiver: u32| receiver..receiver + 1;
        let receivers = match routing {
            Routing::Keyed => only(partition_of(scope.slot, self.partitions)),
            Routing::Forward => only(self.own),
            Routing::Spread => only((spread(self.position) % u64::from(self.partitions)) as u32),
            Routing::Broadcast => 0..self.partitions,
        };
        let record = Record { kind, position: self.position, scope, time, watermark: self.watermark, payload };
        self.position += 1;
        let buffers = &mut self.buffers[port];
        if buffers.is_empty() {
            buffers.resize_with(self.partitions as usize, Buffer::default);
        }
        for receiver in receivers {
            let buffer = &mut buffers[receiver as usize];
            let before = buffer.records.len();
            if before == 0 {
                buffer.records.reserve(self.usual_bytes[port] * 5 / 4);
            }
            buffer.cursor.write(&mut buffer.records, &record);
            (buffer.end, buffer.count) = (self.position, buffer.count + 1);
            self.bytes += buffer.records.len() - before;
        }
        Ok(())
    }
}

/// The partition that holds a slot.
#[inline]
pub fn partition_of(slot: u16, partitions: u32) -> u32 {
    ((u32::from(slot) + 1) * partitions - 1) / u32::from(SLOTS)
}

/// Mixes a position, so that both a source's and a stage's positions spread evenly.
#[inline]
pub(super) fn spread(position: u64) -> u64 {
    position.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40
}

#[cold]
fn too_large(key: usize, payload: usize) -> Error {
    let cause = if key > MAX_KEY_BYTES {
        format!("a key has {key} bytes; the limit is {MAX_KEY_BYTES}")
    } else if payload > MAX_EVENT_BYTES {
        format!("an event has {payload} bytes; the limit is {MAX_EVENT_BYTES}")
    } else {
        format!("one source event has more than {} outputs", (1 << INDEX_BITS) - 1)
    };
    Error::new(ErrorKind::TooLarge, cause).with_remedy("emit smaller or fewer events")
}

#[cold]
fn too_much_output() -> Error {
    Error::new(ErrorKind::TooLarge, format!("the output for one event exceeds {MAX_OUTPUT_BYTES} bytes"))
        .with_remedy("emit smaller or fewer events")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_letters_never_take_the_positions_of_the_next_event() {
        let port = |dead_letters| Port { routing: Routing::Forward, fixed_slot: None, dead_letters };
        let mut out = Output::new(vec![port(false), port(true)], 1, 0, String::new());
        out.begin_event(0);
        for _ in 0..3 {
            out.reject(Error::failed("a bad row"), "").unwrap();
            while out.emit(0, Kind::Insert, Timestamp(0), &[], &[]).is_ok() {}
        }
        assert_eq!((out.position(), out.take_counts().1), (1 << INDEX_BITS, 2));
    }

    #[test]
    fn the_output_of_one_source_event_is_limited_whatever_came_before_it() {
        let mut out = Output::new(
            vec![Port { routing: Routing::Keyed, fixed_slot: None, dead_letters: false }],
            4,
            0,
            String::new(),
        );
        for event in 0..2 {
            out.begin_event(event);
            let results: Vec<_> =
                (0..7).map(|_| out.emit(0, Kind::Insert, Timestamp(0), b"k", &[0; 1_000_000])).collect();
            assert_eq!(results.iter().position(Result::is_err), Some(6));
        }
    }
}
