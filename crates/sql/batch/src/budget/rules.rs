//! Keeps the rules of DataFusion's analyzer and optimizer within the budget.

use super::{carry, weight};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{EmptyRelation, Expr, Filter, LogicalPlan};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use keystead_sql_types::budget;
use std::sync::Arc;

/// For a copy of a condition that does not stay in the plan, and for those in the branches of a union.
const MAX_INSPECTED_BYTES: usize = 50_000 * weight::NODE_BYTES;

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// Wraps the rules. With `may_leave_filters`, a filter stays above a projection that would multiply it.
pub fn metered_rules(rules: Vec<Rule>, may_leave_filters: bool) -> Vec<Rule> {
    let metered = rules.into_iter().map(|rule| Arc::new(Metered { rule, may_leave_filters }) as Rule);
    [Arc::new(Checkpoint) as Rule].into_iter().chain(metered).collect()
}

/// Changes nothing. It sees each expression in the analyzer, and the whole plan before each pass of the optimizer.
#[derive(Debug)]
pub(super) struct Checkpoint;

impl FunctionRewrite for Checkpoint {
    fn name(&self) -> &str {
        "budget"
    }

    fn rewrite(&self, expr: Expr, _: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        if let Expr::Between(between) = &expr {
            carry(budget::charge(weight::of_expr(&between.expr)))?;
        }
        carry(budget::check()).map(|()| Transformed::no(expr))
    }
}

impl OptimizerRule for Checkpoint {
    fn name(&self) -> &str {
        "budget"
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        weight::check_plan(&plan).map(|()| Transformed::no(plan))
    }
}

#[derive(Debug)]
struct Metered {
    rule: Rule,
    may_leave_filters: bool,
}

impl OptimizerRule for Metered {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.rule.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        carry(budget::check())?;
        if let LogicalPlan::Filter(filter) = &plan
            && self.name() == "push_down_filter"
        {
            // The rule merges neighbouring filters and moves them in one step.
            let filters = || std::iter::successors(Some(filter), |above| as_filter(&above.input));
            let below = &*filters().last().unwrap_or(filter).input;
            let copied = filters().map(|each| copied(&each.predicate, below)).fold(0, usize::saturating_add);
            let most = if let LogicalPlan::Union(_) = below { MAX_INSPECTED_BYTES } else { weight::MAX_COPIED_BYTES };
            if self.may_leave_filters && copied > most {
                return Ok(Transformed::no(plan));
            }
            carry(budget::charge(copied))?;
        }
        if self.name() == "eliminate_outer_join" && as_filter(&plan).is_some_and(|filter| !reaches_join(filter)) {
            return Ok(Transformed::no(plan));
        }
        // To look for a join below a sort, the rule inlines each projection in the keys, which can double them each time.
        // So it does not get to see the sort's input.
        if self.name() == "push_down_limit"
            && let Some(input) = input_of_sort(&plan).cloned()
        {
            let stand_in = EmptyRelation { produce_one_row: false, schema: Arc::clone(input.schema()) };
            let hidden = with_input_of_sort(plan, Arc::new(LogicalPlan::EmptyRelation(stand_in)));
            return Ok(self.rule.rewrite(hidden, config)?.update_data(|plan| with_input_of_sort(plan, input)));
        }
        self.rule.rewrite(plan, config)
    }
}

/// The input of the sort that the plan starts with, perhaps below limits.
fn input_of_sort(plan: &LogicalPlan) -> Option<&Arc<LogicalPlan>> {
    match plan {
        LogicalPlan::Limit(limit) => input_of_sort(&limit.input),
        LogicalPlan::Sort(sort) => Some(&sort.input),
        _ => None,
    }
}

/// Replaces what [`input_of_sort`] finds.
fn with_input_of_sort(mut plan: LogicalPlan, input: Arc<LogicalPlan>) -> LogicalPlan {
    match &mut plan {
        LogicalPlan::Limit(limit) => limit.input = Arc::new(with_input_of_sort((*limit.input).clone(), input)),
        LogicalPlan::Sort(sort) => sort.input = input,
        _ => {}
    }
    plan
}

fn as_filter(plan: &LogicalPlan) -> Option<&Filter> {
    if let LogicalPlan::Filter(filter) = plan { Some(filter) } else { None }
}

/// Whether a filter has a join below its projections, and stays small with all of those inlined.
fn reaches_join(filter: &Filter) -> bool {
    let (mut uses, mut below, mut copied) = (filter.predicate.column_refs_counts(), &*filter.input, 0_usize);
    while let LogicalPlan::Projection(projection) = below {
        for (column, count) in std::mem::take(&mut uses) {
            let Some(at) = projection.schema.maybe_index_of_column(column) else { continue };
            let definition = &projection.expr[at];
            copied =
                copied.saturating_add((weight::of_expr(definition) - weight::NODE_BYTES).saturating_mul(count - 1));
            if copied > MAX_INSPECTED_BYTES {
                return false;
            }
            for (inner, each) in definition.column_refs_counts() {
                *uses.entry(inner).or_default() += each * count;
            }
        }
        below = &projection.input;
    }
    matches!(below, LogicalPlan::Join(_))
}

/// The bytes of the repetitions that moving a condition below a node makes.
fn copied(condition: &Expr, below: &LogicalPlan) -> usize {
    let definitions = match below {
        LogicalPlan::Projection(projection) => &projection.expr,
        LogicalPlan::Aggregate(aggregate) => &aggregate.group_expr,
        LogicalPlan::Union(union) => return weight::of_expr(condition).saturating_mul(union.inputs.len() - 1),
        _ => return 0,
    };
    let repeated = condition.column_refs_counts().into_iter().filter_map(|(column, uses)| {
        let definition = match definitions.get(below.schema().maybe_index_of_column(column)?)? {
            Expr::Alias(alias) => &alias.expr,
            other => other,
        };
        Some((weight::of_expr(definition) - weight::NODE_BYTES).saturating_mul(uses - 1))
    });
    repeated.fold(0, usize::saturating_add)
}
