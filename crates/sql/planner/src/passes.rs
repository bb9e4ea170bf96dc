//! Runs DataFusion's analyzer and optimizer, also on deeply nested subqueries.
//!
//! Both check their plan several times, and that check walks a subquery twice for each subquery around it. So the rules
//! are applied here while a plan is deep, with a check that sees each subquery once.

use super::common_types;
use super::subqueries::subquery_of;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion::Continue};
use datafusion::common::{Result, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{LogicalPlan, check_subquery_expr, lit};
use datafusion::optimizer::analyzer::function_rewrite::ApplyFunctionRewrites;
use datafusion::optimizer::{Analyzer, AnalyzerRule, ApplyOrder, Optimizer, OptimizerConfig};

/// The deepest nesting that is left to DataFusion.
const MAX_SHALLOW: usize = 6;

/// As [`SessionState::optimize`].
pub fn analyze_and_optimize(state: &SessionState, plan: LogicalPlan) -> Result<LogicalPlan> {
    let plan = common_types::corrected(plan);
    if depth(&plan)? <= MAX_SHALLOW {
        return state.optimize(&plan);
    }
    optimize(state.optimizer(), analyze(state.analyzer(), plan, state.config_options())?, state)
}

pub(super) fn analyze(analyzer: &Analyzer, plan: LogicalPlan, options: &ConfigOptions) -> Result<LogicalPlan> {
    if depth(&plan)? <= MAX_SHALLOW {
        return analyzer.execute_and_check(plan, options, |_, _| {});
    }
    let plan = ApplyFunctionRewrites::new(analyzer.function_rewrites.clone()).analyze(plan, options)?;
    checked(analyzer.rules.iter().try_fold(plan, |plan, rule| rule.analyze(plan, options))?)
}

pub(super) fn optimize(
    optimizer: &Optimizer,
    mut plan: LogicalPlan,
    config: &dyn OptimizerConfig,
) -> Result<LogicalPlan> {
    for rule in (0..config.options().optimizer.max_passes).flat_map(|_| &optimizer.rules) {
        if depth(&plan)? <= MAX_SHALLOW {
            return optimizer.optimize(plan, config, |_, _| {});
        }
        let rewrite = |node| rule.rewrite(node, config);
        let rewritten = match rule.apply_order() {
            Some(ApplyOrder::TopDown) => plan.transform_down_with_subqueries(rewrite),
            Some(ApplyOrder::BottomUp) => plan.transform_up_with_subqueries(rewrite),
            None => rewrite(plan),
        };
        plan = rewritten?.data;
    }
    checked(plan)
}

/// Of the subqueries in expressions.
fn depth(plan: &LogicalPlan) -> Result<usize> {
    let mut deepest = 0;
    plan.apply(|node| {
        node.apply_subqueries(|subquery| {
            deepest = deepest.max(1 + depth(subquery)?);
            Ok(Continue)
        })
    })?;
    Ok(deepest)
}

/// Checks the subqueries of a copy from the inside out, and removes each one that has passed.
fn checked(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.clone().transform_up_with_subqueries(|node| {
        let around = node.clone();
        node.map_expressions(|expr| {
            expr.transform_up(|part| match subquery_of(&part) {
                Some(inner) => {
                    check_subquery_expr(&around, &inner.subquery, &part)?;
                    Ok(Transformed::yes(lit(ScalarValue::Null)))
                }
                None => Ok(Transformed::no(part)),
            })
        })
    })?;
    Ok(plan)
}
