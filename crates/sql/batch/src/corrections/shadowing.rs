//! Keeps DataFusion from dropping one of two nested projections that are written alike.
//!
//! It takes `SELECT a + 1 AS a FROM (SELECT a + 1 AS a FROM ...)` for a repetition. Subqueries with aliases are safe,
//! so a projection that redefines a column of a subquery without one is given an alias.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection};

pub fn separate(plan: LogicalPlan) -> Result<LogicalPlan> {
    let separated = plan.transform_up_with_subqueries(|node| {
        if !matches!(&node, LogicalPlan::Projection(projection) if redefines_a_column(projection)) {
            return Ok(Transformed::no(node));
        }
        let names = node.schema().columns();
        let aliased = LogicalPlanBuilder::from(node).alias("$subquery")?;
        let columns = aliased.schema().columns().into_iter().zip(names);
        let restored = columns.map(|(column, old)| Expr::Column(column).alias_qualified(old.relation, old.name));
        aliased.project(restored.collect::<Vec<_>>())?.build().map(Transformed::yes)
    });
    Ok(separated?.data)
}

fn redefines_a_column(projection: &Projection) -> bool {
    let input = projection.input.schema();
    projection.expr.iter().any(|expr| {
        matches!(expr, Expr::Alias(alias)
            if input.iter().any(|(table, field)| table.is_none() && *field.name() == alias.name))
    })
}
