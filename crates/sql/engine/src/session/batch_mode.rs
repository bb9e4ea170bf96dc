//! Batch queries that need pipelines: those that read connectors' tables or call graph functions, and inserts into
//! connectors' tables.

use super::guard::Permitted;
use super::state::MAX_RECURSION;
use super::statements::is_streaming;
use super::tables::STREAMING_WORDS;
use super::{Error, Objects, Outcome, Result, Session, is_streamed};
use crate::batch::{Batch, at_run_time};
use crate::tables::CONNECTORS;
use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::TableProvider;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown as Pushdown};
use futures::{StreamExt, TryStreamExt, stream};
use keystead_connectors::sql::Table;
use keystead_sql_batch::{Batches, Producer, RunGraph, batch_of, graph_job, spooled};
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::catalog::{Entry, TableEntry};
use keystead_sql_planner::piped::Piped;
use keystead_sql_planner::{self as planner, Parameter, Reads, Tables};
use keystead_sql_streaming::batch::piped::events;
use keystead_sql_streaming::tables::feed;
use keystead_sql_syntax::{Insert, Query, Statement, Write, on_large_stack, quoted};
use keystead_sql_types::budget::{self, size};
use keystead_sql_types::data::{Column, Details, SqlType, instants};
use keystead_stream::ErrorKind;
use keystead_stream::engine::windows::Zone;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The table from which the pipeline of an `INSERT` reads the query's rows.
const FED: &str = "$rows";

/// A table whose every scan is a temporary pipeline.
struct Pipeline {
    session: Session,
    objects: Arc<Objects>,
    piped: Arc<Piped>,
}

impl Pipeline {
    fn plan(&self, columns: &[usize], filters: &[Expr]) -> Result<Permitted> {
        // The query applies its filters anyway.
        let plan = self.piped.plan(columns, filters);
        let plan = plan.or_else(|error| if filters.is_empty() { Err(error) } else { self.piped.plan(columns, &[]) })?;
        self.session.shared.host.permit(plan, |table| self.objects.is_stored(table)).map(Permitted::for_batch)
    }
}

impl Producer for Pipeline {
    fn describe(&self) -> String {
        "is read through a pipeline".to_owned()
    }

    fn takes(&self, filter: &Expr) -> Pushdown {
        if self.piped.takes(filter) { Pushdown::Inexact } else { Pushdown::Unsupported }
    }

    fn produce(self: Arc<Self>, columns: Vec<usize>, filters: Vec<Expr>) -> Batches {
        let start = async move {
            let (session, schema) = (&self.session, Arc::new(self.piped.schema().project(&columns)?));
            let rows = session.changes_of(&session.reachable(self.plan(&columns, &filters)?).await?).await?;
            let rows = if rows.is_updating { rows.applied(&session.shared)? } else { rows };
            let (name, mut bytes) = (format!("{:p}", Arc::as_ptr(&self)), 0);
            Result::<_>::Ok(rows.changes.map(move |page| {
                let batch = batch_of(&schema, &Vec::from_iter(page?.into_iter().map(|(_, row)| row)))?;
                bytes += size::of_rows(batch.columns(), 0..batch.num_rows());
                budget::allow_table(&name, bytes);
                Result::<_>::Ok(batch)
            }))
        };
        stream::once(start).try_flatten().map_err(DataFusionError::from).boxed()
    }
}

/// Whether a query names a connector's column with the processing time. Only a pipeline orders equal ones by arrival.
fn orders_by_arrival(reads: &Reads, objects: &Objects) -> bool {
    let is_clock = |sql: &String| sql.to_uppercase().contains("PROCTIME");
    let is_named = |(column, computed): &(Column, Option<String>)| {
        computed.as_ref().is_some_and(is_clock)
            && reads.queries.iter().any(|it| it.has_word(&column.name.to_uppercase()))
    };
    let mut entries = reads.tables.iter().filter_map(|name| objects.catalog.resolve(name)).filter(|it| is_streamed(it));
    entries.any(|entry| matches!(entry, Entry::Table(table) if table.columns.iter().any(is_named)))
}

impl Session {
    /// Whether a query reads its input once, whatever that is.
    pub(super) fn runs_once(&self, query: &Query, objects: &Objects) -> Result<bool> {
        let reads_views = !query.tables().is_empty();
        Ok(self.state.planning()?.is_batch()
            || query.has_stage()
            || reads_views && planner::reads(query, &objects.catalog)?.has_stage)
    }

