//! The arithmetic operators, for numbers, intervals and times.

use super::library::{Builtin, function, syntax};
use super::site::{Args, Bound, Site, overflow};
use super::temporal;
use crate::data::{SqlType, Value, decimal};
use crate::expr::node::Operation;
use keystead_stream::{Error, Result};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Arithmetic {
    #[inline]
    pub(crate) fn integers(self, a: i64, b: i64, ty: &SqlType) -> Result<Value> {
        let result = match self {
            Arithmetic::Add => a.checked_add(b),
            Arithmetic::Subtract => a.checked_sub(b),
            Arithmetic::Multiply => a.checked_mul(b),
            Arithmetic::Divide => a.checked_div(b),
            Arithmetic::Remainder => (b != 0).then(|| a.wrapping_rem(b)),
        };
        result.filter(|result| ty.holds(*result)).map(Value::Int).ok_or_else(|| self.failure(b == 0, ty))
    }

    fn floats(self, a: f64, b: f64) -> f64 {
        match self {
            Arithmetic::Add => a + b,
            Arithmetic::Subtract => a - b,
            Arithmetic::Multiply => a * b,
            Arithmetic::Divide => a / b,
            Arithmetic::Remainder => a % b,
        }
    }

    #[cold]
    fn failure(self, by_zero: bool, ty: &SqlType) -> Error {
        match self {
            Arithmetic::Divide | Arithmetic::Remainder if by_zero => {
                Error::failed("division by zero").with_remedy("divide by NULLIF(divisor, 0) to get NULL instead")
            }
            _ => overflow(ty),
        }
    }

    /// The precision and scale of the result. Beyond 38 digits the scale shrinks, but not below 6.
    fn decimal_type(self, (p1, s1): (u8, i8), (p2, s2): (u8, i8)) -> (u8, i8) {
        let [p1, s1, p2, s2] = [i32::from(p1), s1.into(), p2.into(), s2.into()];
        let (whole, scale) = match self {
            Arithmetic::Add | Arithmetic::Subtract => ((p1 - s1).max(p2 - s2) + 1, s1.max(s2)),
            Arithmetic::Multiply => (p1 - s1 + p2 - s2 + 1, s1 + s2),
            Arithmetic::Divide => (p1 - s1 + s2, (s1 + p2 + 1).max(6)),
            Arithmetic::Remainder => ((p1 - s1).min(p2 - s2), s1.max(s2)),
        };
        let kept = if whole + scale > 38 { (38 - whole).max(scale.min(6)) } else { scale };
        ((whole + scale).clamp(1, 38) as u8, kept as i8)
    }
}

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["+"], |site| binary(site, Arithmetic::Add)),
    function(&["-"], |site| binary(site, Arithmetic::Subtract)),
    function(&["*"], |site| binary(site, Arithmetic::Multiply)),
    function(&["/"], |site| binary(site, Arithmetic::Divide)),
    function(&["%", "mod"], |site| binary(site, Arithmetic::Remainder)),
    syntax(&["negate"], negate),
];

fn binary(site: &Site<'_>, operator: Arithmetic) -> Result<Bound> {
    let [left, right] = &site.types[..] else { return Err(site.mismatch()) };
    let is_interval = |ty: &SqlType| matches!(ty, SqlType::IntervalDay | SqlType::IntervalMonth);
    if is_interval(left) || is_interval(right) {
        return intervals(site, operator, usize::from(is_interval(right)));
    }
    let common = match site.common(0..2)? {
        SqlType::Null => SqlType::Int,
        common => common,
    };
    let both = vec![common.clone(); 2];
    match common {
        SqlType::Float => Ok(Bound::new(both, common, move |a| {
            Ok(Value::Float((operator.floats(a.float(0), a.float(1)) as f32).into()))
        })),
        SqlType::Double => {
            Ok(Bound::new(both, common, move |a| Ok(Value::Float(operator.floats(a.float(0), a.float(1))))))
        }
        SqlType::Decimal(..) => {
            let own = |ty: &SqlType| if ty.digits().is_some() { ty.clone() } else { common.clone() };
            decimals(operator, [own(left), own(right)]).ok_or_else(|| site.mismatch())
        }
        // A remainder has the type of the divisor.
        _ if operator == Arithmetic::Remainder && right.is_integer() && common.is_integer() && *right != common => {
            let (parameters, ty) = (vec![common, right.clone()], right.clone());
            Ok(Bound::new(parameters, right.clone(), move |a| operator.integers(a.int(0), a.int(1), &ty)))
        }
        _ if common.is_integer() => {
            Ok(Bound { parameters: both, result: common, operation: Operation::Integer(operator) })
        }
        _ => Err(site.mismatch()),
    }
}

