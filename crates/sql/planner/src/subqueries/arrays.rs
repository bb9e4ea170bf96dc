//! The rows that `ARRAY(query)` aggregates. Only planning shows how many columns the query has.

use super::{carry, columns, filter, numbered, project, unsupported};
use datafusion::common::Result;
use datafusion::logical_expr::planner::{PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning};
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, LogicalPlanBuilder, ScalarUDF, SortExpr, lit};
use datafusion::sql::sqlparser::ast::{
    self, Ident, OrderByExpr, OrderByKind, OrderBySort, SelectItem, SetExpr, TableFactor,
};
use keystead_sql_batch::visit::visit;
use keystead_stream::Error;
use std::ops::ControlFlow;
use std::sync::Arc;

/// A subquery with this alias gives the element as `$0`, and its sort keys as `$1`, `$2`, ...
pub(crate) const ELEMENTS: &str = "$array elements";

pub(crate) fn sort_keys(query: &ast::Query) -> &[OrderByExpr] {
    if let Some(OrderByKind::Expressions(keys)) = query.order_by.as_ref().map(|order| &order.kind) { keys } else { &[] }
}

/// Holds the function `ROW`.
#[derive(Debug)]
pub(crate) struct Elements(pub(crate) Arc<ScalarUDF>);

impl RelationPlanner for Elements {
    fn plan_relation(&self, factor: TableFactor, context: &mut dyn RelationPlannerContext) -> Result<RelationPlanning> {
        Ok(match factor {
            TableFactor::Derived { subquery, alias: Some(alias), .. } if alias.name.value == ELEMENTS => {
                RelationPlanning::Planned(Box::new(PlannedRelation::new(self.plan(subquery, context)?, Some(alias))))
            }
            other => RelationPlanning::Original(Box::new(other)),
        })
    }
}

impl Elements {
    fn plan(&self, mut subquery: Box<ast::Query>, context: &mut dyn RelationPlannerContext) -> Result<LogicalPlan> {
        // Keys are planned twice, and may have subqueries of this kind themselves.
        keystead_sql_types::budget::check().map_err(carry)?;
        let (mut keys, mut added, mut is_distinct) = (sort_keys(&subquery).to_vec(), 0, false);
        if let SetExpr::Select(select) = &mut *subquery.body {
            is_distinct = select.distinct == Some(ast::Distinct::Distinct);
            for key in keys.iter_mut().filter(|key| !matches!(key.expr, ast::Expr::Identifier(_))) {
                visit(&mut key.expr, &mut Aliases { items: &select.projection, context, depth: 0 }).map_err(carry)?;
            }
            added = keys.iter_mut().map(|key| usize::from(select_key(&mut key.expr, &mut select.projection))).sum();
        }
        if is_distinct && let Some(order) = &mut subquery.order_by {
            order.kind = OrderByKind::Expressions(keys.clone());
        }
        let mut rows = context.plan(TableFactor::Derived { lateral: false, subquery, alias: None, sample: None })?;
        let mut fields = columns(&rows);
        fields.truncate(fields.len() - added);
        let mut order = Vec::new();
        for OrderByExpr { expr, options, .. } in keys {
            let unknown = || unsupported("a position in ORDER BY is not that of a column", "name the column");
            let value = match position(&expr) {
                Some(at) => fields.get(at).cloned().ok_or_else(unknown)?,
                None => context.sql_to_expr(expr, rows.schema())?,
            };
            let ascends = match options.sort {
                None | Some(OrderBySort::Asc) => true,
                Some(OrderBySort::Desc) => false,
                Some(OrderBySort::Using(_)) => return Err(unsupported("ORDER BY has USING", "write ASC or DESC")),
            };
            order.push(value.sort(ascends, options.nulls_first.unwrap_or(ascends)));
        }
        if is_distinct && added > 0 {
            rows = first_of_equal(rows, &fields, &order)?;
        }
        let element = if fields.len() == 1 { fields.remove(0) } else { self.0.call(fields) };
        let values = [element].into_iter().chain(order.into_iter().map(|key| key.expr));
        project(rows, values.enumerate().map(|(at, value)| value.alias(format!("${at}"))).collect())
    }
}

