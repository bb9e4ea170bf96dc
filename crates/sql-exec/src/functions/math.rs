//! Functions of numbers.

use super::arithmetic::Arithmetic;
use super::site::{Bound, Site, overflow};
use super::temporal;
use crate::data::text::to_text;
use crate::data::{SqlType, Value, decimal};
use keystead_stream::Result;

pub(super) const NAMES: &str = "abs sign floor ceil ceiling round truncate power sqrt exp ln log log2 log10 sin cos tan \
    cot asin acos atan atan2 sinh cosh tanh degrees radians pi e";

pub(super) fn bind(site: &Site<'_>) -> Result<Bound> {
    use SqlType::Double;
    let binary = |function: fn(f64, f64) -> f64| {
        site.function(&[Double, Double], 2, Double, move |a| Ok(Value::Float(function(a.float(0), a.float(1)))))
    };
    let function: fn(f64) -> f64 = match site.name {
        "floor" | "ceil" | "ceiling" if site.types.len() == 2 => return temporal::round(site, site.name != "floor"),
        "abs" | "sign" | "floor" | "ceil" | "ceiling" => return same_type(site),
        "round" | "truncate" => return round(site, site.name == "truncate"),
        "pi" => return site.function(&[], 0, Double, |_| Ok(Value::Float(std::f64::consts::PI))),
        "e" => return site.function(&[], 0, Double, |_| Ok(Value::Float(std::f64::consts::E))),
        "power" => return binary(f64::powf),
        "atan2" => return binary(f64::atan2),
        "log" if site.types.len() == 2 => return binary(|base, number| number.log(base)),
        "ln" | "log" => f64::ln,
        "log2" => f64::log2,
        "log10" => f64::log10,
        "sqrt" => f64::sqrt,
        "exp" => f64::exp,
        "sin" => f64::sin,
        "cos" => f64::cos,
        "tan" => f64::tan,
        "cot" => |number| 1.0 / number.tan(),
        "asin" => f64::asin,
        "acos" => f64::acos,
        "atan" => f64::atan,
        "sinh" => f64::sinh,
        "cosh" => f64::cosh,
        "tanh" => f64::tanh,
        "degrees" => f64::to_degrees,
        _ => f64::to_radians,
    };
    site.function(&[Double], 1, Double, move |a| Ok(Value::Float(function(a.float(0)))))
}

/// The type of the first argument, which must be a number.
fn number_type(site: &Site<'_>) -> Result<SqlType> {
    match site.types.first() {
        Some(SqlType::Null) => Ok(SqlType::Int),
        ty => ty.filter(|ty| ty.is_numeric()).cloned().ok_or_else(|| site.mismatch()),
    }
}

fn same_type(site: &Site<'_>) -> Result<Bound> {
    type Functions = (fn(f64) -> f64, fn(i128, i128) -> i128);
    let ty = number_type(site)?;
    // The exact function gets the digits, and the digits of 1.
    let (float, exact): Functions = match site.name {
        "abs" => (f64::abs, |digits, _| digits.abs()),
        "sign" => (|number| if number == 0.0 { number } else { number.signum() }, |digits, one| digits.signum() * one),
        "floor" => (f64::floor, i128::div_euclid),
        _ => (f64::ceil, |digits, one| -(-digits).div_euclid(one)),
    };
    let result = match ty {
        SqlType::Decimal(precision, _) if !matches!(site.name, "abs" | "sign") => SqlType::Decimal(precision, 0),
        _ => ty.clone(),
    };
    let one = ty.digits().and_then(|(_, scale)| decimal::power(scale.into())).unwrap_or(1);
    site.function(&[ty], 1, result.clone(), move |a| match a.value(0) {
        Value::Float(number) => Ok(Value::Float(float(*number))),
        _ => fit(exact(a.digits(0), one), &result),
    })
}

fn fit(digits: i128, ty: &SqlType) -> Result<Value> {
    match ty {
        SqlType::Decimal(..) => {
            Some(Value::Decimal(digits)).filter(|value| ty.admits(value)).ok_or_else(|| overflow(ty))
        }
        _ => Arithmetic::Add.integers(i64::try_from(digits).map_err(|_| overflow(ty))?, 0, ty),
    }
}

/// Rounds or cuts the last `dropped` digits, and leaves zeros for them.
fn drop_digits(digits: i128, dropped: i64, truncates: bool) -> Option<i128> {
    match decimal::power(dropped.clamp(0, 100) as i32) {
        Some(unit) if truncates => Some(digits - digits % unit),
        Some(unit) => decimal::quotient(digits, unit)?.checked_mul(unit),
        None => Some(0),
    }
}

/// Rounds the shortest digits that read back, so that 1.005 gives 1.01.
fn round_float(number: f64, ty: &SqlType, places: i64, truncates: bool) -> Option<f64> {
    let text = to_text(&Value::Float(number), ty);
    let (mantissa, exponent) = text.split_once('E').unwrap_or((&text, "0"));
    let scale = mantissa.split_once('.')?.1.len() as i64 - exponent.parse::<i64>().ok()?;
    let digits = drop_digits(mantissa.replace('.', "").parse().ok()?, scale.saturating_sub(places), truncates)?;
    let rounded: f64 = format!("{digits}e{}", -scale).parse().ok()?;
    Some(if *ty == SqlType::Float { (rounded as f32).into() } else { rounded })
}

fn round(site: &Site<'_>, truncates: bool) -> Result<Bound> {
    let ty = number_type(site)?;
    let places = if site.types.len() == 1 { Some(0) } else { site.constant(1).and_then(Value::as_int) };
    let result = match (&ty, places) {
        (SqlType::Decimal(precision, scale), Some(places)) if places < i64::from(*scale) => {
            let kept = places.max(0) as i8;
            SqlType::Decimal((precision.cast_signed() - scale + kept + 1).min(38).cast_unsigned(), kept)
        }
        _ => ty.clone(),
    };
    let [from, to] = [&ty, &result].map(|ty| ty.digits().map_or(0, |(_, scale)| scale));
    let removed = decimal::power((from - to).into()).unwrap_or(1);
    site.function(&[ty, SqlType::BigInt], 1, result.clone(), move |a| match a.value(0) {
        Value::Float(number) => Ok(Value::Float(round_float(*number, &result, a.int(1), truncates).unwrap_or(*number))),
        _ => {
            let digits = drop_digits(a.digits(0), i64::from(from).saturating_sub(a.int(1)), truncates);
            fit(digits.ok_or_else(|| overflow(&result))? / removed, &result)
        }
    })
}
