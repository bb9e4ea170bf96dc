//! What is known while a query is bound: the names in scope, the slots in use and the types of parameters.

use super::aggregates::{Aggregation, Ranking};
use super::rows::{Bound, ENTRY_BYTES, Origin, Relation, Slot, Uses};
use crate::catalog::Catalog;
use crate::syntax::tree::Expr;
use crate::{Error, Result, Type, Value};
use keystead_sql_streaming::budget::{self, Held};
use std::rc::Rc;

/// These two bound the recursion of a running query.
const MAX_DEPTH: usize = 1_000;
const MAX_SLOTS: usize = 2_000;

/// A column of a table in `FROM`.
#[derive(Clone)]
pub(super) struct Named {
    pub(super) table: String,
    pub(super) name: String,
    pub(super) bound: Bound,
    /// A key of `USING` is found only with its table's name, because a copy stands for both sides.
    pub(super) is_merged: bool,
}

/// One `SELECT`.
#[derive(Default)]
pub(super) struct Scope {
    pub(super) columns: Vec<Named>,
    /// The columns before this one are out of reach, as in the `ON` of a later join.
    pub(super) first_visible: usize,
    /// The slots of tables whose first column is a unique `oid`. To group by it is to group by all columns.
    pub(super) identified: Uses,
    pub(super) group: Vec<Expr>,
    /// The columns that were read outside of aggregates and of the expressions in `group`.
    pub(super) ungrouped: Vec<(Origin, String)>,
    /// `None` in the clauses that cannot have such calls.
    pub(super) calls: Option<Calls>,
}

/// The calls that are computed before a select list, each into a slot of its own.
#[derive(Default)]
pub(super) struct Calls {
    pub(super) aggregates: Vec<(Slot, Aggregation)>,
    pub(super) rankings: Vec<(Slot, Ranking)>,
    pub(super) sets: Vec<(Slot, Relation)>,
}

pub(super) struct Binder {
    pub(super) catalog: Rc<Catalog>,
    parameters: Vec<Bound>,
    pub(super) parameter_types: Vec<Type>,
    pub(super) scope: Scope,
    outer: Vec<Scope>,
    /// The queries of `WITH`, innermost last.
    pub(super) named: Vec<(String, Relation, Uses)>,
    pub(super) uses: Uses,
    held: Held,
    slots: usize,
    depth: usize,
}

impl Binder {
    pub(super) fn new(catalog: Rc<Catalog>, parameters: Vec<(Value, Type)>) -> Self {
        let parameter_types = parameters.iter().map(|(_, ty)| *ty).collect();
        let parameters = parameters.into_iter().map(|(value, ty)| Bound::constant(value, ty)).collect();
        let (scope, outer, named, uses, held) = Default::default();
        Binder { catalog, parameters, parameter_types, scope, outer, named, uses, held, slots: 0, depth: 0 }
    }

    pub(super) fn slot(&mut self) -> Result<Slot> {
        self.slots += 1;
        if self.slots > MAX_SLOTS {
            return Err(Error::new(
                "54001",
                format!("a query of pg_catalog has at most {MAX_SLOTS} tables and aggregates"),
            ));
        }
        Ok(Slot { id: self.slots, ..Slot::default() })
    }

    /// Counts a part of the plan that a short query can multiply.
    pub(super) fn charge(&mut self, bytes: usize) -> Result<()> {
        Ok(self.held.add(ENTRY_BYTES + bytes)?)
    }

    pub(super) fn nested<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        budget::check()?;
        self.charge(size_of::<Bound>())?;
        if self.depth == MAX_DEPTH {
            return Err(Error::new("54001", format!("a query of pg_catalog chains at most {MAX_DEPTH} operators")));
        }
        self.depth += 1;
        bind(self).inspect(|_| self.depth -= 1)
    }

    /// Also returns the slots that the part reads, other than its own.
    pub(super) fn tracked<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<(T, Uses)> {
        let (before, last) = (std::mem::take(&mut self.uses), self.slots);
        let bound = bind(self)?;
        let mut uses = std::mem::replace(&mut self.uses, before);
        uses.retain(|id| *id <= last);
        self.uses.extend(&uses);
        Ok((bound, uses))
    }

    pub(super) fn scoped<T>(&mut self, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        self.outer.push(std::mem::take(&mut self.scope));
        bind(self).inspect(|_| self.scope = self.outer.pop().unwrap_or_default())
    }

    pub(super) fn seeing_from<T>(&mut self, first: usize, bind: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let before = std::mem::replace(&mut self.scope.first_visible, first);
        bind(self).inspect(|_| self.scope.first_visible = before)
    }

    pub(super) fn calls(&mut self, name: &str) -> Result<&mut Calls> {
        self.scope.calls.as_mut().ok_or_else(|| Error::unsupported(format!("{name} in this place")))
    }

    pub(super) fn parameter(&mut self, at: usize) -> Result<Bound> {
        let given =
            self.parameters.get(at).ok_or_else(|| Error::new("42P02", format!("there is no parameter ${}", at + 1)))?;
        let mut bound = Bound { origin: Origin::Parameter(at), ..given.clone() };
        match bound.value()? {
            Value::Decimal(_) => return Err(Error::unsupported("a numeric parameter")),
            Value::Text(_) if !bound.ty.is_text() => bound.ty = Type::UNKNOWN,
            Value::List(parts) if parts.iter().any(|part| matches!(part, Value::Text(_))) => {
                bound.ty = Type::TEXT_ARRAY
            }
            _ => {}
        }
        self.cast(bound, self.parameter_types[at])
    }

    pub(super) fn column(&mut self, path: &[String]) -> Result<Bound> {
        let matches = |column: &&Named| match path {
            [.., table, name] => column.name == *name && column.table == *table,
            _ => column.name == path[0] && !column.is_merged,
        };
        for scope in [&mut self.scope].into_iter().chain(self.outer.iter_mut().rev()) {
            let mut found = scope.columns[scope.first_visible..].iter().filter(matches);
            let Some(Named { bound, name, .. }) = found.next() else { continue };
            if found.next().is_some() {
                return Err(Error::new("42702", format!("column reference \"{name}\" is ambiguous")));
            }
            if let Origin::Column(slot, _) = bound.origin {
                self.uses.insert(slot);
            }
            scope.ungrouped.push((bound.origin, name.clone()));
            return Ok(bound.clone());
        }
        Err(Error::missing("42703", "column", &path.join(".")))
    }
}
