//! Turns any use of the outer query's columns into equalities.
//!
//! The subquery is joined with the distinct values of those columns, their domain, and reads them from there.

use super::{columns, filter, has, project, substitute};
use datafusion::common::Result;
use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, Operator, binary_expr};
use std::sync::Arc;

/// `None` if the outer rows lack one of the columns, or might differ when they are read a second time.
pub(super) fn tie(
    subquery: &LogicalPlan,
    outer: &LogicalPlan,
    is_batch: bool,
    names: &AliasGenerator,
) -> Result<Option<LogicalPlan>> {
    let may_differ = |node: &LogicalPlan| {
        // In a stream, both readers share these operators.
        let breaks_ties = is_batch && matches!(node, LogicalPlan::Limit(_) | LogicalPlan::Window(_));
        let picks =
            |part: &Expr| matches!(part, Expr::AggregateFunction(call) if is_batch && !is_exact(call.func.name()));
        let varies = |expr: &Expr| expr.is_volatile() || expr.contains_outer() || has(expr, &picks);
        Ok(breaks_ties || node.expressions().iter().any(varies))
    };
    let references = subquery.all_out_ref_exprs();
    let keys = references.iter().map(|reference| match reference {
        Expr::OuterReferenceColumn(_, column) if outer.schema().has_column(column) => Some(column.clone().into()),
        _ => None,
    });
    let (Some(keys), false) = (keys.collect::<Option<Vec<Expr>>>(), outer.exists(may_differ)?) else { return Ok(None) };
    let domain = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(outer.clone()), keys, Vec::new())?);
    let mut values = Vec::new();
    let tied = subquery.clone().transform_up(|node| {
        let is_scalar = matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Projection(_) | LogicalPlan::Sort(_));
        if !is_scalar || !node.contains_outer_reference() {
            return node.recompute_schema().map(Transformed::yes);
        }
        let mut input = node.inputs()[0].clone();
        if values.first().is_none_or(|value| !columns(&input).contains(value)) {
            let renamed = columns(&domain).into_iter().map(|column| column.alias(names.next("$outer"))).collect();
            let own =
                LogicalPlanBuilder::from(project(domain.clone(), renamed)?).alias(names.next("$domain"))?.build()?;
            values = columns(&own);
            let equal = |(a, b): (&Expr, &Expr)| binary_expr(a.clone(), Operator::IsNotDistinctFrom, b.clone());
            let pairs = LogicalPlanBuilder::from(input).cross_join(own)?.build()?;
            input = filter(pairs, values.iter().zip(&references).map(equal).collect())?;
        }
        let mut value = |part: &Expr| Ok(references.iter().position(|it| it == part).map(|at| values[at].clone()));
        let kept = NamePreserver::new(&node);
        let exprs = node.expressions().into_iter().map(|it| Ok(kept.save(&it).restore(substitute(it, &mut value)?)));
        node.with_new_exprs(exprs.collect::<Result<_>>()?, vec![input]).map(Transformed::yes)
    });
    Ok(Some(tied?.data))
}

/// Whether an aggregate's result is independent of the order of its rows. A sum of floats is not.
fn is_exact(name: &str) -> bool {
    matches!(name, "count" | "min" | "max")
}
