//! Takes the conditions on the outer query's columns out of a subquery, so that they can become those of a join.

use super::total::{Guard, Total, has_empty_set};
use super::{columns, correlated_in, filter, numbered, project, substitute, unsupported};
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::alias::AliasGenerator;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Result, ScalarValue, TableReference};
use datafusion::functions_aggregate::count::count;
use datafusion::logical_expr::utils::{conjunction, disjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Distinct, Expr, FetchType, Join, JoinType, Limit, LogicalPlan, LogicalPlanBuilder, Operator,
    SkipType, Window, lit,
};
use std::sync::Arc;

/// What the consumer of a subquery's rows can tell apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Existence,
    DistinctRows,
    AllRows,
}

/// A subquery's rows for all outer rows. Columns that only the conditions need follow its own.
#[derive(Clone)]
pub(super) struct Inner {
    pub(super) plan: LogicalPlan,
    /// They select the rows for one outer row.
    pub(super) conditions: Vec<Expr>,
}

/// The inner operand of an equality between the subquery and the outer query.
fn key(condition: &Expr) -> Option<&Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq | Operator::IsNotDistinctFrom, right }) = condition else {
        return None;
    };
    let (inner, _) = [(left, right), (right, left)]
        .into_iter()
        .find(|(inner, outer)| inner.any_column_refs() && !inner.contains_outer() && !outer.any_column_refs())?;
    match &**inner {
        // A query's own casts are functions. This one only widens.
        Expr::Cast(cast) if cast.field.data_type().is_integer() => Some(&cast.expr),
        other => Some(other),
    }
}

impl Inner {
    /// Builds a node that outputs `values`, after adding to them what the conditions read.
    pub(super) fn extend(
        self,
        mut values: Vec<Expr>,
        names: &AliasGenerator,
        build: &dyn Fn(LogicalPlan, Vec<Expr>) -> Result<LogicalPlan>,
    ) -> Result<Inner> {
        let mut read = Vec::new();
        for condition in &self.conditions {
            match key(condition) {
                Some(key) => read.push(key.clone()),
                None => read.extend(condition.column_refs().into_iter().cloned().map(Expr::Column)),
            }
        }
        read.sort_by_key(|value| value.column_refs().into_iter().min().cloned());
        let mut outputs = values.clone();
        for value in &read {
            if !outputs.contains(value) {
                let (table, name) = value.qualified_name();
                outputs.push(value.clone());
                values.push(value.clone().alias_qualified(table, names.next(&format!("{name}$"))));
            }
        }
        Inner::moved(self.conditions, &outputs, build(self.plan, values)?)
    }

    /// `plan` has the values of `outputs` as its first columns.
    fn moved(conditions: Vec<Expr>, outputs: &[Expr], plan: LogicalPlan) -> Result<Inner> {
        let columns = columns(&plan);
        let mut column = |part: &Expr| {
            let at = outputs.iter().position(|output| output == part && part.any_column_refs());
            Ok(at.map(|at| columns[at].clone()))
        };
        let conditions = conditions.into_iter().map(|condition| substitute(condition, &mut column));
        Ok(Inner { conditions: conditions.collect::<Result<_>>()?, plan })
    }

    /// Gives the columns names that the outer query does not have.
    pub(super) fn renamed(self, names: &AliasGenerator) -> Result<Inner> {
        let old = columns(&self.plan);
        let new = old.iter().map(|column| column.clone().alias(names.next("$column"))).collect();
        let plan = LogicalPlanBuilder::from(project(self.plan, new)?).alias(names.next("$subquery"))?.build()?;
        Inner::moved(self.conditions, &old, plan)
    }

    /// Fails unless each outer row selects whole groups, once the keys of the equalities are added to `keys`.
    fn check_groups(&self, keys: &[Expr]) -> Result<()> {
        if self.conditions.iter().all(|condition| key(condition).is_some() || reads_only(condition, keys)) {
            return Ok(());
        }
        let cause =
            "a subquery with an aggregate, DISTINCT, LIMIT or OVER can be tied to the outer query only by equalities";
        Err(unsupported(cause, "join the tables, and then use GROUP BY"))
    }
}

fn reads_only(expr: &Expr, columns: &[Expr]) -> bool {
    expr.column_refs().into_iter().all(|read| columns.iter().any(|column| column.try_as_col() == Some(read)))
}

#[derive(Clone, Copy)]
pub(super) struct Separator<'a> {
    pub(super) names: &'a AliasGenerator,
    /// Whether the caller accounts for the row that the topmost aggregate has for no input, if it has one.
    pub(super) allows_total: bool,
    /// Whether that aggregate gets `TRUE` as its last key, by which an outer join shows that it found the group.
    pub(super) marks_total: bool,
}

