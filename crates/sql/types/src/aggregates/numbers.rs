//! The arithmetic of sums, averages and variances. `None` is an overflow.
//!
//! Integers and decimals are summed exactly in 128 bits, so only a result can overflow its type, and neither the order
//! of rows nor retractions change it. The state of their variance is a list of the sum and the two halves of a 256-bit
//! sum of squares. That of floating-point numbers is Welford's: the mean and the sum of squared deviations.

use super::call::State;
use crate::data::{SqlType, Value, decimal};
use arrow::datatypes::i256;

/// Adds a number to a sum, or subtracts it.
#[inline]
pub(super) fn add(sum: &mut Value, value: &Value, adds: bool) -> Option<()> {
    match (&mut *sum, value) {
        (Value::Float(sum), Value::Float(value)) => *sum += if adds { *value } else { -value },
        (Value::Decimal(sum), value) if adds => *sum = sum.checked_add(exact(value)?)?,
        (Value::Decimal(sum), value) => *sum = sum.checked_sub(exact(value)?)?,
        (_, Value::Float(value)) => *sum = Value::Float(*value),
        (_, value) => *sum = Value::Decimal(exact(value)?),
    }
    Some(())
}

#[inline]
fn exact(value: &Value) -> Option<i128> {
    match value {
        Value::Int(value) => Some((*value).into()),
        Value::Decimal(value) => Some(*value),
        _ => None,
    }
}

pub(super) fn sum(sum: &Value, scale: i8, ty: &SqlType) -> Option<Value> {
    match sum {
        Value::Float(sum) => from_float(*sum, ty),
        _ => from_exact(exact(sum)?, scale, ty),
    }
}

/// The average of integers is truncated, that of decimals is rounded half up.
pub(super) fn average(state: &State, scale: i8, ty: &SqlType) -> Option<Value> {
    match (&state.value, ty) {
        (Value::Float(sum), _) => from_float(sum / state.count as f64, ty),
        (sum, SqlType::Double | SqlType::Float) => {
            from_float(decimal::to_f64(exact(sum)?, scale) / state.count as f64, ty)
        }
        (sum, SqlType::Decimal(precision, to)) => {
            decimal::divide(exact(sum)?, scale, state.count.into(), 0, *precision, *to).map(Value::Decimal)
        }
        (sum, _) => from_exact(exact(sum)?.checked_div(state.count.into())?, scale, ty),
    }
}

enum Moments {
    Exact { sum: i128, squares: i256 },
    Float { mean: f64, deviations: f64 },
}

impl Moments {
    fn of(state: &State) -> Option<Moments> {
        match *state.items() {
            [Value::Decimal(sum), Value::Decimal(low), Value::Decimal(high)] => {
                Some(Moments::Exact { sum, squares: i256::from_parts(low.cast_unsigned(), high) })
            }
            [Value::Float(mean), Value::Float(deviations)] => Some(Moments::Float { mean, deviations }),
            _ => None,
        }
    }

    fn store(self, state: &mut State) {
        let mut list = if let Value::List(list) = std::mem::take(&mut state.value) { list } else { Vec::new() };
        list.clear();
        match self {
            Moments::Exact { sum, squares } => {
                let (low, high) = squares.to_parts();
                list.extend([sum, low.cast_signed(), high].map(Value::Decimal));
            }
            Moments::Float { mean, deviations } => list.extend([mean, deviations].map(Value::Float)),
        }
        state.value = Value::List(list);
    }
}

/// Adds or retracts a value. The state's count includes the change, and is not 0.
pub(super) fn add_moments(state: &mut State, value: &Value, adds: bool) -> Option<()> {
    let moments = match (Moments::of(state), value) {
        (Some(Moments::Float { mean, deviations }), Value::Float(value)) => {
            let step = if adds { value - mean } else { mean - value };
            let mean = mean + step / state.count as f64;
            Moments::Float { mean, deviations: deviations + step * (value - mean) }
        }
        (_, Value::Float(value)) => Moments::Float { mean: *value, deviations: value * 0.0 },
        (moments, value) => {
            let (sum, squares) =
                if let Some(Moments::Exact { sum, squares }) = moments { (sum, squares) } else { (0, i256::ZERO) };
            let (value, sign) = (exact(value)?, if adds { 1 } else { -1 });
            let square = i256::from_i128(value).checked_mul(i256::from_i128(value * sign))?;
            Moments::Exact { sum: sum.checked_add(value * sign)?, squares: squares.checked_add(square)? }
        }
    };
    moments.store(state);
    Some(())
}

