//! One stage in one shard: computes its part of a step, and isolates the event that makes it fail.
//!
//! The committed rows are the undo log. After a failure the operator is dropped and the items before the failing one
//! are processed again and committed. The next step meets that item first, and if it fails again the error policy
//! applies to it alone.

use super::attempt::{Pass, Phase, Plan};
use super::chunk_of;
use super::follow::MapReader;
use super::oversized::Oversized;
use super::read_ahead::{Ahead, Habits, Observed};
use crate::errors::unavailable;
use crate::exchange::{Ack, PushRequest, Received, Settled};
use crate::host::value_codec;
use crate::host::{ShardHost, slot_in};
use crate::layout::Layout;
use crate::pool::Heartbeat;
use crate::stored::{OutboxRow, ProgressRow};
use keystead_base::clock::Instant;
use keystead_base::types::{MapDescriptor, Value, ValueCodec};
use keystead_partition::executor::{Commit, MapWrite};
use keystead_stream::engine::Role;
use keystead_stream::engine::rows::Writes;
use keystead_stream::engine::{
    Context, Cursor, ErrorPolicy, Kind, Operator, Output, Record, Section, Stage, StepIo, TimeDomain,
};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The items of one step: at first, and at most. In between the limit follows the size and duration of the steps.
pub(super) const FIRST_LIMIT: usize = 1_024;
const MAX_LIMIT: usize = 16_384;
/// The goal for a step's rows does not take the limit below this.
const LEAST_PACED_LIMIT: u64 = 64;
/// A map sink's writes pass through the executor, which serves nothing else meanwhile.
const MAP_SINK_LIMIT: usize = 1_024;
/// A larger step is undone and halved.
pub(super) const STEP_BYTES: usize = 2 << 20;
/// What a single item may write and emit.
const ITEM_BYTES: usize = 6 << 20;
/// After a slower step the limit is halved, so that output and acknowledgements keep flowing.
const SLOW_STEP: Duration = Duration::from_secs(1);

pub(super) struct RunningStage {
    pub layout: Arc<Layout>,
    pub node: usize,
    pub sender: u32,
    pub stage: Stage,
    pub out: Output,
    /// As committed, or about to be.
    pub progress: ProgressRow,
    /// Its output watermark.
    pub floor: Timestamp,
    /// The map that it writes, if it is a map sink.
    pub map: Option<MapDescriptor>,
    /// Set if it follows a map.
    pub reader: Option<MapReader>,
    pub oversized: Option<Oversized>,
    pub input: VecDeque<Received>,
    pub pushes: VecDeque<PushRequest>,
    /// A step ends after this many items, or this much output.
    pub limit: usize,
    pub output_bytes: usize,
    /// The limit follows this goal for the rows that a step writes.
    pub rows: u32,
    /// Its last step left work that was due.
    pub is_behind: bool,
    pub loops: bool,
    /// It loops, and may emit nothing at the moment. It still takes input, or the shards would wait for each other.
    pub only_receives: bool,
    pub habits: Habits,
    /// Kept until the current step has been applied.
    pub ahead: Option<Ahead>,
}

/// What follows when a stage's part of a step has been committed.
pub(super) struct Effects {
    pub before: ProgressRow,
    pub acks: Vec<Ack>,
    pub outbox: Option<OutboxRow>,
    /// Push requests, each with its producer's next number.
    pub replies: Vec<(PushRequest, u64)>,
}

