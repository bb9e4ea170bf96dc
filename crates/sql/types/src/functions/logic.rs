//! Comparisons, boolean operators and conditionals.

use super::library::{Builtin, function, later, syntax};
use super::site::{Args, Bound, Site};
use crate::data::{SqlType, Value, codec, decimal};
use crate::expr::node::{Comparison, Operation};
use keystead_stream::{Error, ErrorKind, Result};

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["="], |site| compare(site, Comparison::Equal)),
    function(&["<>"], |site| compare(site, Comparison::NotEqual)),
    function(&["<"], |site| compare(site, Comparison::Less)),
    function(&["<="], |site| compare(site, Comparison::LessOrEqual)),
    function(&[">"], |site| compare(site, Comparison::Greater)),
    function(&[">="], |site| compare(site, Comparison::GreaterOrEqual)),
    syntax(&["and"], |site| junction(site, false)),
    syntax(&["or"], |site| junction(site, true)),
    syntax(&["not"], |site| {
        site.function(&[SqlType::Boolean], 1, SqlType::Boolean, |a| Ok(Value::Bool(a.flag(0) == Some(false))))
    }),
    syntax(&["is_null"], |site| is_null(site, true)),
    syntax(&["is_not_null"], |site| is_null(site, false)),
    syntax(&["is_distinct_from"], |site| is_same(site, false)),
    syntax(&["is_not_distinct_from"], |site| is_same(site, true)),
    syntax(&["in"], |site| {
        let count = site.count(|count| count >= 2)?;
        Ok(Bound::new(vec![site.common(0..count)?; count], SqlType::Boolean, |a| {
            let is_found = !a.value(0).is_null() && a.values().skip(1).any(|value| value == a.value(0));
            Ok(if !is_found && a.values().any(Value::is_null) { Value::Null } else { Value::Bool(is_found) })
        })
        .with_nulls())
    }),
    function(&["if"], |site| case(site, site.count(|count| count == 3)?, 0)),
    syntax(&["case"], |site| case(site, site.count(|count| count >= 3 && count % 2 == 1)?, 0)),
    syntax(&["simple_case"], |site| case(site, site.count(|count| count >= 4 && count.is_multiple_of(2))?, 1)),
    function(&["coalesce"], |site| coalesce(site, site.count(|count| count >= 1)?)),
    function(&["ifnull"], |site| coalesce(site, site.count(|count| count == 2)?)),
    function(&["nullif"], |site| {
        let common = site.common(0..site.count(|count| count == 2)?)?;
        let ty = site.types[0].clone();
        Ok(Bound::new(vec![ty.clone(), common.clone()], ty.clone(), move |a| {
            let is_equal = super::cast::cast_value(a.value(0), &ty, &common)? == *a.value(1);
            Ok(if is_equal { Value::Null } else { a.value(0).clone() })
        })
        .with_nulls())
    }),
    later(&["num_nonnulls"], |site| {
        site.count(|count| count >= 1)?;
        let count = |a: Args<'_>| Ok(Value::Int(a.values().filter(|value| !value.is_null()).count() as i64));
        Ok(Bound::new(site.types.to_vec(), SqlType::Int, count).with_nulls())
    }),
    function(&["greatest"], |site| pick(site, |a| Ok(a.values().max().cloned().unwrap_or_default()))),
    function(&["least"], |site| pick(site, |a| Ok(a.values().min().cloned().unwrap_or_default()))),
    later(&["typeof"], |site| {
        let ty = site.types.first().ok_or_else(|| site.mismatch())?;
        let name = Value::Text(ty.to_string());
        site.function(&[ty.clone(), SqlType::Boolean], 1, SqlType::String, move |_| Ok(name.clone()))
            .map(Bound::with_nulls)
    }),
    syntax(&["periods overlap"], overlaps),
    // Each key is followed by whether it descends, and whether `NULL` comes first.
    syntax(&["sort key"], |site| {
        let count = site.count(|count| count.is_multiple_of(3))?;
        let kernel = move |a: Args<'_>| {
            let (mut key, is_set) = (Vec::new(), |at| a.flag(at) == Some(true));
            (0..count)
                .step_by(3)
                .for_each(|at| codec::put_sortable(&mut key, a.value(at), is_set(at + 1), is_set(at + 2)));
            Ok(Value::Bytes(key))
        };
        Ok(Bound::new(site.types.clone(), SqlType::Bytes, kernel).with_nulls())
    }),
];

