//! Aggregates `OVER` a frame.

use super::aggregate::aggregate_call;
use super::graph::{Graph, Operands, Rel, Role};
use super::{type_at, unaliased};
use crate::data::Column;
use crate::expr::Expr;
use crate::plan::{Frame, Op, Over};
use crate::syntax::{invalid, refuse};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{self as df, WindowFrame, WindowFrameBound, WindowFrameUnits};
use keystead_stream::Result;

impl Graph {
    pub(super) fn over(&mut self, window: &df::Window) -> Result<Rel> {
        let (input, schema) = (self.lower(&window.input)?, window.input.schema());
        let width = input.roles.len();
        let mut operands = Operands::of(&input);
        // Calls with the same partitions and frame share an operator. A place is an operator and a position in it.
        let (mut operators, mut places) = (Vec::<Over>::new(), Vec::new());
        for (index, expr) in window.window_expr.iter().enumerate() {
            let df::Expr::WindowFunction(call) = unaliased(expr) else { return Err(invalid("OVER needs a function")) };
            let by_arrival = self.over_order(&input, call, schema)?;
            let frame =
                if call.fun.name() == "row_number" { Frame::Rows(None) } else { frame(&call.params.window_frame)? };
            let keys = self.convert_all(&call.params.partition_by, schema)?;
            let keys: Vec<usize> = keys.into_iter().map(|key| operands.column(key)).collect();
            let mut aggregate = aggregate_call(expr, type_at(&window.schema, width + index)?, &mut |value| {
                Ok(operands.column(self.convert(value, schema)?))
            })?;
            if aggregate.function == "lag" {
                let arguments = self.lag_arguments(&input, self.convert_all(&call.params.args, schema)?)?;
                aggregate.arguments = arguments.into_iter().map(|argument| operands.column(argument)).collect();
            }
            let same = |over: &Over| over.keys == keys && over.by_arrival == by_arrival && over.frame == frame;
            let operator = operators.iter().position(same).unwrap_or(operators.len());
            if operator == operators.len() {
                operators.push(Over { keys, by_arrival, frame, aggregates: Vec::new() });
            }
            places.push((operator, operators[operator].aggregates.len()));
            operators[operator].aggregates.push(aggregate);
        }
        let (mut rel, mut starts) = (self.extend(&input, operands), vec![0; operators.len()]);
        for (at, over) in self.chained(operators) {
            let mut columns = self.columns(rel.node).to_vec();
            starts[at] = columns.len();
            columns.extend(over.aggregates.iter().map(|call| Column::new(&call.function, call.ty.clone())));
            rel.roles.resize(columns.len(), Role::Plain);
            rel.node = self.add(Op::Over(over), vec![rel.node], columns);
        }
        Ok(self.select(&rel, (0..width).chain(places.into_iter().map(|(operator, index)| starts[operator] + index))))
    }

    /// Rows wait between the operators of a chain, so those that continue from a savepoint keep their order, and added
    /// ones follow them.
    fn chained(&self, operators: Vec<Over>) -> Vec<(usize, Over)> {
        let own: Vec<Frame> = operators.iter().map(|over| over.frame).collect();
        let mut operators = Vec::from_iter(operators.into_iter().enumerate());
        let shared = |chain: &&Vec<Frame>| own.iter().filter(|frame| chain.contains(frame)).count();
        let is_unchanged = self.frames.iter().any(|chain| chain.ends_with(&own));
        if let Some(saved) = self.frames.iter().max_by_key(shared).filter(|_| !is_unchanged) {
            operators
                .sort_by_key(|(_, over)| saved.iter().position(|frame| *frame == over.frame).unwrap_or(usize::MAX));
        }
        operators
    }

    /// Checks the call's `ORDER BY`, and says whether it is by processing time.
    fn over_order(&self, input: &Rel, call: &WindowFunction, schema: &DFSchema) -> Result<bool> {
        let name = call.fun.name().to_uppercase();
        match name.as_str() {
            "RANK" | "DENSE_RANK" | "PERCENT_RANK" | "CUME_DIST" | "NTILE" | "NTH_VALUE" => {
                return Err(refuse(format!("{name} is not supported in a streaming query"), "use ROW_NUMBER"));
            }
            "LEAD" => return Err(refuse("LEAD is not supported in a streaming query", "use LAG, or MATCH_RECOGNIZE")),
            _ => {}
        }
        let time = match call.params.order_by.as_slice() {
            [key] if key.asc => match self.convert(&key.expr, schema)? {
                Expr::Column(time) => self.is_by_arrival(input, time, "OVER"),
                clock if Role::of(&clock, &[]) == Role::ProcessingTime && !self.is_updating(input.node) => Ok(true),
                _ => Err(invalid("OVER must be ordered by a time attribute, not by an expression")),
            },
            _ => Err(invalid("OVER must be ordered by one time attribute, ascending")),
        };
        time.map_err(|error| match name.as_str() {
            "ROW_NUMBER" => error.with_remedy("for a top-N, put the query into a subquery and add WHERE number <= N"),
            _ => error,
        })
    }

    /// The value, a constant offset, and a default of the value's type.
    fn lag_arguments(&self, input: &Rel, mut arguments: Vec<Expr>) -> Result<Vec<Expr>> {
        let is_offset = |offset: &Expr| matches!(offset, Expr::Literal(value, ty) if ty.is_integer() && value.as_int().is_some_and(|rows| rows >= 0));
        if arguments.len() > 3 || !arguments.get(1).is_none_or(is_offset) {
            return Err(invalid("LAG takes a value, a constant offset of 0 or more, and a default"));
        }
        if let [value, _, default] = arguments.as_mut_slice() {
            let types = self.types(input.node);
            *default = default.clone().cast(&types, &value.ty(&types))?;
        }
        Ok(arguments)
    }
}

fn frame(frame: &WindowFrame) -> Result<Frame> {
    let (WindowFrameBound::Preceding(_) | WindowFrameBound::CurrentRow, WindowFrameBound::CurrentRow) =
        (&frame.start_bound, &frame.end_bound)
    else {
        return Err(invalid("OVER needs a frame that ends at CURRENT ROW"));
    };
    let start = if let WindowFrameBound::Preceding(start) = &frame.start_bound { Some(start) } else { None };
    match (frame.units, start) {
        (WindowFrameUnits::Rows, None) => Ok(Frame::Rows(Some(0))),
        (WindowFrameUnits::Rows, Some(ScalarValue::UInt64(rows))) => Ok(Frame::Rows(*rows)),
        (WindowFrameUnits::Range, None) => Ok(Frame::Range(Some(0))),
        (WindowFrameUnits::Range, Some(start)) if start.is_null() => Ok(Frame::Range(None)),
        (WindowFrameUnits::Range, Some(ScalarValue::IntervalMonthDayNano(Some(span))))
            if span.months == 0 && span.days >= 0 && span.nanoseconds >= 0 =>
        {
            Ok(Frame::Range(Some(i64::from(span.days) * 86_400_000 + span.nanoseconds / 1_000_000)))
        }
        _ => Err(invalid("OVER needs ROWS with a number, or RANGE with an interval that has no months or years")),
    }
}
