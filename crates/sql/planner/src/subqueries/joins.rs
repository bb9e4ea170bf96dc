//! The joins that each kind of subquery becomes.

use super::correlation::{Inner, Need, Separator, beyond_offset, has_one_row};
use super::nullable::uncast;
use super::total::Total;
use super::{
    columns, filter, flatten, has, has_subquery, is_batch, needs_join, project, runs_once, subquery_of, substitute,
    unsupported,
};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{JoinConstraint, NullEquality, Result, ScalarValue};
use datafusion::logical_expr::expr::SetQuantifier;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, ExprSchemable, Join, JoinType, LogicalPlan, Operator, Subquery, binary_expr, lit, when,
};
use datafusion::optimizer::OptimizerConfig;
use std::sync::Arc;

/// A test for `NULL` reads its subquery a second time, so nesting such tests doubles the plan at each level.
const MAX_COPIED_NODES: usize = 4_000;
/// The copies in five such levels. Further ones compare all pairs of rows instead, where that is possible.
const MAX_NULL_TESTS: usize = 31;
const NULL_KEY: &str = "$null";

/// `[NOT] EXISTS (subquery)`, or `[NOT] operand operator ANY (subquery)`.
struct Test<'a> {
    subquery: &'a Subquery,
    comparison: Option<(&'a Expr, Operator)>,
    negated: bool,
}

impl<'a> Test<'a> {
    fn of(expr: &'a Expr) -> Option<Self> {
        let (comparison, negated) = match expr {
            Expr::Not(inner) => return Test::of(inner).map(|test| Test { negated: !test.negated, ..test }),
            Expr::Exists(exists) => (None, exists.negated),
            Expr::InSubquery(membership) => (Some((&*membership.expr, Operator::Eq)), membership.negated),
            Expr::SetComparison(set) => match set.quantifier {
                SetQuantifier::Any => (Some((&*set.expr, set.op)), false),
                SetQuantifier::All => (Some((&*set.expr, set.op.negate()?)), true),
            },
            _ => return None,
        };
        Some(Test { subquery: subquery_of(expr)?, comparison, negated })
    }
}

/// Where a test stands.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    /// A row is dropped unless it is true.
    Filter,
    /// `NULL` and false have the same effect.
    Condition,
    Value,
}

/// The rows of the outer query, to which subqueries are joined.
pub(super) struct Outer<'a> {
    pub(super) plan: LogicalPlan,
    /// The same before any join.
    base: LogicalPlan,
    config: &'a dyn OptimizerConfig,
}

impl<'a> Outer<'a> {
    pub(super) fn new(plan: LogicalPlan, config: &'a dyn OptimizerConfig) -> Self {
        Outer { base: plan.clone(), plan, config }
    }

    /// The rows for which all conditions hold.
    pub(super) fn keep(mut self, conditions: Vec<Expr>) -> Result<LogicalPlan> {
        let own = columns(&self.plan);
        let (lifted, conditions): (Vec<_>, Vec<_>) = conditions.into_iter().partition(tests_only_outer_row);
        let tested = conditions.into_iter().map(|condition| self.condition(condition, Place::Filter));
        let rest = tested.collect::<Result<Vec<_>>>()?.into_iter().filter(|condition| *condition != lit(true));
        let rest: Vec<_> = rest.map(|condition| self.value(condition)).collect::<Result<_>>()?;
        let kept = filter(self.plan, [rest, lifted].concat())?;
        if kept.schema().fields().len() == own.len() { Ok(kept) } else { project(kept, own) }
    }

