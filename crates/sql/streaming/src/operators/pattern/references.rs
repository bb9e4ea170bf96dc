//! The values that `DEFINE` and `MEASURES` take from the rows of a match.

use crate::aggregates::Accumulator;
use crate::data::{Row, SqlType, Value};
use crate::expr::{Expr, RowEvaluator};
use crate::functions::Functions;
use crate::plan::Reference;
use keystead_stream::Result;
use keystead_stream::engine::pattern::Taken;

/// How a value follows from rows; the numbers are a column and an offset.
enum Pick {
    First(usize, usize),
    Last(usize, usize),
    /// An empty accumulator.
    Aggregate(Box<Accumulator>),
}

pub(super) struct References {
    /// Each with its variable; `None` is all rows.
    picks: Vec<(Option<usize>, Pick)>,
    types: Vec<SqlType>,
}

/// An expression over the references.
pub(super) struct Formula {
    pub(super) evaluator: RowEvaluator,
    uses: Vec<usize>,
}

impl References {
    pub(super) fn new(references: &[(Reference, SqlType)], input: &[SqlType], functions: &Functions) -> Result<Self> {
        let pick = |(reference, _): &(Reference, SqlType)| {
            Ok(match reference {
                Reference::First(variable, column, offset) => (*variable, Pick::First(*column, *offset)),
                Reference::Last(variable, column, offset) => (*variable, Pick::Last(*column, *offset)),
                Reference::Aggregate(variable, aggregate) => {
                    (*variable, Pick::Aggregate(Box::new(Accumulator::new(aggregate, input, functions)?)))
                }
            })
        };
        let types = references.iter().map(|(_, ty)| ty.clone()).collect();
        Ok(References { picks: references.iter().map(pick).collect::<Result<_>>()?, types })
    }

    pub(super) fn formula(&self, expr: &Expr, functions: &Functions) -> Result<Formula> {
        let evaluator = RowEvaluator::new(expr, &self.types, functions)?;
        Ok(Formula { evaluator, uses: expr.columns().into_iter().collect() })
    }

    /// Whether a variable's condition looks at more than the current row.
    pub(super) fn sees_history(&self, condition: &Formula, variable: usize) -> bool {
        let is_current =
            |at: &usize| matches!(&self.picks[*at], (of, Pick::Last(_, 0)) if of.is_none_or(|of| of == variable));
        !condition.uses.iter().all(is_current)
    }

    /// Sets those `values` that a formula uses. `current` is the row under test, with the variable that would take it.
    pub(super) fn resolve<'a>(
        &self,
        formula: &Formula,
        taken: &Taken<'a, Row>,
        current: Option<(usize, &'a Row)>,
        values: &mut Row,
    ) -> Result<()> {
        values.resize(self.picks.len(), Value::Null);
        for at in &formula.uses {
            let (variable, pick) = &self.picks[*at];
            let current = current.filter(|(step, _)| variable.is_none_or(|variable| variable == *step));
            let mut rows = taken.of(*variable).chain(current.map(|(_, row)| row));
            values[*at] = match pick {
                Pick::First(column, offset) => rows.nth(*offset).map_or(Value::Null, |row| row[*column].clone()),
                Pick::Last(column, offset) => rows.nth_back(*offset).map_or(Value::Null, |row| row[*column].clone()),
                Pick::Aggregate(empty) => {
                    let mut accumulator = Accumulator::clone(empty);
                    rows.try_for_each(|row| accumulator.add(row))?;
                    accumulator.result()?
                }
            };
        }
        Ok(())
    }
}
