//! `OVER` whose rows do not arrive in its order, so that its results are updated.

use super::aggregate::aggregate_call;
use super::graph::{Graph, Operands, Rel, Role};
use super::over::{is_any, is_rank};
use super::type_at;
use crate::scalars::from_scalar;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{self as df, WindowFrame, WindowFrameBound, WindowFrameUnits};
use keystead_sql_streaming::plan::{Op, SortedOver, Span, SpanUnit};
use keystead_sql_syntax::refuse;
use keystead_sql_types::data::{Column, SqlType};
use keystead_stream::Result;

impl Graph {
    pub(super) fn sorted_over(
        &mut self,
        input: &Rel,
        window: &df::Window,
        calls: &[&WindowFunction],
        limit: Option<u64>,
    ) -> Result<Rel> {
        let (schema, width, mut operands) = (window.input.schema(), input.roles.len(), Operands::of(input));
        // Neighbouring calls with the same partitions and order share an operator.
        let mut operators = Vec::<SortedOver>::new();
        for (index, (call, expr)) in calls.iter().zip(&window.window_expr).enumerate() {
            let keys = self.convert_all(&call.params.partition_by, schema)?;
            let keys: Vec<usize> = keys.into_iter().map(|key| operands.column(key)).collect();
            let order = self.sort_keys(&call.params.order_by, schema, &mut operands)?;
            let mut aggregate = aggregate_call(expr, type_at(&window.schema, width + index)?, &mut |value| {
                Ok(operands.column(self.convert(value, schema)?))
            })?;
            let mut frame = None;
            if is_any(call, &["lag", "lead"]) {
                let arguments = self.lag_arguments(input, self.convert_all(&call.params.args, schema)?)?;
                aggregate.arguments = arguments.into_iter().map(|argument| operands.column(argument)).collect();
            } else if !is_rank(call) && !is_any(call, &["row_number"]) {
                let first = call.params.order_by.first().map(|key| self.convert(&key.expr, schema)).transpose()?;
                let ty = first.map_or(SqlType::Null, |key| key.ty(&self.types(input.node)));
                frame = Some(span(&call.params.window_frame, &ty)?);
            }
            match operators.last_mut().filter(|last| last.keys == keys && last.order == order) {
                Some(last) => last.calls.push((aggregate, frame)),
                None => operators.push(SortedOver { keys, order, calls: vec![(aggregate, frame)], limit }),
            }
        }
        let Rel { mut node, roles } = self.extend(input, operands);
        for over in operators {
            let added = over.calls.iter().map(|(call, _)| Column::new(&call.function, call.ty.clone()));
            let columns = self.columns(node).iter().cloned().chain(added).collect();
            node = self.add(Op::SortedOver(over), vec![node], columns);
        }
        let results = roles.len()..roles.len() + calls.len();
        Ok(self.select(&Rel { node, roles: roles.into_iter().map(Role::untimed).collect() }, (0..width).chain(results)))
    }
}

/// `order` is the type of the first column of `ORDER BY`.
fn span(frame: &WindowFrame, order: &SqlType) -> Result<Span> {
    let is_range = frame.units == WindowFrameUnits::Range;
    let length = |length: &ScalarValue| match (length, order) {
        (ScalarValue::IntervalMonthDayNano(Some(span)), SqlType::Timestamp(_)) if span.months == 0 => {
            i64::from(span.days).checked_mul(86_400_000_000)?.checked_add(span.nanoseconds / 1_000)
        }
        _ if is_range && !order.is_integer() => None,
        _ => from_scalar(length).ok().and_then(|(value, _)| value.as_int()),
    };
    let distance = |bound: &WindowFrameBound| {
        let distance = match bound {
            _ if bound.is_unbounded() => return Ok(None),
            WindowFrameBound::CurrentRow => Some(0),
            WindowFrameBound::Preceding(value) => length(value).and_then(i64::checked_neg),
            WindowFrameBound::Following(value) => length(value),
        };
        let cause = "RANGE with a distance needs an integer, or a timestamp and an interval without months";
        distance.map(Some).ok_or_else(|| refuse(cause, "cast the column of ORDER BY, or use ROWS"))
    };
    let (start, end) = (distance(&frame.start_bound)?, distance(&frame.end_bound)?);
    let unit = match frame.units {
        WindowFrameUnits::Rows => SpanUnit::Rows,
        _ if is_range && start.into_iter().chain(end).any(|distance| distance != 0) => SpanUnit::Values,
        _ => SpanUnit::Groups,
    };
    Ok(Span { unit, start, end })
}
