//! Turns subqueries into joins, for streaming and batch queries.
//!
//! DataFusion's own rules give wrong rows for `IN` with `NULL`, for aggregates of no rows, and for conditions that they
//! move past windows, offsets and equal names. The order of joins, keys and columns here is theirs, because the state
//! in savepoints has that layout.

pub(super) mod arrays;
mod correlation;
mod domain;
mod forms;
mod joins;
mod nullable;
mod total;

pub(super) use forms::{ROW_TEST, standardize};
pub(super) use nullable::NullableSubqueries;

use super::errors::carry;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DataFusionError, Result};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Distinct, Expr, ExprFunctionExt, Filter, Join, JoinType, LogicalPlan, Projection, SortExpr, Subquery, Window,
    WindowFrame, ident,
};
use datafusion::optimizer::replace_distinct_aggregate::ReplaceDistinctWithAggregate;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use joins::Outer;
use keystead_sql_syntax::refuse;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct SubqueriesToJoins;

impl OptimizerRule for SubqueriesToJoins {
    fn name(&self) -> &str {
        "subqueries_to_joins"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let flat = flatten(plan, config)?;
        if flat.transformed {
            flat.data.apply_with_subqueries(|node| match node.contains_outer_reference() {
                true => Err(correlated_in("a nested subquery")),
                false => Ok(TreeNodeRecursion::Continue),
            })?;
        }
        Ok(flat)
    }
}

fn unsupported(cause: impl Into<String>, remedy: &str) -> DataFusionError {
    carry(refuse(cause, remedy))
}

fn correlated_in(place: &str) -> DataFusionError {
    unsupported(format!("a subquery cannot use a column of the outer query in {place}"), "use a join")
}

pub(super) fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(exists) => Some(&exists.subquery),
        Expr::InSubquery(membership) => Some(&membership.subquery),
        Expr::SetComparison(comparison) => Some(&comparison.subquery),
        _ => None,
    }
}

fn has(expr: &Expr, is_wanted: &dyn Fn(&Expr) -> bool) -> bool {
    expr.exists(|part| Ok(is_wanted(part))).unwrap_or(true)
}

pub(super) fn has_subquery(expr: &Expr) -> bool {
    has(expr, &|part| subquery_of(part).is_some())
}

/// Whether DataFusion's batch engine evaluates this subquery itself, once.
fn runs_once(expr: &Expr, config: &dyn OptimizerConfig) -> bool {
    matches!(expr, Expr::ScalarSubquery(subquery) if subquery.outer_ref_columns.is_empty()) && is_batch(config)
}

fn is_batch(config: &dyn OptimizerConfig) -> bool {
    config.options().optimizer.enable_physical_uncorrelated_scalar_subquery
}

fn needs_join(expr: &Expr, config: &dyn OptimizerConfig) -> bool {
    has(expr, &|part| subquery_of(part).is_some() && !runs_once(part, config))
}

/// Replaces the outermost parts for which `replacement` has one.
fn substitute(expr: Expr, replacement: &mut dyn FnMut(&Expr) -> Result<Option<Expr>>) -> Result<Expr> {
    let replaced = expr.transform_down(|part| {
        Ok(replacement(&part)?
            .map_or(Transformed::no(part), |new| Transformed::new(new, true, TreeNodeRecursion::Jump)))
    });
    Ok(replaced?.data)
}

fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

fn project(input: LogicalPlan, values: Vec<Expr>) -> Result<LogicalPlan> {
    Projection::try_new(values, Arc::new(input)).map(LogicalPlan::Projection)
}

fn filter(input: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    let Some(condition) = conjunction(conditions) else { return Ok(input) };
    Filter::try_new(condition, Arc::new(input)).map(LogicalPlan::Filter)
}

/// Appends a row number, and returns its column.
fn numbered(input: LogicalPlan, keys: Vec<Expr>, order: Vec<SortExpr>, name: String) -> Result<(LogicalPlan, Expr)> {
    let number = row_number().partition_by(keys).order_by(order).window_frame(WindowFrame::new(Some(true))).build()?;
    Ok((LogicalPlan::Window(Window::try_new(vec![number.alias(&name)], Arc::new(input))?), ident(name)))
}

