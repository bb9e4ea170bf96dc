//! Keeps the rules of DataFusion's optimizer away from the plans whose results they would change.

use super::subqueries::{NullableSubqueries, SubqueriesToJoins};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{NullEquality, ScalarValue};
use datafusion::execution::SessionStateBuilder;
use datafusion::logical_expr::{BinaryExpr, Expr, JoinType, LogicalPlan, Operator, Projection, binary_expr, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use keystead_sql_batch::corrections::{Apply, Rewritten, lists, unnests};
use std::sync::Arc;

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// Corrects the optimizer of a session for batch queries.
pub fn install(mut builder: SessionStateBuilder) -> SessionStateBuilder {
    let rules = &mut builder.optimizer().get_or_insert_default().rules;
    // As in a streaming query, no other rule changes a subquery first.
    let simplified = rules.iter().position(|rule| rule.name() == "simplify_expressions").map_or(0, |at| at + 1);
    rules.insert(simplified, Arc::new(SubqueriesToJoins));
    for rule in corrected(std::mem::take(rules)) {
        if unnests::USERS.contains(&rule.name()) {
            rules.push(Arc::new(unnests::HideUniqueColumns));
        }
        rules.push(rule);
    }
    // The check fails where simplification has only shown that a column cannot be NULL.
    builder.config().get_or_insert_default().options_mut().execution.skip_physical_aggregate_schema_check = true;
    builder
}

/// Guards those of DataFusion's rules that need it, and drops those that [`SubqueriesToJoins`] replaces.
pub(super) fn corrected(rules: Vec<Rule>) -> Vec<Rule> {
    let correct = |rule: Rule| -> Option<Rule> {
        let guard = match rule.name() {
            "rewrite_set_comparison"
            | "decorrelate_predicate_subquery"
            | "scalar_subquery_to_join"
            | "decorrelate_lateral_join" => return None,
            "simplify_expressions" => lists::simplify,
            "push_down_filter" => push_down_filter,
            "extract_equijoin_predicate" => extract_keys,
            "eliminate_cross_join" => reorder_joins,
            "propagate_empty_relation" => drop_empty_inputs,
            _ => return Some(rule),
        };
        Some(Arc::new(Guarded { rule, guard }))
    };
    [Arc::new(NullableSubqueries) as Rule].into_iter().chain(rules.into_iter().filter_map(correct)).collect()
}

/// Keeps a rule from replacing a filter that no row passes with an empty relation. In a stream, that would lose the time
/// attributes of the filter's input, and its tables, without which an insert starts no job.
pub(super) fn keeping_false_filters(rule: Rule) -> Rule {
    Arc::new(Guarded { rule, guard: keep_false_filter })
}

#[derive(Debug)]
struct Guarded {
    rule: Rule,
    guard: fn(LogicalPlan, Apply<'_>) -> Rewritten,
}

impl OptimizerRule for Guarded {
    fn name(&self) -> &str {
        self.rule.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.rule.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Rewritten {
        (self.guard)(plan, &|plan| self.rule.rewrite(plan, config))
    }
}

fn push_down_filter(plan: LogicalPlan, apply: Apply<'_>) -> Rewritten {
    let mut below = &plan;
    while let LogicalPlan::Filter(filter) = below {
        below = &filter.input;
    }
    // These have a row even without input, so not even a constant condition may move below them.
    if matches!(below, LogicalPlan::Aggregate(total) if matches!(total.group_expr[..], [] | [Expr::GroupingSet(_)])) {
        return Ok(Transformed::no(plan));
    }
    apply(orient_filters(plan))
}

fn keep_false_filter(plan: LogicalPlan, apply: Apply<'_>) -> Rewritten {
    if !matches!(plan, LogicalPlan::Filter(_)) {
        return apply(plan);
    }
    let rewritten = apply(plan.clone())?;
    if matches!(&rewritten.data, LogicalPlan::EmptyRelation(empty) if !empty.produce_one_row) {
        return Ok(Transformed::no(plan));
    }
    Ok(rewritten)
}

fn orient_filters(plan: LogicalPlan) -> LogicalPlan {
    let LogicalPlan::Filter(mut filter) = plan else { return plan };
    filter.predicate = orient(filter.predicate);
    if matches!(*filter.input, LogicalPlan::Filter(_)) {
        filter.input = Arc::new(orient_filters(Arc::unwrap_or_clone(filter.input)));
    }
    LogicalPlan::Filter(filter)
}

/// The rule merges the bounds of a column. That is right only if each constant is on the right, and is not `NULL`.
fn orient(condition: Expr) -> Expr {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq};
    let is_null = |operand: &Expr| operand.as_literal().is_some_and(ScalarValue::is_null);
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: And, right }) => orient(*left).and(orient(*right)),
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Eq | Gt | GtEq | Lt | LtEq), right }) => {
            match (&*left, op.swap(), &*right) {
                _ if is_null(&left) || is_null(&right) => lit(false),
                (Expr::Literal(..), Some(swapped), Expr::Column(_)) => binary_expr(*right, swapped, *left),
                _ => binary_expr(*left, op, *right),
            }
        }
        other => other,
    }
}

/// The rule reads the last input of a union by the union's column names, which that input need not have.
fn drop_empty_inputs(plan: LogicalPlan, apply: Apply<'_>) -> Rewritten {
    let LogicalPlan::Union(union) = &plan else { return apply(plan) };
    let is_empty = |input: &LogicalPlan| matches!(input, LogicalPlan::EmptyRelation(empty) if !empty.produce_one_row);
    let mut remaining = union.inputs.iter().filter(|input| !is_empty(input));
    let (Some(only), None) = (remaining.next(), remaining.next()) else { return apply(plan) };
    let columns = only.schema().columns().into_iter().zip(union.schema.columns());
    let values = columns.map(|(own, name)| Expr::Column(own).alias_qualified(name.relation, name.name)).collect();
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(values, Arc::clone(only))?)))
}

/// A join has one rule for `NULL` in all its keys, so `=` must not be added to keys of `IS NOT DISTINCT FROM`.
fn extract_keys(plan: LogicalPlan, apply: Apply<'_>) -> Rewritten {
    match &plan {
        LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull => Ok(Transformed::no(plan)),
        _ => apply(plan),
    }
}

/// The rule gives all the inner joins that it rebuilds the topmost one's rule for `NULL`.
fn reorder_joins(plan: LogicalPlan, apply: Apply<'_>) -> Rewritten {
    let search = plan.apply_with_subqueries(|node| match node {
        LogicalPlan::Join(join)
            if (join.join_type, join.null_equality) == (JoinType::Inner, NullEquality::NullEqualsNull) =>
        {
            Ok(TreeNodeRecursion::Stop)
        }
        _ => Ok(TreeNodeRecursion::Continue),
    });
    if search? == TreeNodeRecursion::Stop { Ok(Transformed::no(plan)) } else { apply(plan) }
}
