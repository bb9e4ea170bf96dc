//! Rows in memory, and the closures that give rows and values.

use crate::syntax::tree::Direction;
use crate::{Result, Type, Value};
use keystead_sql_streaming::budget::{self, Held};
use std::cell::{OnceCell, RefCell};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// What a row takes in the lists and trees that refer to it.
pub(super) const ENTRY_BYTES: usize = 64;
/// Intermediate values up to this size are bounded by the length of the query.
const SMALL_BYTES: usize = 1 << 10;

pub(crate) type Row = Rc<[Value]>;
/// The ids of slots.
pub(super) type Uses = BTreeSet<usize>;
pub(super) type Source<T> = Rc<dyn Fn() -> Result<T>>;

pub(super) fn weight(values: &[Value]) -> usize {
    let owned = |value: &Value| match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(parts) => weight(parts),
        _ => 0,
    };
    size_of_val(values) + values.iter().map(owned).sum::<usize>()
}

/// Rows that count towards the budget.
#[derive(Default)]
pub(crate) struct Rows {
    rows: Vec<Row>,
    /// For each column that has been searched, the rows in its order.
    indexes: RefCell<BTreeMap<usize, Vec<Row>>>,
    held: RefCell<Held>,
}

impl Rows {
    pub(crate) fn of<R: Into<Row>>(rows: impl IntoIterator<Item = Result<R>>) -> Result<Rc<Rows>> {
        let mut all = Rows::default();
        rows.into_iter().try_for_each(|row| all.push(row?.into()))?;
        Ok(Rc::new(all))
    }

    pub(super) fn push(&mut self, row: Row) -> Result<()> {
        budget::check()?;
        self.held.get_mut().add(ENTRY_BYTES + weight(&row))?;
        self.rows.push(row);
        Ok(())
    }

    /// The rows that equal `key` in a column.
    pub(crate) fn find(&self, column: usize, key: &Value) -> Result<Vec<Row>> {
        let mut indexes = self.indexes.borrow_mut();
        let index = indexes.entry(column).or_default();
        if index.len() < self.len() {
            self.held.borrow_mut().add(size_of_val(&self.rows[..]))?;
            index.clone_from(&self.rows);
            index.sort_by(|first, second| first[column].cmp(&second[column]));
        }
        let rest = &index[index.partition_point(|row| row[column] < *key)..];
        Ok(rest.iter().take_while(|row| row[column] == *key && !key.is_null()).cloned().collect())
    }

    /// Sorts by the columns from `start` on. The sort is stable.
    pub(super) fn sort(&mut self, start: usize, directions: &[Direction]) {
        self.rows.sort_by(|first, second| compare(&first[start..], &second[start..], directions));
    }
}

impl std::ops::Deref for Rows {
    type Target = [Row];

    fn deref(&self) -> &[Row] {
        &self.rows
    }
}

pub(super) fn compare(first: &[Value], second: &[Value], directions: &[Direction]) -> Ordering {
    let order = |((first, second), direction): ((&Value, &Value), &Direction)| match (first.is_null(), second.is_null())
    {
        (false, false) if direction.is_descending => second.cmp(first),
        (false, false) => first.cmp(second),
        (first, second) if direction.nulls_first => second.cmp(&first),
        (first, second) => first.cmp(&second),
    };
    first.iter().zip(second).zip(directions).map(order).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// The current row of a table. An empty row has `NULL` in each column.
#[derive(Clone, Default)]
pub(super) struct Slot {
    pub(super) id: usize,
    pub(super) row: Rc<RefCell<Row>>,
}

impl Slot {
    pub(super) fn column(&self, at: usize, ty: Type) -> Bound {
        let row = self.row.clone();
        Bound {
            origin: Origin::Column(self.id, at),
            ..Bound::new(ty, move || Ok(row.borrow().get(at).cloned().unwrap_or_default()))
        }
    }
}

#[derive(Clone)]
pub(super) struct Relation {
    pub(super) columns: Vec<(String, Type)>,
    pub(super) run: Source<Rc<Rows>>,
}

impl Relation {
    /// Computes its rows only once.
    pub(super) fn cached(self) -> Relation {
        let (Relation { columns, run }, kept) = (self, OnceCell::new());
        let run = move || kept.get().cloned().map_or_else(|| run().map(|rows| kept.get_or_init(|| rows).clone()), Ok);
        Relation { columns, run: Rc::new(run) }
    }
}

/// An expression that can be evaluated.
#[derive(Clone)]
pub(super) struct Bound {
    pub(super) ty: Type,
    pub(super) origin: Origin,
    pub(super) source: Source<Value>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    Constant,
    Parameter(usize),
    /// A slot's id and a position in its row.
    Column(usize, usize),
    Computed,
}

impl Bound {
    pub(super) fn new(ty: Type, source: impl Fn() -> Result<Value> + 'static) -> Bound {
        Bound { ty, origin: Origin::Computed, source: Rc::new(source) }
    }

    pub(super) fn constant(value: Value, ty: Type) -> Bound {
        Bound { origin: Origin::Constant, ..Bound::new(ty, move || Ok(value.clone())) }
    }

    /// A function of its arguments' values.
    pub(super) fn apply(ty: Type, arguments: Vec<Bound>, apply: impl Fn(&[Value]) -> Result<Value> + 'static) -> Bound {
        Bound::new(ty, move || held_values(&arguments).and_then(|(values, _held)| apply(&values)))
    }

    /// The same, but `NULL` if an argument is.
    pub(super) fn strict(
        ty: Type,
        arguments: Vec<Bound>,
        apply: impl Fn(&[Value]) -> Result<Value> + 'static,
    ) -> Bound {
        Bound::apply(
            ty,
            arguments,
            move |values| if values.iter().any(Value::is_null) { Ok(Value::Null) } else { apply(values) },
        )
    }

    pub(super) fn value(&self) -> Result<Value> {
        (self.source)()
    }

    pub(super) fn holds(&self) -> Result<bool> {
        Ok(matches!(self.value()?, Value::Bool(true)))
    }
}

pub(super) fn values(expressions: &[Bound]) -> Result<Vec<Value>> {
    held_values(expressions).map(|(values, _)| values)
}

fn held_values(expressions: &[Bound]) -> Result<(Vec<Value>, Held)> {
    let (mut values, mut held) = (Vec::with_capacity(expressions.len()), Held::default());
    for expression in expressions {
        values.push(expression.value()?);
        let bytes = weight(&values[values.len() - 1..]);
        if bytes > SMALL_BYTES {
            budget::check()?;
            held.add(bytes)?;
        }
    }
    Ok((values, held))
}
