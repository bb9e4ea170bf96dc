//! Aggregates and ranking functions.

use super::arrays::array_of;
use super::binder::Binder;
use super::calls::unknown;
use super::casts::in_range;
use super::rows::{Bound, Row, Rows, compare, values};
use crate::functions::{json, number, strings};
use crate::syntax::tree::{Aggregate, Direction, Expr, SortKey};
use crate::{Error, Result, Type, Value};
use std::collections::BTreeSet;

pub(super) const NAMES: [&str; 10] =
    ["count", "sum", "min", "max", "bool_and", "bool_or", "every", "array_agg", "string_agg", "json_agg"];

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Count,
    Sum,
    Min,
    Max,
    Array,
    String,
    Json,
}

pub(super) struct Aggregation {
    kind: Kind,
    /// The arguments, and then the keys of their order.
    inputs: Vec<Bound>,
    directions: Vec<Direction>,
    is_distinct: bool,
    filter: Option<Bound>,
}

pub(super) struct Ranking {
    /// The rank of a row, given its position, the previous rank, and whether the two rows tie.
    next: fn(i64, i64, bool) -> i64,
    /// The keys of the partition, and then those of the order.
    pub(super) keys: Vec<Bound>,
    directions: Vec<Direction>,
}

pub(super) fn extreme<'a>(
    values: impl Iterator<Item = &'a Value>,
    choose: fn(&'a Value, &'a Value) -> &'a Value,
) -> Value {
    values.filter(|value| !value.is_null()).reduce(choose).cloned().unwrap_or_default()
}

pub(super) fn directions(order: &[SortKey]) -> Vec<Direction> {
    order.iter().map(|(_, direction)| *direction).collect()
}

/// The inputs of an aggregate for one group.
#[derive(Default)]
pub(super) struct Gathered {
    rows: Rows,
    /// The values that were only counted.
    counted: i64,
}

impl Aggregation {
    /// Adds the current row.
    pub(super) fn gather(&self, gathered: &mut Gathered) -> Result<()> {
        if !self.filter.as_ref().map_or(Ok(true), Bound::holds)? {
            return Ok(());
        }
        match (self.kind, values(&self.inputs)?) {
            (kind, row) if row[0].is_null() && !matches!(kind, Kind::Array | Kind::Json) => {}
            (Kind::Count, _) if !self.is_distinct => gathered.counted += 1,
            (_, row) => gathered.rows.push(row.into())?,
        }
        Ok(())
    }

    pub(super) fn finish(&self, Gathered { mut rows, counted }: Gathered) -> Result<Value> {
        let (arguments, mut seen) = (self.inputs.len() - self.directions.len(), BTreeSet::new());
        if self.is_distinct {
            rows.sort(0, &[Direction { is_descending: false, nulls_first: false }]);
        }
        rows.sort(arguments, &self.directions);
        let rows: Vec<&Row> = rows.iter().filter(|row| !self.is_distinct || seen.insert(&row[..arguments])).collect();
        let mut all = rows.iter().map(|row| &row[0]);
        Ok(match self.kind {
            Kind::Count => Value::Int(counted + rows.len() as i64),
            _ if rows.is_empty() => Value::Null,
            Kind::Sum => in_range(all.try_fold(0, |sum, value| number(value).checked_add(sum)), Type::INT8)?,
            Kind::Min => extreme(all, Ord::min),
            Kind::Max => extreme(all, Ord::max),
            Kind::Array => Value::List(all.cloned().collect()),
            Kind::String => strings::join(rows.iter().flat_map(|row| [&row[1], &row[0]]).skip(1), "")?,
            Kind::Json => Value::Text(json::array(all, self.inputs[0].ty, ", ")),
        })
    }
}

