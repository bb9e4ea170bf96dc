//! Keeps the simplifier from intersecting and subtracting `IN` lists.
//!
//! It treats them as sets of distinct constants, so `a IN (1, 2) AND a NOT IN (2, NULL)` becomes `a = 1`. It also makes
//! such lists from `a = 1 OR a = 2`. Its patterns do not look through an alias, so one hides them while it runs.

use super::{Apply, Rewritten};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use std::collections::BTreeMap;

const HIDDEN: &str = "$hidden";

pub fn simplify(plan: LogicalPlan, apply: Apply<'_>) -> Rewritten {
    let names = NamePreserver::new(&plan);
    let hidden = plan.map_expressions(|expr| hide(expr, &names))?;
    if !hidden.transformed {
        return apply(hidden.data);
    }
    let reveal = |part| match part {
        Expr::Alias(alias) if alias.name == HIDDEN => Ok(Transformed::yes(*alias.expr)),
        other => Ok(Transformed::no(other)),
    };
    Ok(Transformed::yes(apply(hidden.data)?.data.map_expressions(|expr| expr.transform_up(reveal))?.data))
}

fn hide(expr: Expr, names: &NamePreserver) -> Result<Transformed<Expr>> {
    if matches!(expr, Expr::GroupingSet(_)) {
        return expr.map_children(|key| hide(key, names));
    }
    let listed = listed_twice(&expr)?;
    if listed.is_empty() {
        return Ok(Transformed::no(expr));
    }
    let name = names.save(&expr);
    let hidden = expr.transform_up(|part| match &part {
        Expr::InList(_) => Ok(Transformed::yes(part.alias(HIDDEN))),
        Expr::Column(column) if listed.iter().flatten().any(|listed| listed == column) => {
            Ok(Transformed::yes(part.alias(HIDDEN)))
        }
        _ => Ok(Transformed::no(part)),
    });
    Ok(Transformed::yes(name.restore(hidden?.data)))
}

/// The columns that are compared often enough for two lists. `None` stands for operands without a column.
fn listed_twice(expr: &Expr) -> Result<Vec<Option<Column>>> {
    let mut comparisons = BTreeMap::<Option<&Column>, usize>::new();
    expr.apply(|part| {
        let (operand, count) = match part {
            Expr::InList(list) => (&*list.expr, 2),
            Expr::BinaryExpr(BinaryExpr { op: Operator::Eq | Operator::NotEq, .. }) => (part, 1),
            _ => return Ok(TreeNodeRecursion::Continue),
        };
        let columns = operand.column_refs();
        let constant = columns.is_empty().then_some(None);
        columns.into_iter().map(Some).chain(constant).for_each(|key| *comparisons.entry(key).or_default() += count);
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(comparisons.into_iter().filter(|(_, count)| *count >= 4).map(|(column, _)| column.cloned()).collect())
}