impl RunningStage {
    /// Processes input, if `takes_input`, and timers, and adds the writes to `commit`. An error changes nothing.
    pub fn step(
        &mut self,
        host: &ShardHost,
        watermark: Timestamp,
        takes_input: bool,
        heartbeat: &Heartbeat,
        commit: &mut Commit,
    ) -> Result<Effects> {
        let edges: Vec<usize> = self.layout.graph.inputs(self.node).collect();
        // No sender holds the watermark back for the records that a restore has left.
        let is_inherited = |chunk: &Received| chunk.sender == self.layout.inherited_sender(chunk.edge);
        let watermark = if self.input.front().is_some_and(is_inherited) { Timestamp::MIN } else { watermark };
        let (mut limit, mut poison, no_input) = (self.limit, None, VecDeque::new());
        let began = Instant::now();
        self.stage.fit_timers(host)?;
        let (ahead, observed) =
            (self.habits.read_ahead(host, &self.input, if takes_input { limit } else { 0 })?, Observed::new(host));
        let (pass, mut writes, late) = loop {
            let plan = Plan {
                input: if takes_input { &self.input } else { &no_input },
                edges: &edges,
                watermark,
                follows_one_split: self.layout.follows_one_split(self.node),
                has_ended: self.progress.ended,
                loops: self.loops,
                fires: !self.only_receives,
                limit,
                output_bytes: self.output_bytes,
                poison: poison.as_ref(),
                heartbeat,
            };
            let (mut pass, mut io) = (Pass::default(), StepIo::new(observed.host(), &mut self.out, host.now));
            let result = pass.run(&mut self.stage, &mut io, &plan);
            let bytes = io.writes.as_bytes().len() + io.out.bytes();
            let error = match result {
                Ok(()) if bytes <= STEP_BYTES || (pass.items <= 1 || self.loops) && bytes <= ITEM_BYTES => {
                    let done = (pass, io.writes, io.late);
                    self.adapt_limit(done.0.items, bytes, began);
                    let fitting = (done.0.items as u64 * u64::from(self.rows)).checked_div(done.1.count().into());
                    if let Some(fitting @ 1..) = fitting {
                        self.limit = fitting.max(LEAST_PACED_LIMIT).min(self.limit as u64) as usize;
                    }
                    break done;
                }
                Ok(()) => {
                    self.limit = (pass.items / 2).max(1);
                    too_large(bytes)
                }
                Err(error) => error,
            };
            self.undo();
            let is_alone = pass.items == usize::from(pass.phase == Phase::Flush) && pass.phase != Phase::End;
            let sets_aside = self.layout.graph.on_error == ErrorPolicy::DeadLetter && error.is_about_one_event();
            match pass.phase {
                // A loop would compute its superstep again and meet the same error, and cannot do without any item.
                _ if error.kind() == ErrorKind::Fatal || self.loops => return Err(error),
                Phase::Item if pass.items > 0 => limit = pass.items,
                Phase::Flush if pass.items > 1 => limit = pass.items / 2,
                _ if is_alone && sets_aside && poison.is_none() && self.map.is_none() => poison = Some(error),
                _ => return Err(error),
            }
        };
        self.habits.learn(observed, pass.records);
        self.ahead = ahead;
        let before = self.progress.clone();
        for chunk in self.input.iter().take(pass.chunks) {
            if chunk.sender == self.layout.inherited_sender(chunk.edge) {
                writes.delete(&OutboxRow::inherited_key(self.layout.outbox(self.node), chunk.edge, chunk.end));
            }
        }
        let acks = self.consume(&pass, &edges);
        self.is_behind = !pass.is_complete;
        self.progress.watermark = self.stage.watermark();
        self.progress.ended |= pass.ended;
        self.progress.events_in += pass.records;
        self.progress.late += late;
        let outbox = self.finish(host, writes, commit)?;
        Ok(Effects { before, acks, outbox, replies: Vec::new() })
    }

    /// Whether its input is new to the grid. That of a loop is only its own output once its supersteps have begun.
    pub fn admits_events(&self, watermark: Timestamp) -> bool {
        self.layout.admits_events(self.node) && !(self.loops && watermark >= Timestamp(0))
    }

    /// Whether it has no incoming edge, and so makes its own watermark.
    pub fn is_source(&self) -> bool {
        self.reader.is_some() || self.is_push()
    }

    /// Notes what it has committed, after a step or a promise.
    pub fn settle(&self, settled: &mut Settled) {
        let timer = self.stage.next_timer(TimeDomain::Event);
        let is_inherited = |chunk: &Received| chunk.sender == self.layout.inherited_sender(chunk.edge);
        settled.watermark = match &self.reader {
            Some(reader) => (!reader.is_scanning() && reader.backlog.is_none()).then_some(self.floor),
            None if timer == Some(Timestamp::MIN) || self.input.front().is_some_and(is_inherited) => None,
            None => Some(self.stage.watermark().min(timer.map_or(Timestamp::MAX, Timestamp::previous))),
        };
        settled.timer = self.stage.next_timer(TimeDomain::Processing);
        settled.input = self.reader.as_ref().map_or(0, |reader| reader.follower.position);
        settled.output = self.progress.position;
    }

    pub fn undo(&mut self) {
        self.stage.undo();
        let watermark = if self.is_source() { self.floor.min(Timestamp::MAX.previous()) } else { Timestamp::MIN };
        self.out.reset(self.progress.position, watermark, self.progress.metrics.clone());
    }

    pub fn adapt_limit(&mut self, items: usize, bytes: usize, began: Instant) {
        let most = if self.map.is_some() { MAP_SINK_LIMIT } else { MAX_LIMIT };
        if began.elapsed() > SLOW_STEP {
            self.limit = (self.limit / 2).max(1);
        } else if items >= self.limit && bytes < STEP_BYTES / 4 {
            self.limit = (self.limit * 2).min(most);
        }
    }

    /// Removes what a pass has processed from the input, advances the marks and returns their acknowledgements.
    fn consume(&mut self, pass: &Pass, edges: &[usize]) -> Vec<Ack> {
        let whole = self.input.drain(..pass.chunks).map(|chunk| ((chunk.edge, chunk.sender), chunk.end));
        let mut marks = BTreeMap::new();
        marks.extend(whole);
        if let (Some((cursor, next)), Some(chunk)) = (pass.partial, self.input.front_mut()) {
            chunk.cursor = cursor;
            marks.insert((chunk.edge, chunk.sender), next);
        }
        self.progress.marks.resize(edges.len(), Vec::new());
        for (stored, edge) in self.progress.marks.iter_mut().zip(edges) {
            for ((_, sender), next) in marks.range((*edge, 0)..=(*edge, u32::MAX)) {
                stored.resize(stored.len().max(*sender as usize + 1), 0);
                stored[*sender as usize] = *next;
            }
        }
        let receiver = self.sender;
        marks.into_iter().map(|((edge, sender), next)| Ack { edge, sender, receiver, next, resend: false }).collect()
    }

