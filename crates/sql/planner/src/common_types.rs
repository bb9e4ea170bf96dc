//! Corrects the types that DataFusion gives to the columns of a union or of `VALUES`, and to the keys of set
//! operations, `USING` and `IN`.
//!
//! It combines a float and a decimal to a decimal, which rounds the float. And a union has the types of its first
//! branch until the plan is analysed, which a subquery's references to it keep, so that they are cast as that type.

use crate::functions::udf;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, DFSchemaRef, ExprSchema, Result};
use datafusion::logical_expr::expr::{InSubquery, SetComparison};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, JoinConstraint, LogicalPlan, Projection, Subquery, Union, Values};
use datafusion::optimizer::analyzer::type_coercion::coerce_union_schema;
use keystead_sql_types::data::SqlType;
use keystead_sql_types::functions::Functions;
use std::cell::Cell;
use std::sync::Arc;

type Rewritten = Result<Transformed<LogicalPlan>>;

/// A plan without these faults stays as it is. Errors are left to the analysis.
pub(super) fn corrected(plan: LogicalPlan) -> LogicalPlan {
    let correction = Correction::default();
    match correction.plan(plan.clone(), &[]) {
        Ok(corrected) if correction.is_needed.get() => corrected.data,
        _ => plan,
    }
}

#[derive(Default)]
struct Correction {
    is_needed: Cell<bool>,
}

impl Correction {
    /// `outer` has the columns of the enclosing queries, innermost first.
    fn plan(&self, plan: LogicalPlan, outer: &[&DFSchema]) -> Rewritten {
        let mut left = None::<DFSchemaRef>;
        let is_join = matches!(plan, LogicalPlan::Join(_));
        let plan = plan.map_children(|input| {
            let lateral = left.as_deref().filter(|_| is_join && is_lateral(&input));
            let input = self.plan(input, &[lateral.as_slice(), outer].concat())?;
            left = Some(Arc::clone(input.data.schema()));
            Ok(input)
        })?;
        let own = merge_schema(&plan.data.inputs());
        let references = |expr: Expr| {
            expr.transform_up(|part| self.reference(part, outer).transform_data(|part| self.test(part, &own)))
        };
        let plan = plan
            .transform_data(|plan| plan.map_subqueries(|subquery| self.plan(subquery, &[&[&own], outer].concat())))?
            .transform_data(|plan| plan.map_expressions(references))?;
        let has_changed = plan.transformed;
        plan.transform_data(|plan| match plan {
            LogicalPlan::Union(union) => self.union(union),
            LogicalPlan::Values(values) => self.values(values),
            LogicalPlan::Join(mut join)
                if join
                    .on
                    .iter()
                    .any(|(left, right)| is_mixed(left, join.left.schema(), right, join.right.schema())) =>
            {
                self.is_needed.set(true);
                for (left, right) in join
                    .on
                    .iter_mut()
                    .filter(|(left, right)| is_mixed(left, join.left.schema(), right, join.right.schema()))
                {
                    (*left, *right) = (double(left.clone()), double(right.clone()));
                }
                join.join_constraint = JoinConstraint::On;
                LogicalPlan::Join(join).recompute_schema().map(Transformed::yes)
            }
            LogicalPlan::Subquery(subquery) if has_changed => {
                let outer_ref_columns = subquery.subquery.all_out_ref_exprs();
                Ok(Transformed::yes(LogicalPlan::Subquery(Subquery { outer_ref_columns, ..subquery })))
            }
            other if has_changed => other.recompute_schema().map(Transformed::yes),
            other => Ok(Transformed::no(other)),
        })
    }

    fn reference(&self, expr: Expr, outer: &[&DFSchema]) -> Transformed<Expr> {
        if let Expr::OuterReferenceColumn(field, column) = &expr
            && let Some(actual) = outer.iter().find_map(|schema| schema.field_from_column(column).ok())
            && actual.data_type() != field.data_type()
        {
            self.is_needed.set(true);
            return Transformed::yes(Expr::OuterReferenceColumn(actual.clone(), column.clone()));
        }
        Transformed::no(expr)
    }

