//! The stage of a filter and projection that call workers. It gathers rows, and evaluates them as columns.
//!
//! A function may answer differently the next time, so over updating input the stage stores each row's outcome until
//! the row is retracted. Equal rows share one.

use crate::callee::{MAX_STATE_BYTES, Transport, reject, stopping};
use crate::pace::{self, FULL_BYTES, Pace, STEP_TIME};
use crate::scalar::{Failures, collecting};
use arrow::array::{ArrayRef, NullArray};
use arrow::buffer::BooleanBuffer;
use keystead_sql_streaming::budget::Budget;
use keystead_sql_streaming::data::arrow::{to_array, to_values};
use keystead_sql_streaming::data::{Column, Row, Value, codec};
use keystead_sql_streaming::expr::{Expr, RowEvaluator};
use keystead_sql_streaming::functions::Functions;
use keystead_sql_streaming::operators::state::{Key, KeyState, Keyed, Place, damaged, take_count};
use keystead_sql_streaming::operators::{Built, Change, Changes, RowOperator, adds};
use keystead_sql_streaming::plan::{Node, Op, Plan, order_key};
use keystead_stream::engine::{Context, ErrorPolicy, Kind, Scope, Timer, varint};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The arrays of one evaluation.
const MAX_RESULT_BYTES: usize = 64 << 20;

pub(crate) fn build(transport: Arc<dyn Transport>, plan: &Plan, node: &Node, functions: &Functions) -> Result<Built> {
    let Op::Calc { filter, projection } = &node.op else { return Err(damaged()) };
    let input = &plan.nodes[node.inputs[0]];
    let types = Vec::from_iter(input.columns.iter().map(|column| column.ty.clone()));
    let projection = projection.iter().zip(&node.columns).map(|(value, column)| value.clone().cast(&types, &column.ty));
    let projection = projection.collect::<Result<Vec<_>>>()?;
    let computed = || projection.iter().filter(|value| !matches!(value, Expr::Column(_)));
    let compile = |expr| RowEvaluator::new(expr, &types, functions);
    let shape = Arc::new(Shape {
        transport,
        called: computed().chain(filter).flat_map(Expr::worker_calls).map(str::to_owned).collect(),
        input: input.columns.clone(),
        read: computed().chain(filter).flat_map(Expr::columns).collect(),
        filter: filter.as_ref().map(compile).transpose()?,
        computed: computed().map(compile).collect::<Result<_>>()?,
        copied: projection.iter().map(|value| if let Expr::Column(at) = value { Some(*at) } else { None }).collect(),
        stops: plan.on_error != ErrorPolicy::DeadLetter,
        pace: Pace::default(),
    });
    let (is_updating, ttl_ms) = (input.updating, plan.state_ttl_ms.filter(|ttl| *ttl > 0 && expires(plan, input)));
    let create = move || -> Box<dyn RowOperator> {
        let (shape, memos) = (shape.clone(), is_updating.then(|| Keyed::new(ttl_ms)));
        Box::new(Calc { shape, memos, waiting: Vec::new(), most: 0, bytes: 0, spent: Duration::ZERO })
    };
    let states = ["keys", "rows"].into_iter().filter(|_| is_updating).map(|name| (name, "sql-call/1".to_owned()));
    let key = if is_updating { order_key(&plan.nodes, node.inputs[0]) } else { Vec::new() };
    Ok(Built { keys: vec![key], states: states.collect(), create: Arc::new(create) })
}

/// Whether a row is never retracted once the time to live has passed since it was last sent.
fn expires(plan: &Plan, node: &Node) -> bool {
    match node.op {
        Op::Calc { .. } | Op::Unnest { .. } => expires(plan, &plan.nodes[node.inputs[0]]),
        Op::Group(_) => true,
        _ => false,
    }
}

/// Fails a row whose values would not fit into its memo.
fn storable(values: Option<Row>) -> Outcome {
    let mut bytes = Vec::new();
    codec::put_row(&mut bytes, values.as_deref().unwrap_or_default());
    if bytes.len() > MAX_STATE_BYTES {
        let cause = format!("the results for one row with updates exceed {MAX_STATE_BYTES} bytes");
        return Err(Error::new(ErrorKind::TooLarge, cause).with_remedy("return less, or read an append-only table"));
    }
    Ok(values)
}

struct Shape {
    transport: Arc<dyn Transport>,
    called: BTreeSet<String>,
    input: Vec<Column>,
    /// The columns that the expressions read.
    read: BTreeSet<usize>,
    filter: Option<RowEvaluator>,
    computed: Vec<RowEvaluator>,
    /// By output column: the input column that it is, or else the next computed value.
    copied: Vec<Option<usize>>,
    /// Whether the first error ends the job, so that its row need not be found.
    stops: bool,
    pace: Pace,
}

