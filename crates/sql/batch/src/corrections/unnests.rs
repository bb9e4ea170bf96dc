//! DataFusion takes the columns that are unique in the input of `UNNEST` for unique in its result, and then drops a
//! `DISTINCT` or keys of `GROUP BY` and `ORDER BY`. It learns nothing about the result of a function.

use super::Rewritten;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{ColumnarValue, Expr, LogicalPlan, Projection, Unnest, Volatility, create_udf};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use std::sync::Arc;

/// The rules that rely on unique columns.
pub const USERS: [&str; 4] =
    ["replace_distinct_aggregate", "eliminate_join", "eliminate_duplicated_expr", "optimize_projections"];

#[derive(Debug)]
pub struct HideUniqueColumns;

impl OptimizerRule for HideUniqueColumns {
    fn name(&self) -> &str {
        "hide_unique_columns"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Rewritten {
        let mut has_hidden = false;
        plan.transform_up_with_subqueries(|node| match node {
            LogicalPlan::Unnest(unnest) if !unnest.input.schema().functional_dependencies().is_empty() => {
                has_hidden = true;
                let input = Arc::new(LogicalPlan::Projection(hiding(unnest.input)?));
                Ok(Transformed::yes(LogicalPlan::Unnest(Unnest::try_new(input, unnest.exec_columns, unnest.options)?)))
            }
            other if has_hidden => other.recompute_schema().map(Transformed::yes),
            other => Ok(Transformed::no(other)),
        })
    }
}

fn hiding(input: Arc<LogicalPlan>) -> datafusion::common::Result<Projection> {
    let schema = Arc::clone(input.schema());
    let is_unique = |at| schema.functional_dependencies().iter().any(|known| known.source_indices.contains(&at));
    let columns = schema.columns().into_iter().enumerate().map(|(at, column)| {
        if !is_unique(at) {
            return Expr::Column(column);
        }
        let (ty, pass) = (schema.field(at).data_type(), |arguments: &[ColumnarValue]| Ok(arguments[0].clone()));
        let same = create_udf("same", vec![ty.clone()], ty.clone(), Volatility::Immutable, Arc::new(pass));
        same.call(vec![column.clone().into()]).alias_qualified(column.relation, column.name)
    });
    Projection::try_new(columns.collect(), input)
}
