//! Comparisons of one column with constants, in the column's own representation.

use crate::has_offset;
use keystead_sql_streaming::data::text::parse_text;
use keystead_sql_streaming::data::{SqlType, Value, decimal};
use keystead_sql_streaming::expr::{Expr, cast_value};
use std::ops::Bound;

/// What must hold of one column.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// Its position.
    pub column: usize,
    /// The test of its value.
    pub test: Test,
}

/// A comparison. No operand is `NULL`.
#[derive(Clone, Debug, PartialEq)]
pub enum Test {
    /// It is one of these.
    In(Vec<Value>),
    /// It is greater than this, or with `true` also equal.
    Above(Value, bool),
    /// It is less than this, or with `true` also equal.
    Below(Value, bool),
    /// It is `NULL`, or with `false` it is not.
    IsNull(bool),
}

impl Test {
    /// `column <operator> value`.
    pub(crate) fn of(operator: &str, value: Value) -> Option<Test> {
        Some(match operator {
            "=" | "<" | "<=" | ">" | ">=" if value.is_null() => Test::In(Vec::new()),
            "=" => Test::In(vec![value]),
            "<" | "<=" => Test::Below(value, operator == "<="),
            ">" | ">=" => Test::Above(value, operator == ">="),
            _ => return None,
        })
    }

    pub(crate) fn any_of(mut values: Vec<Value>) -> Test {
        values.retain(|value| !value.is_null());
        values.sort_unstable();
        values.dedup();
        Test::In(values)
    }
}

impl Condition {
    /// What follows from some filters over columns of these types. Rows that meet it may still fail the filters.
    pub fn implied_by(filters: &[Expr], types: &[SqlType]) -> Vec<Condition> {
        filters.iter().flat_map(|filter| implied(filter, types)).collect()
    }

    pub(crate) fn holds(&self, row: &[Value]) -> bool {
        let value = &row[self.column];
        match &self.test {
            Test::IsNull(wanted) => value.is_null() == *wanted,
            _ if value.is_null() || is_nan(value) => false,
            Test::In(values) => values.binary_search(value).is_ok(),
            Test::Above(low, is_included) => value > low || *is_included && value == low,
            Test::Below(high, is_included) => value < high || *is_included && value == high,
        }
    }
}

/// Values order it, but in SQL it is neither above nor below a number.
pub(crate) fn is_nan(value: &Value) -> bool {
    matches!(value, Value::Float(number) if number.is_nan())
}

/// The shortest list of values that a column can have.
pub(super) fn values_of(conditions: &[Condition], column: usize) -> Option<&[Value]> {
    let lists = conditions.iter().filter(|it| it.column == column).filter_map(|it| match &it.test {
        Test::In(values) => Some(&values[..]),
        Test::IsNull(true) => Some(&[Value::Null]),
        _ => None,
    });
    lists.min_by_key(|values| values.len())
}

/// The tightest bounds of a column.
pub(super) fn bounds_of(conditions: &[Condition], column: usize) -> [Bound<&Value>; 2] {
    let tests = || conditions.iter().filter(|it| it.column == column).map(|it| &it.test);
    let low = tests().filter_map(|test| if let Test::Above(value, has) = test { Some((value, !has)) } else { None });
    let high = tests().filter_map(|test| if let Test::Below(value, has) = test { Some((value, *has)) } else { None });
    let bound = |(value, is_included)| if is_included { Bound::Included(value) } else { Bound::Excluded(value) };
    [low.max().map(|(value, lacks)| (value, !lacks)), high.min()].map(|it| it.map_or(Bound::Unbounded, bound))
}

fn implied(filter: &Expr, types: &[SqlType]) -> Vec<Condition> {
    match filter {
        Expr::Call(name, all, _) if name == "and" => Condition::implied_by(all, types),
        Expr::Call(name, any, _) if name == "or" => {
            let branches = Vec::from_iter(any.iter().map(|each| implied(each, types)));
            let in_all = |Condition { column, .. }: &Condition| {
                let lists = branches.iter().map(|it| values_of(it, *column).filter(|list| *list != [Value::Null]));
                Some(Condition { column: *column, test: Test::any_of(lists.collect::<Option<Vec<_>>>()?.concat()) })
            };
            branches.first().into_iter().flatten().filter_map(in_all).collect()
        }
        _ => comparison(filter, types).into_iter().collect(),
    }
}

