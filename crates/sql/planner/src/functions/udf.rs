//! Presents a function to DataFusion. It takes its arguments as they are, and casts them itself.

use crate::scalars::from_scalar;
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DFSchema, DataFusionError, Result as DfResult, ScalarValue};
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    Case, ColumnarValue, Expr as DfExpr, ExprSchemable, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility, lit,
};
use keystead_sql_batch::budget;
use keystead_sql_types::data::cells::convert;
use keystead_sql_types::data::{SqlType, Value, instants};
use keystead_sql_types::expr::{Expr, RowEvaluator};
use keystead_sql_types::functions::zones::{Zone, typing};
use keystead_sql_types::functions::{Functions, cast, clock, is_clock, is_infix, is_volatile};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock};

struct Udf {
    name: String,
    signature: Signature,
    functions: Functions,
    /// For one call with a constant seed: its evaluator, whose sequence goes on from batch to batch.
    kept: Option<OnceLock<RowEvaluator>>,
}

impl fmt::Debug for Udf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl PartialEq for Udf {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Udf {}

impl Hash for Udf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

pub(crate) fn new(name: &str, functions: &Functions) -> Arc<ScalarUDF> {
    // The optimizer must neither call a worker nor copy a call.
    let is_of_worker = functions.declared().contains_key(name);
    let varies = is_of_worker || is_volatile(name) && !(is_clock(name) && functions.has_fixed_clock());
    let signature = Signature::user_defined(if varies { Volatility::Volatile } else { Volatility::Immutable });
    budget::metered_own(Udf { name: name.to_owned(), signature, functions: functions.clone(), kept: None }.into())
}

/// Whether it is ours. An alias such as `list_remove` leads to DataFusion's function of the same name.
pub(crate) fn is_own(function: &ScalarUDF) -> bool {
    budget::unwrapped(function).inner().is::<Udf>()
}

/// Our name of one of DataFusion's operators.
pub(crate) fn operator_name(operator: Operator) -> Option<&'static str> {
    Some(match operator {
        Operator::Eq => "=",
        Operator::NotEq => "<>",
        Operator::Lt => "<",
        Operator::LtEq => "<=",
        Operator::Gt => ">",
        Operator::GtEq => ">=",
        Operator::IsDistinctFrom => "is_distinct_from",
        Operator::IsNotDistinctFrom => "is_not_distinct_from",
        Operator::Plus => "+",
        Operator::Minus => "-",
        Operator::Multiply => "*",
        Operator::Divide => "/",
        Operator::Modulo => "%",
        Operator::StringConcat => "||",
        _ => return None,
    })
}

/// The stored form of a call in DataFusion's plan, where a cast has its type as a second argument.
pub(crate) fn stored(name: &str, mut arguments: Vec<Expr>, input: &[SqlType], functions: &Functions) -> Result<Expr> {
    if !matches!(name, "cast" | "try_cast") {
        return Expr::call(name, arguments, input, functions);
    }
    let ty = match &arguments[..] {
        [_, Expr::Literal(Value::Text(json), _)] => {
            serde_json::from_str::<SqlType>(json).ok().filter(SqlType::is_valid)
        }
        _ => None,
    };
    let ty =
        ty.ok_or_else(|| Error::new(ErrorKind::Invalid, "a cast has no type").with_remedy("write CAST(x AS type)"))?;
    arguments.truncate(1);
    match name {
        "cast" => arguments.remove(0).cast(input, &ty),
        _ => cast::check(&arguments[0].ty(input), &ty).map(|()| Expr::Call(name.to_owned(), arguments, ty)),
    }
}

/// As [`stored`], for arguments whose types may have instants. Also returns the type of the result.
pub(crate) fn typed(
    name: &str,
    arguments: (Vec<Expr>, &[DataType]),
    input: &[SqlType],
    functions: &Functions,
) -> Result<(Expr, DataType)> {
    typing::call(name, arguments, input, functions, &|name, arguments| stored(name, arguments, input, functions))
}