/// Expands the aliases in a sort key, which hide columns there but not in the select list.
struct Aliases<'a> {
    items: &'a [SelectItem],
    context: &'a dyn RelationPlannerContext,
    /// Within an aggregate or a subquery, which see the columns.
    depth: usize,
}

impl ast::VisitorMut for Aliases<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut ast::Query) -> ControlFlow<Error> {
        // The end of the expression that holds it undoes this.
        self.depth = self.depth.max(1);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        let aggregate = |name: String| self.context.context_provider().get_aggregate_meta(&name.to_lowercase());
        let aggregates = matches!(expr, ast::Expr::Function(call) if aggregate(call.name.to_string()).is_some());
        self.depth += usize::from(self.depth > 0 || aggregates);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        let aliased = self.items.iter().find_map(|item| match (item, &*expr) {
            (SelectItem::ExprWithAlias { expr, alias }, ast::Expr::Identifier(name)) => {
                (alias.value == name.value).then_some(expr)
            }
            _ => None,
        });
        if let Some(aliased) = aliased.filter(|_| self.depth == 0) {
            *expr = ast::Expr::Nested(Box::new(aliased.clone()));
        }
        self.depth = self.depth.saturating_sub(1);
        keystead_sql_types::budget::check().map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

fn position(key: &ast::Expr) -> Option<usize> {
    let ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) = key else { return None };
    digits.parse::<usize>().ok()?.checked_sub(1)
}

/// Makes a key refer to the select list. Returns whether that needed a further item.
fn select_key(key: &mut ast::Expr, items: &mut Vec<SelectItem>) -> bool {
    let is_named = |item: &SelectItem| match (item, &*key) {
        (SelectItem::ExprWithAlias { alias, .. }, ast::Expr::Identifier(name)) => alias.value == name.value,
        (SelectItem::UnnamedExpr(ast::Expr::CompoundIdentifier(parts)), ast::Expr::Identifier(name)) => {
            parts.last().is_some_and(|last| last.value == name.value)
        }
        (item, key) => matches!(item, SelectItem::UnnamedExpr(column) if column == key),
    };
    if position(key).is_some() || items.iter().any(is_named) {
        return false;
    }
    let selected = items.iter().find_map(|item| match item {
        SelectItem::ExprWithAlias { expr, alias } if *expr == *key => Some(alias.clone()),
        _ => None,
    });
    let alias = selected.clone().unwrap_or_else(|| Ident::with_quote('`', format!("$key{}", items.len())));
    let expr = std::mem::replace(key, ast::Expr::Identifier(alias.clone()));
    items.extend(selected.is_none().then_some(SelectItem::ExprWithAlias { expr, alias }));
    selected.is_none()
}

/// Keeps the first of the rows that only their added keys tell apart. A limit counts those that are kept.
fn first_of_equal(rows: LogicalPlan, fields: &[Expr], order: &[SortExpr]) -> Result<LogicalPlan> {
    match rows {
        LogicalPlan::Limit(limit) => {
            let kept = LogicalPlanBuilder::from(first_of_equal((*limit.input).clone(), fields, order)?);
            Ok(LogicalPlan::Limit(Limit { input: kept.sort(order.to_vec())?.build()?.into(), ..limit }))
        }
        LogicalPlan::Sort(sort) => first_of_equal(Arc::unwrap_or_clone(sort.input), fields, order),
        rows => {
            let own = columns(&rows);
            let (rows, number) = numbered(rows, fields.to_vec(), order.to_vec(), "$place".to_owned())?;
            project(filter(rows, vec![number.lt_eq(lit(1_u64))])?, own)
        }
    }
}
