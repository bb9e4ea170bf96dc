//! One stage in one partition of a harness: its queue, its steps, and the undo after an error.

use super::Setup;
use super::host::{Maps, TestHost};
use crate::engine::{Cursor, Kind, MemoryHost, Output, Record, Scope, Section, Stage, StepIo, TimeDomain, contain};
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use crate::transform::Create;
use bytes::Bytes;
use std::collections::VecDeque;

/// The records and timers of one step, unless the harness restores after each.
pub(super) const BATCH: usize = 256;
/// Ends a test whose timers keep setting timers.
const MAX_TIMERS: usize = 1_000_000;
/// The id of every stage; each has rows of its own.
pub(super) const STAGE_ID: u32 = 0;

/// A record that owns its bytes.
#[derive(Clone)]
pub(super) struct Queued {
    pub(super) input: usize,
    head: Record<'static>,
    key: Bytes,
    payload: Bytes,
}

impl Queued {
    /// An event for a push source.
    pub(super) fn pushed(time: Timestamp, payload: Vec<u8>) -> Self {
        let (kind, scope, watermark) = (Kind::Insert, Scope::OPERATOR, Timestamp::MIN);
        let head = Record { kind, position: 0, scope, time, watermark, payload: &[] };
        Queued { input: 0, head, key: Bytes::new(), payload: payload.into() }
    }

    pub(super) fn read_all(section: &Section, input: usize) -> Result<Vec<Queued>> {
        let (mut cursor, mut all) = (Cursor::default(), Vec::new());
        while let Some(Record { kind, position, scope, time, watermark, payload }) = cursor.read(&section.records)? {
            let head =
                Record { kind, position, scope: Scope { slot: scope.slot, key: &[] }, time, watermark, payload: &[] };
            let (key, payload) = (section.records.slice_ref(scope.key), section.records.slice_ref(payload));
            all.push(Queued { input, head, key, payload });
        }
        Ok(all)
    }

    pub(super) fn record(&self) -> Record<'_> {
        Record { scope: Scope { slot: self.head.scope.slot, key: &self.key }, payload: &self.payload, ..self.head }
    }
}

/// What the steps of an instance see.
pub(super) struct Surroundings<'a> {
    pub(super) setup: Setup,
    pub(super) maps: &'a Maps,
    pub(super) now: Timestamp,
    /// The watermark once the queue is empty.
    pub(super) watermark: Timestamp,
    /// Whether the only input is one split, so that each record brings its watermark.
    pub(super) follows_split: bool,
    pub(super) loops: bool,
}

/// How far a step got.
#[derive(Default)]
struct Done {
    records: usize,
    timers: usize,
    has_ended: bool,
    /// Records, timers and the end, with the one that failed.
    begun: usize,
}

pub(super) struct Instance {
    create: Create,
    stage: Stage,
    partition: u32,
    has_ended: bool,
    pub(super) host: MemoryHost,
    pub(super) out: Output,
    pub(super) queue: VecDeque<Queued>,
    /// The output of committed steps.
    pub(super) sections: Vec<Section>,
    pub(super) late: u64,
    pub(super) largest_step: usize,
}

impl Instance {
    pub(super) fn new(create: Create, partition: u32, out: Output) -> Result<Self> {
        let host = MemoryHost::default();
        let stage = Stage::load(create.clone(), &host, STAGE_ID, Timestamp::MIN)?;
        let (queue, sections) = (VecDeque::new(), Vec::new());
        Ok(Instance {
            create,
            stage,
            partition,
            has_ended: false,
            host,
            out,
            queue,
            sections,
            late: 0,
            largest_step: 0,
        })
    }

    /// Creates the stage again from its rows.
    pub(super) fn reload(&mut self, watermark: Timestamp) -> Result<()> {
        self.stage = Stage::load(self.create.clone(), &self.host, STAGE_ID, watermark)?;
        Ok(())
    }

    pub(super) fn watermark(&self) -> Timestamp {
        self.stage.watermark()
    }

    pub(super) fn next_timer(&self) -> Option<Timestamp> {
        self.stage.next_timer(TimeDomain::Event)
    }

    /// The watermark of its output once it has processed everything before `input`.
    pub(super) fn output_watermark(&self, input: Timestamp) -> Timestamp {
        if input == Timestamp::MAX { input } else { input - self.stage.watermark_lag() }
    }