fn junction(site: &Site<'_>, decisive: bool) -> Result<Bound> {
    let parameters = site.takes(&vec![SqlType::Boolean; site.types.len()], 1)?;
    Ok(Bound { parameters, result: SqlType::Boolean, operation: Operation::Junction(decisive) })
}

fn is_null(site: &Site<'_>, wanted: bool) -> Result<Bound> {
    site.count(|count| count == 1)?;
    Ok(Bound { parameters: site.types.clone(), result: SqlType::Boolean, operation: Operation::IsNull(wanted) })
}

fn is_same(site: &Site<'_>, wanted: bool) -> Result<Bound> {
    let common = site.common(0..site.count(|count| count == 2)?)?;
    Ok(Bound::new(vec![common; 2], SqlType::Boolean, move |a| Ok(Value::Bool((a.value(0) == a.value(1)) == wanted)))
        .with_nulls())
}

fn coalesce(site: &Site<'_>, count: usize) -> Result<Bound> {
    let result = site.common(0..count)?;
    Ok(Bound { parameters: vec![result.clone(); count], result, operation: Operation::Coalesce })
}

/// A function that returns one of its arguments.
fn pick(site: &Site<'_>, kernel: impl Fn(Args<'_>) -> Result<Value> + Send + Sync + 'static) -> Result<Bound> {
    let count = site.count(|count| count >= 1)?;
    let result = site.common(0..count)?;
    Ok(Bound::new(vec![result.clone(); count], result, kernel))
}

fn compare(site: &Site<'_>, comparison: Comparison) -> Result<Bound> {
    let common = site.common(0..site.count(|count| count == 2)?)?;
    match (site.types[0].digits(), site.types[1].digits(), &common) {
        // No decimal holds both operands without rounding.
        (Some((_, left)), Some((_, right)), SqlType::Decimal(_, scale)) if *scale < left.max(right) => {
            Ok(Bound::new(site.types.clone(), SqlType::Boolean, move |a| {
                Ok(Value::Bool(comparison.accepts(decimal::compare(a.digits(0), left, a.digits(1), right))))
            }))
        }
        _ => Ok(Bound {
            parameters: vec![common; 2],
            result: SqlType::Boolean,
            operation: Operation::Compare(comparison),
        }),
    }
}

/// The branches start at the argument `first`, after the operand if there is one.
fn case(site: &Site<'_>, count: usize, first: usize) -> Result<Bound> {
    let is_result = move |at: &usize| *at == count - 1 || at % 2 != first && *at > 0;
    let result = site.common((0..count).filter(is_result))?;
    let condition = site.common((0..count).filter(|at| !is_result(at)))?;
    let (condition, operation) = match (first, condition) {
        (0, SqlType::Boolean | SqlType::Null) => (SqlType::Boolean, Operation::Case),
        (0, _) => return Err(site.mismatch()),
        (_, operand) => (operand, Operation::Switch),
    };
    let parameters = (0..count).map(|at| if is_result(&at) { result.clone() } else { condition.clone() }).collect();
    Ok(Bound { parameters, result, operation })
}

/// The arguments are the two ends of each period, in any order. Periods that only touch overlap too.
fn overlaps(site: &Site<'_>) -> Result<Bound> {
    let is_time = |ty: &SqlType| matches!(ty, SqlType::Date | SqlType::Time | SqlType::Timestamp(_));
    let ty = site.common(0..4).ok().filter(is_time).ok_or_else(|| {
        Error::new(ErrorKind::Invalid, "OVERLAPS needs two periods of dates, times or timestamps")
            .with_remedy("write each as (start, end) or (start, interval)")
    })?;
    let kernel = |a: Args<'_>| {
        let [first, second] = [0, 2].map(|at| match (a.optional_int(at), a.optional_int(at + 1)) {
            (Some(start), Some(end)) if start <= end => (Some(start), Some(end)),
            (end, start) => (start, end),
        });
        Ok(match [first.0.zip(second.1), second.0.zip(first.1)].map(|pair| pair.map(|(start, end)| start <= end)) {
            [Some(false), _] | [_, Some(false)] => Value::Bool(false),
            [Some(true), Some(true)] => Value::Bool(true),
            _ => Value::Null,
        })
    };
    site.function(&vec![ty; 4], 4, SqlType::Boolean, kernel).map(Bound::with_nulls)
}
