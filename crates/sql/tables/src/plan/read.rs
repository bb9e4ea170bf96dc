//! `SELECT` of a table's columns, by keys or through an index.

use super::operand::Arguments;
use super::{Answer, Operand, Room};
use crate::access::{Condition, Order, SortKey, Test, exact, search};
use crate::{RowStore, Target, bad};
use keystead_sql_streaming::data::{Row, SqlType, Value};
use keystead_stream::Result;

/// The entries that a plan takes from one partition's index, or by their keys. It runs on the threads that serve the
/// grid, so more is left to a batch query.
pub(super) const MAX_ENTRIES: usize = 256;
/// The keys that are read before the size of their rows is known.
const READ_KEYS: usize = 32;

/// One of the conditions that `AND` joins.
pub struct Comparison {
    /// The column's position.
    pub column: usize,
    /// What it is compared with.
    pub operator: Operator,
}

/// How a column is compared.
pub enum Operator {
    /// `=`, `<`, `<=`, `>` or `>=`.
    Binary(&'static str, Operand),
    /// `IN`.
    In(Vec<Operand>),
    /// `= ANY` of an array.
    Any(Operand),
    /// `IS NULL`, or with `false` `IS NOT NULL`.
    IsNull(bool),
}

/// A query.
pub struct Read {
    /// The positions of the result's columns.
    pub positions: Vec<usize>,
    /// `WHERE`.
    pub comparisons: Vec<Comparison>,
    /// `ORDER BY`.
    pub order: Vec<SortKey>,
    /// `LIMIT`.
    pub limit: Option<Operand>,
    /// `OFFSET`.
    pub offset: Option<Operand>,
}

pub(super) fn has_path(target: &Target, comparisons: &[Comparison], order: &[SortKey]) -> bool {
    let is_listed =
        |it: &Comparison| matches!(it.operator, Operator::Binary("=", _) | Operator::In(_) | Operator::Any(_));
    target.is_found_by_key(|at| comparisons.iter().any(|it| it.column == at && is_listed(it)))
        || target
            .has_index_on(|at| comparisons.iter().any(|it| it.column == at) || order.iter().any(|it| it.column == at))
}

pub(super) fn conditions(
    comparisons: &[Comparison],
    target: &Target,
    arguments: &Arguments<'_>,
) -> Option<Vec<Condition>> {
    let condition = |Comparison { column, operator }: &Comparison| {
        let ty = &target.types[*column];
        let test = match operator {
            Operator::Binary(sign, operand) => Test::of(sign, operand.compared(arguments, ty)?)?,
            Operator::In(list) => {
                Test::any_of(list.iter().map(|it| it.compared(arguments, ty)).collect::<Option<_>>()?)
            }
            Operator::Any(array) => {
                let (Value::List(items), SqlType::Array(from)) = array.typed(arguments)? else { return None };
                Test::any_of(items.iter().map(|item| exact(item, &from, ty)).collect::<Option<_>>()?)
            }
            Operator::IsNull(wanted) => Test::IsNull(*wanted),
        };
        Some(Condition { column: *column, test })
    };
    comparisons.iter().map(condition).collect()
}

/// The rows that meet the conditions: all, or at least the first in the order.
pub(super) async fn select(
    store: &dyn RowStore,
    target: &Target,
    conditions: &[Condition],
    order: Option<&Order>,
) -> Result<Option<Vec<Row>>> {
    let room = Room::default();
    let passes = |row: &[Value]| match room.takes(row) {
        true => Ok(conditions.iter().all(|condition| condition.holds(row))),
        false => Err(bad("the rows are too large for a cached plan")),
    };
    if let Some(mut keys) = target.keys(conditions) {
        if keys.len() > MAX_ENTRIES {
            return Ok(None);
        }
        let mut rows = Vec::new();
        while !keys.is_empty() {
            let later = keys.split_off(keys.len().min(READ_KEYS));
            for entry in store.entries(target.map(), std::mem::replace(&mut keys, later)).await? {
                let Ok(row) = target.row_of(&entry) else { return Ok(None) };
                let Ok(is_kept) = passes(&row) else { return Ok(None) };
                rows.extend(is_kept.then_some(row));
            }
        }
        return Ok(Some(rows));
    }
    let Some(index) = target.choose(conditions, order) else { return Ok(None) };
    match search((store, target), store.partitions(), index.search, &passes, MAX_ENTRIES).await {
        // The error of a row, which a batch query words.
        Err(error) if error.code().is_none() => Ok(None),
        found => Ok(found?.map(|found| found.into_iter().map(|(_, row)| row).collect())),
    }
}

impl Read {
    pub(super) async fn run(
        &self,
        store: &dyn RowStore,
        target: &Target,
        arguments: &Arguments<'_>,
    ) -> Result<Option<Answer>> {
        let count = |operand: &Option<Operand>, default: usize| match operand {
            Some(operand) => match operand.typed(arguments)? {
                (value, ty) if ty.is_integer() || ty == SqlType::String => {
                    usize::try_from(exact(&value, &ty, &SqlType::BigInt)?.as_int()?).ok()
                }
                _ => None,
            },
            None => Some(default),
        };
        let given =
            (conditions(&self.comparisons, target, arguments), count(&self.limit, usize::MAX), count(&self.offset, 0));
        let (Some(conditions), Some(limit), Some(offset)) = given else { return Ok(None) };
        let order = self.limit.as_ref().map(|_| Order { keys: self.order.clone(), rows: limit.saturating_add(offset) });
        let Some(mut rows) = select(store, target, &conditions, order.as_ref()).await? else { return Ok(None) };
        rows.sort_by(|left, right| {
            self.order
                .iter()
                .map(|key| key.compare(left, right))
                .find(|it| it.is_ne())
                .unwrap_or(std::cmp::Ordering::Equal)
        });
        let project = |row: Row| self.positions.iter().map(|at| row[*at].clone()).collect();
        let rows = rows.into_iter().skip(offset).take(limit).map(project).collect();
        Ok(Some(Answer { tag: "SELECT", rows, count: None }))
    }
}
