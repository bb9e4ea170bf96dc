//! Queries over the grid, on DataFusion's batch engine: maps, materialized views, pipeline state and system tables.
//!
//! The peer that was asked plans and finishes the query. The leader of each partition decodes and filters its entries
//! and computes partial aggregates, in [`Step`](keystead_sql_streaming::batch::Step)s.

pub(crate) mod infer;
mod memory;
mod names;
mod partial;
mod table;
mod top;

pub(crate) use infer::KEY_COLUMN;
pub(crate) use names::columns_of;

use crate::session::{Error, Objects, Result, Rows, Shared, is_streamed};
use crate::tables::CONNECTORS;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::empty::EmptyTable;
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::SessionConfig;
use futures::{StreamExt, TryStreamExt};
use keystead_sql_batch::corrections::shadowing;
use keystead_sql_batch::{RunGraph, Stages, budget};
use keystead_sql_planner::catalog::{Catalog, Entry};
use keystead_sql_planner::expr::parameters::Inference;
use keystead_sql_planner::functions::{install, zoned};
use keystead_sql_planner::{self as planner, Parameter, Tables, analyze_and_optimize};
use keystead_sql_streaming::results::inserts;
use keystead_sql_syntax::{Create, Query};
use keystead_sql_types::budget::{Budget, fits, fits_one_value, size};
use keystead_sql_types::data::{Column, Row, SqlType, arrow, instants};
use keystead_sql_types::functions::Functions;
use keystead_stream::{ErrorKind, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A larger batch of the result is converted and sent in parts.
const PAGE_BYTES: usize = 4 << 20;

/// What one query needs to be planned.
pub(crate) struct Batch {
    state: SessionState,
    functions: Functions,
    catalog: Catalog,
    tables: Tables,
    /// The types of the columns that the result is written to. Other results have local times in place of instants.
    pub(crate) targets: Vec<DataType>,
    /// The query's plan, if the caller has made it.
    pub(crate) resolved: Option<LogicalPlan>,
    stages: Option<((u32, &'static str), RunGraph)>,
}

/// A DataFusion session that shares the peer's memory for queries.
pub(crate) fn state_builder(shared: &Shared, config: SessionConfig) -> Result<SessionStateBuilder> {
    Ok(memory::state_builder(shared.resources()?, shared.memory_bytes(), config))
}

impl Batch {
    /// Finds the tables that a query reads, beside those that are given.
    pub(crate) async fn prepare(shared: &Shared, query: &Query, objects: &Objects, given: Tables) -> Result<Batch> {
        let functions = objects.functions.at(Timestamp(shared.host.now_ms().cast_signed()));
        let mut catalog = objects.catalog.clone();
        let tables = names::resolve(shared, &functions, query, &mut catalog, objects, given).await?;
        let mut state =
            planner::rules::install(install(&functions, state_builder(shared, SessionConfig::new())?)).build();
        state.mark_start_execution();
        Ok(Batch { state, functions, catalog, tables, targets: Vec::new(), resolved: None, stages: None })
    }

    /// For a query that reads no table.
    #[cfg(test)]
    pub(crate) fn without_tables() -> Batch {
        use keystead_sql_batch::corrections::pools::resources;
        use keystead_sql_types::budget::MEMORY_BYTES;

        let (bytes, functions) = (MEMORY_BYTES, Functions::default());
        let builder = memory::state_builder(resources(bytes).unwrap(), bytes, SessionConfig::new());
        Batch {
            state: planner::rules::install(install(&functions, builder)).build(),
            functions,
            catalog: Catalog::default(),
            tables: Tables::new(),
            targets: Vec::new(),
            resolved: None,
            stages: None,
        }
    }

    /// Lets the query have [`Stages`].
    pub(crate) fn allow_stages(&mut self, max_rounds: (u32, &'static str), run_graph: RunGraph) {
        // Otherwise a recursion's rows would leave the order of its rounds, and a LIMIT would take any of them.
        self.state.config_mut().options_mut().optimizer.enable_round_robin_repartition = false;
        self.stages = Some((max_rounds, run_graph));
    }

    /// Defines a view of the query.
    pub(crate) fn define(&self, create: &Create) -> Result<Entry> {
        Ok(planner::define_with(create, &self.catalog, &self.functions, &self.state, &self.tables, CONNECTORS)?)
    }

    pub(crate) fn resolve(&self, query: &Query, parameters: &[Parameter]) -> Result<LogicalPlan> {
        let resolve = || planner::logical(query, &self.catalog, &self.state, &self.tables, Some(parameters));
        Ok(self.resolved.clone().map_or_else(resolve, Ok)?)
    }

    /// The optimised plan, whose result has instants.
    pub(crate) fn optimized(&self, query: &Query, parameters: &[Parameter]) -> Result<LogicalPlan> {
        let (logical, state) = (self.resolve(query, parameters)?, &self.state);
        let optimize =
            &|plan| top::push_down(partial::push_down(analyze_and_optimize(state, shadowing::separate(plan)?)?)?);
        let stages =
            self.stages.as_ref().map(|(rounds, run_graph)| Stages { state, optimize, max_rounds: *rounds, run_graph });
        let prepare = |plan: LogicalPlan| stages.iter().try_fold(plan, |plan, stages| stages.prepare(plan));
        Ok(Budget::current().plan(|| optimize(prepare(logical)?))??)
    }

    /// Starts what [`Batch::optimized`] has given.
    pub(crate) async fn batches(self, plan: LogicalPlan) -> Result<SendableRecordBatchStream> {
        Ok(budget::execute(plan, self.state).await?)
    }

    /// The result's columns and the optimised plan.
    fn plan(&self, query: &Query, parameters: &[Parameter]) -> Result<(Vec<Column>, LogicalPlan)> {
        let mut plan = self.optimized(query, parameters)?;
        if self.functions.zone().is_some() {
            let target = |at: usize| self.targets.get(at).filter(|ty| instants::has_any(ty));
            plan = zoned::map_columns(plan, |at, value, ty| zoned::convert(value, ty, target(at), &self.functions))?;
        }
        Ok((arrow::columns(plan.schema().as_arrow())?, plan))
    }

    pub(crate) fn columns(&self, query: &Query, parameters: &[Parameter]) -> Result<Vec<Column>> {
        Ok(self.plan(query, parameters)?.0)
    }

    /// The types that their places give to the parameters, by their index.
    pub(crate) fn parameter_types(&self, query: &Query) -> Option<BTreeMap<usize, SqlType>> {
        let mut tables = self.tables.clone();
        // For this, a stream is a table without rows.
        for name in planner::tables_read(query, &self.catalog).ok()? {
            if let Some(stream) = self.catalog.resolve(&name).filter(|entry| is_streamed(entry)) {
                tables.insert(name, Arc::new(EmptyTable::new(arrow::schema(&stream.columns()))));
            }
        }
        let mut inference = Inference::new(&self.functions);
        inference.plan(&planner::logical(query, &self.catalog, &self.state, &tables, None).ok()?).ok()?;
        Some(inference.types)
    }

    /// The plan, and how each table is read.
    pub(crate) fn explain(&self, query: &Query, parameters: &[Parameter]) -> Result<String> {
        let (_, plan) = self.plan(query, parameters)?;
        let mut lines = vec![plan.display_indent().to_string()];
        plan.apply_with_subqueries(|node| {
            if let LogicalPlan::TableScan(scan) = node {
                let access = table::GridTable::of(scan).map(|it| it.access(&scan.filters, scan.fetch)).transpose()?;
                let access = access.or_else(|| keystead_sql_batch::description(scan));
                lines.extend(access.map(|access| format!("{}: {access}", scan.table_name)));
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        Ok(lines.join("\n"))
    }

    pub(crate) async fn run(self, query: &Query, parameters: &[Parameter]) -> Result<Rows> {
        let (columns, plan) = self.plan(query, parameters)?;
        execute(columns, plan, self.state).await
    }
}

/// Starts an optimised plan.
pub(crate) async fn execute(columns: Vec<Column>, plan: LogicalPlan, state: SessionState) -> Result<Rows> {
    let (batches, budget) = (budget::execute(plan, state).await?, Budget::current());
    let changes =
        batches.map_err(at_run_time).map_ok(|batch| futures::stream::iter(pages(batch)).map(Ok)).try_flatten();
    let changes = changes.map(move |page: Result<RecordBatch>| budget.run(|| Ok(inserts(rows(&page?)?))));
    Ok(Rows { columns, is_updating: false, is_bounded: true, changes: changes.boxed() })
}

fn bytes_as_rows(batch: &RecordBatch) -> usize {
    batch.columns().iter().map(|column| size::as_values(column, 0..batch.num_rows())).sum()
}

fn pages(batch: RecordBatch) -> Vec<RecordBatch> {
    let half = batch.num_rows() / 2;
    if half == 0 || bytes_as_rows(&batch) <= PAGE_BYTES {
        return vec![batch];
    }
    [pages(batch.slice(0, half)), pages(batch.slice(half, batch.num_rows() - half))].concat()
}

fn rows(page: &RecordBatch) -> Result<Vec<Row>> {
    fits_one_value(size::of_rows(page.columns(), 0..page.num_rows()))?;
    fits(bytes_as_rows(page))?;
    Ok(arrow::to_rows(page)?)
}

/// An error of a running query is about its data, whatever DataFusion calls it.
pub(crate) fn at_run_time(error: DataFusionError) -> Error {
    match Error::from(error) {
        error if error.kind == ErrorKind::Invalid && error.code.is_none() => Error { kind: ErrorKind::Failed, ..error },
        error => error,
    }
}
