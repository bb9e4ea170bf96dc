//! What comparisons, logic and arithmetic compute.

use super::casts::in_range;
use crate::catalog::Catalog;
use crate::functions::{patterns, text};
use crate::{Error, Result, Type, Value};
use keystead_sql_streaming::budget;
use std::cmp::Ordering;
use std::rc::Rc;

type Kernel = Box<dyn Fn(&[Value]) -> Result<Value>>;

/// `AND` or `OR` of truth values that may be `NULL`.
pub(super) fn fold(is_all: bool, truths: impl IntoIterator<Item = Result<Value>>) -> Result<Value> {
    let mut result = Value::Bool(is_all);
    for truth in truths {
        budget::check()?;
        match truth? {
            Value::Bool(truth) if truth != is_all => return Ok(Value::Bool(truth)),
            Value::Null => result = Value::Null,
            _ => {}
        }
    }
    Ok(result)
}

pub(super) fn compare(left: &Value, right: &Value, test: fn(Ordering) -> bool) -> Value {
    if left.is_null() || right.is_null() { Value::Null } else { Value::Bool(test(left.cmp(right))) }
}

/// A comparison or a match of operands of one type.
pub(super) fn predicate(catalog: &Rc<Catalog>, operator: &str, ty: Type) -> Option<Kernel> {
    let test = match operator {
        "=" => Ordering::is_eq,
        "<>" => Ordering::is_ne,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => return (operator.contains('~') && ty.is_text()).then(|| matching(catalog.clone(), operator)),
    };
    Some(Box::new(move |values| Ok(compare(&values[0], &values[1], test))))
}

fn matching(catalog: Rc<Catalog>, operator: &str) -> Kernel {
    let [is_negated, is_like, ignores_case] = ["!", "~~", "*"].map(|part| operator.contains(part));
    Box::new(move |values| {
        if values.iter().any(Value::is_null) {
            return Ok(Value::Null);
        }
        let like =
            is_like.then(|| patterns::of_like(text(&values[1]), values.get(2).map_or("\\", text))).transpose()?;
        let pattern = catalog.patterns.get(like.as_deref().unwrap_or(text(&values[1])), ignores_case)?;
        Ok(Value::Bool(pattern.is_match(text(&values[0]))? != is_negated))
    })
}

pub(super) fn arithmetic(operator: &str, ty: Type) -> Option<Kernel> {
    let apply: fn(i64, i64) -> Option<i64> = match operator {
        _ if !ty.is_integer() => return None,
        "+" => i64::checked_add,
        "-" => i64::checked_sub,
        "*" => i64::checked_mul,
        "/" => i64::checked_div,
        "%" | "mod" => i64::checked_rem,
        "&" => |left, right| Some(left & right),
        "|" => |left, right| Some(left | right),
        "<<" => |left, right| left.checked_shl(right.try_into().ok()?),
        ">>" => |left, right| left.checked_shr(right.try_into().ok()?),
        _ => return None,
    };
    Some(Box::new(move |values| match *values {
        [Value::Int(left), Value::Int(right)] => match apply(left, right) {
            None if right == 0 => Err(Error::new("22012", "division by zero")),
            result => in_range(result, ty),
        },
        _ => Ok(Value::Null),
    }))
}
