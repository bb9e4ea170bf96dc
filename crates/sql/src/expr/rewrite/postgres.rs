//! Gives Postgres' meaning to the syntax that Flink lacks: `::`, `ANY` of an array, and constants in Postgres' form.

use super::calls::{call, take, text};
use super::{invalid, literal, sql_type};
use crate::data::{SqlType, Value};
use crate::planner::Parameter;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr};
use keystead_pg::{Type, codec};
use keystead_sql_exec::budget;
use keystead_stream::Result;
use std::time::Duration;

/// Behind the name of a parameter without a value, this stands for one of its elements.
pub(crate) const ELEMENT: &str = "[]";
/// The operator that prepares a value for `::`, according to its type. The right operand is the kind of target.
pub(crate) const BEFORE_CAST: &str = "keystead_before_cast";
/// The most elements of an array that `ANY` and `ALL` turn into a list.
const MAX_ELEMENTS: usize = 65_535;
const TIME_PER_ELEMENT: Duration = Duration::from_millis(2);

/// Whether a stored text may have a cast to which 0.1.1 gave another type.
pub(crate) fn may_have_retyped_cast(sql: &str) -> bool {
    let sql = sql.to_lowercase().replace(char::is_whitespace, "");
    ["::float", "::numeric", "::decimal", "asfloat(", "numeric[]"].iter().any(|cast| sql.contains(cast))
}

/// Reads a constant as Postgres does.
pub(super) fn read(text: &str, ty: Type) -> Result<Parameter> {
    codec::text::read(text, ty).map_err(|error| match error {
        keystead_pg::Error::State(_, message) => invalid(message),
        keystead_pg::Error::Engine(error) => error,
    })
}

/// About what a constant takes in a syntax tree.
fn literal_bytes(value: &Value) -> usize {
    let owned = match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => 4 * bytes.len(),
        _ => 0,
    };
    3 * size_of::<Expr>() + owned
}

fn parameter_name(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => Some(name),
        _ => None,
    }
}

/// Rewrites expressions before their parameters are replaced.
#[derive(Clone, Copy)]
pub(crate) struct Idioms<'a> {
    pub(crate) parameters: Option<&'a [Parameter]>,
}