/// The zone that a session's functions were installed with.
pub(crate) fn zone_of(state: &datafusion::execution::SessionState) -> Option<Zone> {
    budget::unwrapped(state.scalar_functions().get("cast")?).inner().downcast_ref::<Udf>()?.functions.zone()
}

/// Casts the arguments of a call to its parameters.
pub(super) fn cast_all(
    name: &str,
    (arguments, types): (Vec<DfExpr>, &[DataType]),
    parameters: &[SqlType],
    functions: &Functions,
) -> Vec<DfExpr> {
    let targets = functions.zone().map(|_| typing::targets(name, parameters, types)).unwrap_or_default();
    let cast = |(at, argument): (usize, DfExpr)| match targets.get(at).filter(|to| instants::has_any(to)) {
        None => cast_to(argument, &types[at], &parameters[at], functions),
        to => super::zoned::convert(argument, &types[at], to, functions),
    };
    arguments.into_iter().enumerate().map(cast).collect()
}

/// Casts with our rules, unless it has the type.
pub(crate) fn cast_to(expr: DfExpr, from: &DataType, to: &SqlType, functions: &Functions) -> DfExpr {
    match *from == to.to_arrow() {
        true => expr,
        false => new("cast", functions).call(vec![expr, lit(serde_json::to_string(to).unwrap_or_default())]),
    }
}

/// Stand-ins for arguments, as far as their types and constants go: argument `n` is column `n` or a literal.
pub(super) fn stand_ins<'a>(
    arguments: impl Iterator<Item = (&'a DataType, Option<&'a ScalarValue>)>,
) -> Result<(Vec<Expr>, Vec<SqlType>)> {
    let stand_in = |(at, (ty, constant))| match constant {
        Some(scalar) => from_scalar(scalar).map(|(value, ty)| (Expr::Literal(value, ty.clone()), ty)),
        None => SqlType::from_arrow(ty).map(|ty| (Expr::Column(at), ty)),
    };
    arguments.enumerate().map(stand_in).collect()
}

/// The types that a call casts its arguments to.
pub(crate) fn parameters(
    name: &str,
    arguments: &[DfExpr],
    schema: &DFSchema,
    functions: &Functions,
) -> Option<Vec<SqlType>> {
    let types: Vec<DataType> =
        arguments.iter().map(|argument| argument.get_type(schema).ok()).collect::<Option<_>>()?;
    let (stand_ins, input) = stand_ins(types.iter().zip(arguments.iter().map(DfExpr::as_literal))).ok()?;
    functions.parameters(name, &stand_ins, &input).ok()
}

pub(super) fn plan_error(error: Error) -> DataFusionError {
    DataFusionError::Plan(error.to_string())
}

impl Udf {
    fn evaluate(&self, call: &ScalarFunctionArgs) -> Result<ColumnarValue> {
        let constants = call.args.iter().map(|argument| match argument {
            ColumnarValue::Scalar(scalar) => Some(scalar),
            ColumnarValue::Array(_) => None,
        });
        let types = Vec::from_iter(call.arg_fields.iter().map(|field| field.data_type().clone()));
        let (arguments, input) = stand_ins(types.iter().zip(constants))?;
        let (expr, _) = typed(&self.name, (arguments, &types), &input, &self.functions)?;
        let expr = expr.cast(&input, &SqlType::from_arrow(call.return_type())?)?;
        // Constants are not read from their columns.
        let columns = call.args.iter().map(|argument| match argument {
            ColumnarValue::Array(array) => Ok(array.clone()),
            ColumnarValue::Scalar(_) => ScalarValue::Null.to_array(),
        });
        let columns = columns.collect::<DfResult<Vec<_>>>()?;
        if is_clock(&self.name) {
            clock::set(Timestamp(chrono::Utc::now().timestamp_millis()));
        }
        let evaluator = RowEvaluator::new(&expr, &input, &self.functions)?;
        let evaluator = self.kept.as_ref().map_or(&evaluator, |kept| kept.get_or_init(|| evaluator.clone()));
        // The evaluator has its own copy of each constant, and the budget counts one.
        drop(expr);
        let array = evaluator.eval_batch(&columns, &BooleanBuffer::new_set(call.number_rows))?;
        Ok(ColumnarValue::Array(convert(&instants::relabel(array, call.return_type())?, call.return_type())?))
    }