    /// Whether a query is a pipeline.
    pub(super) fn streams(&self, query: &Query, objects: &Objects) -> Result<bool> {
        Ok(is_streaming(query, &objects.catalog)? && !self.state.planning()?.is_batch())
    }

    /// The session that plans a batch query's pipelines. They stop at an error, as the rest of the query does.
    fn for_pipelines(&self) -> Session {
        let mut state = self.state.clone();
        state.reset(Some(planner::ON_ERROR));
        Session::new(self.shared.clone(), state)
    }

    /// Plans a query for a pipeline, and checks the roles that it needs.
    fn pipeline(
        &self,
        query: &Query,
        objects: &Arc<Objects>,
        parameters: &[Parameter],
    ) -> Result<(Arc<Piped>, Arc<dyn TableProvider>)> {
        let session = self.for_pipelines();
        let settings = session.state.planning()?;
        let piped =
            Arc::new(Piped::new(query, &objects.catalog, settings, &objects.functions, parameters, CONNECTORS)?);
        let schema = piped.schema();
        let pipeline = Pipeline { session, objects: objects.clone(), piped: piped.clone() };
        pipeline.plan(&Vec::from_iter(0..schema.fields().len()), &[])?;
        Ok((piped, keystead_sql_batch::table(schema, Arc::new(pipeline))))
    }

    fn run_graph(&self) -> RunGraph {
        let host = self.shared.host.clone();
        Arc::new(move |arguments, edges| {
            let host = host.clone();
            let start = async move {
                let job = host.launch_graph(arguments).await?;
                job.feed(graph_job::EDGES, edges.map_err(Error::from)).await.map(|()| job.pages())
            };
            stream::once(start).try_flatten().map_err(DataFusionError::from).boxed()
        })
    }

    /// A batch query in which each connector's table is read by itself.
    pub(super) async fn batch_over_tables(&self, query: &Query, objects: &Objects) -> Result<Batch> {
        let (reads, mut given) = (planner::reads(query, &objects.catalog)?, Tables::new());
        for name in reads.tables.into_iter().filter(|name| objects.catalog.resolve(name).is_some_and(is_streamed)) {
            let text = format!("SELECT * FROM {}", Vec::from_iter(name.iter().map(|part| quoted(part))).join("."));
            let all = on_large_stack(|| Query::parse(&text))?;
            let table = self.pipeline(&all, &Arc::new(objects.clone()), &[]);
            given.insert(name.clone(), table.map_err(|error| error.at(key_of(&name).unwrap_or_default()))?.1);
        }
        let mut batch = Batch::prepare(&self.shared, query, objects, given).await?;
        if reads.has_stage {
            batch.allow_stages((self.state.max_rounds(), MAX_RECURSION), self.run_graph());
        }
        Ok(batch)
    }

    /// A batch query. In batch mode, one pipeline computes what DataFusion cannot plan.
    pub(super) async fn batch(&self, query: &Query, objects: &Objects, parameters: &[Parameter]) -> Result<Batch> {
        let resolved = self.batch_over_tables(query, objects).await.and_then(|mut batch| {
            batch.resolved = Some(batch.resolve(query, parameters)?);
            Ok(batch)
        });
        if !self.state.planning()?.is_batch() || resolved.as_ref().is_err_and(|error| error.kind != ErrorKind::Invalid)
        {
            return resolved;
        }
        let reads = planner::reads(query, &objects.catalog)?;
        if reads.has_stage || resolved.is_ok() && !orders_by_arrival(&reads, objects) {
            return resolved;
        }
        let whole = async {
            let streams = self.with_streams(&Statement::Query(query.clone()), Arc::new(objects.clone())).await?;
            let (piped, table) = self.pipeline(query, &Arc::new(streams), parameters)?;
            let nothing = on_large_stack(|| Query::parse("SELECT 1"))?;
            let mut batch = Batch::prepare(&self.shared, &nothing, objects, Tables::new()).await?;
            batch.resolved = Some(piped.around(table)?);
            Ok(batch)
        };
        let needs_pipeline = |it: &Query| {
            it.passes_table()
                || it.all_options().next().is_some()
                || STREAMING_WORDS.iter().any(|word| it.has_word(word))
        };
        let other = resolved.err().filter(|_| !reads.queries.iter().any(needs_pipeline));
        Box::pin(whole).await.map_err(|own| other.unwrap_or(own))
    }

