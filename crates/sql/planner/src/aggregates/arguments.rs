//! Gives calls of the built-in aggregates the arguments that their accumulators take.

use super::{Declared, built_in, planning};
use crate::expr::from_datafusion;
use crate::functions::udf;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, Result, ScalarValue, plan_err};
use datafusion::logical_expr::expr::NullTreatment;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawAggregateExpr, RawWindowExpr};
use datafusion::logical_expr::{AggregateUDF, Expr, WindowFunctionDefinition, lit};
use keystead_sql_types::aggregates::{Function, SORTED, percentile};
use keystead_sql_types::data::SqlType;
use keystead_sql_types::expr::RowEvaluator;
use keystead_sql_types::functions::Functions;

#[derive(Debug)]
pub(crate) struct Arguments(pub(crate) Functions);

/// What one of our declarations computes. The name does not tell, as it may be an embedder's.
fn function_of(declared: &AggregateUDF) -> Option<&Function> {
    declared.inner().downcast_ref::<Declared>().map(|declared| &declared.function)
}

impl Arguments {
    fn prepare(&self, declared: &AggregateUDF, arguments: &mut Vec<Expr>) -> Result<()> {
        match (function_of(declared), &arguments[..]) {
            (Some(Function::JsonArray), [_, ..]) => self.serialize(arguments, 0, false),
            (Some(Function::JsonObject), [_, _, ..]) => self.serialize(arguments, 1, true),
            (Some(Function::Percentile), [_, percentage, ..]) => self.check_percentage(percentage)?,
            _ => {}
        }
        Ok(())
    }

    /// Turns a value into JSON text. The clause `ON NULL` follows it as a boolean.
    fn serialize(&self, arguments: &mut Vec<Expr>, at: usize, mut keeps_nulls: bool) {
        if let [Expr::Literal(ScalarValue::Boolean(Some(clause)), _)] = arguments[at + 1..] {
            keeps_nulls = clause;
            arguments.pop();
        }
        let json = match std::mem::take(&mut arguments[at]) {
            Expr::ScalarFunction(call) if matches!(call.name(), "json" | "json_object_of" | "json_array_of") => {
                Expr::ScalarFunction(call)
            }
            value => udf::new("json_string", &self.0).call(vec![value]),
        };
        arguments[at] = if keeps_nulls { udf::new("coalesce", &self.0).call(vec![json, lit("null")]) } else { json };
    }

    fn check_percentage(&self, percentage: &Expr) -> Result<()> {
        if percentage.any_column_refs() || percentage.is_volatile() || varies(percentage)? {
            return plan_err!("the percentage of PERCENTILE must be a constant, such as 0.95 or ARRAY[0.5, 0.95]");
        }
        let evaluated = from_datafusion(percentage, &DFSchema::empty(), &self.0).and_then(|expr| {
            let ty = percentage_type(&expr.ty(&[]));
            RowEvaluator::new(&expr.cast(&[], &ty)?, &[], &self.0)?.eval(&[])
        });
        // A parameter has no value yet, and a wrong type has an error of its own.
        let known = evaluated.ok().filter(|value| !value.is_null());
        known.map_or(Ok(()), |value| percentile::percentages(&value).map(drop).map_err(planning))
    }

    /// Replaces `ORDER BY` with a first argument that sorts as the keys do.
    fn sort(&self, call: &mut RawAggregateExpr) {
        let is_ours = match function_of(&call.func) {
            Some(function) => !matches!(function, Function::Custom(_)),
            // In batch queries, DataFusion's functions sort by themselves.
            None => !self.0.has_fixed_clock(),
        };
        let Some(sorted) = built_in(&[SORTED, call.func.name()].concat(), &[]).filter(|_| is_ours) else { return };
        if let Some(value) = call.args.first().filter(|_| call.func.name() == "array_agg")
            && call.null_treatment.take() == Some(NullTreatment::IgnoreNulls)
        {
            let conditions = call.filter.take().map(|filter| *filter).into_iter().chain([value.clone().is_not_null()]);
            call.filter = conditions.reduce(Expr::and).map(Box::new);
        }
        let keys = call.order_by.drain(..).flat_map(|key| [key.expr, lit(!key.asc), lit(key.nulls_first)]);
        call.args.insert(0, udf::new("sort key", &self.0).call(keys.collect()));
        call.func = sorted;
    }
}

/// Whether it reads the rows of another query.
fn varies(expr: &Expr) -> Result<bool> {
    expr.exists(|part| {
        Ok(matches!(
            part,
            Expr::OuterReferenceColumn(..) | Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_)
        ))
    })
}

pub(super) fn percentage_type(given: &SqlType) -> SqlType {
    if given.is_nested() { SqlType::Array(Box::new(SqlType::Double)) } else { SqlType::Double }
}

impl ExprPlanner for Arguments {
    fn plan_aggregate(&self, mut call: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        self.prepare(&call.func, &mut call.args)?;
        if !call.order_by.is_empty() {
            self.sort(&mut call);
        }
        Ok(PlannerResult::Original(call))
    }

    fn plan_window(&self, mut call: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        if let WindowFunctionDefinition::AggregateUDF(declared) = &call.func_def {
            self.prepare(declared, &mut call.args)?;
        }
        Ok(PlannerResult::Original(call))
    }
}
