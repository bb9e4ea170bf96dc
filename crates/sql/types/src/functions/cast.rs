//! `CAST` and `TRY_CAST`. A value that does not fit is an error, never a wrapped number.

use super::site::Args;
use crate::data::calendar::{self, DAY};
use crate::data::text::{parse_text, part_type, quoted, to_text};
use crate::data::{SqlType, Value, decimal, multiset};
use crate::expr::node::Operation;
use keystead_stream::{Error, ErrorKind, Result};
use std::sync::Arc;

fn is_allowed(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::*;
    match (from, to) {
        (Null, _) | (_, String) => true,
        (String, _) => !to.is_nested() && *to != Null,
        (Timestamp(_), Timestamp(_) | Date | Time) | (Date | Time, Timestamp(_)) => true,
        (Array(from), Array(to)) | (Multiset(from), Multiset(to)) => is_allowed(from, to),
        (Multiset(element), Map(key, count)) => element == key && count.is_numeric(),
        (Map(k1, v1), Map(k2, v2)) => is_allowed(k1, k2) && is_allowed(v1, v2),
        (Row(from), Row(to)) => from.len() == to.len() && from.iter().zip(to).all(|(a, b)| is_allowed(&a.ty, &b.ty)),
        _ => from == to || [from, to].iter().all(|ty| ty.is_numeric() || **ty == Boolean),
    }
}

/// Refuses a cast that no value could pass.
pub fn check(from: &SqlType, to: &SqlType) -> Result<()> {
    let remedy = match (from, to) {
        _ if is_allowed(from, to) => return Ok(()),
        (SqlType::Timestamp(_), _) if to.is_numeric() => "use EXTRACT(EPOCH FROM ...)",
        (_, SqlType::Timestamp(_)) if from.is_numeric() => "use TO_TIMESTAMP_LTZ",
        _ => "see docs/SQL-FUNCTIONS.md for the casts",
    };
    Err(Error::new(ErrorKind::Invalid, format!("{from} cannot be cast to {to}")).with_remedy(remedy))
}

pub(crate) fn operation(from: &SqlType, to: &SqlType, is_try: bool) -> Result<Operation> {
    check(from, to)?;
    let widens = match (from, to) {
        (SqlType::Null, _) | (SqlType::Float, SqlType::Double) => true,
        _ => from.integer_bits().zip(to.integer_bits()).is_some_and(|(from, to)| from <= to),
    };
    let (from, to) = (from.clone(), to.clone());
    let kernel = move |a: Args<'_>| match cast_value(a.value(0), &from, &to) {
        Err(_) if is_try => Ok(Value::Null),
        cast => cast,
    };
    Ok(if widens { Operation::Widen } else { Operation::Call(Arc::new(kernel), true) })
}

/// Converts a value of the type `from`, as `CAST` does.
pub fn cast_value(value: &Value, from: &SqlType, to: &SqlType) -> Result<Value> {
    match (value, to) {
        (Value::Null, _) => Ok(Value::Null),
        (_, SqlType::String) => Ok(Value::Text(to_text(value, from))),
        (Value::Text(text), _) => parse_text(text, to).or_else(|error| rare_form(text.trim_ascii(), to).ok_or(error)),
        (Value::Bytes(_), SqlType::Bytes) => Ok(value.clone()),
        (Value::List(parts), _) if to.is_nested() => {
            let part = |(at, part)| cast_value(part, part_type(from, at), part_type(to, at));
            let parts: Vec<Value> = parts.iter().enumerate().map(part).collect::<Result<_>>()?;
            if let SqlType::Multiset(_) = to { multiset::from_entries(&parts) } else { Ok(Value::List(parts)) }
        }
        _ => convert(value, from, to).ok_or_else(|| {
            Error::failed(format!("{} is out of the range of {to}", quoted(&to_text(value, from))))
                .with_remedy("cast to a wider type, or use TRY_CAST to get NULL for it")
        }),
    }
}

/// Reads the forms of text that Flink's casts take, but its literals and formats do not.
fn rare_form(text: &str, to: &SqlType) -> Option<Value> {
    match to {
        SqlType::Date => calendar::parse_partial_date(text).map(Value::Int),
        SqlType::Time => {
            [":0", ":0:0"].iter().find_map(|rest| calendar::parse_time(&format!("{text}{rest}"))).map(Value::Int)
        }
        SqlType::Timestamp(_) => Some(Value::Int((calendar::parse_date(text.strip_suffix(" 24:00:00")?)? + 1) * DAY)),
        _ => {
            let fraction = text.strip_prefix(['+', '-']).unwrap_or(text).strip_prefix('.')?;
            let is_number = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
            (is_number && to.is_integer()).then_some(Value::Int(0))
        }
    }
}

fn convert(value: &Value, from: &SqlType, to: &SqlType) -> Option<Value> {
    match (value, from, to) {
        (Value::Int(days), SqlType::Date, SqlType::Timestamp(_)) => days.checked_mul(DAY).map(Value::Int),
        (Value::Int(time), _, SqlType::Timestamp(digits)) => Some(Value::Int(calendar::truncate(*time, *digits))),
        (Value::Int(time), SqlType::Timestamp(_), SqlType::Date) => Some(Value::Int(time.div_euclid(DAY))),
        (Value::Int(time), SqlType::Timestamp(_), SqlType::Time) => {
            Some(Value::Int(calendar::truncate(time.rem_euclid(DAY), 0)))
        }
        (Value::Int(_), ..) if from == to => Some(value.clone()),
        (Value::Int(number), ..) => exact((*number).into(), 0, to),
        (Value::Bool(flag), ..) => exact((*flag).into(), 0, to),
        (Value::Decimal(digits), SqlType::Decimal(_, scale), _) => exact(*digits, *scale, to),
        (Value::Float(number), ..) => match to {
            SqlType::Boolean => Some(Value::Bool(*number != 0.0)),
            SqlType::Float => Some(Value::Float((*number as f32).into())),
            SqlType::Double => Some(value.clone()),
            // The shortest digits that read back are what rounds, so 1.255 becomes 1.26.
            SqlType::Decimal(precision, scale) => {
                decimal::parse(&to_text(value, from), *precision, *scale).map(Value::Decimal)
            }
            _ => exact(number.is_finite().then_some(*number as i128)?, 0, to),
        },
        _ => None,
    }
}

fn exact(digits: i128, from_scale: i8, to: &SqlType) -> Option<Value> {
    Some(match to {
        SqlType::Boolean => Value::Bool(digits != 0),
        SqlType::Float => Value::Float((decimal::to_f64(digits, from_scale) as f32).into()),
        SqlType::Double => Value::Float(decimal::to_f64(digits, from_scale)),
        SqlType::Decimal(precision, scale) => Value::Decimal(decimal::rescale(digits, from_scale, *precision, *scale)?),
        _ => {
            let whole = if from_scale == 0 { digits } else { digits / decimal::power(from_scale.into())? };
            Value::Int(i64::try_from(whole).ok().filter(|whole| to.is_integer() && to.holds(*whole))?)
        }
    })
}
