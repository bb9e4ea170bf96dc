//! Tells the scan of a grid table that only its first rows in some order are wanted, which an index may give.

use super::partial::Input;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::provider_as_source;
use datafusion::error::Result;
use datafusion::logical_expr::{LogicalPlan, Sort, SortExpr};
use keystead_sql_tables::access::{Order, SortKey};
use keystead_sql_types::expr::Expr;
use std::sync::Arc;

/// Rewrites an optimised plan. Its sorts stay.
pub(super) fn push_down(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewrite = |node: LogicalPlan| {
        let LogicalPlan::Sort(sort) = &node else { return Ok(Transformed::no(node)) };
        let Some((order, Input { mut table, .. })) = order_of(sort) else { return Ok(Transformed::no(node)) };
        table.order = Some(order);
        let source = provider_as_source(Arc::new(table));
        node.transform_down(|mut below| {
            if let LogicalPlan::TableScan(scan) = &mut below {
                scan.source = source.clone();
            }
            Ok(Transformed::yes(below))
        })
    };
    Ok(plan.transform_up_with_subqueries(rewrite)?.data)
}

fn order_of(sort: &Sort) -> Option<(Order, Input)> {
    let (rows, input) = (sort.fetch?, Input::of(&sort.input)?);
    let key = |key: &SortExpr| match input.convert(&key.expr, sort.input.schema())? {
        Expr::Column(column) => Some(SortKey { column, is_descending: !key.asc, has_nulls_first: key.nulls_first }),
        _ => None,
    };
    let mut keys: Vec<SortKey> = sort.expr.iter().map_while(key).collect();
    // No index has this one, so all rows that the others do not tell apart are read.
    let computed = SortKey { column: usize::MAX, is_descending: false, has_nulls_first: true };
    keys.extend((keys.len() < sort.expr.len()).then_some(computed));
    Some((Order { keys, rows }, input))
}
