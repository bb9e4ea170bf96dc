//! Exact arithmetic on the digits of decimals. Halves round away from zero, and `None` is an overflow.

use arrow::datatypes::i256;
use std::fmt::Write;

/// The most digits of a `DECIMAL`.
pub const MAX_PRECISION: u8 = 38;

const POWERS: [i128; 39] = {
    let (mut powers, mut at) = ([1; 39], 1);
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// Ten to the power of `exponent`.
#[inline]
pub fn power(exponent: i32) -> Option<i128> {
    POWERS.get(usize::try_from(exponent).ok()?).copied()
}

#[inline]
fn within(digits: i128, precision: u8) -> Option<i128> {
    (digits.unsigned_abs() < power(precision.into())?.cast_unsigned()).then_some(digits)
}

fn wide_power(exponent: i32) -> Option<i256> {
    i256::from_i128(10).checked_pow(u32::try_from(exponent).ok()?)
}

/// The digits with `places` zeros appended.
fn widen(digits: i128, places: i32) -> Option<i256> {
    i256::from_i128(digits).checked_mul(wide_power(places)?)
}

/// `a / b`, rounded.
#[inline]
pub fn quotient(a: i128, b: i128) -> Option<i128> {
    let (whole, rest) = (a.checked_div(b)?, a.checked_rem(b)?.unsigned_abs());
    Some(if rest >= b.unsigned_abs() - rest { whole + a.signum() * b.signum() } else { whole })
}

fn wide_quotient(a: i256, b: i256) -> Option<i128> {
    let (whole, rest) = (a.checked_div(b)?.to_i128()?, a.checked_rem(b)?.wrapping_abs());
    let away = if a.is_negative() == b.is_negative() { 1 } else { -1 };
    whole.checked_add(if rest >= b.wrapping_abs().wrapping_sub(rest) { away } else { 0 })
}

fn narrow(digits: i256, from: i32, precision: u8, scale: i8) -> Option<i128> {
    let places = i32::from(scale) - from;
    let digits = match places {
        0.. => digits.checked_mul(wide_power(places)?)?.to_i128()?,
        _ => wide_quotient(digits, wide_power(-places)?)?,
    };
    within(digits, precision)
}

/// Converts to another precision and scale.
#[inline]
pub(crate) fn rescale(digits: i128, from_scale: i8, precision: u8, scale: i8) -> Option<i128> {
    let places = i32::from(scale) - i32::from(from_scale);
    let digits = match places {
        0 => digits,
        1.. => digits.checked_mul(power(places)?)?,
        _ => power(-places).map_or(Some(0), |divisor| quotient(digits, divisor))?,
    };
    within(digits, precision)
}

pub fn add(a: i128, a_scale: i8, b: i128, b_scale: i8, precision: u8, scale: i8) -> Option<i128> {
    let common = a_scale.max(b_scale);
    let (a_places, b_places) = (i32::from(common - a_scale), i32::from(common - b_scale));
    let small = || a.checked_mul(power(a_places)?)?.checked_add(b.checked_mul(power(b_places)?)?);
    match small() {
        Some(sum) => rescale(sum, common, precision, scale),
        None => narrow(widen(a, a_places)?.checked_add(widen(b, b_places)?)?, common.into(), precision, scale),
    }
}

pub fn multiply(a: i128, a_scale: i8, b: i128, b_scale: i8, precision: u8, scale: i8) -> Option<i128> {
    let from = a_scale + b_scale;
    match a.checked_mul(b) {
        Some(product) => rescale(product, from, precision, scale),
        None => narrow(i256::from_i128(a).checked_mul(i256::from_i128(b))?, from.into(), precision, scale),
    }
}

/// `None` also if `b` is zero.
pub fn divide(a: i128, a_scale: i8, b: i128, b_scale: i8, precision: u8, scale: i8) -> Option<i128> {
    let places = i32::from(scale) + i32::from(b_scale) - i32::from(a_scale);
    let digits = match power(places).and_then(|factor| a.checked_mul(factor)) {
        Some(a) => quotient(a, b)?,
        None => wide_quotient(widen(a, places.max(0))?, widen(b, (-places).max(0))?)?,
    };
    within(digits, precision)
}

/// The remainder, with the sign of `a`. `None` also if `b` is zero.
pub(crate) fn remainder(a: i128, a_scale: i8, b: i128, b_scale: i8, precision: u8, scale: i8) -> Option<i128> {
    let common = a_scale.max(b_scale);
    let rest = widen(a, (common - a_scale).into())?.checked_rem(widen(b, (common - b_scale).into())?)?;
    narrow(rest, common.into(), precision, scale)
}

pub fn compare(a: i128, a_scale: i8, b: i128, b_scale: i8) -> std::cmp::Ordering {
    let common = a_scale.max(b_scale);
    widen(a, (common - a_scale).into()).cmp(&widen(b, (common - b_scale).into()))
}

/// The nearest double.
pub(crate) fn to_f64(digits: i128, scale: i8) -> f64 {
    match power(scale.into()) {
        // Both operands are exact, so the division rounds once.
        Some(divisor) if digits.unsigned_abs() < 1 << 53 && scale <= 22 => digits as i64 as f64 / divisor as f64,
        _ => format!("{digits}e{}", -scale).parse().unwrap_or(f64::NAN),
    }
}

/// Appends the number without an exponent.
pub fn write(out: &mut String, digits: i128, scale: i8) {
    let (sign, digits) = (if digits < 0 { "-" } else { "" }, digits.unsigned_abs());
    let _ = match power(scale.into()).map(i128::cast_unsigned) {
        Some(unit) if scale > 0 => write!(out, "{sign}{}.{:02$}", digits / unit, digits % unit, scale as usize),
        _ => write!(out, "{sign}{digits}{}", "0".repeat(scale.min(0).unsigned_abs().into())),
    };
}

/// Reads a number such as `-1.25` or `1e2`.
pub fn parse(text: &str, precision: u8, scale: i8) -> Option<i128> {
    let (number, exponent) = match text.split_once(['e', 'E']) {
        Some((number, exponent)) => (number, i64::from(exponent.parse::<i32>().ok()?)),
        None => (text, 0),
    };
    let unsigned = number.strip_prefix(['-', '+']).unwrap_or(number);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let count = (whole.len() + fraction.len()) as i64;
    // This many of the written digits are in front of the place that is rounded.
    let kept = whole.len() as i64 + exponent + i64::from(scale);
    let mut digits: i128 = 0;
    for (at, byte) in (0..).zip(whole.bytes().chain(fraction.bytes())) {
        let digit = char::from(byte).to_digit(10)?;
        if at < kept {
            digits = digits.checked_mul(10)?.checked_add(digit.into())?;
        } else if at == kept && digit >= 5 {
            digits = digits.checked_add(1)?;
        }
    }
    if kept > count && digits != 0 {
        digits = digits.checked_mul(power(i32::try_from(kept - count).ok()?)?)?;
    }
    within(if number.starts_with('-') { -digits } else { digits }, precision).filter(|_| count > 0)
}
