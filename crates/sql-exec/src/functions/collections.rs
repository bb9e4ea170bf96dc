//! Functions of arrays, maps and rows. Array indexes count from 1.

use super::site::{Args, Bound, Site};
use super::strings::join;
use crate::data::SqlType::{Array, BigInt, Boolean, Int, Map, String as Text};
use crate::data::{Column, SqlType, Value};
use crate::expr::node::Operation;
use keystead_stream::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const NAMES: &str = "array map_of row field item cardinality element array_contains array_position \
    array_remove array_append array_prepend array_concat array_union array_except array_intersect array_distinct \
    array_reverse array_slice array_sort array_min array_max array_join map_keys map_values map_entries \
    map_from_arrays map_union";

fn array(element: &SqlType) -> SqlType {
    Array(Box::new(element.clone()))
}

fn list<'a>(values: impl Iterator<Item = &'a Value>) -> Result<Value> {
    Ok(Value::List(values.cloned().collect()))
}

fn entries(parts: &[Value]) -> impl Iterator<Item = (Value, Value)> {
    parts.chunks_exact(2).map(|entry| (entry[0].clone(), entry[1].clone()))
}

/// A map, ordered by key. Of equal keys the last counts.
pub(super) fn map(entries: impl Iterator<Item = (Value, Value)>) -> Result<Value> {
    let mut map = BTreeMap::new();
    map.extend(entries);
    if map.contains_key(&Value::Null) {
        return Err(Error::failed("the key of a map is NULL"));
    }
    Ok(Value::List(map.into_iter().flat_map(<[Value; 2]>::from).collect()))
}

pub(super) fn bind(site: &Site<'_>) -> Result<Bound> {
    let (types, count) = (site.types.clone(), site.types.len());
    match (site.name, &site.types[..]) {
        ("array", _) => {
            let element = site.common(0..count)?;
            Ok(Bound::new(vec![element.clone(); count], array(&element), |a| list(a.values())).with_nulls())
        }
        ("row", [_, ..]) => {
            let fields =
                types.iter().enumerate().map(|(at, ty)| Column::new(format!("EXPR${at}"), ty.clone())).collect();
            Ok(Bound::new(types, SqlType::Row(fields), |a| list(a.values())).with_nulls())
        }
        ("map_of", [_, ..]) if count.is_multiple_of(2) => {
            let entry = [site.common((0..count).step_by(2))?, site.common((1..count).step_by(2))?];
            let (parameters, [key, value]) =
                (entry.iter().cycle().take(count).cloned().collect(), entry.clone().map(Box::new));
            let build = |a: Args<'_>| map(entries(&a.values().cloned().collect::<Vec<_>>()));
            Ok(Bound::new(parameters, Map(key, value), build).with_nulls())
        }
        ("field", [SqlType::Row(fields), _]) => {
            let at = site.constant(1).and_then(Value::as_int).and_then(|at| usize::try_from(at).ok());
            let at = at.filter(|at| *at < fields.len()).ok_or_else(|| site.mismatch())?;
            Ok(Bound { parameters: types, result: fields[at].ty.clone(), operation: Operation::Field(at) })
        }
        ("map_from_arrays", [Array(key), Array(value)]) => {
            Ok(Bound::new(types, Map(key.clone(), value.clone()), |a| match a.list(0).len() == a.list(1).len() {
                true => map(a.list(0).iter().cloned().zip(a.list(1).iter().cloned())),
                false => Err(Error::failed("the arrays of keys and values have different lengths")),
            }))
        }
        (_, [Map(key, value), ..]) => of_map(site, key, value),
        (_, [Array(element), ..]) => of_array(site, element),
        _ => Err(site.mismatch()),
    }
}

fn of_map(site: &Site<'_>, key: &SqlType, value: &SqlType) -> Result<Bound> {
    let own = &site.types[..1];
    match site.name {
        "item" => site.function(&[own[0].clone(), key.clone()], 2, value.clone(), |a| {
            let entry = a.list(0).chunks_exact(2).find(|entry| entry[0] == *a.value(1));
            Ok(entry.map_or(Value::Null, |entry| entry[1].clone()))
        }),
        "cardinality" => site.function(own, 1, Int, |a| Ok(Value::Int(a.list(0).len() as i64 / 2))),
        "map_keys" => site.function(own, 1, array(key), |a| list(a.list(0).iter().step_by(2))),
        "map_values" => site.function(own, 1, array(value), |a| list(a.list(0).iter().skip(1).step_by(2))),
        "map_entries" => {
            let entry = SqlType::Row(vec![Column::new("key", key.clone()), Column::new("value", value.clone())]);
            site.function(own, 1, array(&entry), |a| {
                Ok(Value::List(a.list(0).chunks_exact(2).map(|entry| Value::List(entry.to_vec())).collect()))
            })
        }
        "map_union" => {
            let (count, ty) = (site.types.len(), site.common(0..site.types.len())?);
            Ok(Bound::new(vec![ty.clone(); count], ty, move |a| map((0..count).flat_map(|at| entries(a.list(at))))))
        }
        _ => Err(site.mismatch()),
    }
}

