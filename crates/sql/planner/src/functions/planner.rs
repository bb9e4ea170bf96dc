//! Makes DataFusion plan constants, arithmetic, subscripts and comparisons with Flink's types.
//!
//! Comparisons stay DataFusion's own where it agrees, because it finds join keys and pushes filters down by them.

use super::hex_constants;
use super::udf::{self, cast_to, operator_name, plan_error, stand_ins};
use crate::expr::rewrite::LITERAL;
use crate::expr::rewrite::postgres::BEFORE_CAST;
use crate::scalars::to_scalar;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, GetFieldAccess, Operator, binary_expr, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use keystead_sql_types::data::{SqlType, Value};
use keystead_sql_types::functions::Functions;

#[derive(Debug)]
pub(super) struct Typing(pub(super) Functions);

fn constant(json: &Expr) -> Result<Expr> {
    let typed = match json {
        Expr::Literal(ScalarValue::Utf8(Some(json)), _) => serde_json::from_str::<(Value, SqlType)>(json).ok(),
        _ => None,
    };
    let (value, ty) = typed
        .filter(|(_, ty)| ty.is_valid())
        .ok_or_else(|| DataFusionError::Plan("a constant is damaged".to_owned()))?;
    Ok(lit(to_scalar(&value, &ty).map_err(plan_error)?))
}

/// The decimal that holds a type's values.
fn decimal_for(ty: SqlType) -> SqlType {
    match ty {
        SqlType::Decimal(..) => ty,
        SqlType::Array(element) => SqlType::Array(Box::new(decimal_for(*element))),
        SqlType::BigInt => SqlType::Decimal(19, 0),
        _ if ty.is_integer() => SqlType::Decimal(10, 0),
        _ => SqlType::Decimal(38, 18),
    }
}

/// Our name of a comparison.
pub(super) fn comparison(operator: Operator) -> Option<&'static str> {
    operator_name(operator).filter(|_| !operator.is_numerical_operators() && operator != Operator::StringConcat)
}

impl ExprPlanner for Typing {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        // DataFusion infers the type of a parameter from its own operators.
        let has_parameter = [&raw.left, &raw.right].iter().any(|operand| matches!(operand, Expr::Placeholder(_)));
        let name = match &raw.op {
            BinaryOperator::Custom(name) if name == LITERAL => return constant(&raw.right).map(PlannerResult::Planned),
            BinaryOperator::Custom(name) if name == BEFORE_CAST => {
                return self.before_cast(raw, schema).map(PlannerResult::Planned);
            }
            BinaryOperator::Overlaps => {
                let ends = [self.period(raw.left, schema)?, self.period(raw.right, schema)?].concat();
                return Ok(PlannerResult::Planned(udf::new("periods overlap", &self.0).call(ends)));
            }
            BinaryOperator::Custom(_) => return super::Membership.plan_binary_op(raw, schema),
            BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Multiply if has_parameter => {
                return Ok(self.with_parameter(raw, schema));
            }
            _ if has_parameter => return Ok(PlannerResult::Original(raw)),
            BinaryOperator::Plus => "+",
            BinaryOperator::Minus => "-",
            BinaryOperator::Multiply => "*",
            BinaryOperator::Divide => "/",
            BinaryOperator::Modulo => "%",
            BinaryOperator::StringConcat => "||",
            _ => return Ok(PlannerResult::Original(raw)),
        };
        Ok(PlannerResult::Planned(udf::new(name, &self.0).call(vec![raw.left, raw.right])))
    }

    fn plan_field_access(
        &self,
        raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let key = match &raw.field_access {
            GetFieldAccess::ListIndex { key } => (**key).clone(),
            GetFieldAccess::NamedStructField { name } if matches!(raw.expr.get_type(schema), Ok(DataType::Map(..))) => {
                lit(name.clone())
            }
            _ => return Ok(PlannerResult::Original(raw)),
        };
        Ok(PlannerResult::Planned(udf::new("item", &self.0).call(vec![raw.expr, key])))
    }
}

impl Typing {
    /// The two ends of an operand of `OVERLAPS`.
    fn period(&self, operand: Expr, schema: &DFSchema) -> Result<[Expr; 2]> {
        let fields = match operand {
            Expr::ScalarFunction(call) if call.name() == "row" => call.args,
            _ => Vec::new(),
        };
        let [start, end] = <[Expr; 2]>::try_from(fields).map_err(|_| {
            DataFusionError::Plan("OVERLAPS needs (start, end) or (start, interval) on each side".to_owned())
        })?;
        Ok(match end.get_type(schema) {
            Ok(DataType::Duration(_) | DataType::Interval(_)) => {
                [start.clone(), udf::new("+", &self.0).call(vec![start, end])]
            }
            _ => [start, end],
        })
    }

