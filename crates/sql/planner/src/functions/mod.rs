//! Flink's scalar functions and operators, and the functions that embedders register.
//!
//! Each function has one implementation, over [`Value`](keystead_sql_types::data::Value)s. Constant folding, batch
//! queries and pipelines all run it.

pub mod declarations;
mod hex_constants;
mod interruptible;
mod membership;
mod planner;
pub(crate) mod udf;
pub mod zoned;

pub use interruptible::Interruptible;
pub use membership::Membership;

use crate::aggregates;
use datafusion::execution::{SessionStateBuilder, SessionStateDefaults};
use datafusion::logical_expr::registry::{ExtensionTypeRegistry, MemoryExtensionTypeRegistry};
use datafusion::optimizer::analyzer::function_rewrite::ApplyFunctionRewrites;
use keystead_sql_batch::budget;
use keystead_sql_batch::corrections::postgres;
use keystead_sql_types::functions::Functions;
use std::sync::Arc;

/// A session with DataFusion's defaults, except for its file formats. Files are read by our connectors, and the linker
/// drops what nothing names.
pub fn default_session() -> SessionStateBuilder {
    let types = MemoryExtensionTypeRegistry::new_empty();
    // Only a read-only registry fails.
    let _ = types.extend(&SessionStateDefaults::default_extension_types());
    SessionStateBuilder::new()
        .with_expr_planners(SessionStateDefaults::default_expr_planners())
        .with_scalar_functions(SessionStateDefaults::default_scalar_functions())
        .with_higher_order_functions(SessionStateDefaults::default_higher_order_functions())
        .with_aggregate_functions(SessionStateDefaults::default_aggregate_functions())
        .with_window_functions(SessionStateDefaults::default_window_functions())
        .with_table_function_list(SessionStateDefaults::default_table_functions())
        .with_extension_type_registry(Arc::new(types))
}

/// Adds the functions and Flink's typing to a session that has DataFusion's defaults.
pub fn install(functions: &Functions, mut builder: SessionStateBuilder) -> SessionStateBuilder {
    postgres::correct(builder.scalar_functions().get_or_insert_default());
    budget::install(&mut builder);
    let scalars = functions.scalar_names().map(|name| udf::new(name, functions));
    builder.scalar_functions().get_or_insert_default().extend(scalars);
    let declared = builder.aggregate_functions().get_or_insert_default();
    declared.extend(aggregates::declarations());
    declared.extend(aggregates::later(functions));
    for (name, arguments, result, function) in functions.aggregates() {
        declared.push(aggregates::declare(name, arguments, result.clone(), function.clone()));
    }
    declared.extend(aggregates::of_workers(functions));
    let typing = Arc::new(planner::Typing(functions.clone()));
    builder.expr_planners().get_or_insert_default().insert(0, typing.clone());
    builder.expr_planners().get_or_insert_default().insert(1, Arc::new(aggregates::Arguments(functions.clone())));
    builder.analyzer().get_or_insert_default().add_function_rewrite(typing);
    if functions.zone().is_some() {
        let conversions = ApplyFunctionRewrites::new(vec![Arc::new(zoned::Conversions(functions.clone()))]);
        builder.analyzer().get_or_insert_default().rules.push(Arc::new(conversions));
    }
    builder
}
