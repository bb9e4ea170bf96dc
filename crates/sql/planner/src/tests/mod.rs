//! Tests that run plans in the pipeline harness. Those that need a connector or a session are in `keystead-sql`.

mod random;

use keystead_sql_streaming::dataflow::{self, testing};
use keystead_sql_streaming::plan::Plan;
use keystead_sql_streaming::tables::Connectors;
use keystead_sql_types::data::Row;
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use keystead_stream::engine::Kind;
use keystead_stream::testing::Setup;

/// The changes of a plan that ends in `Collect`, after all its input.
pub(crate) fn run(plan: &Plan, functions: &Functions, setup: Setup) -> Result<Vec<(Kind, Row)>> {
    let mut harness = setup.dataflow(dataflow::build(plan, functions, Connectors::default())?)?;
    harness.run_to_end()?;
    testing::take(&mut harness, plan)
}
