//! Expresses what DataFusion would refuse or misread by plans that it knows, before they are analysed.

use super::correlation::has_one_row;
use super::{columns, filter, has, has_subquery, numbered, project, substitute, unsupported};
use crate::environment::Environment;
use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, ExprSchema, NullEquality, Result, ScalarValue};
use datafusion::execution::FunctionRegistry;
use datafusion::functions_aggregate::count::count;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, merge_schema};
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Distinct, Expr, Join, JoinConstraint, JoinType, LogicalPlan, LogicalPlanBuilder, Operator,
    Subquery, binary_expr, check_subquery_expr, exists, in_subquery, lit,
};
use std::sync::Arc;

/// DataFusion takes several columns only in `EXISTS`, so `row IN (query)` arrives as `EXISTS (query) IN (this, row)`.
pub(crate) const ROW_TEST: &str = "$row test";
/// The function that fails if a scalar subquery has a second row.
pub(super) const ONLY_ROW: &str = "only row";
const COPY: &str = "$copy";
/// As a value, a test of a row reads its subquery twice, so nesting such tests doubles the plan at each level.
const MAX_COPIED_NODES: usize = 1_000;

/// A plan that has none of these forms stays as it is.
pub(crate) fn standardize(plan: LogicalPlan, environment: &Environment) -> Result<LogicalPlan> {
    let standard = plan.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Join(join) if keeps_duplicates(&join) => with_copies(join).map(Transformed::yes),
        LogicalPlan::Join(Join {
            join_constraint: JoinConstraint::Using,
            join_type: JoinType::Right | JoinType::Full,
            ..
        }) => Err(unsupported("USING or NATURAL is not supported in this join", "use ON, and COALESCE for the key")),
        _ if !node.expressions().iter().any(has_subquery) => Ok(Transformed::no(node)),
        _ => {
            let node = lift_scalars(node)?;
            let (forms, names) =
                (Forms { environment, schema: merge_schema(&node.inputs()) }, NamePreserver::new(&node));
            let is_condition = matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
            let node = node.map_expressions(|expr| {
                let name = names.save(&expr);
                let new = forms.rewrite(expr, is_condition)?;
                Ok(if new.transformed { new.update_data(|new| name.restore(new)) } else { new })
            });
            Ok(Transformed::yes(node?.data))
        }
    });
    Ok(standard?.data)
}

/// Whether it stands for `EXCEPT ALL` or `INTERSECT ALL`, and has not been rewritten as part of a view.
fn keeps_duplicates(join: &Join) -> bool {
    join.null_equality == NullEquality::NullEqualsNull
        && !matches!(*join.left, LogicalPlan::Distinct(Distinct::All(_)))
        && !join.left.schema().has_column_with_unqualified_name(COPY)
}

/// Numbers equal rows, so that each one on the right matches only one on the left.
fn with_copies(mut join: Join) -> Result<LogicalPlan> {
    let own = columns(&join.left);
    let number = |side: &LogicalPlan, name| numbered(side.clone(), columns(side), Vec::new(), name);
    let (left, right) = (number(&join.left, COPY.to_owned())?, number(&join.right, format!("{COPY} right"))?);
    join.on.push((left.1, right.1));
    project(LogicalPlan::Join(Join { left: left.0.into(), right: right.0.into(), ..join }).recompute_schema()?, own)
}

/// DataFusion refuses a correlated scalar subquery in `ON`. For an inner join, `WHERE` means the same.
fn lift_scalars(node: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Join(mut join @ Join { join_type: JoinType::Inner, .. }) = node else { return Ok(node) };
    let is_correlated = |part: &Expr| matches!(part, Expr::ScalarSubquery(it) if !it.outer_ref_columns.is_empty());
    let lifted = join.filter.take_if(|condition| has(condition, &is_correlated));
    filter(LogicalPlan::Join(join), Vec::from_iter(lifted))
}

struct Forms<'a> {
    environment: &'a Environment,
    /// The columns that the expressions read.
    schema: DFSchema,
}

