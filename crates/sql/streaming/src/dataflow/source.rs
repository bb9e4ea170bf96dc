//! Reads a split of a table and runs the steps behind it.
//!
//! Expressions are evaluated for a batch at a time, but each row is one event of the source, so that a replay may
//! start at any row. A batch with updates, or with a row that fails, is evaluated row by row instead.

use super::steps::{self, Calc, Step, Target};
use super::vectorized::{self, Evaluated};
use crate::budget::{Budget, Held};
use crate::data::cells::{Cells, load_row};
use crate::data::{Row, SqlType, Value};
use crate::expr::{Expr, RowEvaluator};
use crate::functions::clock;
use arrow::array::{ArrayRef, AsArray};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::TimestampMillisecondType;
use keystead_connectors::sql::source::{Batch, BatchReader, Source};
use keystead_stream::engine::{Code, Kind, Output, Read, Reader, varint};
use keystead_stream::{Error, ErrorKind, Next, Progress, Result, Timestamp};
use std::sync::Arc;

/// A batch that needs more memory is evaluated row by row.
const BATCH_BYTES: usize = 32 << 20;
/// A batch that needs more memory is not evaluated ahead.
const AHEAD_BYTES: usize = 4 << 20;

/// A scan's event time.
#[derive(Clone)]
pub(super) struct Timing {
    /// The output column that has it, and its name.
    pub(super) column: (usize, String),
    pub(super) watermark: RowEvaluator,
    /// Set if the watermark is the event time minus these milliseconds.
    pub(super) lag: Option<i64>,
    /// Whether the column is the processing time.
    pub(super) is_clock: bool,
}

/// The milliseconds in `column - INTERVAL ...`.
pub(super) fn constant_lag(column: usize, watermark: &Expr) -> Option<i64> {
    let Expr::Call(name, arguments, SqlType::Timestamp(3)) = watermark else { return None };
    let [Expr::Column(at), Expr::Literal(Value::Int(micros), SqlType::IntervalDay)] = arguments[..] else {
        return None;
    };
    (name == "-" && at == column && micros % 1_000 == 0 && micros >= 0).then_some(micros / 1_000)
}

/// The times minus a lag, unless one of them is near the limits of its type, where the expression may fail.
fn lagged(times: &ArrayRef, lag: i64) -> Option<ArrayRef> {
    let times = times.as_primitive_opt::<TimestampMillisecondType>()?;
    let is_ordinary = times.values().iter().all(|time| (lag..1 << 47).contains(time));
    is_ordinary.then(|| Arc::new(times.unary::<_, TimestampMillisecondType>(|time| time - lag)) as ArrayRef)
}

/// What a scan does with the rows that it reads.
#[derive(Clone)]
pub(super) struct Program {
    pub(super) calc: Calc,
    pub(super) timing: Option<Timing>,
    pub(super) steps: Vec<Step>,
}

pub(super) fn scan(source: Source, program: Program, reads_clock: bool) -> Code {
    let shared = Arc::new(program);
    Code::Source(Arc::new(move |split, checkpoint| {
        let (mut table, program) = ((source.open)(split, checkpoint)?, Program::clone(&shared));
        if !reads_clock {
            let shared = shared.clone();
            table.prepare_with(Arc::new(move |batch| {
                Some(Box::new(Budget::new(AHEAD_BYTES).run(|| shared.evaluate(batch))?))
            }));
        }
        Ok(Box::new(ScanReader { table, program, batch: None, taken: 0, row: Row::new() }))
    }))
}

struct ScanReader {
    table: Box<dyn BatchReader>,
    program: Program,
    batch: Option<Loaded>,
    /// The rows of the batch that have been read.
    taken: usize,
    row: Row,
}

struct Loaded {
    batch: Batch,
    form: Form,
}

enum Form {
    /// The event times and watermarks, and the steps.
    Evaluated(Option<Box<[Cells; 2]>>, Vec<Evaluated>),
    /// The columns as they were read.
    Rows(Vec<Cells>),
}

/// The event time of a row and the watermark after it.
type Times = (Timestamp, Option<Timestamp>);

