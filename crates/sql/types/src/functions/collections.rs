//! Functions of arrays, maps and rows. Array indexes count from 1.

use super::library::{Builtin, function, syntax};
use super::site::{Args, Bound, Site};
use super::strings::join;
use crate::data::SqlType::{Array, BigInt, Boolean, Int, Map, Multiset, String as Text};
use crate::data::{Column, SqlType, Value, multiset};
use crate::expr::node::Operation;
use keystead_stream::{Error, Result};
use std::collections::{BTreeMap, BTreeSet};

fn array(element: &SqlType) -> SqlType {
    Array(Box::new(element.clone()))
}

fn list<'a>(values: impl Iterator<Item = &'a Value>) -> Result<Value> {
    Ok(Value::List(values.cloned().collect()))
}

fn entries(parts: &[Value]) -> impl Iterator<Item = (Value, Value)> {
    parts.as_chunks::<2>().0.iter().map(|entry| (entry[0].clone(), entry[1].clone()))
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

pub(super) const FUNCTIONS: &[Builtin] = &[
    function(&["array"], |site| {
        let count = site.types.len();
        let element = site.common(0..count)?;
        Ok(Bound::new(vec![element.clone(); count], array(&element), |a| list(a.values())).with_nulls())
    }),
    function(&["row"], |site| {
        site.count(|count| count >= 1)?;
        let fields = site.types.iter().enumerate().map(|(at, ty)| Column::new(format!("EXPR${at}"), ty.clone()));
        Ok(Bound::new(site.types.clone(), SqlType::Row(fields.collect()), |a| list(a.values())).with_nulls())
    }),
    syntax(&["map_of"], |site| {
        let count = site.count(|count| count >= 2 && count.is_multiple_of(2))?;
        let entry = [site.common((0..count).step_by(2))?, site.common((1..count).step_by(2))?];
        let (parameters, [key, value]) =
            (entry.iter().cycle().take(count).cloned().collect(), entry.clone().map(Box::new));
        let build = |a: Args<'_>| map(entries(&a.values().cloned().collect::<Vec<_>>()));
        Ok(Bound::new(parameters, Map(key, value), build).with_nulls())
    }),
    syntax(&["field"], |site| {
        let [SqlType::Row(fields), _] = &site.types[..] else { return Err(site.mismatch()) };
        let at = site.constant(1).and_then(Value::as_int).and_then(|at| usize::try_from(at).ok());
        let at = at.filter(|at| *at < fields.len()).ok_or_else(|| site.mismatch())?;
        Ok(Bound { parameters: site.types.clone(), result: fields[at].ty.clone(), operation: Operation::Field(at) })
    }),
    syntax(&["item"], |site| match site.types.first() {
        Some(ty @ Map(key, value)) => site.function(&[ty.clone(), (**key).clone()], 2, (**value).clone(), |a| {
            let entry = a.list(0).as_chunks::<2>().0.iter().find(|entry| entry[0] == *a.value(1));
            Ok(entry.map_or(Value::Null, |entry| entry[1].clone()))
        }),
        Some(ty @ Array(element)) => site.function(&[ty.clone(), BigInt], 2, (**element).clone(), |a| {
            let at = usize::try_from(a.int(1).saturating_sub(1)).ok();
            Ok(at.and_then(|at| a.list(0).get(at)).cloned().unwrap_or_default())
        }),
        _ => Err(site.mismatch()),
    }),
    function(&["cardinality"], |site| match site.types.first() {
        Some(Map(..)) => unary(site, Int, |parts| Ok(Value::Int(parts.len() as i64 / 2))),
        Some(Multiset(_)) => unary(site, Int, |parts| multiset::count(multiset::counts(parts).map(|(_, n)| n).sum())),
        Some(Array(_)) => unary(site, Int, |values| Ok(Value::Int(values.len() as i64))),
        _ => Err(site.mismatch()),
    }),
    syntax(&["multiset elements"], |site| match site.types.first() {
        Some(Multiset(element)) => unary(site, array(element), |parts| multiset::elements(parts).map(Value::List)),
        _ => Err(site.mismatch()),
    }),
    function(&["element"], |site| {
        unary(site, element_type(site)?.clone(), |values| match values {
            [_, _, ..] => Err(Error::failed("the array of ELEMENT has more than one element")),
            _ => Ok(values.first().cloned().unwrap_or_default()),
        })
    }),
    function(&["array_distinct"], |site| unary(site, array(element_type(site)?), |values| distinct(values.iter()))),
    function(&["array_reverse"], |site| unary(site, array(element_type(site)?), |values| list(values.iter().rev()))),
    function(&["array_min"], |site| {
        unary(site, element_type(site)?.clone(), |values| {
            Ok(values.iter().filter(|value| !value.is_null()).min().cloned().unwrap_or_default())
        })
    }),
    function(&["array_max"], |site| {
        unary(site, element_type(site)?.clone(), |values| Ok(values.iter().max().cloned().unwrap_or_default()))
    }),
    function(&["array_contains"], |site| {
        with_element(site, Some(Boolean), |values, wanted| Ok(Value::Bool(values.contains(wanted))))
    }),
    function(&["array_position"], |site| {
        with_element(site, Some(Int), |values, wanted| {
            let position = values.iter().position(|value| value == wanted).map_or(0, |at| at as i64 + 1);
            Ok(if wanted.is_null() { Value::Null } else { Value::Int(position) })
        })
    }),
    function(&["array_remove"], |site| {
        with_element(site, None, |values, removed| list(values.iter().filter(|value| *value != removed)))
    }),
    function(&["array_append"], |site| with_element(site, None, |values, last| list(values.iter().chain([last])))),
    function(&["array_prepend"], |site| {
        with_element(site, None, |values, first| list([first].into_iter().chain(values)))
    }),
    function(&["array_concat"], |site| {
        element_type(site)?;
        let count = site.types.len();
        let ty = site.common(0..count)?;
        Ok(Bound::new(vec![ty.clone(); count], ty, move |a| list((0..count).flat_map(|at| a.list(at)))))
    }),
    function(&["array_union"], |site| of_two(site, |a, b| distinct(a.iter().chain(b)))),
    function(&["array_except"], |site| of_two(site, |a, b| distinct_if(a, b, false))),
    function(&["array_intersect"], |site| of_two(site, |a, b| distinct_if(a, b, true))),
    function(&["array_slice"], |site| {
        let own = array(element_type(site)?);
        site.function(&[own.clone(), BigInt, BigInt], 2, own, |a| {
            let length = a.list(0).len() as i64;
            let position = |at: i64| if at < 0 { at + length + 1 } else { at.max(1) };
            let (first, last) =
                (position(a.int(1)).max(1), a.optional_int(2).map_or(length, position).clamp(0, length));
            list(a.list(0).get(first as usize - 1..last as usize).unwrap_or_default().iter())
        })
    }),
    function(&["array_sort"], |site| {
        let own = array(element_type(site)?);
        site.function(&[own.clone(), Boolean, Boolean], 1, own, |a| {
            let (mut values, ascends) = (a.list(0).to_vec(), a.flag(1).unwrap_or(true));
            values.sort_by(|a, b| if ascends { a.cmp(b) } else { b.cmp(a) });
            values.sort_by_key(|value| value.is_null() != a.flag(2).unwrap_or(ascends));
            Ok(Value::List(values))
        })
    }),
    function(&["array_join"], |site| {
        element_type(site)?;
        site.function(&[array(&Text), Text, Text], 2, Text, |a| {
            let parts = a.list(0).iter().filter_map(|value| match value {
                Value::Text(text) => Some(text.as_str()),
                _ => a.optional_text(2),
            });
            join(parts, a.text(1))
        })
    }),
    function(&["map_from_arrays"], |site| {
        let [Array(key), Array(value)] = &site.types[..] else { return Err(site.mismatch()) };
        Ok(Bound::new(site.types.clone(), Map(key.clone(), value.clone()), |a| {
            match a.list(0).len() == a.list(1).len() {
                true => map(a.list(0).iter().cloned().zip(a.list(1).iter().cloned())),
                false => Err(Error::failed("the arrays of keys and values have different lengths")),
            }
        }))
    }),
    function(&["map_keys"], |site| unary(site, array(entry_types(site)?.0), |parts| list(parts.iter().step_by(2)))),
    function(&["map_values"], |site| {
        unary(site, array(entry_types(site)?.1), |parts| list(parts.iter().skip(1).step_by(2)))
    }),
    function(&["map_entries"], |site| {
        let (key, value) = entry_types(site)?;
        let entry = SqlType::Row(vec![Column::new("key", key.clone()), Column::new("value", value.clone())]);
        unary(site, array(&entry), |parts| {
            Ok(Value::List(parts.as_chunks::<2>().0.iter().map(|entry| Value::List(entry.to_vec())).collect()))
        })
    }),
    // The rows of `UNNEST`, each with its position. The space keeps these two names apart from those of users.
    syntax(&["with ordinality"], |site| {
        let (element, is_multiset) = match site.types.first() {
            Some(Multiset(element)) => (Ok(&**element), true),
            _ => (element_type(site), false),
        };
        let mut fields = match &site.types[..] {
            [Map(key, value)] => vec![Column::new("KEY", (**key).clone()), Column::new("VALUE", (**value).clone())],
            _ => match element.clone()? {
                SqlType::Row(fields) => fields.clone(),
                other => vec![Column::new("EXPR$0", other.clone())],
            },
        };
        let (width, has_rows) = (fields.len(), matches!(element, Ok(SqlType::Row(_))));
        fields.push(Column::new("ORDINALITY", Int));
        site.function(&site.types[..1], 1, array(&SqlType::Row(fields)), move |a| {
            let repeated = is_multiset.then(|| multiset::elements(a.list(0))).transpose()?;
            let all = repeated.as_deref().unwrap_or(a.list(0));
            let numbered = all.chunks(if has_rows { 1 } else { width }).zip(1..).map(|(parts, position)| {
                let mut row = match parts {
                    [Value::List(fields)] if has_rows => fields.clone(),
                    _ => parts.to_vec(),
                };
                row.resize(width, Value::Null);
                row.push(Value::Int(position));
                Value::List(row)
            });
            Ok(Value::List(numbered.collect()))
        })
    }),
    // The value of a scalar subquery, from the count of its rows and one of their values.
    syntax(&["only row"], |site| {
        let [_, ty] = &site.types[..] else { return Err(site.mismatch()) };
        let value = Bound::new(vec![BigInt, ty.clone()], ty.clone(), |a| match a.optional_int(0) {
            Some(2..) => Err(Error::failed("a subquery that is used as a value has more than one row")
                .with_remedy("use an aggregate, LIMIT 1, or a narrower condition")),
            _ => Ok(a.value(1).clone()),
        });
        Ok(value.with_nulls())
    }),
    function(&["map_union"], |site| {
        entry_types(site)?;
        let (count, ty) = (site.types.len(), site.common(0..site.types.len())?);
        Ok(Bound::new(vec![ty.clone(); count], ty, move |a| map((0..count).flat_map(|at| entries(a.list(at))))))
    }),
];

/// The type of the elements of the first argument, which must be an array.
fn element_type<'a>(site: &'a Site<'_>) -> Result<&'a SqlType> {
    if let Some(Array(element)) = site.types.first() { Ok(element) } else { Err(site.mismatch()) }
}

/// The types of the keys and values of the first argument, which must be a map.
fn entry_types<'a>(site: &'a Site<'_>) -> Result<(&'a SqlType, &'a SqlType)> {
    if let Some(Map(key, value)) = site.types.first() { Ok((key, value)) } else { Err(site.mismatch()) }
}

