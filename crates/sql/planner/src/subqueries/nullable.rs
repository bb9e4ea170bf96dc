//! A scalar subquery without a row is `NULL`, but DataFusion gives it the nullability of its column.
//!
//! A `TRY_CAST` of that column to its own type corrects this, so that the simplifier keeps tests for `NULL`.

use super::{columns, project};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, try_cast};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct NullableSubqueries;

impl OptimizerRule for NullableSubqueries {
    fn name(&self) -> &str {
        "nullable_subqueries"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let mut is_changed = false;
        plan.transform_up_with_subqueries(|node| {
            let node = node.map_expressions(|expr| expr.transform_up(cast))?;
            is_changed |= node.transformed;
            if is_changed { node.map_data(recompute_schema) } else { Ok(node) }
        })
    }
}

/// The plan below such a cast.
pub(super) fn uncast(plan: &LogicalPlan) -> Option<&LogicalPlan> {
    let LogicalPlan::Projection(Projection { expr, input, .. }) = plan else { return None };
    let ([Expr::Alias(alias)], [field]) = (&expr[..], &input.schema().fields()[..]) else { return None };
    (*alias.expr == try_cast(columns(input).remove(0), field.data_type().clone())).then_some(input)
}

fn cast(expr: Expr) -> Result<Transformed<Expr>> {
    match expr {
        Expr::ScalarSubquery(scalar) if uncast(&scalar.subquery).is_none() => {
            let (table, field) = scalar.subquery.schema().qualified_field(0);
            let value = try_cast(columns(&scalar.subquery).remove(0), field.data_type().clone());
            let plan = project((*scalar.subquery).clone(), vec![value.alias_qualified(table.cloned(), field.name())])?;
            Ok(Transformed::yes(Expr::ScalarSubquery(scalar.with_plan(Arc::new(plan)))))
        }
        other => Ok(Transformed::no(other)),
    }
}

fn recompute_schema(node: LogicalPlan) -> Result<LogicalPlan> {
    // DataFusion keeps the schema of a union whose width has not changed.
    let LogicalPlan::Union(mut union) = node else { return node.recompute_schema() };
    let fields = union.schema.iter().enumerate().map(|(at, (table, field))| {
        let is_nullable = union.inputs.iter().any(|input| input.schema().field(at).is_nullable());
        (table.cloned(), Arc::new((**field).clone().with_nullable(is_nullable)))
    });
    union.schema = Arc::new(DFSchema::new_with_metadata(fields.collect(), union.schema.metadata().clone())?);
    Ok(LogicalPlan::Union(union))
}