impl Separator<'_> {
    pub(super) fn separate(self, plan: &LogicalPlan, need: Need) -> Result<Inner> {
        self.separate_below(&[], plan, need)
    }

    /// The consumer ignores the rows of `plan` that fail one of the `guards`.
    fn separate_below(mut self, guards: &[Guard<'_>], plan: &LogicalPlan, need: Need) -> Result<Inner> {
        if !plan.exists(|node| Ok(node.contains_outer_reference()))? {
            return Ok(Inner { plan: plan.clone(), conditions: Vec::new() });
        }
        if !self.allows_total
            && let Some(total) = Total::of(plan).or_else(|| Total::of_sets(plan))
            && total.is_ignored_without_input(plan, guards)?
        {
            (self.allows_total, self.marks_total) = (true, false);
        }
        match plan {
            LogicalPlan::Filter(node) => {
                let guards = [guards, &[(&node.predicate, node.input.schema())]].concat();
                let inner = self.separate_below(&guards, &node.input, need.max(Need::DistinctRows))?;
                let Inner { plan, mut conditions } = inner;
                let own = take_correlated(Some(node.predicate.clone()), &mut conditions);
                Ok(Inner { plan: filter(plan, own)?, conditions })
            }
            LogicalPlan::Projection(node) => {
                let value = |(value, (table, field)): (&Expr, _)| match value.contains_outer() {
                    false => Ok(value.clone()),
                    true if need == Need::Existence => unread(table, field),
                    true => Err(correlated_in("its select list")),
                };
                let values = node.expr.iter().zip(node.schema.iter()).map(value).collect::<Result<_>>()?;
                self.separate(&node.input, need)?.extend(values, self.names, &project)
            }
            LogicalPlan::Join(join) => self.join(guards, join, need.max(Need::DistinctRows)),
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => self.separate(&sort.input, need),
            _ if plan.contains_outer_reference() => Err(correlated_in("an aggregate, GROUP BY, OVER or VALUES")),
            LogicalPlan::SubqueryAlias(alias) => {
                let Inner { plan, conditions } = self.separate(&alias.input, need)?;
                let old = columns(&plan);
                Inner::moved(conditions, &old, LogicalPlanBuilder::from(plan).alias(alias.alias.clone())?.build()?)
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let inner = self.separate(input, need.min(Need::DistinctRows))?;
                if need == Need::AllRows {
                    inner.check_groups(&columns(input))?;
                }
                Ok(Inner { plan: LogicalPlan::Distinct(Distinct::All(Arc::new(inner.plan))), ..inner })
            }
            LogicalPlan::Distinct(Distinct::On(_)) => Err(correlated_in("the input of DISTINCT ON")),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate, need),
            LogicalPlan::Limit(limit) => match keeps_first_row(limit) {
                Some(true) if need == Need::Existence || self.allows_total => self.separate(&limit.input, need),
                _ if matches!(limit.get_fetch_type()?, FetchType::Literal(Some(0))) => {
                    let inner = self.separate(&limit.input, need)?;
                    Ok(Inner { plan: filter(inner.plan, vec![lit(false)])?, ..inner })
                }
                _ => self.separate(&self.as_top_n(limit)?, need),
            },
            LogicalPlan::Window(window) => self.window(window, need),
            LogicalPlan::Unnest(unnest) => {
                let inner = self.separate(&unnest.input, need.max(Need::DistinctRows))?;
                Ok(Inner { plan: plan.with_new_exprs(Vec::new(), vec![inner.plan])?, ..inner })
            }
            _ => Err(correlated_in("the input of UNION or of a table function")),
        }
    }

    pub(super) fn aggregate(self, aggregate: &Aggregate, need: Need) -> Result<Inner> {
        let (keys, calls) = (&aggregate.group_expr, &aggregate.aggr_expr);
        if (keys.is_empty() || has_empty_set(keys)) && !self.allows_total {
            return Err(correlated_in("the input of grouping sets or of a nested aggregate without GROUP BY"));
        }
        let of_input = if calls.is_empty() { Need::DistinctRows } else { Need::AllRows };
        let counted = counted_rows(calls).filter(|_| keys.is_empty());
        let guards = Vec::from_iter(counted.iter().map(|counted| (counted, aggregate.input.schema())));
        let inner = Separator { allows_total: false, ..self }.separate_below(&guards, &aggregate.input, of_input)?;
        if let [sets @ Expr::GroupingSet(_)] = &keys[..] {
            inner.check_groups(&[])?;
            // The added keys are copies, because no set may leave them out. In front, they keep the bits of GROUPING.
            return inner.extend(Vec::new(), self.names, &|input, added| {
                let count = added.len();
                let input = project(input.clone(), [added, columns(&input)].concat())?;
                let keys = columns(&input).into_iter().take(count).chain([sets.clone()]).collect();
                Aggregate::try_new(Arc::new(input), keys, calls.clone()).map(LogicalPlan::Aggregate)
            });
        }
        if need.max(of_input) == Need::AllRows {
            inner.check_groups(keys)?;
        }
        inner.extend(keys.clone(), self.names, &|input, mut all| {
            if keys.is_empty() && (self.marks_total || all.is_empty()) {
                all.push(lit(true).alias(self.names.next("$found")));
            }
            Aggregate::try_new(Arc::new(input), all, calls.clone()).map(LogicalPlan::Aggregate)
        })
    }

    /// A filter on row numbers, which can be counted for each outer row.
    fn as_top_n(self, limit: &Limit) -> Result<LogicalPlan> {
        let (SkipType::Literal(skip), FetchType::Literal(fetch)) = (limit.get_skip_type()?, limit.get_fetch_type()?)
        else {
            return Err(unsupported("LIMIT and OFFSET need constants", "filter on ROW_NUMBER()"));
        };
        // Projections remove the columns that only ORDER BY needs, or cast the result.
        if let LogicalPlan::Projection(above) = &*limit.input {
            return project(self.as_top_n(&Limit { input: above.input.clone(), ..limit.clone() })?, above.expr.clone());
        }
        let (input, order) = match &*limit.input {
            LogicalPlan::Sort(sort) => (&*sort.input, sort.expr.clone()),
            LogicalPlan::Limit(_) | LogicalPlan::SubqueryAlias(_)
                if limit.input.exists(|it| Ok(is_tied_sort(it)))? =>
            {
                return Err(correlated_in("the input of a LIMIT that has no ORDER BY of its own"));
            }
            other => (other, Vec::new()),
        };
        let (rows, number) = numbered(input.clone(), Vec::new(), order, self.names.next("$number"))?;
        let bound = |count: usize| lit((count as u64).min(i64::MAX.cast_unsigned()));
        let last = fetch.map(|fetch| number.clone().lt_eq(bound(skip.saturating_add(fetch))));
        project(filter(rows, last.into_iter().chain([number.gt(bound(skip))]).collect())?, columns(input))
    }

    /// Adds the keys of the equalities to each `PARTITION BY`.
    fn window(self, window: &Window, need: Need) -> Result<Inner> {
        let inner = self.separate(&window.input, Need::AllRows)?;
        let partitioned = |call: &Expr| {
            let Expr::WindowFunction(mut own) = call.clone().unalias_nested().data else { return Ok(call.clone()) };
            let keys = &mut own.params.partition_by;
            let open = Vec::from_iter(inner.conditions.iter().filter(|condition| !reads_only(condition, keys)));
            if need == Need::Existence || open.is_empty() {
                return Ok(call.clone());
            }
            inner.check_groups(keys)?;
            for key in open.into_iter().filter_map(key) {
                keys.extend((!keys.contains(key)).then(|| key.clone()));
            }
            Ok(Expr::WindowFunction(own).alias(call.schema_name().to_string()))
        };
        let calls = window.window_expr.iter().map(partitioned).collect::<Result<_>>()?;
        Ok(Inner { plan: LogicalPlan::Window(Window::try_new(calls, Arc::new(inner.plan))?), ..inner })
    }

    fn join(self, above: &[Guard<'_>], join: &Join, need: Need) -> Result<Inner> {
        let guards = above.iter().copied().chain(join.filter.iter().map(|condition| (condition, &join.schema)));
        let guards = Vec::from_iter(guards.filter(|_| join.join_type == JoinType::Inner));
        let side = |side| self.separate_below(&guards, side, need);
        let (left, right) = (side(&join.left)?, side(&join.right)?);
        let mut on = Vec::new();
        let own = conjunction(take_correlated(join.filter.clone(), &mut on));
        let is_movable = match join.join_type {
            JoinType::Inner => true,
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => {
                right.conditions.is_empty() && on.is_empty()
            }
            JoinType::Right => left.conditions.is_empty() && on.is_empty(),
            _ => false,
        };
        if !is_movable {
            return Err(correlated_in("a nested subquery, an outer join, INTERSECT or EXCEPT"));
        }
        let join = Join { left: Arc::new(left.plan), right: Arc::new(right.plan), filter: own, ..join.clone() };
        let conditions = [left.conditions, right.conditions, on].concat();
        Ok(Inner { plan: LogicalPlan::Join(join).recompute_schema()?, conditions })
    }
}

