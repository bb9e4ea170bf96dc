//! Puts checks into the loops that run long without reading or emitting a batch: those of joins and windows.

use super::{carry, weight};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::expr::WindowFunctionParams;
use datafusion::logical_expr::function::{AccumulatorArgs, ExpressionArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::window_state::WindowAggState;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, Expr, LogicalPlan, PartitionEvaluator, ReversedUDAF,
    ReversedUDWF, Signature, Volatility, WindowFunctionDefinition, WindowUDF, WindowUDFImpl, create_udf,
};
use datafusion::physical_expr::PhysicalExpr;
use keystead_sql_types::budget;
use std::ops::Range;
use std::sync::Arc;

/// Rewrites an optimised plan.
pub(super) fn metered(plan: LogicalPlan) -> Result<LogicalPlan> {
    let metered = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Join(mut join) => {
            let key = join.on.first().map(|(key, _)| key);
            join.filter = join.filter.take().map(|condition| checked(reading(key, condition)));
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        LogicalPlan::Window(_) => node.map_expressions(|expr| expr.transform_up(|expr| Ok(over_frames(expr)))),
        other => Ok(Transformed::no(other)),
    });
    Ok(metered?.data)
}

/// The same condition, such that it reads a column. DataFusion's sort-merge join ignores one that reads none.
fn reading(key: Option<&Expr>, condition: Expr) -> Expr {
    match key.filter(|_| !condition.any_column_refs()) {
        Some(key) => condition.and(key.clone().is_null().or(key.clone().is_not_null())),
        None => condition,
    }
}

/// The same condition.
fn checked(condition: Expr) -> Expr {
    let pass = |arguments: &[ColumnarValue]| carry(budget::check()).map(|()| arguments[0].clone());
    create_udf("checked", vec![DataType::Boolean], DataType::Boolean, Volatility::Volatile, Arc::new(pass))
        .call(vec![condition])
}

fn over_frames(mut expr: Expr) -> Transformed<Expr> {
    if let Expr::WindowFunction(call) = &mut expr
        && let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun
    {
        let frame = &call.params.window_frame;
        let is_whole =
            call.params.order_by.is_empty() || frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded();
        *function = Arc::new(OverFrames { function: function.clone(), is_whole }.into());
        return Transformed::yes(expr);
    }
    if let Expr::WindowFunction(call) = &mut expr
        && let WindowFunctionDefinition::WindowUDF(function) = &mut call.fun
        && function.name().ends_with("_value")
    {
        *function = Arc::new(Pick(function.clone()).into());
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

/// Counts a window's result until its operator emits or waits.
fn charged(result: ScalarValue, copies: usize) -> Result<ScalarValue> {
    let bytes = weight::of_scalar(&result).saturating_mul(copies);
    carry(budget::check().and_then(|()| if bytes == 0 { Ok(()) } else { budget::charge_rows(bytes) })).map(|()| result)
}

/// An aggregate that has a result for each row.
#[derive(Debug, PartialEq, Eq, Hash)]
struct OverFrames {
    function: Arc<AggregateUDF>,
    /// Whether the first result may be copied for all rows so far.
    is_whole: bool,
}

impl OverFrames {
    fn wrap(&self, inner: Box<dyn Accumulator>) -> Box<dyn Accumulator> {
        Box::new(Frames { inner, copies: self.is_whole.then_some(0) })
    }
}

impl AggregateUDFImpl for OverFrames {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn window_function_schema_name(&self, call: &WindowFunctionParams) -> Result<String> {
        self.function.window_function_schema_name(call)
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.function.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.function.return_type(types)
    }

    fn return_field(&self, arguments: &[FieldRef]) -> Result<FieldRef> {
        self.function.return_field(arguments)
    }

    fn default_value(&self, ty: &DataType) -> Result<ScalarValue> {
        self.function.default_value(ty)
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.function.reverse_udf() {
            ReversedUDAF::Reversed(function) => {
                ReversedUDAF::Reversed(Arc::new(OverFrames { function, ..*self }.into()))
            }
            other => other,
        }
    }

    fn accumulator(&self, arguments: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(self.wrap(self.function.accumulator(arguments)?))
    }

    fn create_sliding_accumulator(&self, arguments: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(self.wrap(self.function.create_sliding_accumulator(arguments)?))
    }
}

#[derive(Debug)]
struct Frames {
    inner: Box<dyn Accumulator>,
    copies: Option<usize>,
}

impl Accumulator for Frames {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.copies = self.copies.map(|rows| rows + columns.first().map_or(0, |column| column.len()));
        self.inner.update_batch(columns)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        charged(self.inner.evaluate()?, self.copies.take().unwrap_or(1))
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn retract_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(columns)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }
}

/// `FIRST_VALUE` and its kin, which can copy one row's value to all others.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Pick(Arc<WindowUDF>);

impl WindowUDFImpl for Pick {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn expressions(&self, arguments: ExpressionArgs<'_>) -> Vec<Arc<dyn PhysicalExpr>> {
        self.0.expressions(arguments)
    }

    fn field(&self, arguments: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        self.0.field(arguments)
    }

    fn reverse_expr(&self) -> ReversedUDWF {
        match self.0.reverse_expr() {
            ReversedUDWF::Reversed(function) => ReversedUDWF::Reversed(Arc::new(Pick(function).into())),
            other => other,
        }
    }

    fn partition_evaluator(&self, arguments: PartitionEvaluatorArgs<'_>) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Picks(self.0.inner().partition_evaluator(arguments)?)))
    }
}

#[derive(Debug)]
struct Picks(Box<dyn PartitionEvaluator>);

impl PartitionEvaluator for Picks {
    fn evaluate(&mut self, columns: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        charged(self.0.evaluate(columns, frame)?, 1)
    }

    fn memoize(&mut self, state: &mut WindowAggState) -> Result<()> {
        self.0.memoize(state)
    }

    fn supports_bounded_execution(&self) -> bool {
        self.0.supports_bounded_execution()
    }

    fn uses_window_frame(&self) -> bool {
        self.0.uses_window_frame()
    }
}
