//! Flink's scalar functions and operators, and the functions that embedders register.
//!
//! Each function has one implementation, over [`Value`](crate::data::Value)s. Constant folding, batch queries and
//! pipelines all run it.

mod interruptible;
mod planner;
mod postgres;
pub(crate) mod udf;

pub(crate) use interruptible::Interruptible;
pub use keystead_sql_exec::functions::{AggregateFunction, Functions};

use crate::aggregates;
use datafusion::execution::SessionStateBuilder;
use std::sync::Arc;

/// Adds the functions and Flink's typing to a session that has DataFusion's defaults.
pub(crate) fn install(functions: &Functions, mut builder: SessionStateBuilder) -> SessionStateBuilder {
    postgres::correct(builder.scalar_functions().get_or_insert_default());
    crate::budget::install(&mut builder);
    let scalars = functions.scalar_names().map(|name| udf::new(name, functions));
    builder.scalar_functions().get_or_insert_default().extend(scalars);
    let declared = builder.aggregate_functions().get_or_insert_default();
    declared.extend(aggregates::declarations());
    for (name, arguments, result, function) in functions.aggregates() {
        declared.push(aggregates::declare(name, arguments, result.clone(), function.clone()));
    }
    let typing = Arc::new(planner::Typing(functions.clone()));
    builder.expr_planners().get_or_insert_default().insert(0, typing.clone());
    builder.analyzer().get_or_insert_default().add_function_rewrite(typing);
    builder
}