fn flatten(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    // The join flattens its LATERAL subquery, after it has looked for an aggregate in it.
    let skip_lateral = |node| {
        let next = if matches!(node, LogicalPlan::Subquery(_)) {
            TreeNodeRecursion::Jump
        } else {
            TreeNodeRecursion::Continue
        };
        Ok(Transformed::new(node, false, next))
    };
    plan.transform_down_up(skip_lateral, |node| {
        if let LogicalPlan::Join(join) = &node
            && let Some(subquery) = lateral(&join.right)
        {
            let joined = Outer::new((*join.left).clone(), config).lateral(join, subquery)?;
            return Ok(Transformed::yes(flatten(joined, config)?.data));
        }
        if matches!(node, LogicalPlan::Distinct(Distinct::On(_)))
            && is_batch(config)
            && node.exists(|below| Ok(below.contains_outer_reference()))?
        {
            let grouped = ReplaceDistinctWithAggregate::new().rewrite(node, config)?;
            return Ok(Transformed::yes(flatten(grouped.data, config)?.data));
        }
        let stop_at_subquery =
            |expr: &Expr| Ok(if has_subquery(expr) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue });
        match node.apply_expressions(stop_at_subquery)? {
            TreeNodeRecursion::Stop => flatten_node(node, config).map(Transformed::yes),
            _ => Ok(Transformed::no(node)),
        }
    })
}

fn lateral(plan: &LogicalPlan) -> Option<LogicalPlan> {
    match plan {
        LogicalPlan::Subquery(subquery) => Some((*subquery.subquery).clone()),
        LogicalPlan::SubqueryAlias(alias) => lateral(&alias.input),
        _ => None,
    }
}

fn flatten_node(node: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    let exprs = node.expressions();
    if !exprs.iter().any(|expr| needs_join(expr, config)) {
        return flatten_inside(node, config);
    }
    match node {
        LogicalPlan::Filter(Filter { predicate, input, .. }) => {
            Outer::new(Arc::unwrap_or_clone(input), config).keep(split_conjunction_owned(predicate))
        }
        LogicalPlan::Join(join) => flatten_join(join, config),
        LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) => {
            let (mut outer, names) = (Outer::new(node.inputs()[0].clone(), config), NamePreserver::new(&node));
            let values = exprs.into_iter().map(|expr| Ok(names.save(&expr).restore(outer.value(expr)?)));
            node.with_new_exprs(values.collect::<Result<_>>()?, vec![outer.plan])
        }
        _ => Err(unsupported("a subquery is not supported in this clause", "select its value in an inner query")),
    }
}

/// Flattens the plans of the subqueries that remain in a node.
fn flatten_inside(node: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    Ok(node.map_subqueries(|subquery| subquery.map_children(|plan| flatten(plan, config)))?.data)
}

/// Moves each condition that has a subquery into a filter below or above the join.
fn flatten_join(mut join: Join, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    let (filters_left, filters_right) = join.join_type.on_lr_is_preserved();
    let (mut kept, mut above) = (Vec::new(), Vec::new());
    for condition in join.filter.take().into_iter().flat_map(split_conjunction_owned) {
        let reads = |side: &LogicalPlan| reads(&condition, &|column| side.schema().has_column(column));
        let side = if !needs_join(&condition, config) {
            kept.push(condition);
            continue;
        } else if filters_left && !reads(&join.right) {
            &mut join.left
        } else if filters_right && !reads(&join.left) {
            &mut join.right
        } else if join.join_type == JoinType::Inner {
            above.push(condition);
            continue;
        } else {
            let cause = "a subquery in the condition of an outer join can only filter the optional side";
            return Err(unsupported(cause, "select its value in an inner query"));
        };
        *side = Arc::new(Outer::new((**side).clone(), config).keep(vec![condition])?);
    }
    join.filter = conjunction(kept);
    let join = flatten_inside(LogicalPlan::Join(join), config)?;
    Outer::new(join, config).keep(above)
}

/// Whether an expression or one of its subqueries reads a wanted column.
fn reads(expr: &Expr, is_wanted: &dyn Fn(&Column) -> bool) -> bool {
    has(expr, &|part| match part {
        Expr::Column(column) | Expr::OuterReferenceColumn(_, column) => is_wanted(column),
        _ => subquery_of(part).is_some_and(|inner| inner.outer_ref_columns.iter().any(|outer| reads(outer, is_wanted))),
    })
}
