//! What a query is granted and charged before DataFusion optimises it.

use super::weight::{self, NODE_BYTES};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{self, Expr};
use keystead_sql_types::budget;
use keystead_sql_types::data::{SqlType, Value};
use keystead_stream::Result;
use std::ops::ControlFlow;
use std::time::Duration;

/// Long statements, chains of operators and large joins take long to plan without anything in them multiplying.
const TIME_PER_BYTE: Duration = Duration::from_micros(250);
const TIME_PER_OPERATOR: Duration = Duration::from_millis(25);
const TIME_PER_FURTHER_INPUT: Duration = Duration::from_millis(400);

/// Grants a query its planning time, and charges for what is multiplied as soon as it is read.
pub fn admit(text: &str, tree: &ast::Query, parameters: &[(Value, SqlType)]) -> Result<()> {
    budget::allow(TIME_PER_BYTE * text.len() as u32);
    let charged = ast::visit_expressions(tree, |expr| {
        let bytes = match expr {
            Expr::Cube(keys) => (NODE_BYTES * keys.len() / 2).saturating_mul(1 << keys.len().min(31)),
            Expr::Rollup(keys) => (NODE_BYTES * keys.len() / 2).saturating_mul(keys.len()),
            Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => {
                match name.get(1..).and_then(|number| parameters.get(number.parse::<usize>().ok()?.checked_sub(1)?)) {
                    Some((Value::Text(text), _)) => text.len(),
                    Some((Value::Bytes(bytes), _)) => bytes.len(),
                    _ => 0,
                }
            }
            Expr::BinaryOp { left, .. } if matches!(**left, Expr::BinaryOp { .. }) => {
                budget::allow(TIME_PER_OPERATOR);
                0
            }
            _ => return ControlFlow::Continue(()),
        };
        budget::charge(bytes).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    });
    charged.break_value().map_or_else(budget::check, Err)
}

/// Checks a plan as it was written, and grants the time for its joins and unions.
pub fn admit_plan(plan: &LogicalPlan) -> datafusion::common::Result<()> {
    weight::check_plan(plan)?;
    let granted = plan.apply_with_subqueries(|node| {
        let mut inputs = node.inputs().len();
        node.apply_subqueries(|_| {
            inputs += 1;
            Ok(TreeNodeRecursion::Continue)
        })?;
        allow_inputs(inputs.saturating_sub(1));
        Ok(TreeNodeRecursion::Continue)
    });
    granted.map(drop)
}

/// Grants the planning time for further inputs.
pub fn allow_inputs(count: usize) {
    budget::allow(TIME_PER_FURTHER_INPUT * count as u32);
}
