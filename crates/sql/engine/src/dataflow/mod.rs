//! Builds the pipeline that runs a plan.

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

pub use keystead_sql_streaming::dataflow::{RESULT, decode_change};

use crate::functions::Functions;
use crate::plan::Plan;
use crate::tables::CONNECTORS;
use keystead_stream::Result;
use keystead_stream::engine::Dataflow;

/// The pipeline that runs a plan, with the connectors of this build. It does no I/O.
pub fn build(plan: &Plan, functions: &Functions) -> Result<Dataflow> {
    keystead_sql_streaming::dataflow::build(plan, functions, CONNECTORS)
}