/// A function of one argument that is known to be an array or a map.
fn unary(site: &Site<'_>, result: SqlType, kernel: fn(&[Value]) -> Result<Value>) -> Result<Bound> {
    site.function(&site.types[..1], 1, result, move |a| kernel(a.list(0)))
}

/// A function of an array and an element, which may be `NULL`. Without a result type, the result is an array.
fn with_element(
    site: &Site<'_>,
    result: Option<SqlType>,
    kernel: fn(&[Value], &Value) -> Result<Value>,
) -> Result<Bound> {
    let own = element_type(site)?;
    let element = site.types.get(1).and_then(|other| own.common(other)).ok_or_else(|| site.mismatch())?;
    let result = result.unwrap_or_else(|| array(&element));
    let kernel = move |a: Args<'_>| if a.value(0).is_null() { Ok(Value::Null) } else { kernel(a.list(0), a.value(1)) };
    site.function(&[array(&element), element], 2, result, kernel).map(Bound::with_nulls)
}

/// A function of two arrays that gives a third.
fn of_two(site: &Site<'_>, kernel: fn(&[Value], &[Value]) -> Result<Value>) -> Result<Bound> {
    element_type(site)?;
    let ty = site.common(0..2)?;
    site.function(&[ty.clone(), ty.clone()], 2, ty, move |a| kernel(a.list(0), a.list(1)))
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
