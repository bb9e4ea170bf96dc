//! Tests that plan scripts and run them in the engine's harness.

mod answers;
mod cases;
mod definitions;
mod duckdb;
mod functions;
mod fuzz;
mod limits;
mod operators;
mod refusals;
mod zones;

use crate::dataflow::testing;
use crate::tables::CONNECTORS;
use keystead_sql_planner::catalog::Catalog;
use keystead_sql_planner::catalog::alter::altered;
use keystead_sql_planner::{Parameter, Settings, define, plan};
use keystead_sql_streaming::plan::{Plan, explain};
use keystead_sql_syntax::{self as syntax, Alteration, CatalogStatement, Statement};
use keystead_sql_types::data::text::to_text;
use keystead_sql_types::data::{Column, Row};
use keystead_sql_types::functions::Functions;
use keystead_stream::testing::Setup;
use keystead_stream::{Error, Result, Timestamp};

/// The tables that most tests read.
const TABLES: &str = include_str!("tables.sql");

/// A catalogue and settings, as a session keeps them.
#[derive(Clone, Default)]
struct Script {
    catalog: Catalog,
    settings: Settings,
}

impl Script {
    fn with_tables() -> Script {
        let mut script = Script::default();
        let here = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/planner");
        script.execute(&TABLES.replace("${HERE}", here), &[]).unwrap();
        script
    }

    /// Applies the definitions and settings, and plans the other statements. Returns the last plan.
    fn execute(&mut self, text: &str, parameters: &[Parameter]) -> Result<Option<Plan>> {
        let (functions, mut last) = (Functions::default(), None);
        // No statement runs if one has a syntax error.
        syntax::parse(text)?;
        let mut database = None;
        for written in syntax::Written::all(text)? {
            let statement = written
                .parse(syntax::Scope {
                    database: database.as_deref(),
                    has_function: text.contains("CURRENT_DATABASE"),
                })?
                .unchecked()
                .clone();
            match &statement {
                Statement::Grid(_) if statement.of_catalog().is_some() => match statement.of_catalog() {
                    Some(CatalogStatement::Use(name)) => database = Some(name.text.clone()),
                    Some(CatalogStatement::Alter { name, alteration: Alteration::Table(changes), .. }) => {
                        let entry = altered(name, changes, &self.catalog, &functions, CONNECTORS)?;
                        self.catalog.entries.insert(name.text.clone(), entry);
                    }
                    Some(CatalogStatement::CreateDatabase { .. }) => {}
                    _ => return Err(Error::failed("the statement needs a session")),
                },
                Statement::Create(create) => {
                    let entry = define(create, &self.catalog, &functions, CONNECTORS)?;
                    self.catalog.entries.insert(create.name.text.clone(), entry);
                }
                Statement::Set(Some((key, value))) => self.settings.set(key, value)?,
                _ => last = Some(plan(&statement, &self.catalog, &self.settings, &functions, parameters, CONNECTORS)?),
            }
        }
        Ok(last)
    }

    /// The plan as a peer gets it: stored and read back.
    fn plan(&self, text: &str) -> Result<Plan> {
        let plan = self.clone().execute(text, &[])?.ok_or_else(|| Error::failed("the script has no query"))?;
        Ok(serde_json::from_slice(&serde_json::to_vec(&plan)?)?)
    }

    fn explain(&self, text: &str) -> String {
        self.plan(text).map_or_else(|error| panic!("{text}: {error}"), |plan| explain(&plan))
    }

    /// The error, as a user sees it.
    fn refusal(&self, text: &str) -> String {
        self.clone().execute(text, &[]).map_or_else(|error| error.to_string(), |_| "accepted".to_owned())
    }
}

fn result_columns(plan: &Plan) -> &[Column] {
    &plan.nodes.last().unwrap().columns
}

/// The final rows: in the order of their emission if nothing is retracted, else sorted.
fn run(plan: &Plan, setup: Setup) -> Result<Vec<Row>> {
    run_at(plan, setup, None)
}

fn run_at(plan: &Plan, setup: Setup, now: Option<Timestamp>) -> Result<Vec<Row>> {
    let mut harness = testing::start(plan, &Functions::default(), setup)?;
    now.map(|now| harness.set_time(now)).transpose()?;
    harness.run_to_end()?;
    let changes = testing::take(&mut harness, plan)?;
    if plan.nodes.last().unwrap().updating {
        return Ok(testing::apply(changes));
    }
    assert!(changes.iter().all(|(kind, _)| *kind == keystead_stream::engine::Kind::Insert), "{}", explain(plan));
    Ok(changes.into_iter().map(|(_, row)| row).collect())
}

/// The final rows as sorted lines of text.
fn lines(plan: &Plan, setup: Setup) -> Result<Vec<String>> {
    let line = |row: Row| {
        let cells = row.iter().zip(result_columns(plan)).map(|(value, column)| to_text(value, &column.ty));
        cells.collect::<Vec<_>>().join(",")
    };
    let mut lines: Vec<String> = run(plan, setup)?.into_iter().map(line).collect();
    lines.sort();
    Ok(lines)
}

/// Fails with all problems at once.
fn assert_none(problems: impl IntoIterator<Item = String>) {
    let problems: Vec<String> = problems.into_iter().collect();
    assert!(problems.is_empty(), "{} failed:\n{}", problems.len(), problems.join("\n"));
}
