//! Estimates the memory of DataFusion's types, constants, expressions and plans.

use super::carry;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion::Continue};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::{Case, Expr, ExprSchemable, LogicalPlan, Operator};
use keystead_sql_types::budget::{self, Held, size};
use keystead_stream::{Error, ErrorKind};

/// An operand or operator, with the copies that rules make while they work.
pub(super) const NODE_BYTES: usize = 1 << 10;
/// An optional rewrite is left out if it would copy more than this.
pub(super) const MAX_COPIED_BYTES: usize = 500 * NODE_BYTES;
/// Types are copied and walked recursively at every step, so no budget could interrupt the work on a larger one.
const MAX_TYPE_PARTS: usize = 16_384;
const MAX_TYPE_DEPTH: usize = 100;
/// Copies count more, because the simplifier compares them with each other and cannot be interrupted meanwhile.
const COPY_FACTOR: usize = 8;
/// `ALL` and `ANY` become a `CASE` of subqueries, which is expanded in turn.
const QUANTIFIER_COPIES: usize = 16;
const CENTROID_BYTES: usize = 16;

/// The bytes of a type. Fails if it is too large to work with.
pub(super) fn of_type(ty: &DataType) -> Result<usize> {
    fn parts(ty: &DataType, depth: usize) -> Option<usize> {
        let depth = depth.checked_sub(1)?;
        let within = |parts: usize| (parts <= MAX_TYPE_PARTS).then_some(parts);
        match ty {
            DataType::Struct(fields) => fields
                .iter()
                .try_fold(1, |sum, field| within(sum + field.name().len() / 64 + parts(field.data_type(), depth)?)),
            DataType::List(item) | DataType::LargeList(item) | DataType::Map(item, _) => {
                within(1 + parts(item.data_type(), depth)?)
            }
            // Even a NULL has all its elements.
            DataType::FixedSizeList(item, count) => {
                within(parts(item.data_type(), depth)?.saturating_mul(*count as usize))
            }
            DataType::FixedSizeBinary(bytes) => within(1 + *bytes as usize / 8),
            _ => Some(1),
        }
    }
    carry(parts(ty, MAX_TYPE_DEPTH).map(|parts| parts * NODE_BYTES / 4).ok_or_else(|| {
        let cause = format!("a type exceeds the budget of {MAX_TYPE_PARTS} fields and {MAX_TYPE_DEPTH} levels");
        Error::new(ErrorKind::TooLarge, cause).with_remedy("nest fewer rows and arrays")
    }))
}

pub(super) fn of_scalar(scalar: &ScalarValue) -> usize {
    match scalar.data_type().is_nested() {
        true => scalar.to_array().map_or(0, |array| size::of_array(&array, 0..1)),
        false => scalar.size().saturating_sub(size_of::<ScalarValue>()),
    }
}

fn of_node(expr: &Expr) -> usize {
    NODE_BYTES.saturating_add(match expr {
        Expr::Literal(scalar, _) => of_scalar(scalar),
        Expr::Column(column) => column.name.len(),
        // The last argument is a number of centroids, which are allocated in advance.
        Expr::AggregateFunction(call) if call.func.name().starts_with("approx_p") => of_centroids(&call.params.args),
        Expr::WindowFunction(call) if call.fun.name().starts_with("approx_p") => of_centroids(&call.params.args),
        _ => 0,
    })
}

fn of_centroids(arguments: &[Expr]) -> usize {
    match arguments.last().and_then(|count| count.clone().unalias().as_literal()?.cast_to(&DataType::UInt64).ok()) {
        Some(ScalarValue::UInt64(Some(count))) => CENTROID_BYTES.saturating_mul(count as usize),
        _ => 0,
    }
}

fn sum_over_operands(expr: &Expr, weigh: &mut dyn FnMut(&Expr) -> usize) -> usize {
    let mut sum = of_node(expr);
    // The walk fails only if the callback does.
    let _ = expr.apply_children(|operand| {
        sum = sum.saturating_add(weigh(operand));
        Ok(Continue)
    });
    sum
}

pub(super) fn of_expr(expr: &Expr) -> usize {
    sum_over_operands(expr, &mut of_expr)
}