/// Merges two states that have rows. It leaves the count as it is.
pub(super) fn merge_moments(state: &mut State, other: &State) -> Option<()> {
    let moments = match (Moments::of(state)?, Moments::of(other)?) {
        (Moments::Exact { sum, squares }, Moments::Exact { sum: more, squares: more_squares }) => {
            Moments::Exact { sum: sum.checked_add(more)?, squares: squares.checked_add(more_squares)? }
        }
        (Moments::Float { mean, deviations }, Moments::Float { mean: other_mean, deviations: more }) => {
            let (step, share) = (other_mean - mean, other.count as f64 / (state.count + other.count) as f64);
            let between = step * step * state.count as f64 * share;
            Moments::Float { mean: mean + step * share, deviations: deviations + more + between }
        }
        _ => return None,
    };
    moments.store(state);
    Some(())
}

/// That of integers is truncated, that of decimals is rounded half up.
pub(super) fn variance(state: &State, scale: i8, ty: &SqlType, is_sample: bool, is_root: bool) -> Option<Value> {
    let (count, divisor) = (wide(state.count), state.count - i64::from(is_sample));
    let (sum, squares) = match Moments::of(state)? {
        Moments::Exact { sum, squares } => (i256::from_i128(sum), squares),
        Moments::Float { deviations, .. } => {
            // Retractions can leave a rounding error below zero.
            let variance = if deviations < 0.0 { 0.0 } else { deviations / divisor as f64 };
            return from_float(if is_root { variance.sqrt() } else { variance }, ty);
        }
    };
    // The variance is this fraction, with twice the scale of the values.
    let above = squares.checked_mul(count)?.checked_sub(sum.checked_mul(sum)?)?;
    let below = count.checked_mul(wide(divisor))?;
    match *ty {
        _ if ty.is_integer() => {
            let variance = above.checked_div(below)?.to_i128()?;
            from_exact(if is_root { variance.checked_isqrt()? } else { variance }, 0, ty)
        }
        SqlType::Decimal(_, to) if !is_root => {
            let shift = i32::from(to) - 2 * i32::from(scale);
            let factor = wide(10).checked_pow(shift.unsigned_abs())?;
            let (above, below) =
                if shift < 0 { (above, below.checked_mul(factor)?) } else { (above.checked_mul(factor)?, below) };
            from_exact(above.checked_add(below.checked_div(wide(2))?)?.checked_div(below)?.to_i128()?, to, ty)
        }
        _ => {
            let variance = to_f64(above) / to_f64(below) / 100_f64.powi(scale.into());
            from_float(if is_root { variance.sqrt() } else { variance }, ty)
        }
    }
}

fn wide(number: i64) -> i256 {
    i256::from_i128(number.into())
}

fn to_f64(number: i256) -> f64 {
    let (low, high) = number.to_parts();
    high as f64 * 2_f64.powi(128) + low as f64
}

/// `digits` with `scale` fractional ones, as a value of a type.
fn from_exact(digits: i128, scale: i8, ty: &SqlType) -> Option<Value> {
    Some(match *ty {
        SqlType::Decimal(precision, to) => Value::Decimal(decimal::rescale(digits, scale, precision, to)?),
        SqlType::Float | SqlType::Double => return from_float(decimal::to_f64(digits, scale), ty),
        SqlType::TinyInt => Value::Int(i8::try_from(digits).ok()?.into()),
        SqlType::SmallInt => Value::Int(i16::try_from(digits).ok()?.into()),
        SqlType::Int | SqlType::IntervalMonth => Value::Int(i32::try_from(digits).ok()?.into()),
        _ => Value::Int(i64::try_from(digits).ok()?),
    })
}

fn from_float(number: f64, ty: &SqlType) -> Option<Value> {
    match *ty {
        SqlType::Float => Some(Value::Float((number as f32).into())),
        // The cast saturates at 39 digits, which no decimal has.
        SqlType::Decimal(_, scale) => from_exact((number * 10_f64.powi(scale.into())).round() as i128, scale, ty),
        _ => Some(Value::Float(number)),
    }
}