impl Program {
    /// `None` if the batch must be taken row by row.
    fn evaluate(&self, batch: &Batch) -> Option<Form> {
        if batch.kinds.iter().any(|kind| *kind != Kind::Insert) {
            return None;
        }
        let all = BooleanBuffer::new_set(batch.rows.num_rows());
        let columns = self.calc.projection.iter().map(|expr| expr.eval_batch(batch.rows.columns(), &all).ok());
        let columns: Vec<_> = columns.collect::<Option<_>>()?;
        let times = match &self.timing {
            Some(Timing { column: (column, _), watermark, lag, .. }) => {
                let times = Some(&columns[*column]).filter(|times| times.logical_null_count() == 0)?;
                let marks =
                    lag.and_then(|lag| lagged(times, lag)).or_else(|| watermark.eval_batch(&columns, &all).ok())?;
                Some(Box::new([Cells::new(times).ok()?, Cells::new(&marks).ok()?]))
            }
            None => None,
        };
        Some(Form::Evaluated(times, vectorized::evaluate(&self.steps, &columns, &all).ok()?))
    }

    /// Computes the output row of one side of a change.
    pub(super) fn compute(&mut self, row: &[Value], side: usize, out: &Output) -> Result<Times> {
        self.calc.compute(row, side, &mut Held::default())?;
        let Some(Timing { column: (column, name), watermark, .. }) = &self.timing else {
            return Ok((Timestamp::MIN, None));
        };
        let row = &self.calc.rows[side];
        match row[*column].event_time() {
            Some(time) => Ok((time, watermark.eval(row)?.event_time())),
            // A delete by key has no other columns.
            None if side == 0 => Ok((out.watermark(), None)),
            None => Err(Error::new(ErrorKind::BadInput, format!("the event time {name} is NULL"))
                .with_remedy("give every row a time, or compute the column with COALESCE")),
        }
    }

    pub(super) fn is_on_clock(&self) -> bool {
        self.timing.as_ref().is_some_and(|timing| timing.is_clock)
    }
}

impl ScanReader {
    /// Emits the next row or update of the batch, and returns the watermark after it.
    fn emit(&mut self, out: &mut Output) -> Result<Option<Timestamp>> {
        let ScanReader { table, program, batch: Some(Loaded { batch, form }), taken, row } = self else {
            return Ok(None);
        };
        let first = *taken;
        let mut to = Target { out, location: &|| table.location(first) };
        *taken += 1;
        let (watermark, pushed) = match form {
            Form::Evaluated(times, evaluated) => {
                let at = |cells: &Cells| cells.int(first).map(|micros| Timestamp(micros.div_euclid(1_000)));
                let (time, watermark) = times.as_ref().map_or((None, None), |times| (at(&times[0]), at(&times[1])));
                let position = (first, time.unwrap_or(Timestamp::MIN));
                (watermark, vectorized::emit(&mut program.steps, evaluated, position, row, &mut to))
            }
            Form::Rows(columns) => {
                let rows = match batch.kinds.get(first..) {
                    Some([Kind::UpdateBefore, Kind::UpdateAfter, ..]) => [Some(first), Some(first + 1)],
                    Some([Kind::UpdateBefore | Kind::Delete, ..]) => [Some(first), None],
                    _ => [None, Some(first)],
                };
                *taken = first + rows.iter().flatten().count();
                let mut times = [None, None];
                for (side, at) in rows.into_iter().enumerate() {
                    let Some(at) = at else { continue };
                    load_row(columns, at, row);
                    match program.compute(row, side, to.out) {
                        Ok(computed) => times[side] = Some(computed),
                        Err(error) => to.reject(error, row, &program.calc.input)?,
                    }
                }
                let [old, new] = [0, 1].map(|side| times[side].map(|(time, _)| (time, &program.calc.rows[side][..])));
                let watermark = times.iter().flatten().filter_map(|(_, watermark)| *watermark).max();
                (watermark, steps::push(&mut program.steps, old, new, &mut to))
            }
        };
        if let Err(error) = pushed {
            load_row(&Cells::all(batch.rows.columns())?, *taken - 1, row);
            to.reject(error, row, &program.calc.input)?;
        }
        Ok(watermark)
    }
}

