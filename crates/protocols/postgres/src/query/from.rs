//! Binds `FROM` and the conditions on its tables.

use super::binder::{Binder, Named};
use super::join::{Condition, Inputs, Item};
use super::rows::{Bound, Origin, Relation, Rows, Uses};
use crate::syntax::tree::{Alias, Expr, JoinKind, Table};
use crate::{Error, Result, Type, Value, catalog};
use std::ops::Range;
use std::rc::Rc;

pub(super) fn renamed(mut relation: Relation, alias: &Alias) -> Result<Relation> {
    if alias.columns.len() > relation.columns.len() {
        return Err(Error::new("42P10", format!("table \"{}\" has fewer columns than names for them", alias.name)));
    }
    relation.columns.iter_mut().zip(&alias.columns).for_each(|((name, _), new)| name.clone_from(new));
    Ok(relation)
}

fn with_ordinality(Relation { mut columns, run }: Relation) -> Relation {
    columns.push(("ordinality".to_owned(), Type::INT8));
    let run = move || Rows::of(run()?.iter().zip(1..).map(|(row, at)| Ok([row, &[Value::Int(at)][..]].concat())));
    Relation { columns, run: Rc::new(run) }
}

impl Binder {
    /// Puts a table's columns in scope.
    pub(super) fn table(&mut self, table: &Table) -> Result<Inputs> {
        match table {
            Table::Named(path, alias) => {
                let (first, is_stored) =
                    (self.scope.columns.len(), self.named.iter().all(|(name, ..)| *name != path[0]));
                let inputs = self.input(alias, |binder| binder.named_table(path))?;
                if let Some(Named { name, bound: Bound { origin: Origin::Column(slot, _), .. }, .. }) =
                    self.scope.columns.get(first)
                    && is_stored
                    && alias.columns.is_empty()
                    && name == "oid"
                {
                    self.scope.identified.insert(*slot);
                }
                Ok(inputs)
            }
            Table::Derived { query, is_lateral, alias } => {
                let first = if *is_lateral { 0 } else { self.scope.columns.len() };
                self.input(alias, |binder| binder.seeing_from(first, |binder| binder.query(query)))
            }
            Table::Function { name, arguments, has_ordinality, alias } => self.input(alias, |binder| {
                let mut relation = binder.table_function(name, arguments)?;
                if let [(only, _)] = &mut relation.columns[..]
                    && only == name
                {
                    only.clone_from(&alias.name);
                }
                Ok(if *has_ordinality { with_ordinality(relation) } else { relation })
            }),
            Table::Join { kind, left, right, on, using } => {
                self.nested(|binder| binder.join(*kind, [left, right], on.as_ref(), using))
            }
        }
    }

    pub(super) fn input(&mut self, alias: &Alias, bind: impl FnOnce(&mut Self) -> Result<Relation>) -> Result<Inputs> {
        let (relation, uses) = self.tracked(bind)?;
        let (relation, slot) =
            (renamed(if uses.is_empty() { relation.cached() } else { relation }, alias)?, self.slot()?);
        for (at, (name, ty)) in relation.columns.into_iter().enumerate() {
            self.charge(size_of::<Named>() + alias.name.len() + name.len())?;
            self.scope.columns.push(Named {
                table: alias.name.clone(),
                name,
                bound: slot.column(at, ty.or_text()),
                is_merged: false,
            });
        }
        Ok(Inputs { items: vec![Item::table(slot, relation.run, uses)], conditions: Vec::new() })
    }

    fn named_table(&mut self, path: &[String]) -> Result<Relation> {
        if let Some((_, relation, uses)) = self.named.iter().rfind(|(name, ..)| path == std::slice::from_ref(name)) {
            self.uses.extend(uses);
            return Ok(relation.clone());
        }
        let (schema, name) = catalog::qualified(path);
        let Some(table) = catalog::definition(schema.unwrap_or("pg_catalog"), name) else {
            let class =
                self.catalog.class_named(path).ok_or_else(|| Error::missing("42P01", "relation", &path.join(".")))?;
            // A query with `LIMIT 0` needs only the columns.
            return Ok(Relation {
                columns: class.columns.iter().map(|column| (column.name.clone(), column.ty)).collect(),
                run: Rc::new(|| Err(Error::unsupported("a query of both pg_catalog and the grid's tables"))),
            });
        };
        let columns = table.class.columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
        let catalog = self.catalog.clone();
        Ok(Relation { columns, run: Rc::new(move || catalog.rows(table)) })
    }

