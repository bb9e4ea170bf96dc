//! Runs a recursive query: its step reads the rows of the last round, until a round has none.
//!
//! DataFusion's own operator has no limit, and would need a plan that can run twice.

use crate::budget::execute;
use crate::producer::{Batches, Producer, batch_of, numbered_scan, producer_of, shown};
use crate::{Stages, carry, refused};
use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, internal_datafusion_err};
use datafusion::datasource::{MemTable, provider_as_source};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, SessionState};
use datafusion::logical_expr::TableProviderFilterPushDown as Pushdown;
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan, TableSource};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::filter::batch_filter;
use futures::{StreamExt, TryStreamExt, stream};
use keystead_sql_streaming::budget::{self, size};
use keystead_sql_streaming::data::codec::put_key;
use keystead_sql_streaming::data::{Column, SqlType, arrow, instants};
use keystead_stream::{Error, ErrorKind};
use std::any::Any;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// Each round is planned again, which must not use up the statement's time for planning.
const PLANNING_PER_ROUND: Duration = Duration::from_secs(1);
/// The tables that a step reads are kept from round to round while they take at most this share of the budget.
const KEPT_SHARE: usize = 8;
/// What the set of rows so far takes for each, beside the row.
const ENTRY_BYTES: usize = 64;

/// Stands for the rows of the last round in a step.
pub(crate) struct Work {
    pub(crate) first: LogicalPlan,
}

impl Producer for Work {
    fn describe(&self) -> String {
        "reads the last round".to_owned()
    }

    fn produce(self: Arc<Self>, _: Vec<usize>, _: Vec<Expr>) -> Batches {
        stream::iter([Err(internal_datafusion_err!("a work table is read outside of its recursion"))]).boxed()
    }
}

fn work_of(scan: &TableScan) -> Option<Arc<Work>> {
    (producer_of(scan)? as Arc<dyn Any + Send + Sync>).downcast().ok()
}