fn decimals(operator: Arithmetic, types: [SqlType; 2]) -> Option<Bound> {
    let (left, right) = (types[0].digits()?, types[1].digits()?);
    let (precision, scale) = operator.decimal_type(left, right);
    let compute = match operator {
        Arithmetic::Add | Arithmetic::Subtract => decimal::add,
        Arithmetic::Multiply => decimal::multiply,
        Arithmetic::Divide => decimal::divide,
        Arithmetic::Remainder => decimal::remainder,
    };
    Some(Bound::new(types.into(), SqlType::Decimal(precision, scale), move |a| {
        let b = if operator == Arithmetic::Subtract { -a.digits(1) } else { a.digits(1) };
        let digits = compute(a.digits(0), left.1, b, right.1, precision, scale);
        digits.map(Value::Decimal).ok_or_else(|| operator.failure(b == 0, &SqlType::Decimal(precision, scale)))
    }))
}

/// The operand `at` is an interval; if both are, it is the second.
fn intervals(site: &Site<'_>, operator: Arithmetic, at: usize) -> Result<Bound> {
    use Arithmetic::*;
    let (interval, other) = (site.types[at].clone(), site.types[1 - at].clone());
    let (mut parameters, ty) = (site.types.clone(), interval.clone());
    match (operator, at, &other) {
        (Add, _, SqlType::Timestamp(_) | SqlType::Date | SqlType::Time)
        | (Subtract, 1, SqlType::Timestamp(_) | SqlType::Date | SqlType::Time) => {
            let shift = temporal::shift(&other, &interval).ok_or_else(|| site.mismatch())?;
            let sign = if operator == Add { 1 } else { -1 };
            Ok(Bound::new(parameters, other, move |a| shift(a.int(1 - at), a.int(at).checked_mul(sign))))
        }
        (Add | Subtract, ..) if other == interval || other == SqlType::Null => {
            Ok(Bound::new(parameters, interval, move |a| operator.integers(a.int(0), a.int(1), &ty)))
        }
        (Multiply, ..) | (Divide, 0, _) if other.is_integer() || other == SqlType::Null => {
            Ok(Bound::new(parameters, interval, move |a| operator.integers(a.int(0), a.int(1), &ty)))
        }
        (Multiply, ..) | (Divide, 0, _) if other.is_numeric() => {
            parameters[1 - at] = SqlType::Double;
            Ok(Bound::new(parameters, interval, move |a| {
                let size = operator.floats(a.int(at) as f64, a.float(1 - at));
                let size = i64::try_from(size as i128).ok().filter(|whole| size.is_finite() && ty.holds(*whole));
                size.map(Value::Int).ok_or_else(|| operator.failure(a.float(1 - at) == 0.0, &ty))
            }))
        }
        _ => Err(site.mismatch()),
    }
}

fn negate(site: &Site<'_>) -> Result<Bound> {
    let ty = match &site.types[..] {
        [ty @ (SqlType::IntervalDay | SqlType::IntervalMonth | SqlType::Null)] => ty.clone(),
        [ty] if ty.is_numeric() => ty.clone(),
        _ => return Err(site.mismatch()),
    };
    Ok(Bound::new(site.types.clone(), ty.clone(), move |a: Args<'_>| match a.value(0) {
        Value::Float(number) => Ok(Value::Float(-number)),
        Value::Decimal(digits) => Ok(Value::Decimal(-digits)),
        _ => Arithmetic::Subtract.integers(0, a.int(0), &ty),
    }))
}
