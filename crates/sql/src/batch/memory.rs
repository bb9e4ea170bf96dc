//! The memory and the spill files that a peer's batch queries share.

use super::ordering::HideOrders;
use crate::budget::metered_rules;
use crate::functions::{Interruptible, default_session};
use datafusion::error::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::disk_manager::DiskManagerBuilder;
use datafusion::execution::memory_pool::{
    FairSpillPool, GreedyMemoryPool, MemoryConsumer, MemoryPool, MemoryReservation,
};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::optimizer::Optimizer;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::prelude::SessionConfig;
use std::fmt;
use std::sync::Arc;

const MAX_SPILL_BYTES: u64 = 16 << 30;
/// Without a limit, one merge of spill files takes all the memory that is free.
const MERGED_FILES: usize = 8;

/// Keeps operators that can spill apart from those that cannot. In one pool, sorts fill the memory that their own
/// merges need in order to spill.
#[derive(Debug)]
struct Pools {
    spilling: FairSpillPool,
    others: GreedyMemoryPool,
}

impl Pools {
    fn of(&self, consumer: &MemoryConsumer) -> &dyn MemoryPool {
        if consumer.can_spill() { &self.spilling } else { &self.others }
    }
}

impl fmt::Display for Pools {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and {}", self.spilling, self.others)
    }
}

impl MemoryPool for Pools {
    fn name(&self) -> &str {
        "queries"
    }

    fn register(&self, consumer: &MemoryConsumer) {
        self.of(consumer).register(consumer);
    }

    fn unregister(&self, consumer: &MemoryConsumer) {
        self.of(consumer).unregister(consumer);
    }

    fn grow(&self, reservation: &MemoryReservation, additional: usize) {
        self.of(reservation.consumer()).grow(reservation, additional);
    }

    fn shrink(&self, reservation: &MemoryReservation, shrink: usize) {
        self.of(reservation.consumer()).shrink(reservation, shrink);
    }

    fn try_grow(&self, reservation: &MemoryReservation, additional: usize) -> Result<()> {
        self.of(reservation.consumer()).try_grow(reservation, additional)
    }

    fn reserved(&self) -> usize {
        self.spilling.reserved() + self.others.reserved()
    }
}

pub(crate) fn resources(bytes: usize) -> Result<Arc<RuntimeEnv>> {
    let spilling = bytes / 8 * 3;
    let pools = Pools { spilling: FairSpillPool::new(spilling), others: GreedyMemoryPool::new(bytes - spilling) };
    let disk = DiskManagerBuilder::default().with_max_temp_directory_size(MAX_SPILL_BYTES);
    let builder = RuntimeEnvBuilder::new().with_memory_pool(Arc::new(pools)).with_disk_manager_builder(disk);
    builder.with_max_spill_merge_fan_in(MERGED_FILES).build_arc()
}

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