    /// Replaces the tests that stand only under `AND` and `OR`.
    fn condition(&mut self, expr: Expr, place: Place) -> Result<Expr> {
        match expr {
            Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
                Ok(binary_expr(self.condition(*left, Place::Condition)?, op, self.condition(*right, Place::Condition)?))
            }
            _ => Ok(Test::of(&expr).map(|test| self.test(&test, place)).transpose()?.unwrap_or(expr)),
        }
    }

    /// Replaces the subqueries in an expression by columns of joins.
    pub(super) fn value(&mut self, expr: Expr) -> Result<Expr> {
        substitute(expr, &mut |part| match part {
            Expr::ScalarSubquery(subquery) if runs_once(part, self.config) => {
                let flat = flatten((*subquery.subquery).clone(), self.config)?.data;
                Ok(Some(Expr::ScalarSubquery(subquery.with_plan(Arc::new(flat)))))
            }
            Expr::ScalarSubquery(subquery) => self.scalar(subquery).map(Some),
            _ => Test::of(part).map(|test| self.test(&test, Place::Value)).transpose(),
        })
    }

    fn scalar(&mut self, subquery: &Subquery) -> Result<Expr> {
        let plan = uncast(&subquery.subquery).unwrap_or(&subquery.subquery);
        let is_checked = |total: &Total| counts_rows(&total.values[0]);
        let total = Total::of(plan).filter(|total| !subquery.outer_ref_columns.is_empty() || is_checked(total));
        match &total {
            Some(total) if is_checked(total) || !total.vanishes()? && !total.is_null_without_input()? => {
                return Ok(self.total(total, vec![only_if(&total.passes, &total.values[0])?])?.remove(0));
            }
            None if !has_one_row(plan)? => {
                let cause = "a subquery that is used as a value may give several rows";
                return Err(unsupported(cause, "use an aggregate, or LIMIT 1"));
            }
            _ => {}
        }
        let inner = self.inner(plan, Need::AllRows, total.is_some())?;
        let value = columns(&inner.plan).remove(0);
        self.join(inner, JoinType::Left, None)?;
        Ok(value)
    }

    fn test(&mut self, test: &Test<'_>, place: Place) -> Result<Expr> {
        let comparison = test.comparison.map(|(operand, op)| self.value(operand.clone()).map(|operand| (operand, op)));
        let comparison = comparison.transpose()?;
        let negate = |expr: Expr| if test.negated { !expr } else { expr };
        let ignores_null = place != Place::Value && !test.negated;
        let (written, is_correlated) = (&*test.subquery.subquery, !test.subquery.outer_ref_columns.is_empty());
        let may_count = comparison.is_none() && is_correlated && Total::of(written).is_none();
        let counted = if may_count { beyond_offset(written)? } else { None };
        let subquery = counted.as_ref().unwrap_or(written);
        let total = Total::of(subquery).filter(|_| comparison.is_none() || is_correlated);
        if let Some(total) = &total
            && !total.vanishes()?
            && !(comparison.is_some() && ignores_null && total.is_null_without_input()?)
        {
            return self.test_total(total, comparison).map(negate);
        }
        let need = if comparison.is_some() { Need::DistinctRows } else { Need::Existence };
        let skips_empty_set = comparison.is_some()
            && ignores_null
            && Total::of_sets(subquery).map_or(Ok(false), |total| total.is_null_without_input())?;
        let inner = self.inner(subquery, need, total.is_some() || skips_empty_set)?;
        let (mut matches, mut unknown, mut is_not_in) = (None, None, false);
        if let Some((operand, op)) = comparison {
            let value = columns(&inner.plan).remove(0);
            let mut compared = binary_expr(operand.clone(), op, value.clone());
            if !ignores_null && (operand.nullable(self.plan.schema())? || inner.plan.schema().field(0).is_nullable()) {
                let (nodes, null_tests) = size(&inner.plan)?;
                if place != Place::Value && (nodes > MAX_COPIED_NODES || null_tests >= MAX_NULL_TESTS) {
                    // The test is negated, so a pair that gives NULL has the effect of a match.
                    compared = compared.or(operand.is_null()).or(value.is_null());
                    is_not_in = op == Operator::Eq && !is_correlated;
                } else if nodes > MAX_COPIED_NODES {
                    return Err(unsupported("subqueries with IN as a value are nested too deeply", "use EXISTS"));
                } else {
                    unknown = Some(self.null_pairs(inner.clone(), operand)?);
                }
            }
            matches = Some(compared);
        }
        if place == Place::Filter {
            self.join(inner, if test.negated { JoinType::LeftAnti } else { JoinType::LeftSemi }, matches)?;
            if let LogicalPlan::Join(join) = &mut self.plan {
                // A stream can read the subquery twice without a copy. The flag asks `lower` to do so.
                join.null_aware = is_not_in && !is_batch(self.config);
            }
            unknown.map(|unknown| self.join(unknown, JoinType::LeftAnti, None)).transpose()?;
            return Ok(lit(true));
        }
        let found = self.mark(inner, matches)?;
        Ok(negate(match unknown {
            Some(unknown) => found.or(self.mark(unknown, None)?.and(lit(ScalarValue::Boolean(None)))),
            None => found,
        }))
    }

    fn test_total(&mut self, total: &Total, comparison: Option<(Expr, Operator)>) -> Result<Expr> {
        let passes = total.passes.clone().is_true();
        let Some((operand, op)) = comparison else { return Ok(self.total(total, vec![passes])?.remove(0)) };
        let mut row = self.total(total, vec![passes, only_if(&total.passes, &total.values[0])?])?;
        Ok(row.remove(0).and(binary_expr(operand, op, row.remove(0))))
    }

    /// Matches an outer row if comparing `operand` with one of its inner rows gives `NULL`. Without correlation it has
    /// at most two rows, which rarely change, so the join without keys is cheap.
    fn null_pairs(&self, inner: Inner, operand: Expr) -> Result<Inner> {
        let names = self.config.alias_generator();
        let is_null = columns(&inner.plan).remove(0).is_null().alias(names.next(NULL_KEY));
        let distinct = |input, keys| Aggregate::try_new(Arc::new(input), keys, Vec::new()).map(LogicalPlan::Aggregate);
        let mut pairs = inner.extend(vec![is_null], names, &distinct)?.renamed(names)?;
        pairs.conditions.push(operand.is_null().or(columns(&pairs.plan).remove(0)));
        Ok(pairs)
    }

    /// `subquery` is the right side of `join`, and this is its left side.
    pub(super) fn lateral(mut self, join: &Join, subquery: LogicalPlan) -> Result<LogicalPlan> {
        if !matches!(join.join_type, JoinType::Inner | JoinType::Left) {
            return Err(unsupported("LATERAL needs an inner or left join", "use a subquery without LATERAL"));
        }
        let keys = join.on.iter().map(|(left, right)| left.clone().eq(right.clone()));
        let (on, right) = (conjunction(keys.chain(join.filter.clone())).unwrap_or(lit(true)), columns(&join.right));
        let on = |values: &[Expr]| {
            substitute(on.clone(), &mut |part| {
                Ok(right.iter().position(|own| own == part).map(|at| values[at].clone()))
            })
        };
        let values = if let Some(total) = Total::of(&subquery) {
            let values = total.values.iter().map(|value| only_if(&total.passes, value));
            let mut values = self.total(&total, values.chain([Ok(total.passes.clone())]).collect::<Result<_>>()?)?;
            let passes = values.remove(right.len()).and(on(&values)?);
            if join.join_type == JoinType::Left {
                values.iter().map(|value| only_if(&passes, value)).collect::<Result<_>>()?
            } else {
                self.plan = filter(self.plan, vec![passes])?;
                values
            }
        } else {
            let mut inner = self.inner(&subquery, Need::AllRows, false)?;
            let values = columns(&inner.plan);
            inner.conditions.push(on(&values)?);
            self.join(inner, join.join_type, None)?;
            values
        };
        let named = values.into_iter().zip(join.right.schema().columns());
        let named = named.map(|(value, column)| value.alias_qualified(column.relation, column.name));
        project(self.plan, columns(&join.left).into_iter().chain(named).collect())
    }

    /// Joins the aggregate, and turns expressions over its results into expressions over the join.
    fn total(&mut self, total: &Total, exprs: Vec<Expr>) -> Result<Vec<Expr>> {
        // What does not depend on the outer row is computed once for each group.
        let mut parts = Vec::new();
        for expr in exprs.iter().filter(|expr| expr.any_column_refs()) {
            match expr.contains_outer() || has_subquery(expr) || counts_rows(expr) {
                true => parts.extend(total.aggregate.schema.columns().into_iter().map(Expr::Column)),
                false => parts.push(expr.clone()),
            }
        }
        let joined = if parts.is_empty() { Vec::new() } else { self.join_total(total, &parts)? };
        let finish = |expr| {
            let mut joined = |part: &Expr| Ok(parts.iter().position(|own| own == part).map(|at| joined[at].clone()));
            self.value(self.bind(substitute(expr, &mut joined)?)?)
        };
        exprs.into_iter().map(finish).collect()
    }

    fn join_total(&mut self, total: &Total, parts: &[Expr]) -> Result<Vec<Expr>> {
        let names = self.config.alias_generator();
        let flat = flatten(LogicalPlan::Aggregate(total.aggregate.clone()), self.config)?.data;
        let groups = self.separated(&flat, &|plan| {
            let LogicalPlan::Aggregate(aggregate) = plan else { unreachable!("flattening keeps an aggregate") };
            Separator { names, allows_total: true, marks_total: true }.aggregate(aggregate, Need::AllRows)
        })?;
        let found = columns(&groups.plan).into_iter().nth_back(total.aggregate.aggr_expr.len());
        let values = parts.iter().map(|part| part.clone().alias(names.next("$total"))).collect();
        let marked = |input, values: Vec<Expr>| project(input, values.into_iter().chain(found.clone()).collect());
        let inner = groups.extend(values, names, &marked)?.renamed(names)?;
        let mut values = columns(&inner.plan);
        let is_missing = values.remove(values.len() - 1).is_null();
        self.join(inner, JoinType::Left, None)?;
        let value = |(part, value)| match total.without_input(part)? {
            Expr::Literal(default, _) if default.is_null() => Ok(value),
            default => when(is_missing.clone(), default).otherwise(value),
        };
        parts.iter().zip(values).map(value).collect()
    }

    fn inner(&self, subquery: &LogicalPlan, need: Need, allows_total: bool) -> Result<Inner> {
        let names = self.config.alias_generator();
        let separator = Separator { names, allows_total, marks_total: need == Need::AllRows };
        let flat = flatten(subquery.clone(), self.config)?.data;
        self.separated(&flat, &|plan| separator.separate(plan, need))?.renamed(names)
    }

    /// Joins the subquery with its domain only if it cannot be separated as it is.
    fn separated(&self, plan: &LogicalPlan, separate: &dyn Fn(&LogicalPlan) -> Result<Inner>) -> Result<Inner> {
        separate(plan).or_else(|error| {
            if size(&self.base)?.0 * size(plan)?.0 > MAX_COPIED_NODES {
                return Err(error);
            }
            let tied = super::domain::tie(plan, &self.base, is_batch(self.config), self.config.alias_generator())?;
            separate(&tied.ok_or(error)?)
        })
    }

    /// Turns a subquery's references to this query into columns. Those to queries further out remain.
    fn bind(&self, expr: Expr) -> Result<Expr> {
        substitute(expr, &mut |part| match part {
            Expr::OuterReferenceColumn(_, column) if self.plan.schema().has_column(column) => {
                Ok(Some(Expr::Column(column.clone())))
            }
            _ => Ok(None),
        })
    }

    fn join(&mut self, inner: Inner, join_type: JoinType, first: Option<Expr>) -> Result<()> {
        let bound = |condition| match self.bind(condition)? {
            lifted if needs_join(&lifted, self.config) => self.value(lifted),
            plain => Ok(plain),
        };
        let rest = inner.conditions.into_iter().map(bound).collect::<Result<Vec<_>>>()?;
        let condition = conjunction(first.into_iter().chain(rest)).or(Some(lit(true)));
        let (left, right) = (Arc::new(std::mem::take(&mut self.plan)), Arc::new(inner.plan));
        let nulls = NullEquality::NullEqualsNothing;
        let join = Join::try_new(left, right, Vec::new(), condition, join_type, JoinConstraint::On, nulls, false)?;
        self.plan = LogicalPlan::Join(join);
        Ok(())
    }

    /// Adds a column that says whether a row has a partner.
    fn mark(&mut self, inner: Inner, first: Option<Expr>) -> Result<Expr> {
        self.join(inner, JoinType::LeftMark, first)?;
        Ok(columns(&self.plan).remove(self.plan.schema().fields().len() - 1))
    }
}