    /// Postgres rounds to an integer, writes a boolean in lower case, and has decimals of any scale.
    fn before_cast(&self, RawBinaryExpr { left, right, .. }: RawBinaryExpr, schema: &DFSchema) -> Result<Expr> {
        let target = right.as_literal().and_then(ScalarValue::try_as_str).flatten().unwrap_or_default();
        // The columns of a pattern are not in the schema.
        let from = left.get_type(schema).unwrap_or(DataType::Null);
        Ok(match (target, SqlType::from_arrow(&from).map_err(plan_error)?) {
            ("integer", ty) if ty.is_numeric() && !ty.is_integer() => udf::new("round", &self.0).call(vec![left]),
            ("text", SqlType::Boolean) => {
                udf::new("lower", &self.0).call(vec![cast_to(left, &from, &SqlType::String, &self.0)])
            }
            ("numeric", ty) => cast_to(left, &from, &decimal_for(ty), &self.0),
            _ => left,
        })
    }

    /// Added to a time, a parameter is an interval. Beside an interval, it is a factor or a time.
    fn with_parameter(&self, raw: RawBinaryExpr, schema: &DFSchema) -> PlannerResult<RawBinaryExpr> {
        let known = if matches!(raw.left, Expr::Placeholder(_)) { &raw.right } else { &raw.left };
        let ty = match (known.get_type(schema), &raw.op) {
            (Ok(DataType::Duration(_) | DataType::Interval(_)), BinaryOperator::Multiply) => SqlType::Double,
            (Ok(DataType::Duration(_) | DataType::Interval(_)), _) => SqlType::Timestamp(6),
            (Ok(DataType::Timestamp(..)), BinaryOperator::Plus) => SqlType::IntervalDay,
            _ => return PlannerResult::Original(raw),
        };
        let typed =
            |operand| if matches!(operand, Expr::Placeholder(_)) { cast(operand, ty.to_arrow()) } else { operand };
        PlannerResult::Planned(udf::new(&raw.op.to_string(), &self.0).call(vec![typed(raw.left), typed(raw.right)]))
    }

    /// The types that we compare the operands as, and their own. `None` if DataFusion's typing will do.
    fn retype(&self, name: &str, operands: &[&Expr], schema: &DFSchema) -> Option<(Vec<SqlType>, Vec<DataType>)> {
        let types: Vec<DataType> =
            operands.iter().map(|operand| operand.get_type(schema).ok()).collect::<Option<_>>()?;
        let (arguments, input) =
            stand_ins(types.iter().zip(operands.iter().map(|operand| operand.as_literal()))).ok()?;
        let agrees = input.iter().all(SqlType::is_integer)
            || input.contains(&SqlType::Null)
            || input.iter().all(|ty| *ty == input[0] && !ty.is_float());
        if agrees { None } else { Some((self.0.parameters(name, &arguments, &input).ok()?, types)) }
    }

    fn compare(&self, left: &Expr, operator: Operator, right: &Expr, schema: &DFSchema) -> Option<Expr> {
        let name = comparison(operator)?;
        let is_map = |ty: DataType| matches!(SqlType::from_arrow(&ty), Ok(SqlType::Map(..)));
        if [left, right].iter().all(|operand| operand.get_type(schema).is_ok_and(is_map)) {
            // The order of a map's entries must not count, and this function sorts them.
            let [first, second] = [left, right].map(|map| udf::new("map_union", &self.0).call(vec![map.clone()]));
            return Some(match self.retype(name, &[left, right], schema) {
                Some(_) => udf::new(name, &self.0).call(vec![first, second]),
                None => binary_expr(first, operator, second),
            });
        }
        let (parameters, types) = self.retype(name, &[left, right], schema)?;
        let [ty, other] = &parameters[..] else { return None };
        if ty != other || ty.is_nested() || (ty.is_float() && operator != Operator::Eq) {
            return Some(udf::new(name, &self.0).call(vec![left.clone(), right.clone()]));
        }
        let mut cast =
            udf::cast_all(name, (vec![left.clone(), right.clone()], &types), &parameters, &self.0).into_iter();
        Some(binary_expr(cast.next()?, operator, cast.next()?))
    }

    fn replacement(&self, expr: &Expr, schema: &DFSchema) -> Option<Expr> {
        let negate = |negated: bool, expr: Expr| if negated { !expr } else { expr };
        match expr {
            Expr::BinaryExpr(binary) => self.compare(&binary.left, binary.op, &binary.right, schema),
            Expr::Between(between) => {
                let bound = |operator, limit: &Expr| {
                    let own = || binary_expr((*between.expr).clone(), operator, limit.clone());
                    self.compare(&between.expr, operator, limit, schema).unwrap_or_else(own)
                };
                Some(negate(
                    between.negated,
                    bound(Operator::GtEq, &between.low).and(bound(Operator::LtEq, &between.high)),
                ))
            }
            Expr::InList(list) => {
                let operands: Vec<&Expr> = [&*list.expr].into_iter().chain(&list.list).collect();
                self.retype("in", &operands, schema)?;
                Some(negate(list.negated, udf::new("in", &self.0).call(operands.into_iter().cloned().collect())))
            }
            _ => None,
        }
    }
}

impl FunctionRewrite for Typing {
    fn name(&self) -> &str {
        "flink_comparisons"
    }

    fn rewrite(&self, expr: Expr, schema: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        hex_constants::decode(expr, schema, &self.0)?.transform_data(|expr| {
            Ok(self.replacement(&expr, schema).map_or_else(|| Transformed::no(expr), Transformed::yes))
        })
    }
}