    /// Runs steps until the queue is empty and no timer is due. An error leaves its record at the queue's front.
    pub(super) fn run(&mut self, around: &Surroundings<'_>) -> Result<()> {
        let mut limit = if around.setup.restores { 1 } else { BATCH };
        let mut timers = 0;
        while timers < MAX_TIMERS {
            let mut done = Done::default();
            match self.step(around, limit, None, &mut done) {
                Ok(()) if done.begun == 0 => return Ok(()),
                Ok(()) => timers += done.timers,
                // One at a time, to find the record or timer that is at fault.
                Err(_) if limit > 1 => limit = 1,
                Err(error) if done.begun == 0 => return Err(error),
                Err(error) => self.step(around, 1, Some(error), &mut Done::default())?,
            }
            // A superstep begins again after a restore, so those get rarer until it has had time to end.
            if around.setup.restores && (!around.loops || done.timers == 0 || timers.is_power_of_two()) {
                self.reload(self.watermark())?;
            }
        }
        Err(Error::new(ErrorKind::Fatal, format!("{MAX_TIMERS} timers have fired at once"))
            .with_remedy("do not renew a timer when the watermark is Timestamp::MAX"))
    }

    /// Commits one step, or undoes it. With `rejected`, its record or timer is set aside because of that error.
    fn step(
        &mut self,
        around: &Surroundings<'_>,
        limit: usize,
        rejected: Option<Error>,
        done: &mut Done,
    ) -> Result<()> {
        let before = (self.out.position(), self.out.watermark(), self.out.metrics().clone());
        let (partition, partitions) = (self.partition, around.setup.partitions);
        let host = TestHost { rows: &self.host, maps: around.maps, partition, partitions };
        let mut io = StepIo::new(&host, &mut self.out, around.now);
        let mut step = Step { stage: &mut self.stage, queue: &self.queue, has_ended: self.has_ended, rejected, done };
        let result = contain(|| step.run(around, limit, &mut io));
        let StepIo { writes, late, .. } = io;
        if result.is_err() {
            self.stage.undo();
            self.out.reset(before.0, before.1, before.2);
            return result;
        }
        self.stage.keep();
        self.host.apply(&writes);
        self.queue.drain(..done.records);
        self.has_ended |= done.has_ended;
        self.late += late;
        self.largest_step = self.largest_step.max(writes.as_bytes().len() + self.out.bytes());
        self.sections.extend(self.out.take());
        Ok(())
    }
}

struct Step<'a> {
    stage: &'a mut Stage,
    queue: &'a VecDeque<Queued>,
    has_ended: bool,
    rejected: Option<Error>,
    done: &'a mut Done,
}

impl Step<'_> {
    fn run(&mut self, around: &Surroundings<'_>, limit: usize, io: &mut StepIo<'_>) -> Result<()> {
        let mut is_inside_update = false;
        while self.done.begun < limit || is_inside_update {
            let next = self.queue.get(self.done.records).map(|queued| (queued.input, queued.record()));
            match next {
                Some((_, record)) if around.follows_split => self.stage.advance(record.watermark),
                Some(_) => {}
                None => self.stage.advance(around.watermark),
            }
            if let Some(timer) = if is_inside_update { None } else { self.stage.pop_due(io.now) } {
                self.done.begun += 1;
                self.done.timers += 1;
                match self.rejected.take() {
                    Some(error) => io.out.reject(error, &format!("timer at {}", timer.time.0))?,
                    None => self.stage.fire(&timer, io)?,
                }
            } else if let Some((input, record)) = next {
                self.done.begun += 1;
                match self.rejected.clone() {
                    Some(error) => io.out.reject(error, &self.stage.describe(input, &record))?,
                    None if self.stage.record(input, &record, io)? => {}
                    None => break,
                }
                self.done.records += 1;
                is_inside_update = record.kind == Kind::UpdateBefore;
            } else if self.stage.watermark() == Timestamp::MAX && !self.has_ended {
                self.done.begun += 1;
                (self.has_ended, self.done.has_ended) = (true, true);
                match self.rejected.take() {
                    Some(error) => io.out.reject(error, "the end of the input")?,
                    None => self.stage.end(io)?,
                }
            } else {
                break;
            }
        }
        if self.done.begun == 0 { Ok(()) } else { self.stage.flush(io) }
    }
}