impl Forms<'_> {
    /// In a condition, `NULL` and false have the same effect.
    fn rewrite(&self, expr: Expr, is_condition: bool) -> Result<Transformed<Expr>> {
        let is_logic = matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::And | Operator::Or, .. }));
        expr.map_children(|part| self.rewrite(part, is_condition && is_logic))?.transform_data(|expr| {
            let new = match &expr {
                Expr::ScalarSubquery(subquery) => self.scalar(subquery)?,
                Expr::InList(test) => match (&*test.expr, &test.list[..]) {
                    (Expr::Exists(rows), [mark, row]) if *mark == lit(ROW_TEST) => {
                        Some(self.row_test(row, &rows.subquery.subquery, test.negated, is_condition)?)
                    }
                    _ => None,
                },
                _ => None,
            };
            Ok(new.map_or(Transformed::no(expr), Transformed::yes))
        })
    }

    /// Counts the rows of a subquery that may have several.
    fn scalar(&self, subquery: &Subquery) -> Result<Option<Expr>> {
        let (plan, state) = (&subquery.subquery, &self.environment.state);
        let is_fine = match subquery.outer_ref_columns.is_empty() {
            true => !self.environment.is_streaming || has_one_row(plan)?,
            false => has_one_row(plan)? && is_accepted(subquery)?,
        };
        let ([value], false) = (&columns(plan)[..], is_fine) else { return Ok(None) };
        let calls = vec![
            count(lit(1_i64)).alias("$rows"),
            state.udaf("first_value")?.call(vec![value.clone()]).alias("$value"),
        ];
        let total = LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(plan), Vec::new(), calls)?);
        let value = state.udf(ONLY_ROW)?.call(columns(&total)).alias(plan.schema().field(0).name());
        Ok(Some(Expr::ScalarSubquery(subquery.with_plan(Arc::new(project(total, vec![value])?)))))
    }

    fn row_test(&self, row: &Expr, rows: &Arc<LogicalPlan>, negated: bool, is_condition: bool) -> Result<Expr> {
        let (negate, width) = (|test: Expr| if negated { !test } else { test }, rows.schema().fields().len());
        let fields = match row {
            _ if width == 1 => return Ok(negate(in_subquery(row.clone(), Arc::clone(rows)))),
            Expr::ScalarFunction(call) if call.args.len() != width => {
                let cause = format!("IN compares {} values with {width} columns", call.args.len());
                return Err(unsupported(cause, "select one column for each value"));
            }
            Expr::ScalarFunction(call) if !has_subquery(row) && !row.is_volatile() => &call.args,
            _ => {
                return Err(unsupported(
                    "IN cannot compare this row with a subquery",
                    "select its values in an inner query",
                ));
            }
        };
        let renamed = columns(rows).into_iter().zip(0..).map(|(column, at)| column.alias(format!("$field{at}")));
        let rows = LogicalPlanBuilder::from(project((**rows).clone(), renamed.collect())?).alias("$rows")?.build()?;
        let mut as_outer = |part: &Expr| {
            let Expr::Column(column) = part else { return Ok(None) };
            let field = Field::clone(self.schema.field_from_column(column)?).with_nullable(true);
            Ok(Some(Expr::OuterReferenceColumn(field.into(), column.clone())))
        };
        let fields = fields.iter().map(|field| substitute(field.clone(), &mut as_outer)).collect::<Result<Vec<_>>>()?;
        let any = |matches: fn(Expr, Expr) -> Expr| -> Result<Expr> {
            let all = conjunction(fields.iter().cloned().zip(columns(&rows)).map(|(a, b)| matches(a, b)));
            Ok(exists(Arc::new(filter(rows.clone(), Vec::from_iter(all))?)))
        };
        let equal = any(|a, b| binary_expr(a, Operator::Eq, b))?;
        let possible = any(|a, b| a.clone().eq(b.clone()).or(a.is_null()).or(b.is_null()))?;
        if is_condition {
            return Ok(if negated { !possible } else { equal });
        }
        let mut nodes = 0..MAX_COPIED_NODES;
        let too_deep = || unsupported("subqueries with IN as a value are nested too deeply", "use EXISTS");
        rows.apply_with_subqueries(|_| nodes.next().map(|_| TreeNodeRecursion::Continue).ok_or_else(too_deep))?;
        Ok(negate(equal.or(possible.and(lit(ScalarValue::Boolean(None))))))
    }
}

/// Whether DataFusion sees that a correlated subquery has one row. Its check of nested ones takes exponential time.
fn is_accepted(subquery: &Subquery) -> Result<bool> {
    let mut hide = |part: &Expr| Ok(super::subquery_of(part).map(|_| lit(ScalarValue::Null)));
    let plan = (*subquery.subquery).clone();
    let plan =
        plan.transform_up(|node| node.map_expressions(|it| substitute(it, &mut hide).map(Transformed::yes)))?.data;
    let around = filter(LogicalPlan::default(), vec![lit(true)])?;
    Ok(check_subquery_expr(&around, &plan, &Expr::ScalarSubquery(subquery.clone())).is_ok())
}
