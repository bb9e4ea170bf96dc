//! Functions that only the planner sees: those of group windows, `CURRENT_WATERMARK`, and those of `OVER`.

use super::errors::{carry, explain_error};
use super::extension::{Kind, Relation};
use super::relations::{self, WINDOW_TYPE};
use crate::scalars::from_scalar;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{self, plan_err};
use datafusion::execution::SessionStateBuilder;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{
    Aggregate, ColumnarValue, Expr, LogicalPlan, PartitionEvaluator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, WindowUDF, WindowUDFImpl,
};
use keystead_sql_syntax::{invalid, refuse};
use keystead_sql_types::data::{Column, instants};
use keystead_stream::Result;
use std::sync::Arc;

const GROUP_WINDOWS: [&str; 3] = ["tumble", "hop", "session"];
const WATERMARK: &str = "current_watermark";
const PROPERTIES: [&str; 3] = ["start", "end", "rowtime"];

#[derive(Debug, PartialEq, Eq, Hash)]
struct Marker {
    name: String,
    signature: Signature,
}

pub(super) fn install(builder: &mut SessionStateBuilder) {
    let marker = |name: String| Marker { name, signature: Signature::variadic_any(Volatility::Immutable) };
    let properties = GROUP_WINDOWS.iter().flat_map(|window| PROPERTIES.map(|property| format!("{window}_{property}")));
    let properties = properties.map(|name| Arc::new(ScalarUDF::new_from_impl(marker(name))));
    builder.scalar_functions().get_or_insert_default().extend(properties);
    // In front, it yields to a user's function of that name. As a volatile function it stays where it is written.
    let watermark = Marker { name: WATERMARK.into(), signature: Signature::any(1, Volatility::Volatile) };
    if !builder.aggregate_functions().iter().flatten().any(|it| it.name() == WATERMARK || it.aliases() == [WATERMARK]) {
        builder.scalar_functions().get_or_insert_default().insert(0, Arc::new(ScalarUDF::new_from_impl(watermark)));
    }
    let rank = |name: &str| Marker { name: name.into(), signature: Signature::nullary(Volatility::Immutable) };
    let ordered = [rank("row_number"), rank("rank"), rank("dense_rank"), marker("lag".into()), marker("lead".into())];
    builder.window_functions().get_or_insert_default().extend(ordered.map(|it| Arc::new(WindowUDF::new_from_impl(it))));
}

/// The argument, if this is a call of `CURRENT_WATERMARK`.
pub(super) fn watermark_argument(expr: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.args.first().filter(|_| call.name() == WATERMARK && call.func.inner().is::<Marker>())
}

impl ScalarUDFImpl for Marker {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> common::Result<DataType> {
        let time = arguments.first().filter(|_| !self.name.ends_with("_start") && !self.name.ends_with("_end"));
        Ok(instants::like(&WINDOW_TYPE.to_arrow(), time.unwrap_or(&DataType::Null)))
    }

    fn invoke_with_args(&self, _arguments: ScalarFunctionArgs) -> common::Result<ColumnarValue> {
        plan_err!("`{}` needs the same window in GROUP BY", self.name)
    }
}

impl WindowUDFImpl for Marker {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn partition_evaluator(&self, _arguments: PartitionEvaluatorArgs) -> common::Result<Box<dyn PartitionEvaluator>> {
        plan_err!("`{}` runs only in a pipeline", self.name)
    }

    fn field(&self, arguments: WindowUDFFieldArgs) -> common::Result<FieldRef> {
        let ty = arguments.get_input_field(0).map_or(DataType::Int64, |value| value.data_type().clone());
        Ok(Arc::new(Field::new(arguments.name(), ty, true)))
    }
}

/// Turns each `GROUP BY TUMBLE(...)`, `HOP(...)` or `SESSION(...)` into a window function and an ordinary `GROUP BY`.
pub(super) fn assign_group_windows(plan: LogicalPlan) -> Result<LogicalPlan> {
    let assign = |plan| match plan {
        LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.iter().any(|key| call(key).is_some()) => {
            with_windows(aggregate).map(Transformed::yes).map_err(carry)
        }
        other => Ok(Transformed::no(other)),
    };
    Ok(plan.transform_up_with_subqueries(assign).map_err(explain_error)?.data)
}

/// The window and the arguments of a call such as `TUMBLE_START(...)`.
fn call(key: &Expr) -> Option<(&str, &[Expr])> {
    let Expr::ScalarFunction(function) = key else { return None };
    let (window, property) = function.name().split_once('_')?;
    (GROUP_WINDOWS.contains(&window) && PROPERTIES.contains(&property)).then_some((window, &function.args))
}

fn with_windows(aggregate: Aggregate) -> Result<LogicalPlan> {
    let (properties, others): (Vec<&Expr>, Vec<&Expr>) =
        aggregate.group_expr.iter().partition(|key| call(key).is_some());
    let calls: Vec<_> = properties.iter().filter_map(|key| call(key)).collect();
    let (name, time, intervals) = match calls.as_slice() {
        [(name, [time, intervals @ ..]), _, _] if calls.iter().all(|call| *call == calls[0]) => {
            (name.to_uppercase(), time, intervals)
        }
        _ => return Err(invalid("GROUP BY takes one call of TUMBLE, HOP or SESSION")),
    };
    let position = |expr: &Expr| {
        let index = expr.try_as_col().and_then(|column| aggregate.input.schema().maybe_index_of_column(column));
        index.ok_or_else(|| refuse(format!("{name} needs a column in place of `{expr}`"), "compute it in a subquery"))
    };
    let interval = |expr: &Expr| match expr {
        Expr::Literal(scalar, _) => relations::milliseconds(&from_scalar(scalar)?, &name),
        _ => Err(invalid(format!("{name} needs constant intervals"))),
    };
    let window = relations::window(&name, &intervals.iter().map(interval).collect::<Result<Vec<_>>>()?)?;
    let keys = if name == "SESSION" { others.into_iter().map(position).collect::<Result<_>>()? } else { Vec::new() };
    let kind = Kind::Windows { window, time: position(time)?, keys };
    // The new columns have the names that the nodes above use for the calls.
    let column_name = |key: &Expr| key.schema_name().to_string();
    let columns: Vec<Column> = properties.iter().map(|key| Column::new(column_name(key), WINDOW_TYPE)).collect();
    let as_column = |key: &Expr| match call(key) {
        Some(_) => Expr::Column(common::Column::new_unqualified(column_name(key))),
        None => key.clone(),
    };
    let keys = aggregate.group_expr.iter().map(as_column).collect();
    let input = Relation::plan(kind, Some((*aggregate.input).clone()), None, &columns).map_err(explain_error)?;
    Aggregate::try_new(Arc::new(input), keys, aggregate.aggr_expr).map(LogicalPlan::Aggregate).map_err(explain_error)
}