    /// The call as DataFusion's `CASE`, which unlike a function evaluates only the branch that a row takes.
    fn as_case(&self, arguments: Vec<DfExpr>, context: &SimplifyContext) -> DfResult<DfExpr> {
        let types = arguments.iter().map(|argument| context.get_data_type(argument)).collect::<DfResult<Vec<_>>>()?;
        let (stand_ins, input) =
            stand_ins(types.iter().zip(arguments.iter().map(DfExpr::as_literal))).map_err(plan_error)?;
        let parameters = self.functions.parameters(&self.name, &stand_ins, &input).map_err(plan_error)?;
        let mut parts =
            cast_all(&self.name, (arguments, &types), &parameters, &self.functions).into_iter().map(Box::new);
        let (default, operand) = (parts.next_back(), if self.name == "simple_case" { parts.next() } else { None });
        let branches = match self.name.as_str() {
            "coalesce" | "ifnull" => parts.map(|value| (Box::new(DfExpr::IsNotNull(value.clone())), value)).collect(),
            _ => std::iter::from_fn(|| parts.next().zip(parts.next())).collect(),
        };
        Ok(DfExpr::Case(Case::new(operand, branches, default)))
    }
}

impl ScalarUDFImpl for Udf {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, arguments: &[DfExpr]) -> DfResult<String> {
        let names: Vec<String> = arguments.iter().map(|argument| argument.schema_name().to_string()).collect();
        Ok(match is_infix(&self.name) {
            true => format!("({})", names.join(&format!(" {} ", self.name))),
            false => format!("{}({})", self.name, names.join(",")),
        })
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> DfResult<Vec<DataType>> {
        Ok(types.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> DfResult<DataType> {
        Err(DataFusionError::Internal(format!("the type of {} depends on its constant arguments", self.name)))
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> DfResult<FieldRef> {
        let types = Vec::from_iter(call.arg_fields.iter().map(|field| field.data_type().clone()));
        let (arguments, input) =
            stand_ins(types.iter().zip(call.scalar_arguments.iter().copied())).map_err(plan_error)?;
        let (_, ty) = typed(&self.name, (arguments, &types), &input, &self.functions).map_err(plan_error)?;
        Ok(Arc::new(Field::new(&self.name, ty, true)))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> DfResult<ColumnarValue> {
        self.evaluate(&call).map_err(|error| match self.functions.declared().contains_key(&self.name) {
            true => crate::carry(error),
            false => DataFusionError::Execution(error.to_string()),
        })
    }

    fn short_circuits(&self) -> bool {
        matches!(self.name.as_str(), "case" | "simple_case" | "if" | "coalesce" | "ifnull")
    }

    fn simplify(&self, arguments: Vec<DfExpr>, context: &SimplifyContext) -> DfResult<ExprSimplifyResult> {
        if self.kept.is_none()
            && matches!(
                (&*self.name, &arguments[..]),
                ("rand", [DfExpr::Literal(..)]) | ("rand_integer", [DfExpr::Literal(..), _])
            )
        {
            let (name, signature, functions) = (self.name.clone(), self.signature.clone(), self.functions.clone());
            let own = budget::metered_own(Udf { name, signature, functions, kept: Some(OnceLock::new()) }.into());
            return Ok(ExprSimplifyResult::Simplified(own.call(arguments)));
        }
        let is_plain = |argument: &DfExpr| matches!(argument, DfExpr::Column(_) | DfExpr::Literal(..));
        if !self.short_circuits() || arguments.iter().skip(1).all(is_plain) {
            return Ok(ExprSimplifyResult::Original(arguments));
        }
        self.as_case(arguments, context).map(ExprSimplifyResult::Simplified)
    }
}