impl Ranking {
    /// The rank of each row, given the values of its keys.
    pub(super) fn ranks(&self, keys: &[Row]) -> Vec<i64> {
        let split = |at: &usize| keys[*at].split_at(self.keys.len() - self.directions.len());
        let (mut order, mut ranks) = (Vec::from_iter(0..keys.len()), vec![0; keys.len()]);
        order.sort_by(|first, second| {
            let (first, second) = (split(first), split(second));
            first.0.cmp(second.0).then_with(|| compare(first.1, second.1, &self.directions))
        });
        for partition in order.chunk_by(|first, second| split(first).0 == split(second).0) {
            ranks[partition[0]] = 1;
            for (pair, position) in partition.windows(2).zip(2..) {
                ranks[pair[1]] = (self.next)(position, ranks[pair[0]], keys[pair[0]] == keys[pair[1]]);
            }
        }
        ranks
    }
}

impl Binder {
    pub(super) fn aggregate(&mut self, call: &Aggregate) -> Result<Bound> {
        self.calls(&call.name)?;
        let (calls, ungrouped) = (self.scope.calls.take(), self.scope.ungrouped.len());
        let ((aggregation, ty), uses) = self.tracked(|binder| binder.aggregation(call))?;
        if !uses.is_empty() && self.scope.ungrouped.len() == ungrouped && self.scope.group.is_empty() {
            return Err(Error::unsupported("an aggregate of an outer query's columns"));
        }
        self.scope.calls = calls;
        self.scope.ungrouped.truncate(ungrouped);
        let slot = self.slot()?;
        self.calls(&call.name)?.aggregates.push((slot.clone(), aggregation));
        Ok(slot.column(0, ty))
    }

    fn aggregation(&mut self, call: &Aggregate) -> Result<(Aggregation, Type)> {
        let mut inputs = match &call.arguments[..] {
            [Expr::Star(None)] if call.name == "count" => vec![Bound::constant(Value::Bool(true), Type::BOOL)],
            arguments => self.exprs(arguments)?,
        };
        let (kind, ty) = match (call.name.as_str(), &Vec::from_iter(inputs.iter().map(|input| input.ty.or_text()))[..])
        {
            ("count", [_]) => (Kind::Count, Type::INT8),
            ("sum", [ty]) if ty.is_integer() => (Kind::Sum, Type::INT8),
            ("min", [ty]) | ("bool_and" | "every", [ty @ Type::BOOL]) => (Kind::Min, *ty),
            ("max", [ty]) | ("bool_or", [ty @ Type::BOOL]) => (Kind::Max, *ty),
            ("array_agg", [ty]) => (Kind::Array, array_of(*ty)?),
            ("string_agg", [ty, separator]) if ty.is_text() && separator.is_text() => (Kind::String, Type::TEXT),
            ("json_agg", [ty]) if json::takes(*ty) => (Kind::Json, Type::JSON),
            _ => return Err(unknown(&call.name, &inputs)),
        };
        inputs.extend(self.exprs(call.order.iter().map(|(key, _)| key))?);
        let filter = call.filter.as_ref().map(|filter| self.typed(filter, Type::BOOL)).transpose()?;
        Ok((
            Aggregation { kind, inputs, directions: directions(&call.order), is_distinct: call.is_distinct, filter },
            ty,
        ))
    }

    pub(super) fn ranking(&mut self, name: &str, partition: &[Expr], order: &[SortKey]) -> Result<Bound> {
        let next = match name {
            "row_number" => |position, _, _| position,
            "rank" => |position, previous, ties| if ties { previous } else { position },
            "dense_rank" => |_, previous: i64, ties: bool| previous + i64::from(!ties),
            _ => return Err(unknown(name, &[])),
        };
        let sets = self.calls(name)?.sets.len();
        let (keys, slot) = (self.exprs(partition.iter().chain(order.iter().map(|(key, _)| key)))?, self.slot()?);
        let calls = self.calls(name)?;
        if calls.sets.len() > sets {
            return Err(Error::unsupported("a set in a window"));
        }
        calls.rankings.push((slot.clone(), Ranking { next, keys, directions: directions(order) }));
        Ok(slot.column(0, Type::INT8))
    }
}
