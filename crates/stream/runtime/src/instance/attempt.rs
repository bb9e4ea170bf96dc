//! One pass of an operator over its waiting records and due timers. Runs on a pool thread and commits nothing.
//!
//! The pass counts items: a record (an update pair is one), a timer, the end of the input. When it fails, that count
//! tells the stage how many items it can process without the failure.

use super::stage::STEP_BYTES;
use crate::exchange::Received;
use crate::pool::Heartbeat;
use keystead_stream::engine::{Cursor, Kind, Record, Stage, StepIo, contain, event_start};
use keystead_stream::{Error, Result, Timestamp};
use std::collections::VecDeque;

/// The parameters of a pass.
pub(super) struct Plan<'a> {
    pub input: &'a VecDeque<Received>,
    /// The stage's incoming edges.
    pub edges: &'a [usize],
    pub watermark: Timestamp,
    /// Whether records carry the stage's watermark.
    pub follows_one_split: bool,
    pub has_ended: bool,
    /// A stage that loops takes its records first, because its senders wait for that.
    pub loops: bool,
    /// Whether it may fire timers. Only a stage that loops steps while it may not.
    pub fires: bool,
    /// The pass takes no further item after this many, or this much output.
    pub limit: usize,
    pub output_bytes: usize,
    /// The first item failed with this error, and becomes a dead letter.
    pub poison: Option<&'a Error>,
    pub heartbeat: &'a Heartbeat,
}

/// How far a pass has come.
#[derive(Default)]
pub(super) struct Pass {
    pub items: usize,
    pub records: u64,
    /// The number of chunks that were processed to their end.
    pub chunks: usize,
    /// In the chunk after those: where to continue, and the position below which everything is processed.
    pub partial: Option<(Cursor, u64)>,
    /// Nothing that was due is left.
    pub is_complete: bool,
    pub ended: bool,
    pub phase: Phase,
}

/// A pass's current activity, which locates a failure.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Item,
    End,
    Flush,
}

impl Pass {
    pub fn run(&mut self, stage: &mut Stage, io: &mut StepIo<'_>, plan: &Plan<'_>) -> Result<()> {
        contain(|| {
            stage.advance(plan.watermark);
            self.is_complete = self.process(stage, io, plan)? && plan.fires && self.fire_due(stage, io, plan)?;
            if self.is_complete && stage.watermark() == Timestamp::MAX && !plan.has_ended {
                // The end gets a step of its own, so that a failure in it is not taken for an event's.
                self.is_complete = false;
                if self.items == 0 {
                    self.phase = Phase::End;
                    stage.end(io)?;
                    (self.ended, self.is_complete) = (true, stage.due(io.now).is_none());
                }
            }
            self.phase = Phase::Flush;
            stage.flush(io)
        })
    }

    /// Returns whether all input has been processed.
    fn process(&mut self, stage: &mut Stage, io: &mut StepIo<'_>, plan: &Plan<'_>) -> Result<bool> {
        for chunk in plan.input {
            let input = plan.edges.iter().position(|edge| *edge == chunk.edge).unwrap_or(0);
            let (mut cursor, mut in_pair) = (chunk.cursor, false);
            while let Some(record) = cursor.read(&chunk.records)? {
                if record.position < chunk.from {
                    continue;
                }
                if plan.follows_one_split {
                    stage.advance(record.watermark);
                }
                if !in_pair && (!plan.loops && !self.fire_due(stage, io, plan)? || self.is_full(io, plan)) {
                    // A mark between two source events stays valid for code that emits other records for them.
                    self.partial.iter_mut().for_each(|(_, next)| *next = event_start(record.position).max(*next));
                    return Ok(false);
                }
                let is_done = self.record(stage, io, plan, input, &record)?;
                in_pair = is_done && record.kind == Kind::UpdateBefore;
                self.items += usize::from(!in_pair);
                if !is_done {
                    return Ok(false);
                }
                self.records += 1;
                self.partial = Some((cursor, record.position + 1));
            }
            (self.chunks, self.partial) = (self.chunks + 1, None);
        }
        Ok(true)
    }

    #[inline]
    fn record(
        &self,
        stage: &mut Stage,
        io: &mut StepIo<'_>,
        plan: &Plan<'_>,
        input: usize,
        record: &Record<'_>,
    ) -> Result<bool> {
        plan.heartbeat.beat();
        match plan.poison.filter(|_| self.items == 0) {
            None => stage.record(input, record, io),
            Some(error) => {
                let text = contain(|| Ok(stage.describe(input, record)));
                let text = text.unwrap_or_else(|_| record.payload.escape_ascii().to_string());
                io.out.reject(error.clone(), &text).map(|()| true)
            }
        }
    }

    /// Returns whether every timer that is due has fired.
    #[inline]
    fn fire_due(&mut self, stage: &mut Stage, io: &mut StepIo<'_>, plan: &Plan<'_>) -> Result<bool> {
        while stage.due(io.now).is_some() {
            let Some(timer) = (!self.is_full(io, plan)).then(|| stage.pop_due(io.now)).flatten() else {
                return Ok(false);
            };
            plan.heartbeat.beat();
            match plan.poison.filter(|_| self.items == 0) {
                None => stage.fire(&timer, io)?,
                Some(error) => {
                    let text = format!("the timer at {} ms of key {}", timer.time.0, timer.scope().key.escape_ascii());
                    io.out.reject(error.clone(), &text)?;
                }
            }
            self.items += 1;
        }
        Ok(true)
    }

    #[inline]
    fn is_full(&self, io: &StepIo<'_>, plan: &Plan<'_>) -> bool {
        // The step of a stage that loops is never undone for its size: that would lose the computed superstep.
        let is_large = plan.loops && io.writes.as_bytes().len() + io.out.bytes() >= STEP_BYTES / 2;
        self.items >= plan.limit || io.out.bytes() >= plan.output_bytes || is_large
    }
}
