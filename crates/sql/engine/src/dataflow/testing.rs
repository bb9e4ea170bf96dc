//! Runs plans in the engine's test harness.

pub(crate) use keystead_sql_streaming::dataflow::testing::{apply, take};

use super::build;
use keystead_sql_streaming::plan::Plan;
use keystead_sql_types::data::Row;
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use keystead_stream::engine::Kind;
use keystead_stream::testing::{Harness, Setup};

/// The changes of a plan that ends in `Collect`, after all its input.
pub(crate) fn run(plan: &Plan, functions: &Functions, setup: Setup) -> Result<Vec<(Kind, Row)>> {
    let mut harness = start(plan, functions, setup)?;
    harness.run_to_end()?;
    take(&mut harness, plan)
}

pub(crate) fn start(plan: &Plan, functions: &Functions, setup: Setup) -> Result<Harness> {
    setup.dataflow(build(plan, functions)?)
}
