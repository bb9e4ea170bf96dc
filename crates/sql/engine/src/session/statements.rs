//! Runs a session's statements, and decides whether a query is a pipeline or a batch query.

use super::jobs::{SAVEPOINT_COLUMN, result_of, retraction_warnings};
use super::state::State;
use super::{Error, Outcome, Result, Rows, Shared};
use crate::batch::Batch;
use keystead_sql_planner::catalog::{Catalog, Entry, MAP_CONNECTOR};
use keystead_sql_planner::{self as planner, Parameter};
use keystead_sql_streaming::plan::explain;
use keystead_sql_syntax::{Grid, GridStatement, Insert, Query, Statement};
use keystead_sql_tables::plan::Direct;
use keystead_sql_types::data::{Column, SqlType};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct Session {
    pub(crate) shared: Arc<Shared>,
    pub(super) state: State,
    /// Random.
    pub(super) number: u32,
    /// If the host has tables of the grid.
    pub(super) direct: Option<Direct>,
}

/// Whether reading an object takes a pipeline.
pub(crate) fn is_streamed(entry: &Entry) -> bool {
    matches!(entry, Entry::Table(table) if table.table.connector() != MAP_CONNECTOR)
}

/// Whether a query reads, through views, a table that is not stored in the grid, or a process function, and
/// has no part that only a batch query can have.
pub(super) fn is_streaming(query: &Query, catalog: &Catalog) -> Result<bool> {
    let streams = |name: &Vec<String>| catalog.resolve(name).is_some_and(is_streamed);
    let reads = planner::reads(query, catalog)?;
    Ok(!reads.has_stage && (reads.has_process || reads.tables.iter().any(streams)))
}

impl Session {
    pub(super) fn new(shared: Arc<Shared>, state: State) -> Self {
        let number = shared.host.random() as u32;
        Session { number, direct: shared.direct(number), shared, state }
    }

    /// A session with the default settings.
    pub(crate) fn open(shared: Arc<Shared>) -> Self {
        Session::new(shared, State::default())
    }

    pub(crate) async fn execute(&mut self, statement: &Statement, parameters: &[Parameter]) -> Result<Outcome> {
        self.shared.host.check_session()?;
        self.check_parameters(parameters)?;
        match statement {
            Statement::Query(query) => {
                let objects = self.objects().await?;
                if self.streams(query, &objects)? {
                    let plan = self.plan(statement, &self.with_streams(statement, objects).await?, parameters)?;
                    let warnings = retraction_warnings(&plan.nodes);
                    return Ok(Outcome { warnings, ..Outcome::with_rows("SELECT", self.stream(plan).await?) });
                }
                let rows = self.batch(query, &objects, parameters).await?.run(query, parameters).await?;
                Ok(Outcome {
                    warnings: self.frozen_views(query, &objects).await?,
                    ..Outcome::with_rows("SELECT", rows)
                })
            }
            Statement::Insert(_) => Box::pin(self.insert(statement, parameters)).await,
            Statement::Explain(explained) => {
                let lines = self.explain(explained, parameters).await?;
                Ok(Outcome::text("EXPLAIN", ["plan"], lines.into_iter().map(|line| [line])))
            }
            Statement::Create(create) => self.create(statement, create, None).await,
            Statement::Drop { kind, name, if_exists, temporary } => {
                self.drop_object(*kind, name, *if_exists, *temporary).await
            }
            Statement::Grid(GridStatement(grid)) => Box::pin(self.execute_on_grid(grid, parameters)).await,
            Statement::Show(show) => self.show(show).await,
            Statement::Describe(name) => self.describe(name).await,
            Statement::Set(None) => Ok(Outcome::text(
                "SET",
                ["key", "value"],
                self.state.list()?.into_iter().map(|(key, value)| [key, value]),
            )),
            Statement::Set(Some((key, value))) => self.state.set(key, value).map(|()| Outcome::done("SET")),
            Statement::Reset(key) => {
                self.state.reset(key.as_deref());
                Ok(Outcome::done("RESET"))
            }
            Statement::StopJob { with_drain: true, .. } => Err(Error::invalid(
                "WITH DRAIN is not supported",
                "stop the job WITH SAVEPOINT, and continue from that",
            )),
            Statement::StopJob { job, with_savepoint: true, .. } => self.savepoint(job, None, true).await,
            Statement::StopJob { job, .. } => self.stop(job).await,
            Statement::CreateSavepoint { job, path } => self.savepoint(job, path.as_deref(), false).await,
            Statement::Transaction(word) if matches!(word.as_str(), "DISCARD" | "DEALLOCATE") => {
                Err(Error::invalid(format!("{word} is not supported"), "leave it out"))
            }
            Statement::Transaction(word) => {
                Err(Error::invalid(format!("{word} is not supported here"), super::blocks::OUTSIDE_REMEDY))
            }
        }
    }