fn is_tied_sort(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Sort(_)) && !plan.all_out_ref_exprs().is_empty()
}

/// A condition that holds for each row that one of these aggregates takes in, if they all skip `NULL`.
fn counted_rows(calls: &[Expr]) -> Option<Expr> {
    let counted = |call: &Expr| match call.clone().unalias_nested().data {
        Expr::AggregateFunction(call) if ["min", "max", "sum", "avg", "count"].contains(&call.func.name()) => {
            call.params.args.into_iter().next().map(Expr::is_not_null)
        }
        _ => None,
    };
    disjunction(calls.iter().map(counted).collect::<Option<Vec<_>>>()?)
}

/// A stand-in for a column whose value does not matter.
fn unread(table: Option<&TableReference>, field: &FieldRef) -> Result<Expr> {
    Ok(lit(ScalarValue::try_new_null(field.data_type())?).alias_qualified(table.cloned(), field.name()))
}

/// Adds the parts that read the outer query to `correlated`, and returns the others.
fn take_correlated(condition: Option<Expr>, correlated: &mut Vec<Expr>) -> Vec<Expr> {
    let (outer, own): (Vec<_>, _) =
        condition.into_iter().flat_map(split_conjunction_owned).partition(Expr::contains_outer);
    correlated.extend(outer);
    own
}