/// The bytes of an expression after the simplifier has written out the forms that repeat an operand.
pub(super) fn simplified(expr: &Expr, schema: &DFSchema) -> usize {
    let (operand, copies) = match expr {
        Expr::Between(between) => (Some(&*between.expr), 2),
        Expr::SetComparison(test) => (Some(&*test.expr), QUANTIFIER_COPIES),
        Expr::Case(case) if case.expr.is_none() => return of_case(case, None, schema),
        Expr::BinaryExpr(binary) if matches!(binary.op, Operator::Eq | Operator::NotEq) => {
            match (&*binary.left, binary.right.as_literal()) {
                (Expr::Case(case), Some(other)) if case.expr.is_none() => return of_case(case, Some(other), schema),
                _ => (None, 1),
            }
        }
        _ => (None, 1),
    };
    sum_over_operands(expr, &mut |each| {
        let is_copied = operand.is_some_and(|operand| std::ptr::eq(operand, each));
        simplified(each, schema).saturating_mul(if is_copied { copies } else { 1 })
    })
}

/// Some boolean `CASE`s become `AND` and `OR`, with each condition repeated in all later branches. A `CASE` of
/// constants that is compared with a constant is boolean too.
fn of_case(case: &Case, compared: Option<&ScalarValue>, schema: &DFSchema) -> usize {
    let (branches, wanted) = (&case.when_then_expr, compared.unwrap_or(&ScalarValue::Boolean(Some(true))));
    let constants: Option<Vec<_>> = branches.iter().map(|(_, result)| result.as_literal()).collect();
    let is_boolean =
        || branches.first().is_some_and(|(_, result)| result.get_type(schema).is_ok_and(|ty| ty == DataType::Boolean));
    let conditions: Vec<usize> = branches.iter().map(|(condition, _)| simplified(condition, schema)).collect();
    let is_expanded = match constants {
        Some(constants) => {
            let hits = constants.iter().filter(|constant| **constant == wanted).count();
            hits.min(constants.len() - hits) < 3 && (compared.is_some() || is_boolean())
        }
        // Finding a type takes time, which small conditions are not worth.
        None => branches.len() < 3 && conditions.iter().any(|bytes| *bytes > 16 * NODE_BYTES) && is_boolean(),
    };
    let conditions = (2..)
        .zip(conditions.iter().rev())
        .map(|(copies, bytes)| bytes.saturating_mul(if is_expanded { copies } else { 1 }));
    let results =
        branches.iter().map(|(_, result)| result).chain(&case.else_expr).map(|result| simplified(result, schema));
    conditions.chain(results).fold(NODE_BYTES, usize::saturating_add)
}

/// Fails unless a plan fits the budget once it is simplified, with each use of a shared subplan counted.
pub(super) fn check_plan(plan: &LogicalPlan) -> Result<()> {
    hold_plan(plan, 1, 1, &mut Held::default())
}

/// As [`check_plan`], for DataFusion's own rules for subqueries, which copy those of `ALL` and `ANY`.
pub fn check_quantifiers(plan: &LogicalPlan) -> Result<()> {
    hold_plan(plan, 1, QUANTIFIER_COPIES, &mut Held::default())
}

/// The plan counts `uses` times, and the subquery of a quantifier in it `factor` times as often.
fn hold_plan(plan: &LogicalPlan, uses: usize, factor: usize, held: &mut Held) -> Result<()> {
    let checked = plan.apply(|node| {
        let (mut bytes, schema) = (NODE_BYTES, node.inputs().first().copied().unwrap_or(node).schema());
        node.apply_expressions(|expr| {
            let mut written = 0_usize;
            expr.apply(|part| {
                written = written.saturating_add(of_node(part));
                match part {
                    Expr::ScalarSubquery(query) => hold_plan(&query.subquery, uses, factor, held)?,
                    Expr::Exists(test) => hold_plan(&test.subquery.subquery, uses, factor, held)?,
                    Expr::InSubquery(test) => hold_plan(&test.subquery.subquery, uses, factor, held)?,
                    Expr::SetComparison(test) => {
                        hold_plan(&test.subquery.subquery, uses.saturating_mul(factor), factor, held)?
                    }
                    _ => {}
                }
                Ok(Continue)
            })?;
            let copied = simplified(expr, schema).saturating_sub(written);
            // No rule copies the cells of VALUES.
            let written = if matches!(node, LogicalPlan::Values(_)) { written / 4 } else { written };
            bytes = bytes.saturating_add(written).saturating_add(copied.saturating_mul(COPY_FACTOR));
            Ok(Continue)
        })?;
        for field in node.schema().fields().iter().filter(|field| field.data_type().is_nested()) {
            bytes = bytes.saturating_add(of_type(field.data_type())?);
        }
        carry(budget::check().and_then(|()| held.add(bytes.saturating_mul(uses)))).map(|()| Continue)
    });
    checked.map(drop)
}