fn of_array(site: &Site<'_>, element: &SqlType) -> Result<Bound> {
    let (count, own) = (site.types.len(), array(element));
    let unary = |result: &SqlType, kernel: fn(&[Value]) -> Result<Value>| {
        site.function(&site.types[..1], 1, result.clone(), move |a| kernel(a.list(0)))
    };
    // The element may be NULL. Without a result type, the result is an array.
    let with_element = |result: Option<SqlType>, kernel: fn(&[Value], &Value) -> Result<Value>| {
        let element = site.types.get(1).and_then(|other| element.common(other)).ok_or_else(|| site.mismatch())?;
        let result = result.unwrap_or_else(|| array(&element));
        let kernel =
            move |a: Args<'_>| if a.value(0).is_null() { Ok(Value::Null) } else { kernel(a.list(0), a.value(1)) };
        site.function(&[array(&element), element], 2, result, kernel).map(Bound::with_nulls)
    };
    let of_two = |kernel: fn(&[Value], &[Value]) -> Result<Value>| {
        let ty = site.common(0..2)?;
        site.function(&[ty.clone(), ty.clone()], 2, ty, move |a| kernel(a.list(0), a.list(1)))
    };
    match site.name {
        "item" => site.function(&[own, BigInt], 2, element.clone(), |a| {
            let at = usize::try_from(a.int(1).saturating_sub(1)).ok();
            Ok(at.and_then(|at| a.list(0).get(at)).cloned().unwrap_or_default())
        }),
        "cardinality" => unary(&Int, |values| Ok(Value::Int(values.len() as i64))),
        "element" => unary(element, |values| match values {
            [_, _, ..] => Err(Error::failed("the array of ELEMENT has more than one element")),
            _ => Ok(values.first().cloned().unwrap_or_default()),
        }),
        "array_distinct" => unary(&own, |values| distinct(values.iter())),
        "array_reverse" => unary(&own, |values| list(values.iter().rev())),
        "array_min" => unary(element, |values| {
            Ok(values.iter().filter(|value| !value.is_null()).min().cloned().unwrap_or_default())
        }),
        "array_max" => unary(element, |values| Ok(values.iter().max().cloned().unwrap_or_default())),
        "array_contains" => with_element(Some(Boolean), |values, wanted| Ok(Value::Bool(values.contains(wanted)))),
        "array_position" => with_element(Some(Int), |values, wanted| {
            let position = values.iter().position(|value| value == wanted).map_or(0, |at| at as i64 + 1);
            Ok(if wanted.is_null() { Value::Null } else { Value::Int(position) })
        }),
        "array_remove" => with_element(None, |values, removed| list(values.iter().filter(|value| *value != removed))),
        "array_append" => with_element(None, |values, last| list(values.iter().chain([last]))),
        "array_prepend" => with_element(None, |values, first| list([first].into_iter().chain(values))),
        "array_concat" => {
            let ty = site.common(0..count)?;
            Ok(Bound::new(vec![ty.clone(); count], ty, move |a| list((0..count).flat_map(|at| a.list(at)))))
        }
        "array_union" => of_two(|a, b| distinct(a.iter().chain(b))),
        "array_except" => of_two(|a, b| distinct_if(a, b, false)),
        "array_intersect" => of_two(|a, b| distinct_if(a, b, true)),
        "array_slice" => site.function(&[own.clone(), BigInt, BigInt], 2, own, |a| {
            let length = a.list(0).len() as i64;
            let position = |at: i64| if at < 0 { at + length + 1 } else { at.max(1) };
            let (first, last) =
                (position(a.int(1)).max(1), a.optional_int(2).map_or(length, position).clamp(0, length));
            list(a.list(0).get(first as usize - 1..last as usize).unwrap_or_default().iter())
        }),
        "array_sort" => site.function(&[own.clone(), Boolean, Boolean], 1, own, |a| {
            let (mut values, ascends) = (a.list(0).to_vec(), a.flag(1).unwrap_or(true));
            values.sort_by(|a, b| if ascends { a.cmp(b) } else { b.cmp(a) });
            values.sort_by_key(|value| value.is_null() != a.flag(2).unwrap_or(ascends));
            Ok(Value::List(values))
        }),
        "array_join" => site.function(&[array(&Text), Text, Text], 2, Text, |a| {
            let parts = a.list(0).iter().filter_map(|value| match value {
                Value::Text(text) => Some(text.as_str()),
                _ => a.optional_text(2),
            });
            join(parts, a.text(1))
        }),
        _ => Err(site.mismatch()),
    }
}

fn distinct<'a>(values: impl Iterator<Item = &'a Value>) -> Result<Value> {
    let mut seen = BTreeSet::new();
    list(values.filter(|value| seen.insert(*value)))
}

/// The distinct values that are in `others`, or that are not.
fn distinct_if(values: &[Value], others: &[Value], is_wanted: bool) -> Result<Value> {
    let others: BTreeSet<&Value> = others.iter().collect();
    distinct(values.iter().filter(|value| others.contains(value) == is_wanted))
}
