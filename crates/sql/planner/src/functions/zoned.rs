//! Instants in DataFusion's plans, for sessions outside UTC.

use super::udf::{self, plan_error};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result, plan_err};
use datafusion::logical_expr::expr_rewriter::FunctionRewrite;
use datafusion::logical_expr::{Cast, Expr, ExprSchemable, LogicalPlan, Projection, TryCast, lit};
use keystead_sql_types::data::SqlType;
use keystead_sql_types::data::instants::{self, has_any, mask};
use keystead_sql_types::functions::Functions;
use keystead_sql_types::functions::zones::MARK;

/// Says that a stored value has the instants of a type.
pub fn mark(value: Expr, ty: &DataType, functions: &Functions) -> Expr {
    match functions.zone().is_some() && has_any(ty) {
        true => udf::new(MARK, functions).call(vec![value, lit(mask(ty))]),
        false => value,
    }
}

/// Casts with our rules if instants are involved. Without a target they become local times.
pub fn convert(value: Expr, from: &DataType, to: Option<&DataType>, functions: &Functions) -> Expr {
    let to = to.cloned().unwrap_or_else(|| instants::local(from));
    match SqlType::from_arrow(&to) {
        Ok(ty) if functions.zone().is_some() && *from != to && (has_any(from) || has_any(&to)) => {
            let ty = serde_json::to_string(&ty).unwrap_or_default();
            udf::new("cast", functions).call(vec![value, lit(ty), lit(mask(&to))])
        }
        _ => value,
    }
}

/// Replaces each column of a plan, given its position and type.
pub fn map_columns(plan: LogicalPlan, map: impl Fn(usize, Expr, &DataType) -> Expr) -> Result<LogicalPlan> {
    let values = plan.schema().iter().enumerate().map(|(at, (table, field))| {
        match map(at, Expr::Column((table, field).into()), field.data_type()) {
            same @ Expr::Column(_) => same,
            value => value.alias_qualified(table.cloned(), field.name()),
        }
    });
    Projection::try_new(values.collect(), plan.clone().into()).map(LogicalPlan::Projection)
}

/// Replaces the casts that DataFusion has added. Arrow's fail at a change of the clocks, and give UTC as local time.
#[derive(Debug)]
pub(super) struct Conversions(pub(super) Functions);

impl FunctionRewrite for Conversions {
    fn name(&self) -> &str {
        "time_zone_conversions"
    }

    fn rewrite(&self, mut expr: Expr, schema: &DFSchema, _: &ConfigOptions) -> Result<Transformed<Expr>> {
        match &mut expr {
            Expr::Cast(Cast { expr: value, field }) | Expr::TryCast(TryCast { expr: value, field }) => {
                let (from, to) = (value.get_type(schema)?, field.data_type());
                if (has_any(&from) || has_any(to)) && mask(&from) != mask(to) {
                    SqlType::from_arrow(to).map_err(plan_error)?;
                    **value = convert(std::mem::take(&mut **value), &from, Some(to), &self.0);
                    return Ok(Transformed::yes(expr));
                }
            }
            // These cast their default themselves.
            Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead") => {
                if let [value, _, default] = &mut call.params.args[..] {
                    let (from, to) = (default.get_type(schema)?, value.get_type(schema)?);
                    *default = convert(std::mem::take(default), &from, Some(&to), &self.0);
                    return Ok(Transformed::yes(expr));
                }
            }
            Expr::ScalarFunction(call) if call.name() == "to_char" && call.args.len() == 2 => {
                let from = call.args[0].get_type(schema)?;
                let pattern = call.args[1].as_literal().and_then(|it| it.try_as_str()?).map(str::to_uppercase);
                if has_any(&from) && pattern.is_none_or(|it| ["TZ", "OF", "%"].iter().any(|code| it.contains(code))) {
                    return plan_err!(
                        "outside UTC, to_char needs a constant pattern without TZ, OF or %; use DATE_FORMAT"
                    );
                }
                call.args[0] = convert(std::mem::take(&mut call.args[0]), &from, None, &self.0);
                return Ok(Transformed::yes(expr));
            }
            _ => {}
        }
        Ok(Transformed::no(expr))
    }
}