/// A row's computed values, or `None` if the filter drops it.
type Outcome = Result<Option<Row>>;

impl Shape {
    fn columns(&self, rows: &[&Waiting]) -> Result<(BooleanBuffer, Vec<Vec<Value>>)> {
        let array = |(at, column): (usize, &Column)| match self.read.contains(&at) {
            true => to_array(&column.ty, rows.iter().map(|waiting| &waiting.row[at])),
            false => Ok(Arc::new(NullArray::new(rows.len())) as ArrayRef),
        };
        let input = self.input.iter().enumerate().map(array).collect::<Result<Vec<_>>>()?;
        let all = BooleanBuffer::new_set(rows.len());
        let passed = self.filter.as_ref().map(|filter| filter.test_batch(&input, &all)).transpose()?.unwrap_or(all);
        let values = self.computed.iter().map(|value| to_values(&value.eval_batch(&input, &passed)?));
        let values = values.collect::<Result<_>>()?;
        Ok((passed, values))
    }

    fn evaluate(&self, rows: &[&Waiting], outcomes: &mut Vec<Outcome>) -> Result<()> {
        let evaluate = || Budget::new(MAX_RESULT_BYTES).run(|| self.columns(rows));
        let (evaluated, mut failures) = if self.stops { (evaluate(), Failures::new()) } else { collecting(evaluate) };
        match evaluated {
            Ok((passed, mut columns)) => outcomes.extend((0..rows.len()).map(|row| {
                let values = || columns.iter_mut().map(|column| std::mem::take(&mut column[row])).collect();
                failures.remove(&row).map_or_else(|| Ok(passed.value(row).then(values)), Err)
            })),
            Err(error) if !error.is_about_one_event() || self.stops && error.kind() != ErrorKind::TooLarge => {
                return Err(stopping(error));
            }
            Err(error) if rows.len() <= 1 => outcomes.push(Err(failures.remove(&0).unwrap_or(error))),
            Err(_) => rows.chunks(rows.len().div_ceil(2)).try_for_each(|half| self.evaluate(half, outcomes))?,
        }
        Ok(())
    }

    fn output(&self, row: &[Value], computed: Row) -> Row {
        let mut computed = computed.into_iter();
        let value =
            |from: &Option<usize>| from.map_or_else(|| computed.next().unwrap_or_default(), |at| row[at].clone());
        self.copied.iter().map(value).collect()
    }
}

/// Stored under the row's hash as: copies (varint) | 0 and the values, 1 if it was dropped, or 2 if it has failed.
#[derive(Debug, Default, PartialEq)]
struct Memo {
    copies: u64,
    outcome: Option<Outcome>,
    /// Whether a waiting row will set the outcome.
    is_asked: bool,
}

impl Memo {
    fn decode(mut bytes: &[u8]) -> Result<Memo> {
        let (copies, mut row) = (take_count(&mut bytes)?, Row::new());
        let outcome = match bytes {
            [0, values @ ..] => Ok(Some(codec::read_row(values, &mut row).map(|()| row)?)),
            [1] => Ok(None),
            [2] => Err(Error::failed("an equal row has failed before")),
            _ => return Err(damaged()),
        };
        Ok(Memo { copies, outcome: Some(outcome), is_asked: false })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        varint::put(out, self.copies);
        match &self.outcome {
            Some(Ok(Some(values))) => {
                out.push(0);
                codec::put_row(out, values);
            }
            Some(Ok(None)) => out.push(1),
            _ => out.push(2),
        }
    }
}

impl KeyState for Memo {
    type Shape = ();

    fn open((): &(), _: &Place, header: Option<&[u8]>) -> Result<Self> {
        header.map_or_else(|| Ok(Memo::default()), Memo::decode)
    }

    fn save(&mut self, (): &(), _: &mut Context<'_>, header: &mut Vec<u8>) -> Result<bool> {
        self.encode(header);
        Ok(self.copies > 0)
    }

    fn bytes(&self) -> usize {
        self.outcome.iter().flatten().flatten().map(|values| size_of_val(&values[..])).sum()
    }
}

struct Waiting {
    kind: Kind,
    time: Timestamp,
    split_watermark: Timestamp,
    row: Row,
    /// The slot, key and hash of its memo.
    memo: Option<(u16, Key, [u8; 16])>,
    is_known: bool,
}

struct Calc {
    shape: Arc<Shape>,
    memos: Option<Keyed<Memo>>,
    waiting: Vec<Waiting>,
    /// How many rows are gathered.
    most: usize,
    bytes: usize,
    /// In this step's calls.
    spent: Duration,
}