    async fn explain(&self, statement: &Statement, parameters: &[Parameter]) -> Result<Vec<String>> {
        let (objects, lines) = (self.objects().await?, |text: String| Vec::from_iter(text.lines().map(str::to_owned)));
        if let Statement::Query(query) = statement
            && !self.streams(query, &objects)?
        {
            return Ok(lines(self.batch(query, &objects, parameters).await?.explain(query, parameters)?));
        } else if let Some(inserts) = self.batch_inserts(statement, &objects, parameters)? {
            let mut all = Vec::new();
            for Insert { table, query, .. } in inserts {
                let plan = self.batch(query, &objects, parameters).await?.explain(query, parameters)?;
                all.extend(lines(format!("Insert into {}\n{plan}", table.text)));
            }
            return Ok(all);
        }
        let objects = self.with_streams(statement, objects).await?;
        let (plan, savepoint) = match statement {
            Statement::Insert(_) => self.plan_inserts(statement, &objects, parameters).await?,
            Statement::Create(create) => {
                self.plan_view(statement, create, &objects).await?.map(|view| (view.plan, view.savepoint))?
            }
            _ => (self.plan(statement, &objects, parameters)?, None),
        };
        let state = savepoint.map(|savepoint| self.explain_restore(&savepoint, &plan)).transpose()?;
        Ok([lines(explain(&plan)), state.unwrap_or_default()].concat())
    }

    /// The result that a statement would have, without its rows and without running anything.
    pub(crate) async fn shape(&mut self, statement: &Statement, parameters: &[Parameter]) -> Result<Option<Rows>> {
        Ok(match statement {
            Statement::Query(query) => {
                let objects = self.objects().await?;
                Some(match self.streams(query, &objects)? {
                    true => {
                        result_of(&*self.plan(statement, &self.with_streams(statement, objects).await?, parameters)?)?
                    }
                    false => {
                        Rows::of(self.batch(query, &objects, parameters).await?.columns(query, parameters)?, Vec::new())
                    }
                })
            }
            Statement::Grid(GridStatement(grid)) => match &**grid {
                Grid::Write(write) if write.returning.is_some() => self.shape_of_write(write, parameters).await?,
                Grid::Subscribe(subscribe) => Some(self.shape_of_subscription(subscribe).await?),
                shown if shown.only_shows() => self.execute(statement, parameters).await?.rows,
                _ => None,
            },
            Statement::Explain(_) | Statement::Show(_) | Statement::Describe(_) | Statement::Set(None) => {
                self.execute(statement, parameters).await?.rows
            }
            Statement::StopJob { with_savepoint: true, .. } | Statement::CreateSavepoint { .. } => {
                Some(Rows::of(vec![Column::new(SAVEPOINT_COLUMN, SqlType::String)], Vec::new()))
            }
            _ => None,
        })
    }

    /// The types of a query's parameters, by their index, as far as they can be inferred.
    pub(crate) async fn parameter_types(&self, query: &Query) -> Result<BTreeMap<usize, SqlType>> {
        let objects = self.objects().await?;
        if query.parameters == 0 {
            return Ok(BTreeMap::new());
        }
        let batch = Batch::prepare(&self.shared, query, &objects, planner::Tables::new()).await?;
        Ok(batch.parameter_types(query).unwrap_or_default())
    }

    pub(crate) fn drop_temporary(&mut self) {
        self.state.temporary.clear();
        self.state.functions.clear();
    }
}