/// Whether a condition of a subquery looks up the outer row in a further subquery, and reads nothing of its own rows.
/// It leaves with the other correlated conditions, and its subquery is joined to the outer query.
fn tests_only_outer_row(condition: &Expr) -> bool {
    let is_tied = |part: &Expr| subquery_of(part).is_some_and(|inner| !inner.outer_ref_columns.is_empty());
    has(condition, &|part| subquery_of(part).is_some() && part.contains_outer())
        && !condition.any_column_refs()
        && !has(condition, &is_tied)
}

/// The nodes of a plan, and the tests for `NULL` among them.
fn size(plan: &LogicalPlan) -> Result<(usize, usize)> {
    let (mut nodes, mut null_tests) = (0, 0);
    plan.exists(|node| {
        let is_test = matches!(node, LogicalPlan::Aggregate(distinct)
            if matches!(&distinct.group_expr[..], [Expr::Alias(key), ..] if key.name.starts_with(NULL_KEY)));
        (nodes, null_tests) = (nodes + 1, null_tests + usize::from(is_test));
        Ok(nodes > MAX_COPIED_NODES)
    })?;
    Ok((nodes, null_tests))
}

/// Whether it fails on a second row. That must happen only for a group that an outer row reads.
fn counts_rows(expr: &Expr) -> bool {
    has(expr, &|part| matches!(part, Expr::ScalarFunction(call) if call.name() == super::forms::ONLY_ROW))
}

fn only_if(condition: &Expr, value: &Expr) -> Result<Expr> {
    if *condition == lit(true) { Ok(value.clone()) } else { when(condition.clone(), value.clone()).end() }
}