impl Calc {
    fn run(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (shape, began) = (&self.shape, pace::now());
        let unknown = Vec::from_iter(self.waiting.iter().filter(|row| !row.is_known));
        let mut outcomes = Vec::with_capacity(unknown.len());
        if !unknown.is_empty() {
            shape.evaluate(&unknown, &mut outcomes)?;
            shape.pace.record(self.waiting.len(), began.elapsed());
        }
        (self.spent, self.bytes) = (self.spent + began.elapsed(), 0);
        let (mut outcomes, mut before) = (outcomes.into_iter(), None);
        for Waiting { kind, time, split_watermark, row, memo, is_known } in self.waiting.drain(..) {
            let mut outcome = if is_known { None } else { outcomes.next() };
            if let Some(((slot, key, hash), memos)) = memo.zip(self.memos.as_mut()) {
                let memo = memos.entry(&(), cx, Scope { slot, key: &key }, &hash)?;
                memo.copies = memo.copies.saturating_add_signed(if adds(kind) { 1 } else { -1 });
                memo.outcome = outcome.map(|outcome| outcome.and_then(storable)).or(memo.outcome.take());
                outcome = memo.outcome.clone();
            }
            let output = match outcome.ok_or_else(damaged)? {
                Ok(values) => values.map(|values| (time, shape.output(&row, values))),
                Err(error) if adds(kind) || !is_known => reject(cx, error, &row, &shape.input).map(|()| None)?,
                Err(_) => None,
            };
            out.relay(split_watermark);
            match kind {
                Kind::UpdateBefore => before = output,
                Kind::Delete => emit(out, output, None),
                Kind::Insert | Kind::UpdateAfter => emit(out, before.take(), output),
            }
        }
        Ok(())
    }
}

fn emit(out: &mut Changes, old: Option<(Timestamp, Row)>, new: Option<(Timestamp, Row)>) {
    let is_pair = old.is_some() && new.is_some();
    if let Some((time, row)) = old {
        out.push(if is_pair { Kind::UpdateBefore } else { Kind::Delete }, time, row);
    }
    if let Some((time, row)) = new {
        out.push(if is_pair { Kind::UpdateAfter } else { Kind::Insert }, time, row);
    }
}

impl RowOperator for Calc {
    fn on_row(&mut self, _: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        let (&Change { kind, time, split_watermark, scope, row, .. }, shape) = (change, &self.shape);
        if self.waiting.is_empty() {
            if self.spent > STEP_TIME {
                cx.continue_in_next_step();
                return Ok(());
            }
            self.most =
                shape.pace.rows(shape.called.iter().map(|it| shape.transport.concurrency(it)).max().unwrap_or(0));
        }
        let mut waiting = Waiting { kind, time, split_watermark, row: row.to_vec(), memo: None, is_known: false };
        if let Some(memos) = &mut self.memos {
            let hash = codec::hash_row(row);
            let memo = memos.entry(&(), cx, scope, &hash)?;
            waiting.is_known = memo.outcome.is_some() || std::mem::replace(&mut memo.is_asked, true);
            waiting.memo = Some((scope.slot, Key::from(scope.key), hash));
        }
        self.waiting.push(waiting);
        self.bytes += change.encoded.len();
        let is_full = self.waiting.len() >= self.most || self.bytes >= FULL_BYTES;
        if is_full && kind != Kind::UpdateBefore { self.run(cx, out) } else { Ok(()) }
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, _: &mut Changes) -> Result<()> {
        self.memos.iter_mut().try_for_each(|memos| memos.tidy(&(), timer, cx).map(drop))
    }

    fn flush(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        self.run(cx, out)?;
        self.spent = Duration::ZERO;
        // If the runtime set a change aside, the stored outcomes would no longer match the output.
        self.memos.iter_mut().try_for_each(|memos| memos.flush(&(), cx, |_, _, _| Ok(()))).map_err(stopping)
    }

    fn cached_bytes(&self) -> usize {
        self.memos.as_ref().map_or(0, Keyed::bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_memo_has_golden_bytes() {
        let outcomes = [Ok(Some(vec![Value::Null])), Ok(None), Err(Error::failed("an equal row has failed before"))];
        for (outcome, golden) in outcomes.into_iter().zip([&[3, 0, 0][..], &[3, 1], &[3, 2]]) {
            let (memo, mut bytes) = (Memo { copies: 3, outcome: Some(outcome), is_asked: false }, Vec::new());
            memo.encode(&mut bytes);
            assert_eq!((&bytes[..], Memo::decode(golden)), (golden, Ok(memo)));
        }
    }
}