fn comparison(filter: &Expr, types: &[SqlType]) -> Option<Condition> {
    let constant = |expr: &Expr, column: usize| match expr {
        Expr::Literal(value, ty) => exact(value, ty, &types[column]),
        _ => None,
    };
    let with = |column: &Expr, operator: &str, other: &Expr| {
        let column = column_of(column, types)?;
        Some(Condition { column, test: Test::of(operator, constant(other, column)?)? })
    };
    let is = |column: &Expr, test| Some(Condition { column: column_of(column, types)?, test });
    let Expr::Call(name, arguments, _) = filter else { return is(filter, Test::In(vec![Value::Bool(true)])) };
    match (name.as_str(), &arguments[..]) {
        ("in", [column, list @ ..]) => {
            let at = column_of(column, types)?;
            is(column, Test::any_of(list.iter().map(|each| constant(each, at)).collect::<Option<_>>()?))
        }
        ("is_null" | "is_not_null", [column]) => is(column, Test::IsNull(name == "is_null")),
        ("not", [column]) => is(column, Test::In(vec![Value::Bool(false)])),
        (operator, [left, right]) => {
            let mirrored = operator.chars().map(|sign| {
                if sign == '<' {
                    '>'
                } else if sign == '>' {
                    '<'
                } else {
                    sign
                }
            });
            with(left, operator, right).or_else(|| with(right, &String::from_iter(mirrored), left))
        }
        _ => None,
    }
}

/// A column, also behind a cast that keeps its values apart and in order.
fn column_of(expr: &Expr, types: &[SqlType]) -> Option<usize> {
    match expr {
        Expr::Column(at) => Some(*at).filter(|at| *at < types.len()),
        Expr::Call(name, arguments, to) if name == "cast" => {
            let [Expr::Column(at)] = arguments[..] else { return None };
            let widens = match (types.get(at)?, to) {
                (SqlType::Float, SqlType::Double) => true,
                (SqlType::Timestamp(from), SqlType::Timestamp(to)) => from <= to,
                (SqlType::Decimal(_, from), SqlType::Decimal(_, to)) => from <= to,
                (from, SqlType::Decimal(_, 0..)) => from.is_integer(),
                (from, to) => from.is_integer() && to.is_integer(),
            };
            widens.then_some(at)
        }
        _ => None,
    }
}

/// A number without an exponent, with the type that it has as a literal.
pub(crate) fn number(text: &str) -> Option<(Value, SqlType)> {
    if let Ok(number) = text.parse::<i64>() {
        return Some((Value::Int(number), if SqlType::Int.holds(number) { SqlType::Int } else { SqlType::BigInt }));
    }
    let (whole, fraction) = text.strip_prefix('-').unwrap_or(text).split_once('.')?;
    let is_plain = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    let precision = u8::try_from(whole.trim_start_matches('0').len().max(1) + fraction.len()).ok()?;
    let scale = i8::try_from(fraction.len()).ok().filter(|_| is_plain && precision <= decimal::MAX_PRECISION)?;
    Some((Value::Decimal(decimal::parse(text, precision, scale)?), SqlType::Decimal(precision, scale)))
}

/// A value as a column of another type would hold it, if comparing with that means the same. `None` when in doubt.
pub(crate) fn exact(value: &Value, from: &SqlType, to: &SqlType) -> Option<Value> {
    let lossless = || cast_value(value, from, to).ok().filter(|cast| cast_value(cast, to, from).as_ref() == Ok(value));
    let exact = match (value, from, to) {
        (Value::Null, ..) => Some(Value::Null),
        _ if to.is_nested() => None,
        _ if from == to || from.is_integer() && to.is_integer() => Some(value.clone()),
        (_, SqlType::Timestamp(_), SqlType::Timestamp(_)) | (_, SqlType::Float, SqlType::Double) => Some(value.clone()),
        (_, SqlType::Double, SqlType::Float) => lossless(),
        (Value::Int(_) | Value::Decimal(_), ..) if from.is_numeric() && to.is_numeric() => match to {
            SqlType::Double => cast_value(value, from, to).ok(),
            SqlType::Float => None,
            _ => lossless(),
        },
        (Value::Text(text), SqlType::String, _) => match to {
            _ if to.is_integer() => text.parse().ok().filter(|number| to.holds(*number)).map(Value::Int),
            SqlType::Decimal(..) => number(text).and_then(|(value, ty)| exact(&value, &ty, to)),
            SqlType::Boolean | SqlType::Double => parse_text(text, to).ok(),
            SqlType::Date if text.len() == "2000-01-01".len() => parse_text(text, to).ok(),
            SqlType::Timestamp(_) if !has_offset(text.as_bytes()) => {
                parse_text(text, to).ok().filter(|time| parse_text(text, &SqlType::Timestamp(6)).as_ref() == Ok(time))
            }
            _ => None,
        },
        _ => None,
    };
    exact.filter(|value| !is_nan(value))
}
