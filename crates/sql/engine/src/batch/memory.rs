//! Sets up a session whose sorts, joins and aggregates spill.

use datafusion::execution::SessionStateBuilder;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::optimizer::Optimizer;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::prelude::SessionConfig;
use keystead_sql_batch::budget::metered_rules;
use keystead_sql_batch::corrections::ordering::HideOrders;
use keystead_sql_planner::functions::{Interruptible, default_session};
use std::sync::Arc;

/// A session that works within `resources` of this many bytes.
pub(super) fn state_builder(resources: Arc<RuntimeEnv>, bytes: usize, config: SessionConfig) -> SessionStateBuilder {
    // Only the sort-merge join spills, and DataFusion chooses it only with several partitions.
    let mut config = config.with_target_partitions(2).with_batch_size((bytes >> 18).clamp(32, 1024));
    config.options_mut().optimizer.prefer_hash_join = false;
    config.options_mut().execution.sort_spill_reservation_bytes = bytes / 256;
    // It allocates for the whole LIMIT in advance, outside of the pool.
    config.options_mut().optimizer.enable_topk_aggregation = false;
    let mut physical = PhysicalOptimizer::new().rules;
    // It moves a projection below a sort-merge join and leaves the join's condition reading the old column positions.
    // The logical plan has already dropped the unused columns.
    physical.retain(|rule| rule.name() != "ProjectionPushdown");
    // It takes a constant of a branch without rows for a minimum or maximum. Our scans have no statistics to use.
    physical.retain(|rule| rule.name() != "aggregate_statistics");
    // This rule multiplies a filter at each projection, and none of our scans takes a physical filter.
    physical.retain(|rule| !rule.name().starts_with("FilterPushdown"));
    let sorting = physical.iter().position(|rule| rule.name() == "EnsureRequirements");
    physical.insert(sorting.unwrap_or_default(), Arc::new(HideOrders));
    let mut builder = default_session().with_config(config).with_runtime_env(resources);
    builder.analyzer().get_or_insert_default().add_function_rewrite(Arc::new(Interruptible));
    builder.with_optimizer_rules(metered_rules(Optimizer::new().rules, true)).with_physical_optimizer_rules(physical)
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::physical_plan::{ExecutionPlan, collect};
    use datafusion::prelude::SessionContext;
    use keystead_sql_batch::corrections::pools::resources;

    fn spills(plan: &Arc<dyn ExecutionPlan>) -> usize {
        let own = plan.metrics().and_then(|metrics| metrics.spill_count()).unwrap_or(0);
        own + plan.children().into_iter().map(spills).sum::<usize>()
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn sorts_joins_and_aggregates_spill() {
        const BYTES: usize = 16 << 20;
        let wide = "(SELECT id, lpad(CAST(id AS TEXT), 400, '0') AS padded FROM
            (SELECT x.value * 250 + y.value AS id FROM range(250) x, range(250) y))";
        for query in [
            format!("SELECT id FROM {wide} ORDER BY padded DESC"),
            format!("SELECT a.id FROM {wide} a JOIN {wide} b ON a.padded = b.padded"),
            format!("SELECT max(id) FROM {wide} GROUP BY padded"),
        ] {
            let state = state_builder(resources(BYTES).unwrap(), BYTES, SessionConfig::new()).build();
            let context = SessionContext::new_with_state(state);
            let plan = context.sql(&query).await.unwrap().create_physical_plan().await.unwrap();
            let batches = collect(plan.clone(), context.task_ctx()).await.expect(&query);
            assert_eq!(batches.iter().map(|batch| batch.num_rows()).sum::<usize>(), 250 * 250);
            assert!(spills(&plan) > 0, "{query}");
        }
    }
}
