//! Turns DataFusion's expressions into their stored form.

use crate::functions::udf;
use crate::scalars::from_scalar;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::logical_expr::{Expr as DfExpr, ExprSchemable, Like, Operator, lit};
use keystead_sql_types::data::{SqlType, Value};
use keystead_sql_types::expr::{Expr, RowEvaluator};
use keystead_sql_types::functions::Functions;
use keystead_sql_types::functions::zones::typing;
use keystead_stream::{Error, ErrorKind, Result};

/// Converts an expression over the columns of `schema`. What a pipeline cannot evaluate is refused.
pub fn from_datafusion(expr: &DfExpr, schema: &DFSchema, functions: &Functions) -> Result<Expr> {
    // A column of an unsupported type matters only if it is read.
    let types = schema.fields().iter().map(|field| SqlType::from_arrow(field.data_type()).unwrap_or(SqlType::Null));
    let converter = Converter { schema, input: types.collect(), functions };
    let expr = converter.convert(expr)?;
    // Patterns and paths are checked when they are compiled.
    RowEvaluator::new(&expr, &converter.input, functions)?;
    Ok(expr)
}

struct Converter<'a> {
    schema: &'a DFSchema,
    input: Vec<SqlType>,
    functions: &'a Functions,
}

fn unsupported(what: &str) -> Error {
    let what = crate::without_debug_output(what);
    Error::new(ErrorKind::Invalid, format!("{what} is not supported in a streaming query"))
        .with_remedy("see docs/SQL-FUNCTIONS.md for the functions and operators")
}

fn text(text: &str) -> Expr {
    Expr::Literal(Value::Text(text.to_owned()), SqlType::String)
}

/// Whether DataFusion gives it another meaning than our function of that name, so that a batch query must keep it.
fn differs_in_batch(expr: &DfExpr) -> bool {
    match expr {
        DfExpr::BinaryExpr(binary) => matches!(binary.op, Operator::RegexMatch | Operator::RegexNotMatch),
        DfExpr::ScalarFunction(call) => call.name().starts_with("array_") && !udf::is_own(&call.func),
        _ => false,
    }
}

/// The array in the test for a `NULL` element that DataFusion plans for `ALL`.
fn searched_for_null(expr: &DfExpr) -> Option<&DfExpr> {
    let (DfExpr::IsNull(position) | DfExpr::IsNotNull(position)) = expr else { return None };
    let DfExpr::ScalarFunction(call) = &**position else { return None };
    let [array, wanted, start] = &call.args[..] else { return None };
    let wanted = if let DfExpr::Cast(cast) = wanted { &*cast.expr } else { wanted };
    (call.name() == "array_position" && wanted.as_literal()?.is_null() && *start == lit(1_i64)).then_some(array)
}

fn has_other_zone(ty: &DataType) -> bool {
    matches!(ty, DataType::Timestamp(_, Some(zone)) if !matches!(&**zone, "UTC" | "Etc/UTC" | "GMT" | "+00:00" | "+00"))
}

