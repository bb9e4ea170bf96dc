//! The stateless operators inside a source or stage, run for one change at a time.

use super::collect::encode_change;
use super::contenders::Contenders;
use super::windows;
use crate::budget::Held;
use crate::data::json::write_object;
use crate::data::{Column, Row, SqlType, Value, codec};
use crate::expr::RowEvaluator;
use crate::plan::Window;
use keystead_connectors::sql::lookup::KeyWriter;
use keystead_stream::engine::windows::Zone;
use keystead_stream::engine::{Cancellation, Kind, MAX_EVENT_BYTES, Output};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::sync::Arc;

/// What the copies of one row may emit. [`Output`] has a lower limit, but not for dead letters.
const MAX_COPIED_BYTES: usize = 7 << 20;

/// A row with its event time.
pub(super) type Timed<'a> = (Timestamp, &'a [Value]);

/// Writes a change to a table: the port, the event time, and the old and new row.
type Emit = dyn Fn(&mut Output, usize, Timestamp, Option<&[Value]>, Option<&[Value]>) -> Result<()> + Send + Sync;

/// One operator and those behind it. Each partition or split has a clone, for the buffers.
#[derive(Clone)]
pub(super) enum Step {
    Calc(Calc, Vec<Step>),
    /// The array's column, and whether a row without elements is kept.
    Unnest(usize, bool, Vec<Step>),
    Windows((Window, Zone), Vec<Step>),
    Edge(Edge),
    Insert(usize, Arc<Emit>),
    /// The port and the types of the columns.
    Collect(usize, Arc<[SqlType]>),
}

#[derive(Clone)]
pub(super) struct Calc {
    pub(super) filter: Option<RowEvaluator>,
    pub(super) projection: Vec<RowEvaluator>,
    /// The columns of the input, for dead letters.
    pub(super) input: Arc<[Column]>,
    /// The old and the new output row.
    pub(super) rows: [Row; 2],
}

/// An edge to a stage. Its payload is the row.
#[derive(Clone)]
pub(super) struct Edge {
    pub(super) port: usize,
    pub(super) key: Key,
    pub(super) contenders: Option<Box<Contenders>>,
    /// The key and payload of the old and the new row.
    buffers: [(Vec<u8>, Vec<u8>); 2],
}

#[derive(Clone)]
pub(super) enum Key {
    Columns(Vec<usize>),
    Custom(KeyWriter),
}

/// Where the steps' output goes.
pub(super) struct Target<'a> {
    pub(super) out: &'a mut Output,
    /// Where the row came from; may be empty.
    pub(super) location: &'a dyn Fn() -> String,
}

impl Target<'_> {
    /// Applies the error policy to a row.
    #[cold]
    pub(super) fn reject(&mut self, error: Error, row: &[Value], columns: &[Column]) -> Result<()> {
        let error = if error.location().is_empty() { error.at((self.location)()) } else { error };
        self.out.reject(error, &describe(row, columns))
    }
}

/// A row as JSON, for a dead letter.
pub(super) fn describe(row: &[Value], columns: &[Column]) -> String {
    let mut json = Vec::new();
    write_object(&mut json, row, columns);
    String::from_utf8_lossy(&json).into_owned()
}

/// Passes a change to each step: an insert has only `new`, a delete only `old`, and an update both.
#[inline]
pub(super) fn push(
    steps: &mut [Step],
    old: Option<Timed<'_>>,
    new: Option<Timed<'_>>,
    to: &mut Target<'_>,
) -> Result<()> {
    // Nothing, or an update that changes nothing.
    if old == new {
        return Ok(());
    }
    steps.iter_mut().try_for_each(|step| step.push(old, new, to))
}

/// Drops what a stage's steps keep for the length of one commit.
pub(super) fn end(steps: &mut [Step]) {
    for step in steps {
        match step {
            Step::Calc(.., next) | Step::Unnest(.., next) | Step::Windows(.., next) => end(next),
            Step::Edge(edge) => edge.contenders.iter_mut().for_each(|contenders| contenders.end_step()),
            Step::Insert(..) | Step::Collect(..) => {}
        }
    }
}

/// The kinds of the old and the new row.
fn kinds(is_pair: bool) -> [Kind; 2] {
    if is_pair { [Kind::UpdateBefore, Kind::UpdateAfter] } else { [Kind::Delete, Kind::Insert] }
}

impl Step {
    pub(super) fn push(&mut self, old: Option<Timed<'_>>, new: Option<Timed<'_>>, to: &mut Target<'_>) -> Result<()> {
        match self {
            Step::Calc(calc, next) => {
                let mut held = Held::default();
                let pushed = calc.apply(old, new, to, &mut held).and_then(|(old, new)| push(next, old, new, to));
                // Buffers that are kept for the next row are not counted.
                if held.bytes() > MAX_EVENT_BYTES {
                    calc.rows = Default::default();
                }
                pushed
            }
            Step::Unnest(column, outer, next) => expand(old, new, next, to, |(time, row), emit| {
                let elements = match &row[*column] {
                    Value::List(elements) if !elements.is_empty() => &elements[..],
                    _ => &[Value::Null][..usize::from(*outer)],
                };
                elements.iter().try_for_each(|element| emit(time, std::slice::from_ref(element)))
            }),
            Step::Windows((window, zone), next) => expand(old, new, next, to, |(time, _), emit| {
                windows::assign(*window, Timestamp(zone.local(time.0))).try_for_each(|(start, end)| {
                    let last = zone.last_before(end);
                    emit(Timestamp(last), &[start, end, last].map(|time| Value::timestamp(Timestamp(time))))
                })
            }),
            Step::Edge(edge) => edge.emit([old, new], to.out),
            Step::Insert(port, emit) => {
                let time = new.or(old).map_or(Timestamp::MIN, |(time, _)| time);
                emit(to.out, *port, time, old.map(|(_, row)| row), new.map(|(_, row)| row))
            }
            Step::Collect(port, types) => {
                for (side, kind) in [old, new].into_iter().zip(kinds(old.is_some() && new.is_some())) {
                    let Some((time, row)) = side else { continue };
                    to.out.emit_with(*port, Kind::Insert, time, |_, payload| {
                        encode_change(payload, kind, row, types);
                        Ok(())
                    })?;
                }
                Ok(())
            }
        }
    }
}

