//! Finds the keys that a scan's filters allow, so that only their partitions are read.

use crate::data::{SqlType, Value};
use crate::expr::Expr;
use crate::tables::{MapFormat, Table};
use std::collections::BTreeSet;

/// With more keys, one request for each is slower than a scan.
const MAX_KEYS: usize = 1_000;

/// The encoded keys of all rows that can pass the filters, if the filters name them.
pub(crate) fn allowed(table: &Table, filters: &[Expr]) -> Option<BTreeSet<Vec<u8>>> {
    let mut keys = vec![Vec::new()];
    for at in &table.primary_key {
        let ty = &table.columns.get(*at)?.ty;
        // Equal values of other types may have been written in different ways.
        let is_exact = ty.is_integer() || matches!(ty, SqlType::String | SqlType::Bytes | SqlType::Boolean);
        let values = filters.iter().filter_map(|filter| values(filter, *at, ty)).min_by_key(Vec::len);
        let values = values.filter(|values| is_exact && keys.len() * values.len() <= MAX_KEYS)?;
        keys = keys
            .iter()
            .flat_map(|key| values.iter().map(move |value| [&key[..], std::slice::from_ref(value)].concat()))
            .collect();
    }
    let format = MapFormat::new(table).ok().filter(|_| !table.primary_key.is_empty())?;
    let encode = |key: Vec<Value>| {
        let mut bytes = Vec::new();
        format.write_key(&key, &mut bytes).ok().map(|()| bytes)
    };
    keys.into_iter().map(encode).collect()
}

/// The only values of a column for which a condition can be true.
fn values(condition: &Expr, column: usize, ty: &SqlType) -> Option<Vec<Value>> {
    let constant = |expr: &Expr| match expr {
        Expr::Literal(value, own) if !value.is_null() && (own == ty || own.is_integer() && ty.is_integer()) => {
            Some(value.clone())
        }
        _ => None,
    };
    let Expr::Call(name, arguments, _) = condition else { return None };
    match (name.as_str(), &arguments[..]) {
        ("=", [Expr::Column(at), other] | [other, Expr::Column(at)]) if *at == column => Some(vec![constant(other)?]),
        ("in", [Expr::Column(at), list @ ..]) if *at == column => list.iter().map(constant).collect(),
        ("and", all) => all.iter().find_map(|each| values(each, column, ty)),
        ("or", any) => Some(any.iter().map(|each| values(each, column, ty)).collect::<Option<Vec<_>>>()?.concat()),
        _ => None,
    }
}