impl Converter<'_> {
    fn all<'e>(&self, exprs: impl IntoIterator<Item = &'e DfExpr>) -> Result<Vec<Expr>> {
        exprs.into_iter().map(|expr| self.convert(expr)).collect()
    }

    fn call(&self, name: &str, arguments: Vec<Expr>) -> Result<Expr> {
        Expr::call(name, arguments, &self.input, self.functions)
    }

    fn type_of(&self, expr: &DfExpr) -> Result<DataType> {
        expr.get_type(self.schema).map_err(crate::explain_error)
    }

    /// A call whose arguments have the types of `given`, which matter only outside UTC.
    fn typed(&self, name: &str, arguments: Vec<Expr>, given: &[DfExpr]) -> Result<Expr> {
        let types = given.iter().filter(|_| self.functions.zone().is_some()).map(|it| self.type_of(it));
        Ok(udf::typed(name, (arguments, &types.collect::<Result<Vec<_>>>()?), &self.input, self.functions)?.0)
    }

    fn unary(&self, name: &str, operand: &DfExpr) -> Result<Expr> {
        self.call(name, vec![self.convert(operand)?])
    }

    fn negate(&self, negated: bool, expr: Expr) -> Result<Expr> {
        if negated { self.call("not", vec![expr]) } else { Ok(expr) }
    }

    fn is(&self, name: &str, operand: &DfExpr, value: bool) -> Result<Expr> {
        self.call(name, vec![self.convert(operand)?, Expr::Literal(Value::Bool(value), SqlType::Boolean)])
    }

    fn convert(&self, expr: &DfExpr) -> Result<Expr> {
        if let Some(array) = searched_for_null(expr).filter(|_| !self.functions.has_fixed_clock()) {
            let null = Expr::Literal(Value::Null, SqlType::Null);
            let has_null = self.call("array_contains", vec![self.convert(array)?, null])?;
            return self.negate(matches!(expr, DfExpr::IsNull(_)), has_null);
        }
        match expr {
            _ if self.functions.has_fixed_clock() && differs_in_batch(expr) => {
                Err(unsupported(&format!("the expression {expr}")))
            }
            DfExpr::Cast(cast) if self.functions.zone().is_some() => {
                let types = (&self.type_of(&cast.expr)?, cast.field.data_type());
                typing::cast(self.convert(&cast.expr)?, types, &self.input, self.functions.zone())
            }
            DfExpr::Cast(cast) if has_other_zone(cast.field.data_type()) => {
                Err(unsupported("AT TIME ZONE").with_remedy("use CONVERT_TZ"))
            }
            DfExpr::Alias(alias) => self.convert(&alias.expr),
            DfExpr::Column(column) => {
                let at = self.schema.index_of_column(column);
                let at = at.map_err(|error| Error::new(ErrorKind::Invalid, error.strip_backtrace()))?;
                SqlType::from_arrow(self.schema.field(at).data_type()).map(|_| Expr::Column(at))
            }
            DfExpr::Literal(scalar, _) => from_scalar(scalar).map(|(value, ty)| Expr::Literal(value, ty)),
            DfExpr::BinaryExpr(binary) => {
                self.binary(binary.op, self.convert(&binary.left)?, self.convert(&binary.right)?)
            }
            DfExpr::Like(like) => self.like(if like.case_insensitive { "ilike" } else { "like" }, like),
            DfExpr::Not(operand) => self.unary("not", operand),
            DfExpr::Negative(operand) => self.unary("negate", operand),
            DfExpr::IsNull(operand) | DfExpr::IsUnknown(operand) => self.unary("is_null", operand),
            DfExpr::IsNotNull(operand) | DfExpr::IsNotUnknown(operand) => self.unary("is_not_null", operand),
            DfExpr::IsTrue(operand) => self.is("is_not_distinct_from", operand, true),
            DfExpr::IsFalse(operand) => self.is("is_not_distinct_from", operand, false),
            DfExpr::IsNotTrue(operand) => self.is("is_distinct_from", operand, true),
            DfExpr::IsNotFalse(operand) => self.is("is_distinct_from", operand, false),
            DfExpr::Between(between) => {
                let value = self.convert(&between.expr)?;
                let low = self.call(">=", vec![value.clone(), self.convert(&between.low)?])?;
                self.negate(between.negated, low.and(self.call("<=", vec![value, self.convert(&between.high)?])?))
            }
            DfExpr::InList(list) => {
                self.negate(list.negated, self.call("in", self.all([&*list.expr].into_iter().chain(&list.list))?)?)
            }
            DfExpr::Case(case) => {
                let branches = case.when_then_expr.iter().flat_map(|(when, then)| [&**when, &**then]);
                let mut arguments = self.all(case.expr.as_deref().into_iter().chain(branches))?;
                let null = Ok(Expr::Literal(Value::Null, SqlType::Null));
                arguments.push(case.else_expr.as_ref().map_or(null, |default| self.convert(default))?);
                self.call(if case.expr.is_some() { "simple_case" } else { "case" }, arguments)
            }
            DfExpr::Cast(cast) => {
                self.convert(&cast.expr)?.cast(&self.input, &SqlType::from_arrow(cast.field.data_type())?)
            }
            DfExpr::TryCast(cast) => {
                let ty = SqlType::from_arrow(cast.field.data_type())?;
                Ok(Expr::Call("try_cast".to_owned(), vec![self.convert(&cast.expr)?], ty))
            }
            DfExpr::ScalarFunction(call) => {
                let arguments = self.all(&call.args)?;
                match call.name() {
                    "get_field" => arguments.into_iter().map(Ok).reduce(|row, name| self.field(row?, name?)),
                    "date_trunc" if !self.functions.has_fixed_clock() => self.date_trunc(expr, arguments),
                    name if self.functions.has_scalar(name) => Some(self.typed(name, arguments, &call.args)),
                    _ => None,
                }
                .unwrap_or_else(|| Err(unsupported(&format!("the function {}", call.name().to_uppercase()))))
            }
            DfExpr::Exists(_)
            | DfExpr::InSubquery(_)
            | DfExpr::ScalarSubquery(_)
            | DfExpr::OuterReferenceColumn(..) => Err(unsupported("a subquery in this place")),
            DfExpr::Placeholder(parameter) => {
                Err(Error::new(ErrorKind::Invalid, format!("the parameter {} has no value", parameter.id)))
            }
            other => Err(unsupported(&format!("the expression {other}"))),
        }
    }

    /// `FLOOR(time TO unit)`, except for weeks, which start on another day there.
    fn date_trunc(&self, call: &DfExpr, arguments: Vec<Expr>) -> Option<Result<Expr>> {
        let [Expr::Literal(Value::Text(unit), _), time] = <[Expr; 2]>::try_from(arguments).ok()? else { return None };
        let unit = unit.to_uppercase();
        let ty = SqlType::from_arrow(&call.get_type(self.schema).ok()?).ok()?;
        let is_same = ["SECOND", "MINUTE", "HOUR", "DAY", "MONTH", "QUARTER", "YEAR"].contains(&unit.as_str());
        is_same.then(|| self.typed("floor", vec![time, text(&unit)], &[call.clone(), lit("")])?.cast(&self.input, &ty))
    }

    fn binary(&self, operator: Operator, left: Expr, right: Expr) -> Result<Expr> {
        let name = match operator {
            Operator::And | Operator::Or => {
                // Long chains stay flat.
                let name = if operator == Operator::And { "and" } else { "or" };
                let operands = [left, right].into_iter().flat_map(|operand| match operand {
                    Expr::Call(inner, operands, _) if inner == name => operands,
                    other => vec![other],
                });
                return self.call(name, operands.collect());
            }
            Operator::RegexMatch | Operator::RegexNotMatch => {
                return self.negate(operator == Operator::RegexNotMatch, self.call("regexp", vec![left, right])?);
            }
            other => udf::operator_name(other).ok_or_else(|| unsupported(&format!("the operator {other}")))?,
        };
        self.call(name, vec![left, right])
    }

    /// DataFusion's own `LIKE`, which escapes with a backslash.
    fn like(&self, name: &str, like: &Like) -> Result<Expr> {
        let mut arguments = self.all([&*like.expr, &*like.pattern])?;
        arguments.push(text(&like.escape_char.unwrap_or('\\').to_string()));
        self.negate(like.negated, self.call(name, arguments)?)
    }

    fn field(&self, row: Expr, name: Expr) -> Result<Expr> {
        match (row.ty(&self.input), name.constant()) {
            (SqlType::Row(fields), Some(Value::Text(name))) => {
                let at = fields.iter().position(|field| field.name == *name);
                let at = at.ok_or_else(|| Error::new(ErrorKind::Invalid, format!("the row has no field {name}")))?;
                self.call("field", vec![row, Expr::Literal(Value::Int(at as i64), SqlType::Int)])
            }
            _ => self.call("item", vec![row, name]),
        }
    }
}
