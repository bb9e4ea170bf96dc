//! Tells equal calls of `RAND` and `UUID` apart, so that they share no operator.
//!
//! Each call in the text has its own copy of the function. The uses of a view or `WITH` clause have the same copy, and
//! so see the same values.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::LogicalPlan::{self, Filter, Limit, Projection, Sort, SubqueryAlias, Window};
use datafusion::logical_expr::{Expr, ScalarUDF};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Those copies by their addresses, which holding them keeps unique.
pub(super) type Draws = BTreeMap<usize, Arc<ScalarUDF>>;

/// The calls without a seed in a node, and in those below it that may be lowered with it as a top-N.
pub(super) fn of(plan: &LogicalPlan) -> Draws {
    let (mut draws, may_rank) = (Draws::new(), matches!(plan, Filter(_) | Limit(_)));
    let is_part =
        |node: &&LogicalPlan| may_rank && matches!(node, Projection(_) | Sort(_) | SubqueryAlias(_) | Window(_));
    let mut note = |expr: &Expr| {
        if let Expr::ScalarFunction(call) = expr
            && matches!((call.name(), call.args.len()), ("rand" | "uuid", 0) | ("rand_integer", 1))
        {
            draws.insert(Arc::as_ptr(&call.func).addr(), Arc::clone(&call.func));
        }
        Ok(TreeNodeRecursion::Continue)
    };
    for node in std::iter::successors(Some(plan), |node| node.inputs().pop().filter(is_part)) {
        // The walk fails only if the callback does.
        let _ = node.apply_expressions(|expr| expr.apply(&mut note));
    }
    draws
}
