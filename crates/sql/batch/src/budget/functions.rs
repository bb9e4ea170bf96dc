//! The wrapper of scalar functions. DataFusion calls it while it types, simplifies, folds and evaluates expressions.

use super::{carry, growth, pairwise, weight};
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::logical_expr::interval_arithmetic::Interval;
use datafusion::logical_expr::preimage::PreimageResult;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::sort_properties::{ExprProperties, SortProperties};
use datafusion::logical_expr::{
    ColumnarValue, Documentation, Expr, ExpressionPlacement, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, StructFieldMapping,
};
use keystead_sql_types::budget::{self, Held, size};
use std::sync::Arc;

/// The optimizer hashes and compares each constant many times.
const MAX_FOLDED_BYTES: usize = 16 << 20;

#[derive(Debug, PartialEq, Eq, Hash)]
struct Metered {
    function: ScalarUDF,
    /// Our evaluator counts for itself, and can run a call that was not simplified.
    is_own: bool,
}

/// Wraps one of DataFusion's functions.
pub fn metered(function: &Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    // DataFusion recognises `get_field` by its type, and it makes nothing larger.
    if function.inner().is::<Metered>() || function.name() == "get_field" {
        return function.clone();
    }
    Arc::new(Metered { function: (**function).clone(), is_own: false }.into())
}

/// Wraps a function of our own.
pub fn metered_own(function: ScalarUDF) -> Arc<ScalarUDF> {
    Arc::new(Metered { function, is_own: true }.into())
}

/// The function without its wrapper, for a check of its type.
pub fn unwrapped(function: &ScalarUDF) -> &ScalarUDF {
    function.inner().downcast_ref::<Metered>().map_or(function, |metered| &metered.function)
}

impl Metered {
    /// Counts the values that our functions make of their constants.
    fn hold<'a>(&self, constants: impl Iterator<Item = &'a ScalarValue>) -> Result<Held> {
        let mut held = Held::default();
        for constant in constants.filter(|constant| self.is_own && constant.data_type().is_nested()) {
            carry(held.add(size::as_values(&constant.to_array()?, 0..1)))?;
        }
        Ok(held)
    }
}

macro_rules! forward {
    ($(fn $method:ident($($name:ident: $ty:ty),*) -> $result:ty;)+) => {$(
        fn $method(&self, $($name: $ty),*) -> $result {
            self.function.inner().$method($($name),*)
        }
    )+};
}

impl ScalarUDFImpl for Metered {
    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        carry(budget::check())?;
        let mut held = self.hold(call.scalar_arguments.iter().copied().flatten())?;
        for field in call.arg_fields.iter().filter(|field| field.data_type().is_nested()) {
            carry(held.add(weight::of_type(field.data_type())?))?;
        }
        let field = self.function.return_field_from_args(call)?;
        weight::of_type(field.data_type()).map(|_| field)
    }

    fn simplify(&self, arguments: Vec<Expr>, context: &SimplifyContext) -> Result<ExprSimplifyResult> {
        carry(budget::check())?;
        // Only conditional functions repeat an argument.
        let original = self.short_circuits().then(|| arguments.clone());
        let result = self.function.simplify(arguments, context)?;
        if let (Some(original), ExprSimplifyResult::Simplified(expr)) = (original, &result) {
            // Each argument may get a cast or a test.
            let before = original.iter().map(|argument| weight::of_expr(argument) + 8 * weight::NODE_BYTES).sum();
            let copied = weight::simplified(expr, context.schema()).saturating_sub(before);
            // Copies multiply only where they hold copies, so a `COALESCE` of plain values always stays lazy.
            let may_multiply = || self.name() != "coalesce" || original.iter().any(nests_conditionals);
            if self.is_own && copied > weight::MAX_COPIED_BYTES && may_multiply() {
                return Ok(ExprSimplifyResult::Original(original));
            }
            carry(budget::charge(copied))?;
        }
        Ok(result)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        carry(budget::check())?;
        let mut held = self.hold(call.args.iter().filter_map(|argument| match argument {
            ColumnarValue::Scalar(scalar) => Some(scalar),
            ColumnarValue::Array(_) => None,
        }))?;
        if !self.is_own {
            let bytes = growth::of_call(self.name(), &call)?;
            if bytes > MAX_FOLDED_BYTES && budget::is_planning() {
                // The optimizer then leaves the call in the plan.
                return plan_err!("a constant exceeds its budget of {} MiB", MAX_FOLDED_BYTES >> 20);
            }
            carry(held.add(bytes))?;
        }
        let result = budget::evaluate(|| {
            let replaced = if self.is_own { None } else { pairwise::evaluate(self.name(), &call)? };
            replaced.map_or_else(|| self.function.inner().invoke_with_args(call), Ok)
        })?;
        drop(held);
        carry(match &result {
            // A folded constant stays in the plan.
            ColumnarValue::Array(array) if budget::is_planning() => {
                budget::charge(size::of_array(array, 0..array.len()))
            }
            ColumnarValue::Array(array) => budget::track(array.clone()).map(drop),
            ColumnarValue::Scalar(scalar) if budget::is_planning() => budget::charge(weight::of_scalar(scalar)),
            ColumnarValue::Scalar(scalar) => budget::fits(weight::of_scalar(scalar)),
        })?;
        Ok(result)
    }

    fn with_updated_config(&self, config: &ConfigOptions) -> Option<ScalarUDF> {
        Some(Metered { function: self.function.inner().with_updated_config(config)?, ..*self }.into())
    }

    fn conditional_arguments<'a>(&self, arguments: &'a [Expr]) -> Option<(Vec<&'a Expr>, Vec<&'a Expr>)> {
        self.function.inner().conditional_arguments(arguments)
    }

    forward! {
        fn name() -> &str;
        fn aliases() -> &[String];
        fn schema_name(arguments: &[Expr]) -> Result<String>;
        fn signature() -> &Signature;
        fn return_type(types: &[DataType]) -> Result<DataType>;
        fn is_strict() -> bool;
        fn preimage(arguments: &[Expr], constant: &Expr, context: &SimplifyContext) -> Result<PreimageResult>;
        fn short_circuits() -> bool;
        fn evaluate_bounds(inputs: &[&Interval]) -> Result<Interval>;
        fn propagate_constraints(interval: &Interval, inputs: &[&Interval]) -> Result<Option<Vec<Interval>>>;
        fn output_ordering(inputs: &[ExprProperties]) -> Result<SortProperties>;
        fn preserves_lex_ordering(inputs: &[ExprProperties]) -> Result<bool>;
        fn strictly_order_preserving(inputs: &[ExprProperties]) -> Result<bool>;
        fn coerce_types(types: &[DataType]) -> Result<Vec<DataType>>;
        fn struct_field_mapping(constants: &[Option<ScalarValue>]) -> Option<StructFieldMapping>;
        fn documentation() -> Option<&Documentation>;
        fn placement(arguments: &[ExpressionPlacement]) -> ExpressionPlacement;
    }
}

/// Whether an expression has a `CASE` or a conditional function inside another.
fn nests_conditionals(expr: &Expr) -> bool {
    let is_conditional = |expr: &Expr| {
        matches!(expr, Expr::Case(_)) || matches!(expr, Expr::ScalarFunction(call) if call.func.short_circuits())
    };
    let nests = |outer: &Expr| {
        Ok(is_conditional(outer) && outer.exists(|inner| Ok(!std::ptr::eq(inner, outer) && is_conditional(inner)))?)
    };
    expr.exists(nests).unwrap_or(true)
}
