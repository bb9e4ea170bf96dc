//! A subquery over an aggregate without `GROUP BY`. It has a row even for an outer row that matches no input.

use super::correlation::keeps_first_row;
use super::{columns, has, subquery_of, substitute};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, DFSchemaRef, Result, ScalarValue};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Distinct, Expr, GroupingSet, LogicalPlan, lit};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use std::cell::Cell;
use std::sync::Arc;

/// Merging projections can multiply the size of their expressions.
const MAX_NODES: usize = 10_000;

/// A condition, and the columns that it may read.
pub(super) type Guard<'a> = (&'a Expr, &'a DFSchemaRef);

/// The subquery's only row, as expressions over the aggregate's results and the outer row.
pub(super) struct Total {
    pub(super) aggregate: Aggregate,
    /// Whether the row passes `HAVING` and other filters.
    pub(super) passes: Expr,
    pub(super) values: Vec<Expr>,
}

impl Total {
    pub(super) fn of(plan: &LogicalPlan) -> Option<Total> {
        Total::over(plan, &<[Expr]>::is_empty)
    }

    /// The row of the empty grouping set, which is one among others.
    pub(super) fn of_sets(plan: &LogicalPlan) -> Option<Total> {
        let has_limit = plan.exists(|node| Ok(matches!(node, LogicalPlan::Limit(_)))).ok()?;
        Total::over(plan, &has_empty_set).filter(|_| !has_limit)
    }

    fn over(plan: &LogicalPlan, is_total: &dyn Fn(&[Expr]) -> bool) -> Option<Total> {
        let input = match plan {
            LogicalPlan::Aggregate(aggregate) if is_total(&aggregate.group_expr) => {
                let total = Total { aggregate: aggregate.clone(), passes: lit(true), values: columns(plan) };
                return (!plan.contains_outer_reference()).then_some(total);
            }
            LogicalPlan::Aggregate(distinct) if distinct.aggr_expr.is_empty() => &*distinct.input,
            LogicalPlan::Projection(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::SubqueryAlias(_)
            | LogicalPlan::Distinct(Distinct::All(_)) => plan.inputs()[0],
            _ => return None,
        };
        let mut total = Total::over(input, is_total)?;
        let nodes = Cell::new(0);
        let mut inline = |expr: &Expr| inline(expr, input.schema(), &total.values, &nodes);
        match plan {
            LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) => {
                total.values = plan.expressions().iter().map(&mut inline).collect::<Option<_>>()?;
            }
            LogicalPlan::Filter(filter) => total.passes = total.passes.and(inline(&filter.predicate)?),
            LogicalPlan::Limit(limit) if !keeps_first_row(limit)? => total.passes = lit(false),
            _ => {}
        }
        Some(total)
    }

    /// The value of an expression over the aggregate's results when it has no input.
    pub(super) fn without_input(&self, expr: &Expr) -> Result<Expr> {
        let Aggregate { schema, aggr_expr, .. } = &self.aggregate;
        let constant = substitute(expr.clone(), &mut |part| {
            let Expr::Column(column) = part else { return Ok(None) };
            let at = schema.index_of_column(column)?;
            let ty = schema.field(at).data_type();
            let call = at.checked_sub(schema.fields().len() - aggr_expr.len());
            Ok(match call.map(|at| aggr_expr[at].clone().unalias_nested().data) {
                // What says which keys are missing stays unknown.
                None if column.name == Aggregate::INTERNAL_GROUPING_ID => None,
                Some(Expr::AggregateFunction(call)) if call.func.name() == "grouping" => None,
                Some(Expr::AggregateFunction(call)) => Some(lit(call.func.default_value(ty)?)),
                _ => Some(lit(ScalarValue::try_new_null(ty)?)),
            })
        })?;
        // An error, such as a division by the count, matters only if some outer row has no input.
        Ok(ExprSimplifier::new(SimplifyContext::builder().build()).simplify(constant.clone()).unwrap_or(constant))
    }

    /// Whether a filter removes the row when there is no input, so that a missing group means the same.
    pub(super) fn vanishes(&self) -> Result<bool> {
        Ok(self.without_input(&self.passes.clone().is_true())? == lit(false)
            && self.passes != lit(false)
            && self.is_local())
    }

    /// Whether its own filters or one of the `guards` remove the row of `plan` when there is no input.
    pub(super) fn is_ignored_without_input(&self, plan: &LogicalPlan, guards: &[Guard<'_>]) -> Result<bool> {
        if self.passes == lit(false) || !self.is_local() {
            return Ok(false);
        }
        let mut value = |part: &Expr| {
            let at = part.try_as_col().and_then(|column| plan.schema().maybe_index_of_column(column));
            at.map(|at| self.without_input(&self.values[at])).transpose()
        };
        for (guard, schema) in guards {
            let simplifier = ExprSimplifier::new(SimplifyContext::builder().with_schema(Arc::clone(schema)).build());
            for part in split_conjunction(guard) {
                let holds = simplifier.simplify(substitute(part.clone(), &mut value)?.is_true());
                if holds.is_ok_and(|holds| holds == lit(false)) {
                    return Ok(true);
                }
            }
        }
        self.vanishes()
    }

    pub(super) fn is_null_without_input(&self) -> Result<bool> {
        for value in &self.values {
            if !self.without_input(value)?.as_literal().is_some_and(ScalarValue::is_null) {
                return Ok(false);
            }
        }
        Ok(self.passes != lit(false) && self.is_local())
    }

    fn is_local(&self) -> bool {
        !self.values.iter().any(Expr::contains_outer)
    }
}

pub(super) fn has_empty_set(keys: &[Expr]) -> bool {
    match keys {
        [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] => sets.iter().any(Vec::is_empty),
        _ => matches!(keys, [Expr::GroupingSet(_)]),
    }
}

/// Replaces the columns of `schema` by `values`. `nodes` counts the parts that are copied.
fn inline(expr: &Expr, schema: &DFSchema, values: &[Expr], nodes: &Cell<usize>) -> Option<Expr> {
    let is_tied = |part: &Expr| subquery_of(part).is_some_and(|inner| !inner.outer_ref_columns.is_empty());
    if has(expr, &is_tied) || matches!(expr, Expr::GroupingSet(_)) {
        return None;
    }
    let is_excess = |_: &Expr| nodes.replace(nodes.get() + 1) >= MAX_NODES;
    let inlined = substitute(expr.clone().unalias_nested().data, &mut |part| {
        let Expr::Column(column) = part else { return Ok(None) };
        Ok(Some(&values[schema.index_of_column(column)?]).filter(|value| !has(value, &is_excess)).cloned())
    });
    inlined.ok().filter(|_| nodes.get() <= MAX_NODES)
}
