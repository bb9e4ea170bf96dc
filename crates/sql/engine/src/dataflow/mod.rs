//! Builds the pipeline that runs a plan.

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use crate::tables::CONNECTORS;
use keystead_sql_streaming::plan::Plan;
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use keystead_stream::engine::Dataflow;

/// The pipeline that runs a plan, with the connectors of this build. It does no I/O.
pub(crate) fn build(plan: &Plan, functions: &Functions) -> Result<Dataflow> {
    keystead_sql_streaming::dataflow::build(plan, functions, CONNECTORS)
}
