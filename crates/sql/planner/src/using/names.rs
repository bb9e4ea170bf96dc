//! Walks each clause of a query with the columns that it can see, and qualifies the bare names of keys.

use super::outputs::{Outputs, Preferred};
use super::source::{Meaning, Source};
use super::{Columns, number_of, wildcards};
use crate::environment::Provider;
use crate::normalize::{constraint_mut, flow, upper_name};
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, JoinOperator, OrderByExpr, OrderByKind, Query, Select, SetExpr, TableFactor, TableWithJoins, VisitMut,
    VisitorMut,
};
use keystead_sql_batch::corrections::scopes::show_tables_to_order;
use keystead_sql_batch::visit::{visit, visit_expressions};
use keystead_sql_syntax::{Name, refuse};
use keystead_sql_types::budget;
use keystead_sql_types::functions::is_volatile;
use keystead_stream::{Error, Result};
use std::ops::ControlFlow;

/// An estimate for one node of a copied expression, in all the trees that hold it at once.
const COPIED_BYTES: usize = 8 << 10;

pub(super) fn resolve(query: &mut Query, columns: &Columns, provider: &Provider<'_>, spells_out: bool) -> Result<()> {
    let source = &Source::default();
    Scope { columns, provider, spells_out, keeps_ambiguous: false, is_lateral: false, source, outer: None }.query(query)
}

#[derive(Clone, Copy)]
struct Scope<'a> {
    columns: &'a Columns,
    provider: &'a Provider<'a>,
    spells_out: bool,
    /// Whether an ambiguous name stays the outer query's column, as it does in `HAVING` and `ORDER BY`.
    keeps_ambiguous: bool,
    /// Whether `source` has the tables before a lateral one.
    is_lateral: bool,
    source: &'a Source,
    outer: Option<&'a Scope<'a>>,
}

impl Scope<'_> {
    fn inside<'a>(&'a self, source: &'a Source) -> Scope<'a> {
        Scope { source, outer: Some(self), keeps_ambiguous: false, is_lateral: false, ..*self }
    }

    fn query(&self, query: &mut Query) -> Result<()> {
        if self.outer.is_some() {
            show_tables_to_order(query);
        }
        query.with.iter_mut().flat_map(|with| &mut with.cte_tables).try_for_each(|cte| self.query(&mut cte.query))?;
        match (&mut *query.body, query.order_by.as_mut().map(|order| &mut order.kind)) {
            (SetExpr::Select(select), Some(OrderByKind::Expressions(order))) => self.select(select, order),
            (body, _) => self.body(body).and_then(|()| self.subqueries(&mut query.order_by)),
        }
    }

    fn body(&self, body: &mut SetExpr) -> Result<()> {
        match body {
            SetExpr::Select(select) => self.select(select, &mut []),
            SetExpr::SetOperation { left, right, .. } => self.body(left).and_then(|()| self.body(right)),
            other => self.clause(other),
        }
    }

    fn select(&self, select: &mut Select, order: &mut [OrderByExpr]) -> Result<()> {
        let mut source = Source::default();
        for from in &mut select.from {
            source = source.beside(&self.joins(from, &source)?);
        }
        let scope = self.inside(&source);
        source.name_merged_keys(&mut select.projection);
        scope.clause(&mut select.projection)?;
        scope.clause(&mut select.selection)?;
        scope.clause(&mut select.named_window)?;
        source.expand(select, order, &|expr| self.call(expr).is_none());
        if self.spells_out && !source.is_partial {
            wildcards::spell_out(&mut select.projection, &source, self.provider)?;
        }

        let outputs = Outputs::new(&select.projection, &source);
        let grouping = outputs.for_group_by(select);
        scope.clause_with(&mut select.group_by, &grouping, &grouping)?;
        let (groups, windows) = (outputs.for_groups(select), outputs.for_windows(select));
        let (rows, sorted, sort_keys) =
            (outputs.for_rows(select, false), outputs.for_rows(select, true), outputs.for_sort_key());
        let lenient = Scope { keeps_ambiguous: true, ..scope };
        lenient.clause_with(&mut select.having, &groups, &windows)?;
        scope.clause_with(&mut select.qualify, &rows, &windows)?;
        scope.clause_with(&mut select.distinct, &sort_keys, &windows)?;
        order.iter_mut().try_for_each(|OrderByExpr { expr, .. }| {
            lenient.clause_with(expr, if matches!(expr, Expr::Identifier(_)) { &sort_keys } else { &sorted }, &windows)
        })
    }

    /// `before` has the tables to the left, which a lateral one can see.
    fn joins(&self, from: &mut TableWithJoins, before: &Source) -> Result<Source> {
        let mut left = self.table(&mut from.relation, before)?;
        for join in &mut from.joins {
            let right = self.table(&mut join.relation, &before.beside(&left))?;
            let both = left.join(&right, &mut join.join_operator);
            constraint_mut(&mut join.join_operator).map(|on| self.inside(&both).clause(on)).transpose()?;
            left = match join.join_operator {
                JoinOperator::LeftSemi(_) | JoinOperator::LeftAnti(_) => left,
                JoinOperator::RightSemi(_) | JoinOperator::RightAnti(_) => right,
                _ => both,
            };
        }
        Ok(left)
    }

    fn table(&self, factor: &mut TableFactor, before: &Source) -> Result<Source> {
        match factor {
            TableFactor::NestedJoin { table_with_joins, alias: None } => return self.joins(table_with_joins, before),
            TableFactor::NestedJoin { table_with_joins, .. } => {
                if !self.joins(table_with_joins, before)?.merged.is_empty() {
                    return Err(refuse("a right or full join with `USING` cannot have an alias", "use a subquery"));
                }
            }
            TableFactor::Derived { lateral: false, subquery, .. } => self.query(subquery)?,
            TableFactor::Derived { .. } | TableFactor::UNNEST { .. } => {
                Scope { is_lateral: true, ..self.inside(before) }.clause(factor)?;
            }
            _ => self.subqueries(factor)?,
        }
        Ok(Source::of_table(number_of(factor).and_then(|number| self.columns.get(&number))))
    }

    /// For a part whose own names are not those of this scope.
    fn subqueries(&self, part: &mut impl VisitMut) -> Result<()> {
        self.inside(&Source::of_table(None)).clause(part)
    }

    fn clause(&self, clause: &mut impl VisitMut) -> Result<()> {
        self.clause_with(clause, &Preferred::new(), &Preferred::new())
    }

    fn clause_with(&self, clause: &mut impl VisitMut, preferred: &Preferred, in_windows: &Preferred) -> Result<()> {
        visit(clause, &mut Clause { scope: self, preferred, in_windows, queries: 0, calls: Vec::new() })
    }

    fn call(&self, expr: &Expr) -> Option<Call> {
        let Expr::Function(call) = expr else { return None };
        match upper_name(&call.name).to_lowercase() {
            _ if call.over.is_some() => Some(Call::Window),
            name if self.provider.environment.state.aggregate_functions().contains_key(&name) => Some(Call::Aggregate),
            name => is_volatile(&name).then_some(Call::Volatile),
        }
    }

    /// A name such as `table.row.field` in the form that DataFusion also reads for a row of an outer query.
    fn nested_field(&self, parts: &[Ident]) -> Option<Expr> {
        let sources = std::iter::successors(Some(self), |scope| scope.outer).map(|scope| scope.source);
        let (root, fields) = sources.take_while(|source| !source.is_partial).find_map(|source| {
            let qualified = Expr::CompoundIdentifier(parts.get(..2)?.to_vec());
            if source.columns.iter().any(|column| super::source::names_column(&qualified, column)) {
                return Some((qualified, &parts[2..]));
            }
            let is_column = matches!(source.meaning(&parts[0].value), Meaning::Column(_));
            is_column.then(|| (Expr::Identifier(parts[0].clone()), &parts[1..]))
        })?;
        Some(fields.iter().fold(root, |row, name| wildcards::field(row, &name.value)))
    }

    /// The column of a name that stands for a key, or that DataFusion would not find.
    fn key(&self, name: &Ident) -> Result<Option<Expr>> {
        let scopes = std::iter::successors(Some(self), |scope| scope.outer).take_while(|it| !it.source.is_partial);
        let meanings = scopes.map(|scope| (scope, scope.source.meaning(&name.value)));
        let mut meanings = meanings.filter(|(_, meaning)| !matches!(meaning, Meaning::Nothing));
        match meanings.next() {
            Some((scope, Meaning::Key(column))) => Ok(Some(scope.source.key_value(column))),
            // DataFusion puts these tables and the outer query's into one scope, where a shared name is ambiguous.
            Some((scope, Meaning::Column(column))) if self.spells_out && scope.is_lateral => {
                Ok(Some(scope.source.key_value(column)))
            }
            Some((_, Meaning::Ambiguous)) if self.keeps_ambiguous => Ok(None),
            // DataFusion would take the outer query's column.
            Some((_, Meaning::Ambiguous)) if meanings.any(|(_, meaning)| matches!(meaning, Meaning::Column(_))) => {
                let error =
                    refuse(format!("the column `{}` is ambiguous", name.value), "put its table's name before it");
                Err(error.at(Name::new("", name.span.start).location()))
            }
            _ => Ok(None),
        }
    }
}