impl Reader for ScanReader {
    fn is_cheap_to_poll(&self) -> bool {
        true
    }

    fn read(&mut self, now: Timestamp, out: &mut Output) -> Result<Read> {
        let is_on_clock = self.program.is_on_clock();
        // The clock of a peer that takes the split over may be behind.
        let time = if is_on_clock { now.max(Timestamp(out.watermark().0.saturating_add(1))) } else { now };
        clock::set(time);
        if self.batch.as_ref().is_none_or(|loaded| self.taken >= loaded.batch.rows.num_rows()) {
            (self.batch, self.taken) = (None, 0);
            match self.table.next(now)? {
                Next::Event(batch) if batch.rows.num_rows() == 0 => return Ok(Read::Pending),
                Next::Event(batch) => {
                    let by_row = || Cells::all(batch.rows.columns()).map(Form::Rows);
                    let form = match self.table.take_prepared().and_then(|form| form.downcast().ok()) {
                        Some(form) => *form,
                        None => {
                            Budget::new(BATCH_BYTES).run(|| self.program.evaluate(&batch)).map_or_else(by_row, Ok)?
                        }
                    };
                    self.batch = Some(Loaded { batch, form });
                }
                Next::Bad { error, text } => return out.reject(error, &text).map(|()| Read::Event),
                Next::Commit => return Ok(Read::Commit),
                Next::End => return Ok(Read::End),
                Next::Lost => return Ok(Read::Event),
                _ => {
                    out.advance_watermark(if is_on_clock {
                        now.previous()
                    } else {
                        self.table.watermark(Timestamp::MIN)
                    });
                    return Ok(Read::Pending);
                }
            }
        }
        let mut watermark = self.emit(out)?;
        // A replay cannot start within a message, so all its rows are one event.
        while self.table.continues_after(self.taken - 1) {
            watermark = watermark.max(self.emit(out)?);
        }
        match watermark {
            // More rows may come in the same millisecond.
            Some(watermark) if is_on_clock => out.advance_watermark(watermark.previous()),
            Some(watermark) => out.advance_watermark(self.table.watermark(watermark)),
            None => {}
        }
        Ok(Read::Event)
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.table.checkpoint(self.taken)
    }

    fn progress(&self) -> Option<Progress> {
        self.table.progress()
    }
}

/// A source of constant rows. Its checkpoint is the number of rows read, as a varint.
pub(super) fn values(rows: Vec<Vec<RowEvaluator>>, steps: Vec<Step>) -> Code {
    let rows: Arc<[_]> = rows.into();
    Code::Source(Arc::new(move |_, checkpoint| {
        let taken = checkpoint.map_or(Some(0), |mut bytes| varint::take(&mut bytes));
        let taken = taken.ok_or_else(|| Error::new(ErrorKind::Fatal, "the checkpoint of VALUES is damaged"))?;
        Ok(Box::new(ValuesReader { rows: rows.clone(), taken: taken as usize, steps: steps.clone() }))
    }))
}

struct ValuesReader {
    rows: Arc<[Vec<RowEvaluator>]>,
    taken: usize,
    steps: Vec<Step>,
}

impl Reader for ValuesReader {
    fn read(&mut self, now: Timestamp, out: &mut Output) -> Result<Read> {
        let Some(exprs) = self.rows.get(self.taken) else { return Ok(Read::End) };
        self.taken += 1;
        clock::set(now);
        let mut to = Target { out, location: &|| format!("row {} of VALUES", self.taken) };
        let row = RowEvaluator::eval_all(exprs, &[]);
        let pushed = row.and_then(|row| steps::push(&mut self.steps, None, Some((Timestamp::MIN, &row)), &mut to));
        pushed.or_else(|error| to.reject(error, &[], &[])).map(|()| Read::Event)
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        let mut checkpoint = Vec::new();
        varint::put(&mut checkpoint, self.taken as u64);
        Ok(checkpoint)
    }

    fn progress(&self) -> Option<Progress> {
        Some(Progress { done: self.taken as u64, total: self.rows.len() as u64 })
    }
}