pub(crate) struct Recursion {
    name: String,
    schema: SchemaRef,
    first: LogicalPlan,
    step: LogicalPlan,
    is_distinct: bool,
    max_rounds: (u32, &'static str),
    state: SessionState,
}

/// Whether every value that fits the second type at all stays the same in it, or that is `DOUBLE`.
fn is_kept(from: &SqlType, to: &SqlType) -> bool {
    use SqlType::{Array, Date, Decimal, Double, Float, Null, Row, Timestamp};
    match (from, to) {
        (Null, _) | (Date, Timestamp(_)) => true,
        (_, Float) => from == to,
        (Timestamp(from), Timestamp(to)) => from <= to,
        (Decimal(_, from), Decimal(_, to)) => from <= to,
        (Array(from), Array(to)) => is_kept(from, to),
        (Row(from), Row(to)) => from.len() == to.len() && from.iter().zip(to).all(|(a, b)| is_kept(&a.ty, &b.ty)),
        _ => from == to || from.is_integer() && to.is_numeric() || from.is_numeric() && *to == Double,
    }
}

impl Recursion {
    pub(crate) fn new(
        name: &str,
        schema: &SchemaRef,
        step: LogicalPlan,
        is_distinct: bool,
        stages: &Stages<'_>,
    ) -> Result<Self> {
        let mut work = None;
        step.apply_with_subqueries(|node| {
            if let (LogicalPlan::TableScan(scan), None) = (node, &work) {
                work = work_of(scan);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let first = work.ok_or_else(|| internal_datafusion_err!("a step has no work table"))?.first.clone();
        let (first, step) = ((stages.optimize)(first)?, (stages.optimize)(step)?);
        for (number, (from, to)) in (1..).zip(step.schema().fields().iter().zip(schema.fields())) {
            let [from_type, to_type] = [from, to].map(|field| SqlType::from_arrow(field.data_type()).map_err(carry));
            let (from_type, to_type) = (from_type?, to_type?);
            // An interval may add digits to the type of a timestamp, so its values are checked instead.
            let is_time = matches!((&from_type, &to_type), (SqlType::Timestamp(_), SqlType::Timestamp(_)));
            let [from_mask, to_mask] = [from, to].map(|field| instants::mask(field.data_type()));
            if !is_time && !is_kept(&from_type, &to_type)
                || from_type != SqlType::Null && from_mask.contains('1') != to_mask.contains('1')
            {
                let [first, next] = [(&to_type, to_mask), (&from_type, from_mask)].map(|(ty, mask)| {
                    ty.to_string().replace("TIMESTAMP", if mask.contains('1') { "TIMESTAMP_LTZ" } else { "TIMESTAMP" })
                });
                let cause = format!("column {number} of `{name}` starts as {first} and continues as {next}");
                return refused(cause, "give both one type, with CAST(value AS type) AS name");
            }
        }
        let (name, schema, max_rounds, state) = (name.into(), schema.clone(), stages.max_rounds, stages.state.clone());
        Ok(Recursion { name, schema, first, step, is_distinct, max_rounds, state })
    }

    fn condition(&self, filter: &Expr) -> Result<Arc<dyn PhysicalExpr>> {
        self.state.create_physical_expr(unnormalize_col(filter.clone()), &DFSchema::try_from(Arc::clone(&self.schema))?)
    }

    /// A batch with the types of the result.
    fn conform(&self, batch: RecordBatch) -> Result<RecordBatch> {
        let types = batch.columns().iter().map(|column| column.data_type());
        if types.eq(self.schema.fields().iter().map(|field| field.data_type())) {
            return Ok(RecordBatch::try_new(Arc::clone(&self.schema), batch.columns().to_vec())?);
        }
        let mut rows = arrow::to_rows(&batch).map_err(carry)?;
        let [given, wanted] = [&batch.schema(), &self.schema].map(|schema| arrow::columns(schema).map_err(carry));
        for (at, (Column { ty: from, .. }, to)) in given?.iter().zip(&wanted?).enumerate() {
            for row in rows.iter_mut().filter(|_| *from != to.ty) {
                let cast = keystead_sql_tables::assign(row[at].clone(), from, to).ok();
                let cast = cast.filter(|cast| !matches!(from, SqlType::Timestamp(_)) || *cast == row[at]);
                let Some(cast) = cast else {
                    let cause = format!("a value does not fit column {} of `{}`, of type {}", at + 1, self.name, to.ty);
                    return refused(cause, format!("CAST the column's first value to {from}"));
                };
                row[at] = cast;
            }
        }
        batch_of(&self.schema, &rows)
    }

    /// The step with the rows of its other tables in memory, as far as they fit.
    async fn with_kept_tables(&self, memory: &MemoryReservation) -> Result<LogicalPlan> {
        let (mut scans, mut kept) = (Vec::new(), HashMap::new());
        self.step.apply_with_subqueries(|node| {
            if let LogicalPlan::TableScan(scan) = node
                && work_of(scan).is_none()
                && !node.schema().fields().is_empty()
            {
                scans.push(scan.clone());
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        'scans: for (number, scan) in scans.into_iter().enumerate() {
            let (before, mut batches) = (memory.size(), Vec::new());
            let mut rows = execute(LogicalPlan::TableScan(scan.clone()), self.state.clone()).await?;
            while let Some(batch) = rows.try_next().await? {
                let bytes = bytes_of(&batch);
                if memory.size() + bytes > budget::limit() / KEPT_SHARE || memory.try_grow(bytes).is_err() {
                    memory.resize(before);
                    continue 'scans;
                }
                batches.push(batch);
            }
            let table = numbered_scan("$kept", number, in_memory(rows.schema(), batches)?)?;
            kept.insert(identity(&scan), table.alias(scan.table_name.clone())?.build()?);
        }
        replace_scans(self.step.clone(), &|scan| kept.get(&identity(scan)).cloned())
    }
}

/// DataFusion's comparison of scans ignores their sources.
fn identity(scan: &TableScan) -> (usize, String) {
    let details = (&scan.table_name, &scan.projection, &scan.filters, scan.fetch);
    (Arc::as_ptr(&scan.source).addr(), format!("{details:?}"))
}

fn bytes_of(batch: &RecordBatch) -> usize {
    size::of_rows(batch.columns(), 0..batch.num_rows())
}

fn in_memory(schema: SchemaRef, batches: Vec<RecordBatch>) -> Result<Arc<dyn TableSource>> {
    Ok(provider_as_source(Arc::new(MemTable::try_new(schema, vec![batches])?)))
}

fn replace_scans(plan: LogicalPlan, with: &dyn Fn(&TableScan) -> Option<LogicalPlan>) -> Result<LogicalPlan> {
    let replaced = plan.transform_up_with_subqueries(|node| {
        let new = if let LogicalPlan::TableScan(scan) = &node { with(scan) } else { None };
        Ok(new.map_or(Transformed::no(node), Transformed::yes))
    });
    Ok(replaced?.data)
}

/// One execution.
struct Rounds {
    query: Arc<Recursion>,
    /// Set after the first rows.
    step: Option<LogicalPlan>,
    /// How often the step has been started.
    round: u32,
    running: SendableRecordBatchStream,
    /// The rows of the running round so far.
    new: Vec<RecordBatch>,
    seen: BTreeSet<Vec<u8>>,
    /// For the rows of the last round, those of this one, `seen`, and the kept tables.
    memory: [MemoryReservation; 4],
}

impl Rounds {
    async fn start(query: Arc<Recursion>) -> Result<Rounds> {
        let pool = &query.state.runtime_env().memory_pool;
        let memory = [(); 4].map(|()| MemoryConsumer::new(format!("recursive query {}", query.name)).register(pool));
        let running = execute(query.first.clone(), query.state.clone()).await?;
        Ok(Rounds { query, step: None, round: 0, running, new: Vec::new(), seen: BTreeSet::new(), memory })
    }

    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            let Some(batch) = self.running.try_next().await? else {
                if self.new.is_empty() {
                    return Ok(None);
                }
                self.start_round().await?;
                continue;
            };
            let batch = self.unseen(self.query.conform(batch)?)?;
            if batch.num_rows() == 0 {
                continue;
            }
            let Recursion { name, max_rounds: (most, setting), .. } = &*self.query;
            if self.round > *most {
                let error = Error::new(ErrorKind::TooLarge, format!("`{name}` still has new rows after {most} rounds"));
                return Err(carry(
                    error.with_remedy(format!("end it with WHERE, use UNION for cycles, or SET '{setting}'")),
                ));
            }
            self.memory[1].try_grow(bytes_of(&batch))?;
            self.new.push(batch.clone());
            return Ok(Some(batch));
        }
    }

    async fn start_round(&mut self) -> Result<()> {
        let step = match &self.step {
            Some(step) => step.clone(),
            None => self.step.insert(self.query.with_kept_tables(&self.memory[3]).await?).clone(),
        };
        let source = in_memory(Arc::clone(&self.query.schema), std::mem::take(&mut self.new))?;
        self.memory.swap(0, 1);
        self.memory[1].free();
        let last = |scan: &TableScan| LogicalPlan::TableScan(TableScan { source: source.clone(), ..scan.clone() });
        let step = replace_scans(step, &|scan| work_of(scan).map(|_| last(scan)))?;
        budget::allow(PLANNING_PER_ROUND);
        self.round = self.round.saturating_add(1);
        self.running = execute(step, self.query.state.clone()).await?;
        Ok(())
    }

    fn unseen(&mut self, batch: RecordBatch) -> Result<RecordBatch> {
        if !self.query.is_distinct {
            return Ok(batch);
        }
        let (mut is_new, mut bytes) = (Vec::new(), 0);
        for row in arrow::to_rows(&batch).map_err(carry)? {
            let mut key = Vec::new();
            row.iter().for_each(|value| put_key(&mut key, value));
            let (size, is_added) = (key.capacity() + ENTRY_BYTES, self.seen.insert(key));
            bytes += if is_added { size } else { 0 };
            is_new.push(is_added);
        }
        self.memory[2].try_grow(bytes)?;
        Ok(filter_record_batch(&batch, &BooleanArray::from(is_new))?)
    }
}

impl Producer for Recursion {
    fn describe(&self) -> String {
        let [first, step] = [&self.first, &self.step].map(shown);
        format!("starts with\n  {first}\nand repeats, for at most {} rounds,\n  {step}", self.max_rounds.0)
    }

    /// DataFusion's filter waits for a full batch, so a `LIMIT` behind it would not end an endless recursion.
    fn takes(&self, filter: &Expr) -> Pushdown {
        if self.condition(filter).is_ok() { Pushdown::Exact } else { Pushdown::Unsupported }
    }

    fn produce(self: Arc<Self>, columns: Vec<usize>, filters: Vec<Expr>) -> Batches {
        let conditions = match filters.iter().map(|filter| self.condition(filter)).collect::<Result<Vec<_>>>() {
            Ok(conditions) => conditions,
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let wanted = move |batch: Result<RecordBatch>| {
            Ok(conditions
                .iter()
                .try_fold(batch?, |rows, condition| batch_filter(&rows, condition))?
                .project(&columns)?)
        };
        let batches = |rounds| {
            stream::try_unfold(rounds, |mut rounds: Rounds| async {
                Result::<_>::Ok(rounds.next().await?.map(|batch| (batch, rounds)))
            })
        };
        stream::once(Rounds::start(self)).map_ok(batches).try_flatten().map(wanted).boxed()
    }
}
