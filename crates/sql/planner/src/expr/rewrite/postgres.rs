//! Gives Postgres' meaning to the syntax that Flink lacks: `::`, `ANY` of an array, and constants in Postgres' form.

use super::calls::take;
use super::{invalid, literal};
use crate::Parameter;
use datafusion::sql::sqlparser::ast::{self, BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr};
use keystead_pg::{Type, codec};
use keystead_sql_syntax::calls::{call, text};
use keystead_sql_syntax::sql_type;
use keystead_sql_types::budget;
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::Result;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

/// Behind the name of a parameter without a value, this stands for one of its elements.
pub(crate) const ELEMENT: &str = "[]";
/// The operator that prepares a value for `::`, according to its type. The right operand is the kind of target.
pub(crate) const BEFORE_CAST: &str = "keystead_before_cast";
/// The operator for `= ANY` of a computed array.
pub(crate) const EQUALS_ANY: &str = "keystead_equals_any";
/// The most elements of an array that `ANY` and `ALL` turn into a list.
const MAX_ELEMENTS: usize = 65_535;
const TIME_PER_ELEMENT: Duration = Duration::from_millis(2);

/// Reads a constant as Postgres does.
pub(super) fn read(text: &str, ty: Type) -> Result<Parameter> {
    codec::text::read(text, ty).map_err(|error| match error {
        keystead_pg::Error::State(_, message) | keystead_pg::Error::NoSuchObject(message) => invalid(message),
        keystead_pg::Error::Engine(error) => error,
    })
}

/// About what a constant takes in a syntax tree.
fn literal_bytes(value: &Value) -> usize {
    3 * size_of::<Expr>() + owned_bytes(value)
}

fn owned_bytes(value: &Value) -> usize {
    match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => 4 * bytes.len(),
        Value::List(parts) => parts.iter().map(|part| size_of::<u64>() + owned_bytes(part)).sum(),
        _ => 0,
    }
}

fn parameter_name(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => Some(name),
        _ => None,
    }
}

/// `ANY` of an array in a form that is `NULL`, not false, if only a `NULL` element could match.
pub fn three_valued(left: &mut Expr, operator: &BinaryOperator, array: &mut Expr) -> Option<Expr> {
    use BinaryOperator::{Custom, Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let opposite = match operator {
        _ if matches!(array, Expr::Subquery(_)) => return None,
        Eq => NotEq,
        NotEq => Eq,
        Lt => GtEq,
        LtEq => Gt,
        Gt => LtEq,
        GtEq => Lt,
        _ => return None,
    };
    let (left, right) = (Box::new(take(left)), Box::new(take(array)));
    // DataFusion's `ALL` is right but repeats its operands, so the usual case has a function.
    Some(match opposite {
        NotEq => Expr::BinaryOp { left, op: Custom(EQUALS_ANY.to_owned()), right },
        compare_op => {
            Expr::UnaryOp { op: ast::UnaryOperator::Not, expr: Box::new(Expr::AllOp { left, compare_op, right }) }
        }
    })
}

/// Rewrites expressions before their parameters are replaced.
#[derive(Clone, Copy)]
pub struct Idioms<'a> {
    pub parameters: Option<&'a [Parameter]>,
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
            Expr::AnyOp { left, compare_op, right, .. } => {
                self.quantified(left, compare_op, right, false)?.or_else(|| three_valued(left, compare_op, right))
            }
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
        if matches!(expr, Expr::AllOp { .. }) { self.charge_copies(expr) } else { Ok(()) }
    }

    /// DataFusion copies the operands of `ALL` before the budget sees its plan, and nesting multiplies the copies.
    pub fn charge_copies(self, tree: &impl ast::Visit) -> Result<()> {
        let mut copies = Copies { idioms: self, factors: BTreeMap::new(), counts: Vec::new() };
        tree.visit(&mut copies).break_value().map_or(Ok(()), Err)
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

struct Copies<'a> {
    idioms: Idioms<'a>,
    /// How often a quantifier repeats each of its operands.
    factors: BTreeMap<*const Expr, usize>,
    /// How often the plan has each of the enclosing expressions.
    counts: Vec<usize>,
}

impl ast::Visitor for Copies<'_> {
    type Break = keystead_stream::Error;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Self::Break> {
        let factor = self.factors.remove(&std::ptr::from_ref(expr)).unwrap_or(1);
        let count = factor.saturating_mul(*self.counts.last().unwrap_or(&1));
        self.counts.push(count);
        match expr {
            Expr::AnyOp { compare_op: BinaryOperator::Eq, .. } => {}
            Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. }
                if !matches!(**right, Expr::Subquery(_)) =>
            {
                self.factors.extend([(&raw const **left, 3), (&raw const **right, 5)]);
            }
            _ => {}
        }
        let bytes = size_of::<Expr>() + self.idioms.constant(expr).map_or(0, |(value, _)| owned_bytes(&value));
        budget::charge(bytes.saturating_mul(count - 1)).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<Self::Break> {
        self.counts.pop();
        ControlFlow::Continue(())
    }
}
