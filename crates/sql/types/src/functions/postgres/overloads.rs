//! PostgreSQL's meaning of the calls that Flink's function of the same name refuses.

use super::with_flags;
use crate::data::SqlType::{Array, BigInt, Bytes, Date, Decimal, Int, IntervalDay, String as Text, Timestamp};
use crate::data::{SqlType, Value};
use crate::functions::arithmetic::Arithmetic::{self, Add, Subtract};
use crate::functions::search::Search;
use crate::functions::site::{Bound, Site, check_length, overflow};
use keystead_stream::{Error, Result};

pub(in crate::functions) fn bind(site: &Site<'_>) -> Option<Result<Bound>> {
    let integers = |operator: Arithmetic, parameters: [SqlType; 2], result: SqlType| {
        Bound::new(parameters.into(), result.clone(), move |a| operator.integers(a.int(0), a.int(1), &result))
    };
    // Flink writes other types differently.
    let prints_alike = |ty: &SqlType| ty.is_integer() || matches!(ty, Decimal(..) | Date);
    let is_array_text = |at| matches!(site.constant(at), Some(Value::Text(text)) if text.starts_with('{'));
    let is_hex = || matches!(site.constant(1), Some(Value::Text(name)) if name.eq_ignore_ascii_case("hex"));
    Some(Ok(match (site.name, &site.types[..]) {
        ("+", [Date, days]) if days.is_integer() => integers(Add, [Date, BigInt], Date),
        ("+", [days, Date]) if days.is_integer() => integers(Add, [BigInt, Date], Date),
        ("-", [Date, days]) if days.is_integer() => integers(Subtract, [Date, BigInt], Date),
        ("-", [Date, Date]) => integers(Subtract, [Date, Date], Int),
        ("-", [Date | Timestamp(_), Date | Timestamp(_)]) => {
            integers(Subtract, [Timestamp(6), Timestamp(6)], IntervalDay)
        }
        ("||", [Text, other] | [other, Text]) if prints_alike(other) => Bound::new(vec![Text, Text], Text, |a| {
            check_length(a.text(0).len() + a.text(1).len()).map(|()| Value::Text([a.text(0), a.text(1)].concat()))
        }),
        // PostgreSQL would read such a constant as an array.
        ("||", [Array(_), _] | [_, Array(_)]) if !(0..2).any(is_array_text) => {
            return concat_arrays(&site.types).map(Ok);
        }
        ("to_timestamp", [seconds]) if seconds.is_numeric() => Bound::new(vec![Decimal(38, 6)], Timestamp(6), |a| {
            i64::try_from(a.digits(0)).map(Value::Int).map_err(|_| overflow(&Timestamp(6)))
        }),
        ("encode", [Bytes, Text]) if is_hex() => Bound::new(site.types.clone(), Text, |a| {
            check_length(2 * a.bytes(0).len()).map(|()| Value::Text(hex::encode(a.bytes(0))))
        }),
        ("decode", [Text, Text]) if is_hex() => Bound::new(site.types.clone(), Bytes, |a| {
            hex::decode(a.text(0))
                .map(Value::Bytes)
                .map_err(|error| Error::failed(format!("invalid hexadecimal: {error}")))
        }),
        ("regexp_replace", [Text, Text, Text, Text]) => return Some(regexp_replace(site)),
        _ => return None,
    }))
}

/// Joins two arrays, or an array and an element. An array that is `NULL` counts as empty beside anything else.
fn concat_arrays(types: &[SqlType]) -> Option<Bound> {
    let [left, right] = types else { return None };
    let of = |ty: &SqlType| Array(Box::new(ty.clone()));
    let (result, is_array) = [[true, true], [true, false], [false, true]].into_iter().find_map(|is_array| {
        let [left, right] =
            [(left, is_array[0]), (right, is_array[1])].map(|(ty, is)| if is { ty.clone() } else { of(ty) });
        Some((left.common(&right).filter(|ty| matches!(ty, Array(_)))?, is_array))
    })?;
    let Array(element) = &result else { return None };
    let parameters = is_array.map(|is_array| if is_array { result.clone() } else { (**element).clone() });
    let bound = Bound::new(parameters.into(), result, move |a| {
        let part = |at: usize| if is_array[at] { a.list(at) } else { std::slice::from_ref(a.value(at)) };
        let is_null = is_array == [true; 2] && a.values().all(Value::is_null);
        Ok(if is_null { Value::Null } else { Value::List([part(0), part(1)].concat()) })
    });
    Some(bound.with_nulls())
}

fn regexp_replace(site: &Site<'_>) -> Result<Bound> {
    let flags = match site.constant(3) {
        Some(Value::Text(flags)) if flags.chars().all(|flag| "gi".contains(flag)) => flags,
        _ => return Err(site.refuse("takes a constant with the flags g and i as argument 4")),
    };
    let compile: fn(&str) -> Result<Search> =
        if flags.contains('i') { |source| with_flags(source, "si") } else { |source| with_flags(source, "s") };
    let (regex, is_global) = (site.prepare(1, compile)?, flags.contains('g'));
    Ok(Bound::new(site.types.clone(), Text, move |a| {
        regex.with(a.text(1), |regex| replace(regex, a.text(0), a.text(2), is_global))
    }))
}

pub(super) fn replace(regex: &Search, all: &str, replacement: &str, is_global: bool) -> Result<Value> {
    let (mut result, mut copied, mut next) = (String::new(), 0, Some(0));
    while let Some(start) = next
        && let Some(found) = regex.find(all, start, 0)?
    {
        crate::budget::check()?;
        result.push_str(&all[copied..found.range.start]);
        let mut letters = replacement.chars().peekable();
        while let Some(letter) = letters.next() {
            match letters.next_if(|code| letter == '\\' && matches!(code, '1'..='9' | '&' | '\\')) {
                None | Some('\\') => result.push(letter),
                Some(code) => {
                    if let Some(group) = regex.groups().get(code.to_digit(10).unwrap_or(0) as usize) {
                        result.extend(regex.find(all, found.range.start, *group)?.and_then(|found| found.group));
                    }
                }
            }
            check_length(result.len())?;
        }
        copied = found.range.end;
        let skipped = if found.range.is_empty() { all[copied..].chars().next().map(char::len_utf8) } else { Some(0) };
        next = skipped.filter(|_| is_global).map(|skipped| copied + skipped);
    }
    Ok(Value::Text(result + &all[copied..]))
}