impl Idioms<'_> {
    /// The value of a string or a parameter.
    fn constant(self, expr: &Expr) -> Option<Parameter> {
        match (expr, parameter_name(expr)) {
            (_, Some(name)) => self.parameters?.get(name.get(1..)?.parse::<usize>().ok()?.checked_sub(1)?).cloned(),
            (Expr::Nested(inner), _) => self.constant(inner),
            (Expr::Value(value), _) => match &value.value {
                ast::Value::Null => Some((Value::Null, SqlType::Null)),
                ast::Value::SingleQuotedString(text) | ast::Value::EscapedStringLiteral(text) => {
                    Some((Value::Text(text.clone()), SqlType::String))
                }
                _ => None,
            },
            _ => None,
        }
    }

    /// Makes a plain number of a `LIMIT` or `OFFSET` that is a string or parameter, possibly cast.
    pub(crate) fn count(self, count: &mut Expr) -> Result<()> {
        let operand = match &*count {
            Expr::Cast { expr, data_type, .. } if sql_type(data_type).is_ok_and(|ty| ty.is_integer()) => expr,
            other => other,
        };
        let value = match self.constant(operand) {
            Some((Value::Text(digits), _)) => read(&digits, Type::INT8)?.0,
            Some((Value::Null, _)) => {
                *count = Expr::value(ast::Value::Null);
                return Ok(());
            }
            Some((value, ty)) if ty.is_integer() => value,
            _ => return Ok(()),
        };
        *count = literal(&value, &SqlType::BigInt);
        Ok(())
    }

    pub(crate) fn rewrite(self, expr: &mut Expr) -> Result<()> {
        let replacement = match expr {
            Expr::AnyOp { left, compare_op, right, .. } => self.quantified(left, compare_op, right, false)?,
            Expr::AllOp { left, compare_op, right } => self.quantified(left, compare_op, right, true)?,
            Expr::Cast { kind: kind @ (CastKind::Cast | CastKind::DoubleColon), expr, data_type, .. } => {
                self.cast(expr, data_type, *kind == CastKind::DoubleColon)?
            }
            Expr::Function(function) => {
                self.translate_template(function);
                None
            }
            // Strings are always compared by their bytes.
            Expr::Collate { expr, collation } => {
                let name = collation.0.last().and_then(|part| part.as_ident());
                name.filter(|name| ["C", "POSIX", "default"].contains(&name.value.as_str()))
                    .map(|_| Expr::Nested(Box::new(take(expr))))
            }
            _ => None,
        };
        if let Some(replacement) = replacement {
            *expr = replacement;
        }
        Ok(())
    }

    fn translate_template(self, function: &mut ast::Function) {
        if let ast::FunctionArguments::List(list) = &mut function.args
            && let [_, ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(pattern))] = &mut list.args[..]
            && ["to_timestamp", "to_date"].contains(&function.name.to_string().to_lowercase().as_str())
            && let Some((Value::Text(template), _)) = self.constant(pattern)
            && let Some(java) = super::templates::java_pattern(&template)
        {
            *pattern = text(java);
        }
    }

    /// Corrects a cast's operand and type, or returns what replaces it.
    fn cast(self, operand: &mut Expr, ty: &mut DataType, has_colons: bool) -> Result<Option<Expr>> {
        use ExactNumberInfo::{None as Open, Precision};
        if matches!(ty, DataType::Float(Precision(25..=53))) || has_colons && *ty == DataType::Float(Open) {
            *ty = DataType::DoublePrecision;
        }
        let constant = |(value, ty): Parameter| literal(&value, &ty);
        let prepared = |operand: &mut Expr, target: &str| Expr::BinaryOp {
            left: Box::new(take(operand)),
            op: BinaryOperator::Custom(BEFORE_CAST.to_owned()),
            right: Box::new(text(target)),
        };
        let is_unbound = self.parameters.is_none() && parameter_name(operand).is_some();
        let is_open_decimal = has_colons && matches!(ty, DataType::Numeric(Open) | DataType::Decimal(Open));
        match (&*ty, self.constant(operand), sql_type(ty).ok()) {
            _ if is_unbound => {}
            (DataType::Interval { fields: None, .. }, Some((value, own)), _) => {
                return Ok(match value {
                    Value::Text(text) => Some(constant(read(&text, Type::INTERVAL)?)),
                    Value::Null => Some(literal(&value, &SqlType::IntervalDay)),
                    _ => (Type::of(&own) == Type::INTERVAL).then(|| literal(&value, &own)),
                });
            }
            (_, Some((Value::Text(text), _)), _) if is_open_decimal => {
                return read(&text, Type::NUMERIC).map(constant).map(Some);
            }
            _ if is_open_decimal => return Ok(Some(prepared(operand, "numeric"))),
            (DataType::Bytea, Some((Value::Text(text), _)), _) => {
                *operand = read(&text, Type::BYTEA).map_or_else(|_| take(operand), constant)
            }
            (_, Some((Value::Text(text), _)), Some(array @ SqlType::Array(_))) if text.starts_with('{') => {
                *operand = constant(read(&text, Type::of(&array))?);
                return Ok(has_open_elements(ty).then(|| take(operand)));
            }
            (_, Some((Value::Null, _)), Some(array @ SqlType::Array(_))) => {
                return Ok(Some(literal(&Value::Null, &array)));
            }
            _ if has_open_elements(ty) => return Ok(Some(prepared(operand, "numeric"))),
            (_, _, Some(target)) if has_colons && target.is_integer() => *operand = prepared(operand, "integer"),
            (_, _, Some(SqlType::String)) if has_colons => *operand = prepared(operand, "text"),
            _ => {}
        }
        Ok(None)
    }

    /// `= ANY` and `<> ALL` of known elements become `IN`, which finds keys and runs in streams.
    fn quantified(
        self,
        left: &mut Expr,
        operator: &BinaryOperator,
        array: &mut Expr,
        is_all: bool,
    ) -> Result<Option<Expr>> {
        if let Some(name) = parameter_name(array).filter(|_| self.parameters.is_none()) {
            let right = Box::new(Expr::value(ast::Value::Placeholder(format!("{name}{ELEMENT}"))));
            return Ok(Some(Expr::BinaryOp { left: Box::new(take(left)), op: operator.clone(), right }));
        }
        let is_list = *operator == if is_all { BinaryOperator::NotEq } else { BinaryOperator::Eq }
            && !matches!(left, Expr::Tuple(_));
        let list = match (self.constant_array(array)?, array) {
            (Some((Value::Null, _)), _) => return Ok(Some(literal(&Value::Null, &SqlType::Boolean))),
            (Some((Value::List(values), SqlType::Array(ty))), _) if is_list && values.len() <= MAX_ELEMENTS => {
                budget::charge(values.iter().map(literal_bytes).sum())?;
                budget::allow(TIME_PER_ELEMENT * values.len() as u32);
                values.iter().map(|value| literal(value, &ty)).collect()
            }
            (_, Expr::Array(array)) if is_list => std::mem::take(&mut array.elem),
            _ => return Ok(None),
        };
        let expr = Box::new(take(left));
        Ok(Some(match list.is_empty() {
            // The operand stays, because it may be what makes the query an aggregation.
            true => call("coalesce", [Expr::value(ast::Value::Boolean(is_all)), Expr::IsNull(expr)]),
            false => Expr::InList { expr, list, negated: is_all },
        }))
    }

    fn constant_array(self, array: &Expr) -> Result<Option<Parameter>> {
        let (operand, target) = match array {
            Expr::Cast { expr, data_type, .. } => match sql_type(data_type) {
                // A cast to a type with a precision may change the elements.
                Ok(ty) if Type::modifier(&ty) < 0 || has_open_elements(data_type) => (&**expr, Some(Type::of(&ty))),
                _ => return Ok(None),
            },
            _ => (array, None),
        };
        match self.constant(operand) {
            Some((Value::Text(text), _)) => read(&text, target.unwrap_or(Type::TEXT_ARRAY)).map(Some),
            other => {
                Ok(other.filter(|(value, ty)| value.is_null() || target.is_none_or(|target| target == Type::of(ty))))
            }
        }
    }
}

/// Whether it is `numeric[]`, whose elements keep their digits.
fn has_open_elements(ty: &DataType) -> bool {
    matches!(ty, DataType::Array(ast::ArrayElemTypeDef::SquareBracket(element, None)) if **element == DataType::Numeric(ExactNumberInfo::None))
}
