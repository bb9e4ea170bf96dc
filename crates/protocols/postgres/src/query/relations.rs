//! Binds whole queries: `WITH`, `VALUES` and set operations.

use super::binder::Binder;
use super::casts::{common, convert};
use super::from::renamed;
use super::join::Inputs;
use super::rows::{Relation, Row, Rows, Source, values};
use super::select::Page;
use crate::syntax::tree::{Alias, Body, Expr, Query, Select, SetOperator, SortKey};
use crate::{Error, Result, Type};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

fn unequal_widths() -> Error {
    Error::new("42601", "all parts of a set operation or of VALUES must have the same number of columns")
}

fn combine(operator: SetOperator, is_all: bool, left: &Rows, right: &Rows) -> Result<Rc<Rows>> {
    let (mut seen, mut counts) = (BTreeSet::new(), BTreeMap::<&Row, usize>::new());
    let is_new = |row: &&Row| is_all || seen.insert(Rc::clone(row));
    if operator == SetOperator::Union {
        return Rows::of(left.iter().chain(right.iter()).filter(is_new).cloned().map(Ok));
    }
    right.iter().for_each(|row| *counts.entry(row).or_default() += 1);
    let is_kept = |row: &&Row| {
        let is_matched = counts.get_mut(*row).filter(|count| **count > 0).map(|count| *count -= 1).is_some();
        is_matched == (operator == SetOperator::Intersect)
    };
    Rows::of(left.iter().filter(is_new).filter(is_kept).cloned().map(Ok))
}

impl Binder {
    pub(super) fn query(&mut self, query: &Query) -> Result<Relation> {
        let outer = self.named.len();
        let (relation, uses) = self.tracked(|binder| {
            for (alias, inner) in &query.with {
                let bind = |binder: &mut Self| {
                    if query.is_recursive { binder.recursive(alias, inner) } else { binder.query(inner) }
                };
                let (relation, uses) = binder.tracked(bind)?;
                binder.named.push((alias.name.clone(), renamed(relation, alias)?, uses));
            }
            let page = binder.scoped(|binder| {
                [&query.offset, &query.limit].into_iter().map(|count| binder.typed(count, Type::INT8)).collect()
            })?;
            binder.ordered(&query.body, &query.order, Page(page))
        })?;
        self.named.truncate(outer);
        Ok(if uses.is_empty() { relation.cached() } else { relation })
    }

    fn ordered(&mut self, body: &Body, order: &[SortKey], page: Page) -> Result<Relation> {
        self.scoped(|binder| {
            let Body::Select(select) = body else {
                let inputs = binder.input(&Alias::default(), |binder| binder.body(body))?;
                return binder.select(
                    inputs,
                    &Select { items: vec![(Expr::Star(None), None)], ..Select::default() },
                    order,
                    page,
                );
            };
            let mut inputs = Inputs::default();
            for table in &select.from {
                inputs.add(binder.table(table)?);
            }
            binder.select(inputs, select, order, page)
        })
    }

    fn body(&mut self, body: &Body) -> Result<Relation> {
        self.nested(|binder| match body {
            Body::Select(_) => binder.ordered(body, &[], Page::default()),
            Body::Nested(query) => binder.query(query),
            Body::Values(rows) => binder.scoped(|binder| binder.values(rows)),
            Body::Set { operator, is_all, left, right } => {
                let sides = [binder.body(left)?, binder.body(right)?];
                let relation = binder.set_operation(*operator, *is_all, sides)?;
                [left, right].into_iter().try_for_each(|side| binder.check_constants(side, &relation.columns))?;
                Ok(relation)
            }
        })
    }

    /// Refuses `1 UNION 'a'` before it runs, as Postgres does.
    fn check_constants(&self, side: &Body, columns: &[(String, Type)]) -> Result<()> {
        match side {
            Body::Nested(query) => self.check_constants(&query.body, columns),
            Body::Select(select) if select.items.len() == columns.len() => {
                select.items.iter().zip(columns).try_for_each(|((item, _), (_, ty))| match item {
                    Expr::Constant(value, Type::UNKNOWN) => {
                        convert(&self.catalog, value.clone(), Type::UNKNOWN, *ty).map(drop)
                    }
                    _ => Ok(()),
                })
            }
            _ => Ok(()),
        }
    }