/// `None` if the limit is not constant.
pub(super) fn keeps_first_row(limit: &Limit) -> Option<bool> {
    match (limit.get_skip_type().ok()?, limit.get_fetch_type().ok()?) {
        (SkipType::Literal(skip), FetchType::Literal(fetch)) => Some(skip == 0 && fetch != Some(0)),
        _ => None,
    }
}

/// For `EXISTS` over an `OFFSET`: a plan that has a row if more rows than that are counted.
pub(super) fn beyond_offset(plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Limit(limit) = plan else { return Ok(None) };
    let (SkipType::Literal(skip @ 1..), FetchType::Literal(None | Some(1..))) =
        (limit.get_skip_type()?, limit.get_fetch_type()?)
    else {
        return Ok(None);
    };
    let counted = Aggregate::try_new(limit.input.clone(), Vec::new(), vec![count(lit(1_i64)).alias("$rows")])?;
    let counted = LogicalPlan::Aggregate(counted);
    let has_more = columns(&counted).remove(0).gt(lit(i64::try_from(skip).unwrap_or(i64::MAX)));
    filter(counted, vec![has_more]).map(Some)
}

/// Whether a subquery has at most one row for each outer row.
pub(super) fn has_one_row(plan: &LogicalPlan) -> Result<bool> {
    let (mut top, mut fixed) = (plan, Vec::new());
    while matches!(top, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Filter(_)) {
        top = top.inputs()[0];
    }
    let mut is_below = false;
    plan.apply(|node| {
        is_below |= std::ptr::eq(node, top);
        // On the other side of these, a name may mean another column.
        if matches!(node, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_)) {
            if is_below {
                return Ok(TreeNodeRecursion::Jump);
            }
            fixed.clear();
        }
        if let LogicalPlan::Filter(filter) = node {
            let correlated = split_conjunction(&filter.predicate).into_iter().filter(|part| part.contains_outer());
            fixed.extend(correlated.filter_map(key).cloned());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    if let LogicalPlan::Aggregate(aggregate) = top
        && aggregate.group_expr.iter().all(|key| reads_only(key, &fixed) && !key.is_volatile())
    {
        return Ok(!matches!(aggregate.group_expr[..], [Expr::GroupingSet(_)]));
    }
    // DataFusion counts no row for a SELECT without FROM, and too few for a full join and for grouping sets.
    let corrected = plan.clone().transform_up(|node| {
        let rows = match &node {
            LogicalPlan::EmptyRelation(_) => Some(1),
            LogicalPlan::Join(join) if join.join_type == JoinType::Full => None,
            LogicalPlan::Aggregate(aggregate) if matches!(aggregate.group_expr[..], [Expr::GroupingSet(_)]) => None,
            _ => return Ok(Transformed::no(node)),
        };
        LogicalPlanBuilder::from(node).limit(0, rows)?.build().map(Transformed::yes)
    });
    Ok(corrected?.data.max_rows().is_some_and(|rows| rows <= 1))
}
