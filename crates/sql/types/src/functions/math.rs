//! Functions of numbers.

use super::arithmetic::Arithmetic;
use super::library::{Builtin, function};
use super::site::{Bound, Site, overflow};
use super::temporal;
use crate::data::SqlType::Double;
use crate::data::text::to_text;
use crate::data::{SqlType, Value, decimal};
use keystead_stream::Result;

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["abs"], |site| same_type(site, false, f64::abs, |digits, _| digits.abs())),
    function(&["sign"], |site| {
        let float = |number: f64| if number == 0.0 { number } else { number.signum() };
        same_type(site, false, float, |digits, one| digits.signum() * one)
    }),
    function(&["floor"], |site| match site.types.len() {
        2 => temporal::round(site, false),
        _ => same_type(site, true, f64::floor, i128::div_euclid),
    }),
    function(&["ceil", "ceiling"], |site| match site.types.len() {
        2 => temporal::round(site, true),
        _ => same_type(site, true, f64::ceil, |digits, one| -(-digits).div_euclid(one)),
    }),
    function(&["round"], |site| round(site, false)),
    function(&["truncate"], |site| round(site, true)),
    function(&["pi"], |site| site.function(&[], 0, Double, |_| Ok(Value::Float(std::f64::consts::PI)))),
    function(&["e"], |site| site.function(&[], 0, Double, |_| Ok(Value::Float(std::f64::consts::E)))),
    function(&["power"], |site| binary(site, f64::powf)),
    function(&["atan2"], |site| binary(site, f64::atan2)),
    function(&["log"], |site| match site.types.len() {
        2 => binary(site, |base, number| number.log(base)),
        _ => unary(site, f64::ln),
    }),
    function(&["ln"], |site| unary(site, f64::ln)),
    function(&["log2"], |site| unary(site, f64::log2)),
    function(&["log10"], |site| unary(site, f64::log10)),
    function(&["sqrt"], |site| unary(site, f64::sqrt)),
    function(&["exp"], |site| unary(site, f64::exp)),
    function(&["sin"], |site| unary(site, f64::sin)),
    function(&["cos"], |site| unary(site, f64::cos)),
    function(&["tan"], |site| unary(site, f64::tan)),
    function(&["cot"], |site| unary(site, |number| 1.0 / number.tan())),
    function(&["asin"], |site| unary(site, f64::asin)),
    function(&["acos"], |site| unary(site, f64::acos)),
    function(&["atan"], |site| unary(site, f64::atan)),
    function(&["sinh"], |site| unary(site, f64::sinh)),
    function(&["cosh"], |site| unary(site, f64::cosh)),
    function(&["tanh"], |site| unary(site, f64::tanh)),
    function(&["degrees"], |site| unary(site, f64::to_degrees)),
    function(&["radians"], |site| unary(site, f64::to_radians)),
];

fn unary(site: &Site<'_>, compute: fn(f64) -> f64) -> Result<Bound> {
    site.function(&[Double], 1, Double, move |a| Ok(Value::Float(compute(a.float(0)))))
}

fn binary(site: &Site<'_>, compute: fn(f64, f64) -> f64) -> Result<Bound> {
    site.function(&[Double, Double], 2, Double, move |a| Ok(Value::Float(compute(a.float(0), a.float(1)))))
}

/// The type of the first argument, which must be a number.
fn number_type(site: &Site<'_>) -> Result<SqlType> {
    match site.types.first() {
        Some(SqlType::Null) => Ok(SqlType::Int),
        ty => ty.filter(|ty| ty.is_numeric()).cloned().ok_or_else(|| site.mismatch()),
    }
}

/// A function whose result has the type of its argument, without a scale if it `is_whole`. `exact` gets the digits, and
/// the digits of 1.
fn same_type(site: &Site<'_>, is_whole: bool, float: fn(f64) -> f64, exact: fn(i128, i128) -> i128) -> Result<Bound> {
    let ty = number_type(site)?;
    let result = match ty {
        SqlType::Decimal(precision, _) if is_whole => SqlType::Decimal(precision, 0),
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
