//! Keeps DataFusion's physical optimizer from drawing wrong conclusions from the order of rows.
//!
//! It takes a join's rows to be ordered by both sides, which is false when a key repeats. And where an operator's rows
//! already have the order that a limit needs, it moves the limit below that operator, even one that drops or adds rows.
//! It also runs a window backwards to spare a sort, which reverses `ARRAY_AGG`, and takes a constant key of grouping sets
//! for constant in their totals.

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};
use std::fmt;
use std::sync::Arc;

/// Hides the order of the results of joins and grouping sets, and of the inputs of limits and windows. It must run
/// before sorts are added and moved.
#[derive(Debug)]
pub struct HideOrders;

impl PhysicalOptimizerRule for HideOrders {
    fn name(&self) -> &str {
        "HideOrders"
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let hidden = plan.transform_up(|node| {
            // A limit over ordered rows relies on the sort below it, which has a limit of its own.
            let is_limit = node.fetch().is_some() && (node.is::<SortExec>() || node.output_ordering().is_none());
            let is_window = node.name().ends_with("WindowAggExec") && node.required_input_ordering()[0].is_some();
            let has_sets =
                node.downcast_ref::<AggregateExec>().is_some_and(|node| node.group_expr().has_grouping_set());
            Ok(if is_limit || is_window {
                let inputs = node.children().into_iter().cloned().map(Unordered::over).collect();
                Transformed::yes(replace_children_if_necessary(node, inputs)?)
            } else if has_sets || node.name().ends_with("JoinExec") {
                Transformed::yes(Unordered::over(node))
            } else {
                Transformed::no(node)
            })
        });
        Ok(hidden?.data)
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Passes rows on, and promises nothing about their order.
#[derive(Debug)]
struct Unordered {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl Unordered {
    fn over(input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
        let (unknown, partitioning) = (EquivalenceProperties::new(input.schema()), input.output_partitioning().clone());
        let properties = PlanProperties::new(unknown, partitioning, input.pipeline_behavior(), input.boundedness());
        Arc::new(Unordered { input, properties: Arc::new(properties) })
    }
}

impl DisplayAs for Unordered {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Unordered {
    fn name(&self) -> &str {
        "UnorderedExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Unordered::over(inputs.swap_remove(0)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
