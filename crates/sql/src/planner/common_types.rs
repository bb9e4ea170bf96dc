//! Corrects the types of a subquery's references to the outer query.
//!
//! DataFusion gives a union the types of its first branch until the plan is analysed, and a reference keeps the type
//! that it had then. The analysis would cast it as that type.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ExprSchema, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery, Union};
use datafusion::optimizer::analyzer::type_coercion::coerce_union_schema;
use std::sync::Arc;

pub(in crate::planner) fn with_outer_types(plan: LogicalPlan) -> Result<LogicalPlan> {
    let (mut has_union, mut has_reference) = (false, false);
    plan.apply_with_subqueries(|node| {
        has_union |= matches!(node, LogicalPlan::Union(_));
        has_reference |= node.contains_outer_reference();
        Ok(TreeNodeRecursion::Continue)
    })?;
    if has_union && has_reference { retyped(plan, &[]).map(|plan| plan.data) } else { Ok(plan) }
}

/// `outer` has the columns of the enclosing queries, innermost first.
fn retyped(plan: LogicalPlan, outer: &[&DFSchema]) -> Result<Transformed<LogicalPlan>> {
    let mut left = None::<DFSchema>;
    let is_join = matches!(plan, LogicalPlan::Join(_));
    let plan = plan.map_children(|input| {
        let lateral = left.iter().filter(|_| is_join && is_lateral(&input));
        let scopes: Vec<_> = lateral.chain(outer.iter().copied()).collect();
        let input = retyped(input, &scopes)?;
        left = Some(input.data.schema().as_ref().clone());
        Ok(input)
    })?;
    let own = merge_schema(&plan.data.inputs());
    let plan = plan
        .transform_data(|plan| plan.map_subqueries(|subquery| retyped(subquery, &[&[&own], outer].concat())))?
        .transform_data(|plan| plan.map_expressions(|expr| expr.transform_up(|part| Ok(reference(part, outer)))))?;
    match plan.data {
        LogicalPlan::Union(union) => {
            let common = coerce_union_schema(&union.inputs)?;
            if common
                .iter()
                .map(|(_, field)| field.data_type())
                .eq(union.schema.iter().map(|(_, field)| field.data_type()))
            {
                return Ok(Transformed::new_transformed(LogicalPlan::Union(union), plan.transformed));
            }
            let fields = union.schema.iter().zip(common.fields()).map(|((table, field), common)| {
                (table.cloned(), Arc::new(common.as_ref().clone().with_name(field.name())))
            });
            let schema =
                Arc::new(DFSchema::new_with_metadata(fields.collect(), union.schema.as_arrow().metadata().clone())?);
            Ok(Transformed::yes(LogicalPlan::Union(Union { schema, ..union })))
        }
        LogicalPlan::Subquery(subquery) if plan.transformed => {
            let outer_ref_columns = subquery.subquery.all_out_ref_exprs();
            Ok(Transformed::yes(LogicalPlan::Subquery(Subquery { outer_ref_columns, ..subquery })))
        }
        other if plan.transformed => other.recompute_schema().map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    }
}

fn is_lateral(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => is_lateral(&alias.input),
        LogicalPlan::Projection(projection) => is_lateral(&projection.input),
        other => matches!(other, LogicalPlan::Subquery(_)),
    }
}

fn reference(expr: Expr, outer: &[&DFSchema]) -> Transformed<Expr> {
    if let Expr::OuterReferenceColumn(field, column) = &expr
        && let Some(actual) = outer.iter().find_map(|schema| schema.field_from_column(column).ok())
        && actual.data_type() != field.data_type()
    {
        return Transformed::yes(Expr::OuterReferenceColumn(actual.clone(), column.clone()));
    }
    Transformed::no(expr)
}
