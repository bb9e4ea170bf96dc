//! Gives an alias to a subquery in `FROM` where DataFusion would otherwise take a name for the wrong column.
//!
//! Without an alias, the tables inside it stay visible and hide those of an outer query. Its columns also lose to the
//! select list's aliases in `HAVING` and `QUALIFY`. Other subqueries get none, since queries may name those tables.

use crate::visit::{visit, visit_expressions};
use datafusion::sql::sqlparser::ast::{
    Expr, Ident, Query, Select, SelectItem, SetExpr, TableAlias, TableFactor, TableWithJoins, VisitMut, VisitorMut,
};
use keystead_stream::{Error, Result};
use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Continue};

pub fn name_subqueries(tree: &mut impl VisitMut) -> Result<()> {
    visit(tree, &mut Scopes::default())
}

/// Removes the parentheses in `(SELECT ...) ORDER BY key`, which would hide the select's tables from the key. They stay
/// around a select with an order or a limit of its own.
pub fn show_tables_to_order(query: &mut Query) {
    while let (SetExpr::Query(inner), Some(_)) = (&mut *query.body, &query.order_by)
        && matches!(**inner, Query { order_by: None, limit_clause: None, .. })
        && (query.with.is_none() || inner.with.is_none())
    {
        query.with = query.with.take().or(inner.with.take());
        query.body = inner.body.clone();
    }
}

type Names = BTreeSet<String>;

#[derive(Default)]
struct Scopes {
    selects: Vec<Scope>,
    aliases: usize,
}

#[derive(Default)]
struct Scope {
    tables: Names,
    /// The qualifiers of its columns, and those that its subqueries do not define.
    used: Names,
    /// Whether the walk is in a subquery of its `FROM`, which cannot see `tables`.
    is_hidden: bool,
}

impl Scopes {
    fn hide(&mut self, factor: &TableFactor, is_hidden: bool) -> ControlFlow<Error> {
        if let (Some(scope), TableFactor::Derived { lateral: false, .. }) = (self.selects.last_mut(), factor) {
            scope.is_hidden = is_hidden;
        }
        Continue(())
    }
}

impl VisitorMut for Scopes {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let tables = factors(&mut select.from).into_iter().filter_map(name_of).collect();
        self.selects.push(Scope { tables, ..Scope::default() });
        Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        self.hide(factor, true)
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        self.hide(factor, false)
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let (Some(scope), Expr::CompoundIdentifier(parts)) = (self.selects.last_mut(), expr) {
            scope.used.extend(parts.iter().rev().skip(1).map(|part| part.value.clone()));
        }
        Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let Scope { tables, used, .. } = self.selects.pop().unwrap_or_default();
        let (free, may_shadow) = (&used - &tables, filters_by_alias(select));
        let is_outer =
            |name| self.selects.iter().any(|scope| !scope.is_hidden && scope.tables.contains::<String>(name));
        for factor in factors(&mut select.from) {
            let TableFactor::Derived { subquery, alias: alias @ None, .. } = factor else { continue };
            let inner = inner_tables(&mut subquery.body);
            let named: Vec<&String> = free.iter().filter(|name| inner.contains(*name)).collect();
            if (may_shadow && named.is_empty()) || named.into_iter().any(is_outer) {
                self.aliases += 1;
                let name = Ident::with_quote('`', format!("subquery {}", self.aliases));
                *alias = Some(TableAlias { explicit: true, name, columns: Vec::new(), at: None });
            }
        }
        if let Some(outer) = self.selects.last_mut() {
            outer.used.extend(free);
        }
        Continue(())
    }
}

/// Whether `HAVING` or `QUALIFY` has a name that may be both an alias and a column. Beside `*` it cannot be both.
fn filters_by_alias(select: &mut Select) -> bool {
    let (items, mut is_found) = (&select.projection, false);
    let aliases: BTreeSet<&str> = items
        .iter()
        .filter_map(|item| if let SelectItem::ExprWithAlias { alias, .. } = item { Some(&*alias.value) } else { None })
        .collect();
    for condition in select.having.iter_mut().chain(&mut select.qualify) {
        // The walk fails only if the callback does.
        let _ = visit_expressions(condition, &mut |part| {
            is_found |= matches!(part, Expr::Identifier(name) if aliases.contains(&*name.value));
            Continue(())
        });
    }
    is_found && !items.iter().any(|item| matches!(item, SelectItem::Wildcard(_)))
}

/// The tables that a select can name.
pub fn factors(from: &mut [TableWithJoins]) -> Vec<&mut TableFactor> {
    let mut all = Vec::new();
    for TableWithJoins { relation, joins } in from {
        for factor in std::iter::once(relation).chain(joins.iter_mut().map(|join| &mut join.relation)) {
            match factor {
                TableFactor::NestedJoin { table_with_joins, alias: None } => {
                    all.extend(factors(std::slice::from_mut(&mut **table_with_joins)));
                }
                other => all.push(other),
            }
        }
    }
    all
}

fn name_of(factor: &mut TableFactor) -> Option<String> {
    match factor {
        TableFactor::Table { name, alias: None, .. } => Some(name.0.last()?.as_ident()?.value.clone()),
        _ => Some(alias_mut(factor)?.as_ref()?.name.value.clone()),
    }
}

pub fn alias_mut(factor: &mut TableFactor) -> Option<&mut Option<TableAlias>> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::TableFunction { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::NestedJoin { alias, .. }
        | TableFactor::MatchRecognize { alias, .. } => Some(alias),
        _ => None,
    }
}

/// The names that DataFusion may keep as qualifiers of a query's columns.
fn inner_tables(body: &mut SetExpr) -> Names {
    let of_factor = |factor: &mut TableFactor| match factor {
        TableFactor::Derived { subquery, alias: None, .. } => inner_tables(&mut subquery.body),
        other => name_of(other).into_iter().collect(),
    };
    match body {
        SetExpr::Select(select) => factors(&mut select.from).into_iter().flat_map(of_factor).collect(),
        SetExpr::Query(query) => inner_tables(&mut query.body),
        SetExpr::SetOperation { left, .. } => inner_tables(left),
        _ => Names::new(),
    }
}
