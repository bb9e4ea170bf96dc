//! Runs the filters and projections behind a source for a whole batch, and then emits its rows one by one.

use super::steps::{Key, Step, Target};
use crate::budget::{self, size};
use crate::data::Row;
use crate::data::cells::{Cells, load_row};
use arrow::array::ArrayRef;
use arrow::buffer::BooleanBuffer;
use keystead_stream::engine::Kind;
use keystead_stream::{Result, Timestamp};

/// What a batch has become at one [`Step`].
pub(super) enum Evaluated {
    /// The rows that pass a `Calc`, and the steps behind it.
    Calc(BooleanBuffer, Vec<Evaluated>),
    /// The input of any other step.
    Input(Vec<Cells>),
}

/// Evaluates the steps for the rows of `mask`. It fails if any row does.
pub(super) fn evaluate(steps: &[Step], columns: &[ArrayRef], mask: &BooleanBuffer) -> Result<Vec<Evaluated>> {
    let one = |step: &Step| {
        let Step::Calc(calc, next) = step else {
            budget::charge(size::of_rows(columns, 0..mask.len()))?;
            return Cells::all(columns).map(Evaluated::Input);
        };
        let mask = calc.filter.as_ref().map_or_else(|| Ok(mask.clone()), |filter| filter.test_batch(columns, mask))?;
        let output = calc.projection.iter().map(|expr| expr.eval_batch(columns, &mask)).collect::<Result<Vec<_>>>()?;
        let next = evaluate(next, &output, &mask)?;
        Ok(Evaluated::Calc(mask, next))
    };
    steps.iter().map(one).collect()
}

/// Emits what the row `at` has become.
pub(super) fn emit(
    steps: &mut [Step],
    evaluated: &[Evaluated],
    (at, time): (usize, Timestamp),
    row: &mut Row,
    to: &mut Target<'_>,
) -> Result<()> {
    for (step, evaluated) in steps.iter_mut().zip(evaluated) {
        match (step, evaluated) {
            (Step::Calc(_, next), Evaluated::Calc(mask, evaluated)) if mask.value(at) => {
                emit(next, evaluated, (at, time), row, to)?;
            }
            (_, Evaluated::Calc(..)) => {}
            (step, Evaluated::Input(columns)) => {
                if let Step::Edge(edge) = step
                    && let Key::Columns(keys) = &edge.key
                {
                    to.out.emit_with(edge.port, Kind::Insert, time, |key, payload| {
                        keys.iter().for_each(|column| columns[*column].put(at, true, key));
                        columns.iter().for_each(|column| column.put(at, false, payload));
                        Ok(())
                    })?;
                } else {
                    load_row(columns, at, row);
                    step.push(None, Some((time, row)), to)?;
                }
            }
        }
    }
    Ok(())
}
