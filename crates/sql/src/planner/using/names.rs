//! Walks each clause of a query with the columns that it can see, and qualifies the bare names of keys.

use super::source::{Meaning, Source, identifier, names_column};
use super::{Columns, number_of};
use crate::planner::environment::Environment;
use crate::planner::normalize::{constraint_mut, flow, upper_name};
use crate::syntax::{Name, refuse, visit, visit_expressions};
use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, JoinOperator, OrderByExpr, OrderByKind, Query, Select, SelectItem, SetExpr, TableFactor,
    TableWithJoins, VisitMut, VisitorMut,
};
use keystead_stream::{Error, Result};
use std::collections::BTreeMap;
use std::ops::ControlFlow;

pub(super) fn resolve(query: &mut Query, columns: &Columns, environment: &Environment) -> Result<()> {
    Scope { columns, environment, source: &Source::default(), outer: None }.query(query)
}

/// The names of a select list that a clause prefers to the tables' columns, with what replaces each, if anything.
type Outputs = BTreeMap<String, Option<Expr>>;

#[derive(Clone, Copy)]
struct Scope<'a> {
    columns: &'a Columns,
    environment: &'a Environment,
    source: &'a Source,
    outer: Option<&'a Scope<'a>>,
}

impl Scope<'_> {
    fn inside<'a>(&'a self, source: &'a Source) -> Scope<'a> {
        Scope { source, outer: Some(self), ..*self }
    }

    fn query(&self, query: &mut Query) -> Result<()> {
        query.with.iter_mut().flat_map(|with| &mut with.cte_tables).try_for_each(|cte| self.query(&mut cte.query))?;
        match (&mut *query.body, query.order_by.as_mut().map(|order| &mut order.kind)) {
            (SetExpr::Select(select), Some(OrderByKind::Expressions(order))) => self.select(select, order),
            (body, _) => self.body(body).and_then(|()| self.subqueries(&mut query.order_by)),
        }
    }

    fn body(&self, body: &mut SetExpr) -> Result<()> {
        match body {
            SetExpr::Select(select) => self.select(select, &mut Vec::new()),
            SetExpr::SetOperation { left, right, .. } => self.body(left).and_then(|()| self.body(right)),
            other => self.clause(other),
        }
    }

    fn select(&self, select: &mut Select, order: &mut Vec<OrderByExpr>) -> Result<()> {
        let mut source = Source::default();
        for from in &mut select.from {
            source = source.beside(&self.joins(from, &source)?);
        }
        let scope = self.inside(&source);
        scope.clause(&mut select.projection)?;
        scope.clause(&mut select.selection)?;
        scope.clause(&mut select.group_by)?;
        scope.clause(&mut select.named_window)?;
        source.expand(select, order);

        let mut outputs = outputs(&select.projection, &source);
        let is_alias = |name: &str| {
            select
                .projection
                .iter()
                .any(|item| matches!(item, SelectItem::ExprWithAlias { alias, .. } if alias.value == name))
        };
        // These two clauses find an alias by themselves.
        let sorted =
            outputs.iter().map(|(name, value)| (name.clone(), value.clone().filter(|_| !is_alias(name)))).collect();
        scope.clause_with(order, &sorted)?;
        scope.clause_with(&mut select.distinct, &sorted)?;
        scope.clause_with(&mut select.qualify, &outputs)?;
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            for key in keys {
                visit_expressions(key, &mut |part| {
                    outputs.retain(
                        |name, _| !matches!(source.meaning(name), Meaning::Key(key) if names_column(part, key)),
                    );
                    ControlFlow::Continue(())
                })?;
            }
        }
        scope.clause_with(&mut select.having, &outputs)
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
            TableFactor::NestedJoin { table_with_joins, .. } => drop(self.joins(table_with_joins, before)?),
            TableFactor::Derived { lateral: false, subquery, .. } => self.query(subquery)?,
            TableFactor::Derived { .. } | TableFactor::UNNEST { .. } => self.inside(before).clause(factor)?,
            _ => self.subqueries(factor)?,
        }
        Ok(Source::of_table(number_of(factor).and_then(|number| self.columns.get(&number))))
    }

    /// For a part whose own names are not those of this scope.
    fn subqueries(&self, part: &mut impl VisitMut) -> Result<()> {
        self.inside(&Source::of_table(None)).clause(part)
    }

    fn clause(&self, clause: &mut impl VisitMut) -> Result<()> {
        self.clause_with(clause, &Outputs::new())
    }

    fn clause_with(&self, clause: &mut impl VisitMut, outputs: &Outputs) -> Result<()> {
        visit(clause, &mut Clause { scope: self, outputs, queries: 0, aggregates: 0 })
    }

    /// The column of a name that stands for a key.
    fn key(&self, name: &Ident) -> Result<Option<Expr>> {
        let sources = std::iter::successors(Some(self), |scope| scope.outer).map(|scope| scope.source);
        let meanings = sources.take_while(|source| !source.is_partial).map(|source| source.meaning(&name.value));
        let mut meanings = meanings.filter(|meaning| !matches!(meaning, Meaning::Nothing));
        match meanings.next() {
            Some(Meaning::Key(column)) => Ok(Some(identifier(column))),
            // DataFusion would take the outer query's column.
            Some(Meaning::Ambiguous) if meanings.any(|meaning| matches!(meaning, Meaning::Column(_))) => {
                let error =
                    refuse(format!("the column `{}` is ambiguous", name.value), "put its table's name before it");
                Err(error.at(Name::new("", name.span.start).location()))
            }
            _ => Ok(None),
        }
    }
}