    /// Adds the stage's writes, output and progress to the commit. Returns the output for other stages.
    pub fn finish(&mut self, host: &ShardHost, mut writes: Writes, commit: &mut Commit) -> Result<Option<OutboxRow>> {
        self.stage.keep();
        let (emitted, rejected) = self.out.take_counts();
        self.progress.events_out += emitted;
        self.progress.dead_letters += rejected;
        self.progress.position = self.out.position();
        self.progress.metrics.clone_from(self.out.metrics());
        let mut sections = self.out.take();
        if let Some(map) = &self.map {
            // The map `redis` takes whichever codec the sink has.
            let codec = match &self.layout.graph.nodes[self.node].role {
                Role::MapSink { codec, .. } if map.takes_any_codec() => value_codec(*codec),
                _ => map.value_codec,
            };
            let mut entries = map_writes(map, codec, host, std::mem::take(&mut sections))?;
            if self.layout.writes_hashes {
                for value in entries.iter_mut().filter_map(|entry| entry.value.as_mut()) {
                    *value = crate::builtin::hashes::value(&value.data)?;
                }
            }
            if let Some(oversized) = &self.oversized {
                let letters = oversized.set_aside(&mut entries, self.progress.dead_letters, commit);
                let letters = letters.map_err(|error| Error::new(ErrorKind::Fatal, error.to_string()))?;
                self.progress.events_out -= letters;
                self.progress.dead_letters += letters;
            }
            commit.maps.push((map.clone(), entries));
        }
        let layout = &self.layout;
        let edges: Vec<usize> = layout.graph.outputs(self.node).collect();
        let mut outbox = OutboxRow { end: self.progress.position, floor: self.floor, chunks: Vec::new() };
        for chunk in sections.into_iter().map(|section| chunk_of(section, &edges, self.sender)) {
            let receiver = layout.graph.edges[chunk.edge].to;
            if layout.is_external(receiver) {
                OutboxRow { end: chunk.end, floor: self.floor, chunks: vec![chunk] }
                    .store(layout.outbox(receiver), &mut writes);
            } else {
                outbox.chunks.push(chunk);
            }
        }
        let outbox = Some(outbox).filter(|outbox| !outbox.chunks.is_empty());
        outbox.iter().for_each(|outbox| outbox.store(layout.outbox(self.node), &mut writes));
        self.progress.store(layout.progress(self.node), self.sender, &mut writes).map_err(unavailable)?;
        commit.writes.append(writes);
        self.raise_floor();
        Ok(outbox)
    }

    /// Computes the output watermark from the stage's state, which must be committed before anyone sees it.
    pub fn raise_floor(&mut self) {
        let timer = self.stage.next_timer(TimeDomain::Event);
        let has_timers = timer.or(self.stage.next_timer(TimeDomain::Processing)).is_some();
        let floor = match self.stage.watermark() {
            _ if self.progress.ended && !has_timers => Timestamp::MAX,
            _ if self.is_source() => self.out.watermark(),
            // The last timers and the end may emit with any time.
            Timestamp::MAX => self.floor,
            Timestamp(0..) if self.loops && timer.is_none() => Timestamp::MAX.previous(),
            watermark => timer.map_or(watermark, |timer| watermark.min(timer.previous())) - self.stage.watermark_lag(),
        };
        self.floor = self.floor.max(floor);
    }
}

fn too_large(bytes: usize) -> Error {
    let cause = format!("one event writes and emits {bytes} bytes; the limit is {ITEM_BYTES}");
    Error::new(ErrorKind::TooLarge, cause).with_remedy("emit and store less for one event")
}

/// The operator of a map sink. It passes its input to its only port, whose records become the map's writes.
pub(super) struct MapSink;

impl Operator for MapSink {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        match record.kind {
            Kind::UpdateBefore => Ok(()),
            kind => cx.output().emit(0, kind, record.time, record.scope.key, record.payload),
        }
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }
}

fn map_writes(
    map: &MapDescriptor,
    codec: ValueCodec,
    host: &ShardHost,
    sections: Vec<Section>,
) -> Result<Vec<MapWrite>> {
    let mut writes = Vec::new();
    for Section { records, .. } in sections {
        let mut cursor = Cursor::default();
        while let Some(record) = cursor.read(&records)? {
            let slot = slot_in(map, record.scope.key);
            if !host.slots.contains(&slot.0) {
                let cause = format!("map {:?} was created again with another option `replicated`", map.name);
                return Err(Error::new(ErrorKind::Fatal, cause).with_remedy("create the map as it was, and resume"));
            }
            let value = || Value { codec, schema: map.schema, data: records.slice_ref(record.payload) };
            let key = records.slice_ref(record.scope.key);
            writes.push(MapWrite { slot, key, value: (record.kind != Kind::Delete).then(value) });
        }
    }
    Ok(writes)
}