    fn table_function(&mut self, name: &str, arguments: &[Expr]) -> Result<Relation> {
        let arguments = self.exprs(arguments)?;
        if let Some(relation) = self.set_function(name, &arguments)? {
            return Ok(relation);
        }
        let call = self.scalar(name, arguments)?;
        Ok(Relation {
            columns: vec![(name.to_owned(), call.ty)],
            run: Rc::new(move || Rows::of([Ok([call.value()?])])),
        })
    }

    fn join(
        &mut self,
        kind: JoinKind,
        [left, right]: [&Table; 2],
        on: Option<&Expr>,
        using: &[String],
    ) -> Result<Inputs> {
        let (start, left) = (self.scope.columns.len(), self.table(left)?);
        let (middle, right) = (self.scope.columns.len(), self.table(right)?);
        let (mut kept, mut other) = if kind == JoinKind::Right { (right, left) } else { (left, right) };
        if let Some(on) = on {
            self.seeing_from(start, |binder| binder.conditions(on, &mut other.conditions))?;
        }
        let mut keys = Vec::new();
        for name in using {
            let sides = vec![self.merge(name, start..middle)?, self.merge(name, middle..self.scope.columns.len())?];
            let bound = sides[usize::from(kind == JoinKind::Right)].0.clone();
            keys.push(Named { table: String::new(), name: name.clone(), bound, is_merged: false });
            other.conditions.push(self.equation(sides)?);
        }
        self.scope.columns.splice(start..start, keys);
        if kind == JoinKind::Inner {
            kept.add(other)
        } else {
            kept.items.push(Item::optional(other)?)
        }
        Ok(kept)
    }

    /// Finds a key of `USING` among one side's columns.
    fn merge(&mut self, name: &str, side: Range<usize>) -> Result<(Bound, Uses)> {
        let mut found = self.scope.columns[side].iter_mut().filter(|column| column.name == name && !column.is_merged);
        match (found.next(), found.next()) {
            (Some(Named { bound, is_merged, .. }), None) => {
                *is_merged = true;
                Ok((
                    bound.clone(),
                    if let Origin::Column(slot, _) = bound.origin { [slot].into() } else { Uses::new() },
                ))
            }
            _ => Err(Error::new("42703", format!("each side of USING needs one column \"{name}\""))),
        }
    }

    fn equation(&mut self, sides: Vec<(Bound, Uses)>) -> Result<Condition> {
        let (operands, uses): (Vec<Bound>, Vec<Uses>) = sides.into_iter().unzip();
        let operands = self.unify(operands)?.0;
        let test = self.scalar("=", operands.clone())?;
        Ok(Condition { test, uses: &uses[0] | &uses[1], sides: operands.into_iter().zip(uses).collect() })
    }

    /// Splits a condition at `AND`, so that each part is tested as early as it can be.
    pub(super) fn conditions(&mut self, expr: &Expr, all: &mut Vec<Condition>) -> Result<()> {
        let condition = match expr {
            Expr::Call(name, parts) if name == "and" => {
                return parts.iter().try_for_each(|part| self.conditions(part, all));
            }
            Expr::Call(name, sides) if name == "=" => {
                let sides = sides.iter().map(|side| self.tracked(|binder| binder.expr(side))).collect::<Result<_>>()?;
                self.equation(sides)?
            }
            _ => {
                let (test, uses) = self.tracked(|binder| binder.typed(expr, Type::BOOL))?;
                Condition { test, uses, sides: Vec::new() }
            }
        };
        all.push(condition);
        Ok(())
    }
}