/// The selected names that do not mean just one column of the tables.
fn outputs(items: &[SelectItem], source: &Source) -> Outputs {
    let mut named = BTreeMap::<String, Vec<Option<Expr>>>::new();
    let mut add = |name: &str, value| named.entry(name.to_owned()).or_default().push(value);
    for item in items {
        match item {
            SelectItem::ExprWithAlias { alias, expr } => {
                add(
                    &alias.value,
                    Some(expr.clone()).filter(|_| !matches!(source.meaning(&alias.value), Meaning::Nothing)),
                );
            }
            SelectItem::UnnamedExpr(expr @ Expr::CompoundIdentifier(parts)) => {
                parts.last().into_iter().for_each(|name| add(&name.value, Some(expr.clone())));
            }
            SelectItem::QualifiedWildcard(table, _) => {
                source.columns_of(table).for_each(|column| add(&column.name, Some(identifier(column))));
            }
            _ => {}
        }
    }
    named.retain(|name, values| values.len() == 1 && !matches!(source.meaning(name), Meaning::Column(_)));
    named.into_iter().map(|(name, mut values)| (name, values.remove(0))).collect()
}

struct Clause<'a> {
    scope: &'a Scope<'a>,
    outputs: &'a Outputs,
    /// How many subqueries the walk is in. They have a walk of their own.
    queries: usize,
    /// How many aggregates or window functions it is in. Their arguments are the tables' columns.
    aggregates: usize,
}

impl Clause<'_> {
    fn is_aggregate(&self, expr: &Expr) -> bool {
        let known = self.scope.environment.state.aggregate_functions();
        matches!(expr, Expr::Function(call) if call.over.is_some() || known.contains_key(&upper_name(&call.name).to_lowercase()))
    }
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
        self.aggregates += usize::from(self.is_aggregate(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        self.aggregates -= usize::from(self.is_aggregate(expr));
        let (Expr::Identifier(name), 0) = (&*expr, self.queries) else { return ControlFlow::Continue(()) };
        let replacement = match self.outputs.get(&name.value) {
            Some(output)
                if self.aggregates == 0 || matches!(self.scope.source.meaning(&name.value), Meaning::Nothing) =>
            {
                Ok(output.clone())
            }
            _ => self.scope.key(name),
        };
        flow(replacement.map(|new| new.into_iter().for_each(|new| *expr = new)))
    }
}
