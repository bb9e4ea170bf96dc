//! Aggregates `OVER` a frame.

use super::aggregate::aggregate_call;
use super::graph::{Graph, Operands, Rel, Role};
use super::{type_at, unaliased};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{self as df, WindowFrame, WindowFrameBound, WindowFrameUnits};
use keystead_sql_streaming::plan::{Frame, Op, Over};
use keystead_sql_syntax::{invalid, refuse};
use keystead_sql_types::aggregates::Aggregate;
use keystead_sql_types::data::{Column, SqlType};
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;

/// Whether it is one of these window functions, and not a user's aggregate of that name.
pub(super) fn is_any(call: &WindowFunction, names: &[&str]) -> bool {
    matches!(call.fun, df::WindowFunctionDefinition::WindowUDF(_)) && names.contains(&call.fun.name())
}

pub(super) fn is_rank(call: &WindowFunction) -> bool {
    is_any(call, &["rank", "dense_rank"])
}

impl Graph {
    /// With a `limit`, the only call is a rank, and rows with a larger one are not needed.
    pub(super) fn over(&mut self, window: &df::Window, limit: Option<u64>) -> Result<Rel> {
        let (mut input, schema) = (self.lower(&window.input)?, window.input.schema());
        let calls = window.window_expr.iter().map(|expr| match unaliased(expr) {
            df::Expr::WindowFunction(call) => Ok(&**call),
            _ => Err(invalid("OVER needs a function")),
        });
        let calls = calls.collect::<Result<Vec<_>>>()?;
        let orders = calls.iter().map(|call| self.over_order(&mut input, call, schema));
        let Some(orders) = orders.collect::<Result<Option<Vec<_>>>>()? else {
            return self.sorted_over(&input, window, &calls, limit);
        };
        let width = input.roles.len();
        // A rank follows from the row's number, and from whether its time is that of the row before.
        let mut ranks = Vec::new();
        for (call, by_arrival) in calls.iter().zip(&orders) {
            ranks.push(is_rank(call).then(|| self.rank_by_time(&mut input, call, *by_arrival, schema)).transpose()?);
        }
        let mut operands = Operands::of(&input);
        // Calls with the same partitions and frame share an operator. A place is an operator and a position in it.
        let (mut operators, mut places) = (Vec::<Over>::new(), Vec::new());
        for (index, expr) in window.window_expr.iter().enumerate() {
            let (call, by_arrival) = (calls[index], orders[index]);
            let frame = match call.fun.name() {
                "row_number" => Frame::Rows(None),
                _ if is_rank(call) => Frame::Range(None),
                _ => frame(&call.params.window_frame)?,
            };
            let keys = self.convert_all(&call.params.partition_by, schema)?;
            let keys: Vec<usize> = keys.into_iter().map(|key| operands.column(key)).collect();
            let mut aggregate = aggregate_call(expr, type_at(&window.schema, width + index)?, &mut |value| {
                Ok(operands.column(self.convert(value, schema)?))
            })?;
            // With DISTINCT or FILTER it keeps its name, which the operator refuses.
            if let Some(rank) = ranks[index].take().filter(|_| !aggregate.distinct && aggregate.filter.is_none()) {
                aggregate = rank;
            }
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
            starts[at] = rel.roles.len();
            self.add_over(&mut rel, over);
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

    /// Whether the call's `ORDER BY` is by processing time. `None` if the rows do not come in its order.
    fn over_order(&mut self, input: &mut Rel, call: &WindowFunction, schema: &DFSchema) -> Result<Option<bool>> {
        let (name, appends) = (call.fun.name().to_uppercase(), !self.is_updating(input.node));
        if ["PERCENT_RANK", "CUME_DIST", "NTILE", "NTH_VALUE"].contains(&name.as_str()) {
            return Err(refuse(format!("{name} is not supported in a streaming query"), "use RANK and COUNT(*) OVER"));
        }
        let time = match call.params.order_by.as_slice() {
            [] => return Ok((appends && name == "ROW_NUMBER").then_some(true)),
            [key] if key.asc => self.convert(&key.expr, schema)?,
            _ => return Ok(None),
        };
        if let Expr::Column(time) = time {
            *input = self.timed_by(input, time);
        }
        match Role::of(&time, &input.roles) {
            role @ (Role::EventTime | Role::ProcessingTime) if appends => match name.as_str() {
                "LEAD" => Err(refuse("LEAD is not supported in the order of time", "use LAG, or MATCH_RECOGNIZE")),
                _ => Ok(Some(role == Role::ProcessingTime)),
            },
            _ => Ok(None),
        }
    }

    /// Adds columns to the input, and returns the running aggregate over them that is the call's rank.
    fn rank_by_time(
        &mut self,
        input: &mut Rel,
        call: &WindowFunction,
        by_arrival: bool,
        schema: &DFSchema,
    ) -> Result<Aggregate> {
        let of = |function: &str, arguments, filter, ty| Aggregate {
            function: function.to_owned(),
            arguments,
            distinct: false,
            filter,
            ty,
        };
        let mut operands = Operands::of(input);
        let keys = self.convert_all(&call.params.partition_by, schema)?;
        let keys = keys.into_iter().map(|key| operands.column(key)).collect();
        let time = operands.column(self.convert(&call.params.order_by[0].expr, schema)?);
        let mut rel = self.extend(input, operands);
        let (number, ty) = (rel.roles.len(), self.types(rel.node).swap_remove(time));
        let aggregates = vec![of("row_number", Vec::new(), None, SqlType::BigInt), of("lag", vec![time], None, ty)];
        self.add_over(&mut rel, Over { keys, by_arrival, frame: Frame::Rows(None), aggregates });
        let (mut operands, times) = (Operands::of(&rel), vec![Expr::Column(time), Expr::Column(number + 1)]);
        let is_first = Some(operands.column(Expr::Call("is_distinct_from".to_owned(), times, SqlType::Boolean)));
        *input = self.extend(&rel, operands);
        Ok(of(if call.fun.name() == "rank" { "max" } else { "count" }, vec![number], is_first, SqlType::BigInt))
    }

    fn add_over(&mut self, rel: &mut Rel, over: Over) {
        let mut columns = self.columns(rel.node).to_vec();
        columns.extend(over.aggregates.iter().map(|call| Column::new(&call.function, call.ty.clone())));
        rel.roles.resize(columns.len(), Role::Plain);
        rel.node = self.add(Op::Over(over), vec![rel.node], columns);
    }

    /// The value, a constant offset, and a default of the value's type.
    pub(super) fn lag_arguments(&self, input: &Rel, mut arguments: Vec<Expr>) -> Result<Vec<Expr>> {
        let is_offset = |offset: &Expr| matches!(offset, Expr::Literal(value, ty) if ty.is_integer() && value.as_int().is_some_and(|rows| rows >= 0));
        if arguments.len() > 3 || !arguments.get(1).is_none_or(is_offset) {
            return Err(invalid("LAG or LEAD takes a value, a constant offset of 0 or more, and a default"));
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
        return Err(invalid("OVER in the order of time needs a frame that ends at CURRENT ROW"));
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
