//! Comparisons, boolean operators and conditionals.

use super::site::{Bound, Site};
use crate::data::{SqlType, Value, decimal};
use crate::expr::node::{Comparison, Operation};
use keystead_stream::Result;

pub(super) const NAMES: &str = "= <> < <= > >= and or not is_null is_not_null is_distinct_from is_not_distinct_from in \
    case simple_case if coalesce ifnull nullif greatest least";

pub(super) fn bind(site: &Site<'_>) -> Result<Bound> {
    let count = site.types.len();
    let all = || Ok::<_, keystead_stream::Error>(vec![site.common(0..count)?; count]);
    let test = |parameters, operation| Ok(Bound { parameters, result: SqlType::Boolean, operation });
    match (site.name, count) {
        ("=", 2) => compare(site, Comparison::Equal),
        ("<>", 2) => compare(site, Comparison::NotEqual),
        ("<", 2) => compare(site, Comparison::Less),
        ("<=", 2) => compare(site, Comparison::LessOrEqual),
        (">", 2) => compare(site, Comparison::Greater),
        (">=", 2) => compare(site, Comparison::GreaterOrEqual),
        ("and" | "or", _) => {
            test(site.takes(&vec![SqlType::Boolean; count], 1)?, Operation::Junction(site.name == "or"))
        }
        ("not", _) => {
            site.function(&[SqlType::Boolean], 1, SqlType::Boolean, |a| Ok(Value::Bool(a.flag(0) == Some(false))))
        }
        ("is_null" | "is_not_null", 1) => test(site.types.clone(), Operation::IsNull(site.name == "is_null")),
        ("is_distinct_from" | "is_not_distinct_from", 2) => {
            let wanted = site.name == "is_not_distinct_from";
            Ok(Bound::new(all()?, SqlType::Boolean, move |a| Ok(Value::Bool((a.value(0) == a.value(1)) == wanted)))
                .with_nulls())
        }
        ("in", 2..) => Ok(Bound::new(all()?, SqlType::Boolean, |a| {
            let is_found = !a.value(0).is_null() && a.values().skip(1).any(|value| value == a.value(0));
            Ok(if !is_found && a.values().any(Value::is_null) { Value::Null } else { Value::Bool(is_found) })
        })
        .with_nulls()),
        ("if", 3) => case(site, 0),
        ("case", 3..) if count % 2 == 1 => case(site, 0),
        ("simple_case", 4..) if count.is_multiple_of(2) => case(site, 1),
        ("coalesce", 1..) | ("ifnull", 2) => {
            Ok(Bound { parameters: all()?, result: site.common(0..count)?, operation: Operation::Coalesce })
        }
        ("nullif", 2) => {
            let (ty, common) = (site.types[0].clone(), site.common(0..2)?);
            Ok(Bound::new(vec![ty.clone(), common.clone()], ty.clone(), move |a| {
                let is_equal = super::cast::cast_value(a.value(0), &ty, &common)? == *a.value(1);
                Ok(if is_equal { Value::Null } else { a.value(0).clone() })
            })
            .with_nulls())
        }
        ("greatest", 1..) => {
            Ok(Bound::new(all()?, site.common(0..count)?, |a| Ok(a.values().max().cloned().unwrap_or_default())))
        }
        ("least", 1..) => {
            Ok(Bound::new(all()?, site.common(0..count)?, |a| Ok(a.values().min().cloned().unwrap_or_default())))
        }
        _ => Err(site.mismatch()),
    }
}

fn compare(site: &Site<'_>, comparison: Comparison) -> Result<Bound> {
    let common = site.common(0..2)?;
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
fn case(site: &Site<'_>, first: usize) -> Result<Bound> {
    let count = site.types.len();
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
