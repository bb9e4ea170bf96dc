//! Defines a table's indexes, and chooses the one that serves a query best.

use super::conditions::{Condition, Test, bounds_of, values_of};
use super::keys::combinations;
use crate::Target;
use keystead_index::{Column, Definition, KeyPart, Kind, Range, Scalar, Search, Top};
use keystead_sql_streaming::data::{SqlType, Value};
use keystead_stream::{Error, ErrorKind, KeyFormat, Result};
use std::cmp::Ordering;
use std::ops::Bound;

/// Each is a search in every partition.
const MAX_RANGES: usize = 256;

/// One item of `ORDER BY`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SortKey {
    /// The column's position.
    pub column: usize,
    /// Whether the highest values come first.
    pub is_descending: bool,
    /// Whether `NULL` comes before all values.
    pub has_nulls_first: bool,
}

/// Only the first rows in some order are wanted.
#[derive(Clone, Debug)]
pub struct Order {
    /// Without any, all rows are equally good.
    pub keys: Vec<SortKey>,
    /// How many.
    pub rows: usize,
}

/// An index, and what a query reads of it.
#[derive(Clone, Debug)]
pub struct Use {
    /// The index's name.
    pub name: String,
    /// It has a top if the index gives the wanted order.
    pub search: Search,
}

impl SortKey {
    pub(crate) fn compare(&self, left: &[Value], right: &[Value]) -> Ordering {
        let (left, right) = (&left[self.column], &right[self.column]);
        let is_reversed = if left.is_null() || right.is_null() { !self.has_nulls_first } else { self.is_descending };
        if is_reversed { right.cmp(left) } else { left.cmp(right) }
    }
}

fn kind_of(ty: &SqlType) -> Option<Kind> {
    Some(match ty {
        SqlType::Boolean => Kind::Boolean,
        SqlType::Decimal(_, scale) => Kind::Decimal(u8::try_from(*scale).ok()?),
        SqlType::Float => Kind::Real,
        SqlType::Double => Kind::Double,
        SqlType::String => Kind::Text,
        SqlType::Date => Kind::Date,
        SqlType::Time => Kind::Time,
        SqlType::Timestamp(digits) => Kind::Timestamp(*digits),
        _ => ty.is_integer().then_some(Kind::Integer)?,
    })
}

fn scalar(value: &Value) -> Scalar<'_> {
    match value {
        Value::Bool(flag) => Scalar::Integer((*flag).into()),
        Value::Int(number) => Scalar::Integer(*number),
        Value::Float(number) => Scalar::Float(*number),
        Value::Decimal(digits) => Scalar::Decimal(*digits),
        Value::Text(text) => Scalar::Text(text.into()),
        _ => Scalar::Null,
    }
}

impl Target {
    /// An index over the physical columns with these names.
    pub fn define_index(&self, name: &str, columns: &[&str]) -> Result<Definition> {
        let refused = |cause: String, remedy: &str| Error::new(ErrorKind::Invalid, cause).with_remedy(remedy);
        if self.table.options.get("value.format").is_some_and(|format| !format.eq_ignore_ascii_case("json")) {
            let cause = format!("the values of `{}` are not JSON objects, which an index needs", self.table.name);
            return Err(refused(cause, "create a materialized view over it, and index that"));
        }
        let column = |name: &&str| {
            let at = self.position(name).ok_or_else(|| {
                refused(format!("`{}` stores no column `{name}`", self.table.name), "DESCRIBE lists its columns")
            })?;
            let unfit =
                || refused(format!("the column `{name}` cannot be indexed"), "index text, numbers, booleans or times");
            let kind = kind_of(&self.types[at]).ok_or_else(unfit)?;
            let part = |element| match (self.table.primary_key.len(), self.format.formats().0) {
                (2.., _) => Ok(KeyPart::Element(element)),
                (_, KeyFormat::Json) => Ok(KeyPart::Json),
                (_, KeyFormat::I64) => Ok(KeyPart::Integer),
                (_, KeyFormat::Utf8) if kind == Kind::Text => Ok(KeyPart::Text),
                _ => Err(unfit()),
            };
            let in_key = self.table.primary_key.iter().position(|key| *key == at).map(part).transpose()?;
            Ok(Column { name: (*name).to_owned(), kind, in_key })
        };
        let columns = columns.iter().map(column).collect::<Result<_>>()?;
        Ok(Definition { name: name.to_owned(), map: self.map().to_owned(), columns })
    }

    /// Whether an index starts with one of these columns.
    pub(crate) fn has_index_on(&self, is_known: impl Fn(usize) -> bool) -> bool {
        self.indexes.iter().any(|index| index.columns.first().is_some_and(|first| is_known(*first)))
    }

    /// The index that fixes the most columns, then one that gives the order, then one that bounds a column.
    pub fn choose(&self, conditions: &[Condition], order: Option<&Order>) -> Option<Use> {
        let scored = self.indexes.iter().filter_map(|index| {
            let mut lists = Vec::from_iter(index.columns.iter().map_while(|at| values_of(conditions, *at)));
            let prefixes = loop {
                match combinations(&lists, MAX_RANGES) {
                    Some(prefixes) => break prefixes,
                    None => lists.pop(),
                };
            };
            let bounds = index.columns.get(lists.len()).map_or([Bound::Unbounded; 2], |at| bounds_of(conditions, *at));
            let sorted = order.and_then(|order| self.top_for(&index.columns, conditions, order));
            let is_ordered = sorted.is_some() && order.is_some_and(|order| !order.keys.is_empty());
            let score = (lists.len(), is_ordered, bounds.iter().filter(|it| **it != Bound::Unbounded).count());
            let bounds = bounds.map(|bound| bound.map(scalar));
            let range = |prefix: &Vec<Value>| {
                Range::of(&Vec::from_iter(prefix.iter().map(scalar)), [bounds[0].as_ref(), bounds[1].as_ref()])
            };
            let search = Search {
                index: index.fingerprint,
                ranges: Range::union(prefixes.iter().map(range).collect()),
                is_descending: sorted.is_some_and(|(_, is_descending)| is_descending),
                top: sorted.map(|(top, _)| top),
            };
            (score != (0, false, 0)).then_some((score, index, search))
        });
        let (_, index, search) = scored.rev().max_by_key(|(score, ..)| *score)?;
        Some(Use { name: index.name.clone(), search })
    }

    /// Where a search may end, and whether it runs backwards, if an index with these columns starts the order.
    fn top_for(&self, columns: &[usize], conditions: &[Condition], order: &Order) -> Option<(Top, bool)> {
        let is_fixed = |at: usize| values_of(conditions, at).is_some_and(|values| values.len() <= 1);
        let is_present = |at: usize| {
            conditions.iter().any(|it| it.column == at && it.test != Test::IsNull(true))
                || self.owns_map && self.table.primary_key == [at] && self.format.formats().0 != KeyFormat::Json
        };
        let mut keys = order.keys.iter().filter(|key| !is_fixed(key.column)).peekable();
        let (is_descending, mut used) = (keys.peek().is_some_and(|key| key.is_descending), 0);
        for (count, at) in (1..).zip(columns).filter(|(_, at)| !is_fixed(**at)) {
            let fits = |key: &&SortKey| {
                (key.column, key.is_descending) == (*at, is_descending)
                    && (key.has_nulls_first != is_descending || is_present(*at))
            };
            if keys.next_if(fits).is_none() {
                break;
            }
            used = count;
        }
        let ties = keys.peek().map(|_| used);
        (ties != Some(0)).then_some((Top { entries: order.rows.max(1), ties }, is_descending))
    }
}
