//! The results of window functions over the sorted rows of one partition.

use crate::aggregates::Accumulator;
use crate::data::{Row, Value};
use crate::functions::Functions;
use crate::functions::workers::STORED;
use crate::operators::{Input, unsupported};
use crate::plan::{Aggregate, SortKey, Span, SpanUnit};
use keystead_stream::Result;
use std::ops::Range;

pub(super) struct Ranked {
    pub(super) row: Row,
    pub(super) rank: i64,
    pub(super) dense_rank: i64,
}

/// A call on its way through a partition.
#[derive(Clone)]
pub(super) enum Call {
    Number,
    Rank,
    DenseRank,
    /// `LAG` or `LEAD`: the direction, and the columns with the value, the offset and the default.
    Shifted(i64, Vec<usize>),
    Framed(Box<Framed>),
}

#[derive(Clone)]
pub(super) struct Framed {
    span: Span,
    empty: Accumulator,
    current: Accumulator,
    /// The rows in `current`.
    taken: Range<usize>,
    /// That of `current`. Many rows may share a frame, and a percentile reads all its values.
    result: Option<Value>,
}

impl Call {
    pub(super) fn new((call, span): &(Aggregate, Option<Span>), input: &Input, functions: &Functions) -> Result<Call> {
        input.check_columns(call.arguments.iter().copied())?;
        let name = call.function.trim_start_matches(STORED).to_uppercase();
        let refuse = |what, remedy| Err(unsupported(&format!("{name} {what}"), remedy));
        Ok(match (span, name.as_str(), &call.arguments[..]) {
            _ if call.function.starts_with(STORED) => {
                return refuse("of a worker in this OVER", "order insert-only rows by a time attribute");
            }
            // Its cost would be the square of the partition's size.
            (Some(Span { start: Some(_), end: None, .. }), ..) => {
                return refuse("over a frame that is unbounded only at its end", "reverse the order and the frame");
            }
            (Some(span), ..) => {
                let empty = Accumulator::new(call, &input.types, functions)?;
                Call::Framed(Box::new(Framed { span: *span, current: empty.clone(), empty, taken: 0..0, result: None }))
            }
            _ if call.distinct || call.filter.is_some() => return refuse("with DISTINCT or FILTER", "leave it out"),
            (_, "ROW_NUMBER", []) => Call::Number,
            (_, "RANK", []) => Call::Rank,
            (_, "DENSE_RANK", []) => Call::DenseRank,
            (_, "LAG", [_, ..]) => Call::Shifted(-1, call.arguments.clone()),
            (_, "LEAD", [_, ..]) => Call::Shifted(1, call.arguments.clone()),
            _ => return refuse("in a streaming query", "use ROW_NUMBER, RANK or COUNT"),
        })
    }

    /// The result for a row. `at` must rise from call to call.
    pub(super) fn result(&mut self, rows: &[Ranked], at: usize, order: &[SortKey]) -> Result<Value> {
        let Ranked { row, rank, dense_rank } = &rows[at];
        Ok(match self {
            Call::Number => Value::Int(at as i64 + 1),
            Call::Rank => Value::Int(*rank),
            Call::DenseRank => Value::Int(*dense_rank),
            Call::Shifted(direction, columns) => {
                let offset = columns.get(1).and_then(|offset| row[*offset].as_int()).unwrap_or(1);
                let other = usize::try_from((at as i64).saturating_add(offset.saturating_mul(*direction)));
                match other.ok().and_then(|other| rows.get(other)) {
                    Some(other) => other.row[columns[0]].clone(),
                    None => columns.get(2).map_or(Value::Null, |default| row[*default].clone()),
                }
            }
            Call::Framed(framed) => framed.result(rows, at, order)?,
        })
    }
}

impl Framed {
    fn result(&mut self, rows: &[Ranked], at: usize, order: &[SortKey]) -> Result<Value> {
        let Span { unit, start, end } = self.span;
        // It rises with the rows. `None` is a NULL, whose frame reaches only its peers.
        let position = |at: usize| match (unit, order) {
            (SpanUnit::Rows, _) => Some(at as i128),
            (SpanUnit::Values, [key]) => {
                rows[at].row[key.column].as_int().map(|value| i128::from(value) * if key.descending { -1 } else { 1 })
            }
            _ => Some(rows[at].dense_rank.into()),
        };
        let compare = |other: usize, distance: i64| match position(other).zip(position(at)) {
            Some((other, own)) => other.cmp(&(own + i128::from(distance))),
            None => rows[other].rank.cmp(&rows[at].rank),
        };
        let is_reached = |other: &usize| start.is_none_or(|start| compare(*other, start).is_ge());
        let first = (self.taken.start..rows.len()).find(is_reached).unwrap_or(rows.len());
        if first != self.taken.start {
            (self.current, self.taken, self.result) = (self.empty.clone(), first..first, None);
        }
        while self.taken.end < rows.len() && end.is_none_or(|end| compare(self.taken.end, end).is_le()) {
            self.current.add(&rows[self.taken.end].row)?;
            self.taken.end += 1;
            self.result = None;
        }
        let result = self.result.take().map_or_else(|| self.current.result(), Ok)?;
        Ok(self.result.insert(result).clone())
    }
}
