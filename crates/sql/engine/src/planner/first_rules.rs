//! The optimizer of 0.1.1, which has DataFusion's rules without corrections.
//!
//! Its plans serve saved jobs whose state would not fit today's plan, and jobs that peers of 0.1.1 could not run.

use super::errors::{carry, explain_error};
use super::optimize::Rules;
use crate::syntax::refuse;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};
use datafusion::optimizer::decorrelate_lateral_join::DecorrelateLateralJoin;
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::scalar_subquery_to_join::ScalarSubqueryToJoin;
use keystead_stream::Result;
use std::sync::Arc;

/// The rules that turn this plan's subqueries into joins.
pub(super) fn for_subqueries(plan: &LogicalPlan) -> Result<Rules> {
    check_subqueries(plan)?;
    Ok(vec![
        Arc::new(DecorrelatePredicateSubquery::new()),
        Arc::new(ScalarSubqueryToJoin::new()),
        Arc::new(DecorrelateLateralJoin::new()),
    ])
}

/// Refuses the subqueries that would become joins with another meaning.
fn check_subqueries(plan: &LogicalPlan) -> Result<()> {
    let may_give_several = |expr: &Expr| {
        Ok(matches!(expr, Expr::ScalarSubquery(scalar)
            if scalar.outer_ref_columns.is_empty() && scalar.subquery.max_rows().is_none_or(|rows| rows > 1)))
    };
    let check = |expr: &Expr| {
        let error = if expr.exists(may_give_several)? {
            refuse("a subquery that is used as a value may give several rows", "use an aggregate, or LIMIT 1")
        } else if !split_conjunction(expr).into_iter().all(|part| is_in(part) || is_two_valued(part)) {
            refuse("IN with a subquery is supported only under AND and OR, and NOT IN only under AND", "use EXISTS")
        } else {
            return Ok(TreeNodeRecursion::Continue);
        };
        Err(carry(error))
    };
    plan.apply_with_subqueries(|node| node.apply_expressions(check)).map(drop).map_err(explain_error)
}

fn is_in(expr: &Expr) -> bool {
    matches!(if let Expr::Not(inner) = expr { inner } else { expr }, Expr::InSubquery(_))
}

/// Whether it does not matter that an `IN` in a condition gives false where it should give `NULL`.
fn is_two_valued(condition: &Expr) -> bool {
    match condition {
        Expr::BinaryExpr(binary) if matches!(binary.op, Operator::And | Operator::Or) => {
            split_binary(condition, binary.op).into_iter().all(is_two_valued)
        }
        Expr::InSubquery(membership) => !membership.negated,
        other => other.exists(|expr| Ok(is_in(expr))).is_ok_and(|found| !found),
    }
}
