//! Tests of the connectors, written in SQL and run in the pipeline harness.

mod binlogs;
mod cdc;
mod changelogs;
mod cloud;
mod definitions;
mod files;
mod http;
mod json;
mod launches;
mod lookups;
mod maps;
mod mysql;
mod rolling;
mod schemas;
mod secrets;
mod servers;
mod writers;

use crate::dataflow::{self, testing};
use crate::tables::CONNECTORS;
use keystead_connectors::sql::Table;
use keystead_sql_planner::catalog::Catalog;
use keystead_sql_planner::{self as planner, Settings};
use keystead_sql_streaming::plan::Plan;
use keystead_sql_streaming::tables::values;
use keystead_sql_syntax::{self as syntax, Statement};
use keystead_sql_types::data::text::to_text;
use keystead_sql_types::functions::Functions;
use keystead_stream::Result;
use keystead_stream::testing::{Harness, Setup};

/// The plan of a script's last statement.
fn plan(script: &str) -> Result<Plan> {
    plan_with(script, Settings::default())
}

/// Contacts the tables of a plan that has no secrets.
fn probe(plan: &Plan) -> Result<()> {
    super::probe(plan, &keystead_sql_streaming::tables::secrets::Resolver::of(&Functions::new()))
}

fn plan_with(script: &str, mut settings: Settings) -> Result<Plan> {
    let (mut catalog, functions, mut statements) = (Catalog::default(), Functions::new(), syntax::parse(script)?);
    let last = statements.pop().unwrap();
    for statement in statements {
        if let Statement::Set(Some((key, value))) = &statement {
            settings.set(key, value)?;
            continue;
        }
        let Statement::Create(create) = statement else { panic!("only the last statement may be a query") };
        let entry = planner::define(&create, &catalog, &functions, CONNECTORS)?;
        catalog.entries.insert(create.name.text, entry);
    }
    planner::plan(&last, &catalog, &settings, &functions, &[], CONNECTORS)
}

fn start(plan: &Plan, setup: Setup) -> Result<Harness> {
    setup.dataflow(dataflow::build(plan, &Functions::new())?)
}

/// The rows of a query's result so far, sorted, each as text with `|` between its values.
fn result(harness: &mut Harness, plan: &Plan) -> Vec<String> {
    let columns = &plan.nodes.last().unwrap().columns;
    let line = |row: keystead_sql_types::data::Row| {
        row.iter().zip(columns).map(|(value, column)| to_text(value, &column.ty)).collect::<Vec<_>>().join("|")
    };
    testing::apply(testing::take(harness, plan).unwrap()).into_iter().map(line).collect()
}

fn query_in(script: &str, setup: Setup) -> Result<Vec<String>> {
    let plan = plan(script)?;
    let mut harness = start(&plan, setup)?;
    harness.run_to_end()?;
    Ok(result(&mut harness, &plan))
}

/// The final rows of a query. They must be the same when the source is reopened after every row.
fn query(script: &str) -> Result<Vec<String>> {
    let [restoring, batched] = Setup::both().map(|setup| query_in(script, setup));
    assert_eq!(restoring, batched);
    batched
}

/// Runs an `INSERT` to its end.
fn insert(script: &str) -> Harness {
    let mut harness = start(&plan(script).unwrap(), Setup::batched().partitions(3)).unwrap();
    harness.run_to_end().unwrap();
    harness
}

/// A definition of a table with these changes, such as `+I,1,a; -D,1,a`.
fn changelog(name: &str, columns: &str, data: &str) -> String {
    format!("CREATE TABLE {name} ({columns}) WITH ('connector' = 'values', 'changelog' = 'true', 'data' = '{data}');")
}

/// How listings show an option's value.
fn redact(name: &str, value: &str) -> String {
    let table = Table { options: [(name.into(), value.into())].into(), ..values("t", Vec::new(), Vec::new()) };
    table.redacted().options[name].clone()
}