    /// As [`planner::zoned_columns`], for a batch query.
    pub(super) async fn zoned_columns(&self, query: &Query, objects: &Objects) -> Result<BTreeMap<String, String>> {
        // Types are the same in all zones but UTC.
        let mut objects = objects.clone();
        objects.functions = objects.functions.in_zone(Some(Zone::fixed(60)));
        let plan = self.batch(query, &objects, &[]).await?.optimized(query, &[])?;
        let fields = plan.schema().fields().iter().map(|field| (field.name(), field.data_type()));
        Ok(fields
            .filter(|(_, ty)| instants::has_any(ty))
            .map(|(name, ty)| (name.clone(), instants::mask(ty)))
            .collect())
    }

    /// The inserts of a statement, if they are batch queries.
    pub(super) fn batch_inserts<'a>(
        &self,
        statement: &'a Statement,
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<Option<&'a [Insert]>> {
        let Statement::Insert(inserts) = statement else { return Ok(None) };
        let once = inserts.iter().map(|insert| self.runs_once(&insert.query, objects)).collect::<Result<Vec<_>>>()?;
        let is_constant = || {
            inserts.iter().all(|it| it.query.tables().is_empty()) && self.plan(statement, objects, parameters).is_ok()
        };
        Ok((!once.contains(&false) && !is_constant()).then_some(inserts))
    }

    /// Runs inserts one after the other, once their queries are planned and their roles checked.
    pub(super) async fn insert_once(
        &self,
        inserts: &[Insert],
        objects: &Objects,
        parameters: &[Parameter],
    ) -> Result<Outcome> {
        let (mut planned, mut done) = (Vec::new(), Outcome { count: Some(0), ..Outcome::done("INSERT") });
        for insert in inserts {
            let batch = self.batch(&insert.query, objects, parameters).await?;
            let rows = batch.optimized(&insert.query, parameters)?;
            let is_grid = objects.grid_table(&insert.table).is_ok();
            if is_grid && !insert.options.is_empty() && self.shared.host.transaction.is_some() {
                return Err(Error::invalid("a transaction cannot insert rows with hints", "use a plain INSERT"));
            }
            let writer = match is_grid && insert.options.is_empty() {
                true => self.writable(&insert.table, objects).map(|_| None)?,
                false => Some(self.plan_writer(insert, rows.schema().as_arrow(), objects)?),
            };
            planned.push((insert, batch, rows, writer));
        }
        for (insert, batch, rows, writer) in planned {
            let count = match writer {
                None => self.write(&Write::of(insert), objects, parameters).await?.count,
                Some(writer) => {
                    let writer = self.reachable(writer).await?;
                    let spool = spooled(batch.batches(rows).await?, self.shared.resources()?);
                    let (count, rows) = spool.await.map_err(at_run_time)?;
                    let pipeline = self.shared.host.launch_temporary(&writer).await?;
                    pipeline.feed(feed::SOURCE, rows.map(|batch| Ok(events(&batch?)?))).await?;
                    pipeline.complete().await?;
                    done.is_piped = true;
                    Some(count)
                }
            };
            done.count = done.count.zip(count).map(|(before, more)| before + more);
        }
        Ok(done)
    }

    /// The pipeline that casts and writes rows as a streaming `INSERT` does.
    fn plan_writer(&self, insert: &Insert, rows: &Schema, objects: &Objects) -> Result<Permitted> {
        let mut table = Table { name: FED.to_owned(), ..Table::default() };
        table.set_option("connector", feed::CONNECTOR);
        for (at, ty) in rows.fields().iter().map(|field| field.data_type()).enumerate() {
            let column = Column::new(format!("c{at}"), SqlType::from_arrow(ty)?);
            table.columns.push(Column { details: Details::with_instants(&instants::mask(ty)), ..column });
        }
        let (mut objects, mut query) =
            (objects.clone(), on_large_stack(|| Query::parse(&format!("SELECT * FROM `{FED}`")))?);
        objects.catalog.entries.insert(FED.to_owned(), Entry::Table(TableEntry::of_stored(table)));
        query.parameters = insert.query.parameters;
        self.for_pipelines()
            .plan(&Statement::Insert(vec![Insert { query, ..insert.clone() }]), &objects, &[])
            .map(Permitted::for_batch)
    }
}