    fn values(&mut self, written: &[Vec<Expr>]) -> Result<Relation> {
        if written.iter().any(|row| row.len() != written[0].len()) {
            return Err(unequal_widths());
        }
        let (mut columns, mut rows) = (Vec::new(), vec![Vec::new(); written.len()]);
        for at in 0..written[0].len() {
            let (cells, ty) = self.exprs(written.iter().map(|row| &row[at])).and_then(|cells| self.unify(cells))?;
            columns.push((format!("column{}", at + 1), ty));
            rows.iter_mut().zip(cells).for_each(|(row, cell)| row.push(cell));
        }
        Ok(Relation { columns, run: Rc::new(move || Rows::of(rows.iter().map(|row| values(row)))) })
    }

    fn set_operation(&self, operator: SetOperator, is_all: bool, sides: [Relation; 2]) -> Result<Relation> {
        let columns = common_columns(&sides[0], &sides[1])?;
        let [left, right] = sides.map(|side| self.converted(side, &columns));
        Ok(Relation { columns, run: Rc::new(move || combine(operator, is_all, &*left()?, &*right()?)) })
    }

    fn converted(&self, Relation { columns, run }: Relation, to: &[(String, Type)]) -> Source<Rc<Rows>> {
        let types: Vec<(Type, Type)> = columns.iter().zip(to).map(|((_, from), (_, to))| (*from, *to)).collect();
        let catalog = self.catalog.clone();
        let convert = move |row: &Row| -> Result<Row> {
            row.iter().zip(&types).map(|(value, (from, to))| convert(&catalog, value.clone(), *from, *to)).collect()
        };
        Rc::new(move || Rows::of(run()?.iter().map(&convert)))
    }

    /// A query of `WITH RECURSIVE`. Its second half runs on the rows that it last gave, until there are none.
    fn recursive(&mut self, alias: &Alias, query: &Query) -> Result<Relation> {
        let is_plain =
            query.with.is_empty() && query.order.is_empty() && query.limit == Expr::NULL && query.offset == Expr::NULL;
        let (&Body::Set { operator: SetOperator::Union, is_all, ref left, ref right }, true) = (&query.body, is_plain)
        else {
            return self.query(query);
        };
        // The slot only marks what depends on the latest rows, and so cannot be cached.
        let (first, marker) = (renamed(self.body(left)?, alias)?, self.slot()?.id);
        let latest = Rc::<RefCell<Rc<Rows>>>::default();
        let read = latest.clone();
        let itself = Relation { columns: first.columns.clone(), run: Rc::new(move || Ok(read.borrow().clone())) };
        self.named.push((alias.name.clone(), itself, [marker].into()));
        let (next, uses) = self.tracked(|binder| binder.body(right))?;
        self.named.pop();
        if !uses.contains(&marker) {
            return self.set_operation(SetOperator::Union, is_all, [first, next]);
        }
        let columns: Vec<_> = first.columns.iter().map(|(name, ty)| (name.clone(), ty.or_text())).collect();
        common_columns(&first, &next)?;
        let next = self.converted(next, &columns);
        let run = move || {
            let (mut all, mut seen, mut rows) = (Rows::default(), BTreeSet::new(), (first.run)()?);
            loop {
                rows = Rows::of(rows.iter().filter(|row| is_all || seen.insert(Rc::clone(row))).cloned().map(Ok))?;
                if rows.is_empty() {
                    return Ok(Rc::new(all));
                }
                rows.iter().try_for_each(|row| all.push(row.clone()))?;
                latest.replace(rows);
                rows = next()?;
            }
        };
        Ok(Relation { columns, run: Rc::new(run) })
    }
}

fn common_columns(left: &Relation, right: &Relation) -> Result<Vec<(String, Type)>> {
    if left.columns.len() != right.columns.len() {
        return Err(unequal_widths());
    }
    left.columns
        .iter()
        .zip(&right.columns)
        .map(|((name, left), (_, right))| Ok((name.clone(), common([*left, *right])?)))
        .collect()
}