    /// `IN`, `ANY` and `ALL` over a subquery.
    fn test(&self, mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
        let (Expr::InSubquery(InSubquery { expr: operand, subquery, .. })
        | Expr::SetComparison(SetComparison { expr: operand, subquery, .. })) = &mut expr
        else {
            return Ok(Transformed::no(expr));
        };
        let inner = Arc::clone(&subquery.subquery);
        let [column] = &inner.schema().columns()[..] else { return Ok(Transformed::no(expr)) };
        if !is_mixed(operand, schema, &column.clone().into(), inner.schema()) {
            return Ok(Transformed::no(expr));
        }
        self.is_needed.set(true);
        **operand = double((**operand).clone());
        let value = double(column.clone().into()).alias(&column.name);
        subquery.subquery = Arc::new(LogicalPlan::Projection(Projection::try_new(vec![value], Arc::clone(&inner))?));
        Ok(Transformed::yes(expr))
    }

    fn union(&self, union: Union) -> Rewritten {
        let has_float = |at: usize| union.inputs.iter().any(|input| input.schema().field(at).data_type().is_floating());
        let mut inputs = Vec::new();
        for input in &union.inputs {
            let needs_cast = |at: usize| input.schema().field(at).data_type().is_decimal() && has_float(at);
            if !(0..input.schema().fields().len()).any(needs_cast) {
                inputs.push(Arc::clone(input));
                continue;
            }
            self.is_needed.set(true);
            let columns = input.schema().columns().into_iter().enumerate().map(|(at, column)| match needs_cast(at) {
                true => double(column.clone().into()).alias_qualified(column.relation, column.name),
                false => column.into(),
            });
            inputs.push(Arc::new(LogicalPlan::Projection(Projection::try_new(columns.collect(), Arc::clone(input))?)));
        }
        let common = coerce_union_schema(&inputs)?;
        let schema = with_types(&union.schema, |at| common.field(at).data_type().clone())?;
        let has_changed = schema != union.schema || self.is_needed.get();
        Ok(Transformed::new_transformed(LogicalPlan::Union(Union { inputs, schema }), has_changed))
    }

    /// A statement's own casts are functions, so an `Expr::Cast` is DataFusion's.
    fn values(&self, Values { mut schema, mut values }: Values) -> Rewritten {
        let uncast = |cell: &Expr| if let Expr::Cast(cast) = cell { (*cast.expr).clone() } else { cell.clone() };
        let is_float = |cell: &Expr| uncast(cell).get_type(&DFSchema::empty()).is_ok_and(|ty| ty.is_floating());
        let has_both =
            |at: &usize| schema.field(*at).data_type().is_decimal() && values.iter().any(|row| is_float(&row[*at]));
        let mixed: Vec<usize> = (0..schema.fields().len()).filter(has_both).collect();
        if !mixed.is_empty() {
            self.is_needed.set(true);
            for row in &mut values {
                mixed.iter().for_each(|&at| row[at] = double(uncast(&row[at])));
            }
            let ty = |at| if mixed.contains(&at) { DataType::Float64 } else { schema.field(at).data_type().clone() };
            schema = with_types(&schema, ty)?;
        }
        Ok(Transformed::new_transformed(LogicalPlan::Values(Values { schema, values }), !mixed.is_empty()))
    }
}

/// Arrow's cast of a wide decimal does not give the nearest float.
fn double(expr: Expr) -> Expr {
    udf::cast_to(expr, &DataType::Null, &SqlType::Double, &Functions::default())
}

/// Whether one is a float and the other a decimal.
fn is_mixed(left: &Expr, left_schema: &DFSchema, right: &Expr, right_schema: &DFSchema) -> bool {
    let (Ok(left), Ok(right)) = (left.get_type(left_schema), right.get_type(right_schema)) else { return false };
    left.is_floating() && right.is_decimal() || left.is_decimal() && right.is_floating()
}

fn with_types(schema: &DFSchema, ty: impl Fn(usize) -> DataType) -> Result<DFSchemaRef> {
    let fields = schema.iter().enumerate();
    let fields = fields.map(|(at, (table, field))| (table.cloned(), Field::clone(field).with_data_type(ty(at)).into()));
    DFSchema::new_with_metadata(fields.collect(), schema.metadata().clone()).map(Arc::new)
}

fn is_lateral(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => is_lateral(&alias.input),
        LogicalPlan::Projection(projection) => is_lateral(&projection.input),
        other => matches!(other, LogicalPlan::Subquery(_)),
    }
}
