//! The rules of DataFusion's optimizer that hold for streams.
//!
//! Left out are those that reorder joins or remove columns (time attributes and the right side of a temporal join
//! must stay where they are), that push limits down, and that split one aggregation into two stateful ones.

use super::errors::explain_error;
use super::passes;
use super::rules::{corrected, keeping_false_filters};
use super::subqueries::SubqueriesToJoins;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::eliminate_outer_join::EliminateOuterJoin;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::simplify_expressions::SimplifyExpressions;
use datafusion::optimizer::{Optimizer, OptimizerContext, OptimizerRule};
use keystead_sql_batch::budget::metered_rules;
use keystead_stream::Result;
use std::collections::HashMap;
use std::sync::Arc;

/// A filter that moves below a projection takes in its expressions, which can multiply its size at each level. The
/// place of a filter decides what a job keeps in its state, so the changes that a job can take depend on this rule.
const MAX_INLINED_NODES: usize = 1_000;

type Rules = Vec<Arc<dyn OptimizerRule + Send + Sync>>;

pub(super) fn optimize(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut rules: Rules = vec![
        Arc::new(SimplifyExpressions::new()),
        Arc::new(SubqueriesToJoins),
        Arc::new(ExtractEquijoinPredicate::new()),
        Arc::new(EliminateOuterJoin::new()),
    ];
    if inlined_sizes(&plan).is_some() {
        rules.push(keeping_false_filters(Arc::new(PushDownFilter::new())));
    }
    apply(corrected(rules), plan)
}

pub(super) fn simplify(plan: LogicalPlan) -> Result<LogicalPlan> {
    apply(corrected(vec![Arc::new(SimplifyExpressions::new())]), plan)
}

fn apply(rules: Rules, plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut options = ConfigOptions::default();
    options.optimizer.enable_physical_uncorrelated_scalar_subquery = false;
    let context = OptimizerContext::new_with_config_options(Arc::new(options)).without_query_execution_start_time();
    let optimizer = Optimizer::with_rules(metered_rules(rules, false));
    passes::optimize(&optimizer, plan, &context).map_err(explain_error)
}

/// The size of each column's expression with all projections below it inlined; `None` if one is too large.
fn inlined_sizes(plan: &LogicalPlan) -> Option<Vec<usize>> {
    let inputs: Vec<Vec<usize>> = plan.inputs().into_iter().map(inlined_sizes).collect::<Option<_>>()?;
    let mut subqueries_fit = true;
    plan.apply_subqueries(|subquery| {
        let LogicalPlan::Subquery(subquery) = subquery else { return Ok(TreeNodeRecursion::Continue) };
        subqueries_fit &= inlined_sizes(&subquery.subquery).is_some();
        Ok(TreeNodeRecursion::Continue)
    })
    .ok()?;
    let (input, exprs) = match plan {
        LogicalPlan::Projection(projection) => (&projection.input, &projection.expr),
        LogicalPlan::Aggregate(aggregate) => (&aggregate.input, &aggregate.group_expr),
        _ => {
            // Other nodes only pass columns on. Taking the largest for all of them is simple and safe.
            let largest = inputs.iter().flatten().copied().max().unwrap_or(1);
            let same = inputs
                .into_iter()
                .next()
                .filter(|_| matches!(plan, LogicalPlan::SubqueryAlias(_) | LogicalPlan::Filter(_)));
            return subqueries_fit.then(|| same.unwrap_or_else(|| vec![largest; plan.schema().fields().len()]));
        }
    };
    let known: HashMap<_, _> = input.schema().columns().into_iter().zip(inputs.concat()).collect();
    let mut sizes = vec![1; plan.schema().fields().len()];
    for (size, expr) in sizes.iter_mut().zip(exprs) {
        *size = 0;
        expr.apply(|node| {
            *size += match node {
                Expr::Column(column) => known.get(column).copied().unwrap_or(1),
                other => usize::from(!matches!(other, Expr::Alias(_))),
            };
            Ok(TreeNodeRecursion::Continue)
        })
        .ok()?;
    }
    (subqueries_fit && sizes.iter().all(|size| *size <= MAX_INLINED_NODES)).then_some(sizes)
}