/// A call whose value does not follow from one row.
#[derive(PartialEq)]
enum Call {
    Aggregate,
    Window,
    Volatile,
}

struct Clause<'a> {
    scope: &'a Scope<'a>,
    preferred: &'a Preferred,
    in_windows: &'a Preferred,
    /// How many subqueries the walk is in. They have a walk of their own.
    queries: usize,
    /// The calls that it is in.
    calls: Vec<Call>,
}

impl Clause<'_> {
    fn replacement(&self, name: &Ident) -> Result<Option<Expr>> {
        let output = match self.scope.source.meaning(&name.value) {
            Meaning::Nothing => self.preferred.get(&name.value),
            _ if self.calls.contains(&Call::Aggregate) => None,
            _ if self.calls.contains(&Call::Window) => self.in_windows.get(&name.value),
            _ => self.preferred.get(&name.value),
        };
        output.map_or_else(|| self.scope.key(name), |value| value.as_ref().map(copy).transpose())
    }
}

/// The budget counts each copy, because they multiply in nested subqueries.
pub(super) fn copy(value: &Expr) -> Result<Expr> {
    let mut copy = value.clone();
    visit_expressions(&mut copy, &mut |_| flow(budget::charge(COPIED_BYTES)))?;
    Ok(copy)
}

impl VisitorMut for Clause<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.queries += 1;
        flow(if self.queries == 1 { self.scope.query(query) } else { Ok(()) })
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.queries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.calls.extend(self.scope.call(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.calls.pop_if(|_| self.scope.call(expr).is_some());
        if let (Expr::CompoundIdentifier(parts), 0, true) = (&*expr, self.queries, self.scope.spells_out)
            && let Some(field) = self.scope.nested_field(parts)
        {
            *expr = field;
        }
        let (Expr::Identifier(name), 0) = (&*expr, self.queries) else { return ControlFlow::Continue(()) };
        flow(self.replacement(name).map(|new| new.into_iter().for_each(|new| *expr = new)))
    }
}