/// Takes the event time and the additional columns of one copy of a row.
type Copies<'a> = &'a mut dyn FnMut(Timestamp, &[Value]) -> Result<()>;

/// Retracts the copies of the old row, then inserts those of the new one.
fn expand(
    old: Option<Timed<'_>>,
    new: Option<Timed<'_>>,
    next: &mut [Step],
    to: &mut Target<'_>,
    copies: impl Fn(Timed<'_>, Copies<'_>) -> Result<()>,
) -> Result<()> {
    for (side, is_new) in [(old, false), (new, true)] {
        let Some((time, row)) = side else { continue };
        let (mut held, emitted) = (Held::default(), to.out.bytes());
        row.iter().try_for_each(|value| held.add_value(value))?;
        let mut copy = Row::with_capacity(row.len() + 3);
        copy.extend_from_slice(row);
        copies((time, row), &mut |time, more| {
            Cancellation::check()?;
            if to.out.bytes() - emitted > MAX_COPIED_BYTES {
                let cause = format!("the dead letters of one row exceed {MAX_COPIED_BYTES} bytes");
                return Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("filter out the elements that fail"));
            }
            copy.truncate(row.len());
            copy.extend_from_slice(more);
            let copy = Some((time, &copy[..]));
            if is_new { push(next, None, copy, to) } else { push(next, copy, None, to) }
        })?;
    }
    Ok(())
}

impl Calc {
    /// Computes a row into `rows[side]`; `false` if it is filtered out.
    #[inline]
    pub(super) fn compute(&mut self, row: &[Value], side: usize, held: &mut Held) -> Result<bool> {
        if let Some(filter) = &self.filter
            && !filter.test(row)?
        {
            return Ok(false);
        }
        let output = &mut self.rows[side];
        if output.is_empty() {
            output.resize(self.projection.len(), Value::Null);
        }
        for (expr, value) in self.projection.iter().zip(output) {
            expr.eval_into(row, value)?;
            held.add_value(value)?;
        }
        Ok(true)
    }

    /// The change behind this operator.
    fn apply(
        &mut self,
        old: Option<Timed<'_>>,
        new: Option<Timed<'_>>,
        to: &mut Target<'_>,
        held: &mut Held,
    ) -> Result<(Option<Timed<'_>>, Option<Timed<'_>>)> {
        let mut times = [None, None];
        for (side, timed) in [old, new].into_iter().enumerate() {
            let Some((time, row)) = timed else { continue };
            let old_bytes = held.bytes();
            match self.compute(row, side, held) {
                Ok(passes) => times[side] = passes.then_some(time),
                // An old row that fails also failed when it was new, so there is nothing to retract. A
                // limit is the exception: it may not have applied then.
                Err(error) if side == 0 && error.is_about_one_event() && error.kind() != ErrorKind::TooLarge => {}
                // Alone the row might fit, so its retraction would pass although it was set aside.
                Err(error) if error.kind() == ErrorKind::TooLarge && old_bytes > MAX_EVENT_BYTES => {
                    return Err(Error::new(ErrorKind::Fatal, error.cause()).with_remedy(error.remedy()));
                }
                Err(error) => to.reject(error, row, &self.input)?,
            }
        }
        let [old, new] = &self.rows;
        Ok((times[0].map(|time| (time, &old[..])), times[1].map(|time| (time, &new[..]))))
    }
}

impl Edge {
    pub(super) fn new(port: usize, key: Key) -> Self {
        Edge { port, key, contenders: None, buffers: Default::default() }
    }

    fn emit(&mut self, sides: [Option<Timed<'_>>; 2], out: &mut Output) -> Result<()> {
        for (side, (key, payload)) in sides.iter().zip(&mut self.buffers) {
            let Some((_, row)) = side else { continue };
            key.clear();
            payload.clear();
            match &self.key {
                Key::Columns(columns) => columns.iter().for_each(|column| codec::put_key(key, &row[*column])),
                Key::Custom(write) => write(row, key),
            }
            if self.contenders.as_mut().is_some_and(|contenders| !contenders.admits(key, row)) {
                return Ok(());
            }
            codec::put_row(payload, row);
        }
        // The halves of an update that changes the key may go to different partitions.
        let is_pair = sides.iter().all(Option::is_some) && self.buffers[0].0 == self.buffers[1].0;
        for ((side, (key, payload)), kind) in sides.iter().zip(&self.buffers).zip(kinds(is_pair)) {
            if let Some((time, _)) = side {
                out.emit(self.port, kind, *time, key, payload)?;
            }
        }
        Ok(())
    }
}
