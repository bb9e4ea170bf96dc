//! Puts a [`RowOperator`] into a stage: decodes its records, and passes its changes to the steps behind it.

use super::replay;
use super::steps::{self, Step, Target};
use crate::data::{Column, Row, codec};
use crate::functions::clock;
use crate::operators::{Built, Change, Changes, RowOperator};
use keystead_stream::engine::{Budget, Code, Context, Kind, Operator, Record, StateView, Timer};
use keystead_stream::{Result, Timestamp};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

const SPARE_ROWS: usize = 16;

/// For each incoming edge: the input of the plan's node that it belongs to, and its columns.
pub(super) type Inputs = Vec<(usize, Arc<[Column]>)>;

pub(super) fn code(built: &Built, inputs: Inputs, steps: Vec<Step>) -> Code {
    let (create, inputs) = (built.create.clone(), Arc::new(inputs));
    let create = move || -> Box<dyn Operator> {
        let (operator, inputs, steps) = (create(), inputs.clone(), steps.clone());
        let rows = inputs.iter().map(|(input, _)| (Row::new(), operator.decoded_columns(*input))).collect();
        Box::new(Stage { operator, inputs, steps, rows, changes: Changes::default(), replaying: None })
    };
    Code::Operator { create: Arc::new(create), views: built.states.iter().map(|_| size_view()).collect() }
}

/// Except for the results of `GROUP BY`, the state of SQL operators is internal, so a query gets only its size.
fn size_view() -> StateView {
    #[derive(Serialize)]
    struct Size {
        entries: usize,
        bytes: usize,
    }
    Arc::new(|rows, _| {
        let size = Size { entries: rows.len(), bytes: rows.iter().map(|(key, value)| key.len() + value.len()).sum() };
        Ok(if rows.is_empty() { None } else { Some(rmp_serde::to_vec_named(&size)?) })
    })
}

struct Stage {
    operator: Box<dyn RowOperator>,
    inputs: Arc<Inputs>,
    steps: Vec<Step>,
    /// The last row of each edge, whose strings are reused, and how many of its columns are decoded.
    rows: Vec<(Row, usize)>,
    changes: Changes,
    /// The steps that get a replay, which are the same for all keys.
    replaying: Option<Vec<Step>>,
}

impl Stage {
    /// Emits a piece of a replay. `false`: the timer is the operator's own.
    fn replay(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<bool> {
        let Some(((ports, cursor), operator)) = replay::read_tag(timer.tag()).zip(self.operator.as_replay()) else {
            return Ok(false);
        };
        let mut rows = Vec::new();
        if let Some(next) = operator.replay(timer.scope(), cursor, cx, &mut rows)? {
            Budget::postpone(cx, timer.scope(), &replay::tag(ports, &next));
        }
        let steps = self.replaying.get_or_insert_with(|| {
            let mut steps = self.steps.clone();
            replay::retain_ports(&mut steps, ports);
            steps
        });
        let mut to = Target { out: cx.output(), location: &String::new };
        rows.iter().try_for_each(|row| steps::push(steps, None, Some((Timestamp::MIN, row)), &mut to))?;
        Ok(true)
    }

    /// Passes the changes on. Until the step ends, an `UpdateBefore` waits for its `UpdateAfter`.
    #[inline]
    fn drain(&mut self, cx: &mut Context<'_>, ends_step: bool) -> Result<()> {
        let mut to = Target { out: cx.output(), location: &String::new };
        let (mut rest, mut watermarks) = (&self.changes.rows[..], &self.changes.watermarks[..]);
        loop {
            let (old, new, count) = match rest {
                [] => break,
                [(Kind::UpdateBefore, ..)] if !ends_step => break,
                [(Kind::UpdateBefore, before, old), (Kind::UpdateAfter, after, new), ..] => {
                    (Some((*before, &old[..])), Some((*after, &new[..])), 2)
                }
                [(Kind::UpdateBefore | Kind::Delete, time, old), ..] => (Some((*time, &old[..])), None, 1),
                [(_, time, new), ..] => (None, Some((*time, &new[..])), 1),
            };
            while let [(from, watermark), later @ ..] = watermarks
                && from + rest.len() <= self.changes.rows.len()
            {
                to.out.relay_watermark(*watermark);
                watermarks = later;
            }
            steps::push(&mut self.steps, old, new, &mut to)?;
            rest = &rest[count..];
        }
        let done = self.changes.rows.len() - rest.len();
        let room = SPARE_ROWS - self.changes.spare.len();
        self.changes.spare.extend(self.changes.rows.drain(..done).take(room).map(|(_, _, row)| row));
        self.changes.watermarks.clear();
        Ok(())
    }
}

impl Operator for Stage {
    fn on_record(&mut self, edge: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        clock::set(cx.now());
        let Record { kind, time, scope, payload, watermark: split_watermark, .. } = *record;
        let (row, columns) = &mut self.rows[edge];
        codec::load_columns(payload, row, 0..*columns).map(|end| row.truncate(end))?;
        let watermark = cx.watermark().max(split_watermark);
        let change = Change { kind, time, watermark, split_watermark, scope, row, encoded: payload };
        self.operator.on_row(self.inputs[edge].0, &change, cx, &mut self.changes)?;
        if self.changes.rows.is_empty() && self.changes.watermarks.is_empty() { Ok(()) } else { self.drain(cx, false) }
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        clock::set(cx.now());
        if timer.time == Timestamp::MIN && self.replay(timer, cx)? {
            return Ok(());
        }
        self.operator.on_timer(timer, cx, &mut self.changes)?;
        self.drain(cx, false)
    }

    fn on_end(&mut self, cx: &mut Context<'_>) -> Result<()> {
        clock::set(cx.now());
        self.operator.on_end(cx, &mut self.changes)?;
        self.drain(cx, false)
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        clock::set(cx.now());
        self.operator.flush(cx, &mut self.changes)?;
        self.drain(cx, true)?;
        self.changes.spare.clear();
        self.replaying.iter_mut().chain([&mut self.steps]).for_each(|steps| steps::end(steps));
        Ok(())
    }

    fn cached_bytes(&self) -> usize {
        self.operator.cached_bytes()
    }

    fn watermark_lag(&self) -> Duration {
        self.operator.watermark_lag()
    }

    fn describe(&self, edge: usize, record: &Record<'_>) -> String {
        let mut row = Row::new();
        match codec::read_row(record.payload, &mut row) {
            Ok(()) => steps::describe(&row, &self.inputs[edge].1),
            Err(_) => record.payload.escape_ascii().to_string(),
        }
    }
}

/// An operator that emits its input.
pub(super) fn pass_rows() -> Built {
    struct PassRows;
    impl RowOperator for PassRows {
        fn on_row(&mut self, _: usize, change: &Change<'_>, _: &mut Context<'_>, out: &mut Changes) -> Result<()> {
            out.push(change.kind, change.time, change.row.to_vec());
            Ok(())
        }

        fn flush(&mut self, _: &mut Context<'_>, _: &mut Changes) -> Result<()> {
            Ok(())
        }

        fn cached_bytes(&self) -> usize {
            0
        }
    }
    Built { keys: vec![Vec::new()], states: Vec::new(), create: Arc::new(|| Box::new(PassRows)) }
}

/// A stage that emits its records as they are.
pub(super) fn pass_records() -> Code {
    struct PassRecords;
    impl Operator for PassRecords {
        fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
            cx.output().emit(0, record.kind, record.time, &[], record.payload)
        }

        fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
            Ok(())
        }
    }
    Code::Operator { create: Arc::new(|| Box::new(PassRecords)), views: Vec::new() }
}
