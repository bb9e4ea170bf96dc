//! A map or a state as a DataFusion table.

use crate::session::{Entry, Error, Guard, Result, Shared, Source};
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::DFSchema;
use datafusion::datasource::source_as_provider;
use datafusion::error::DataFusionError;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::expr_rewriter::unnormalize_col;
use datafusion::logical_expr::{self as df, TableProviderFilterPushDown, TableScan, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use keystead_index::Search;
use keystead_sql_planner::expr::from_datafusion;
use keystead_sql_streaming::batch::step::{self, FORMAT, Fold, Fragment, Step};
use keystead_sql_tables::access::{self, Condition, Order, Use};
use keystead_sql_tables::{Gate, Need, Target, store};
use keystead_sql_types::budget::{self, size};
use keystead_sql_types::data::{Column, Value, arrow};
use keystead_sql_types::expr::{Expr, RowEvaluator};
use keystead_sql_types::functions::Functions;
use std::any::Any;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Partitions that one scan reads at a time.
const PARALLEL_PARTITIONS: u32 = 4;
/// Keys that one scan reads at a time.
const PARALLEL_KEYS: usize = 16;
/// With more entries in its index's ranges, a partition is scanned.
const MAX_INDEXED: usize = 4_000;
const STATE_PAGE_ENTRIES: usize = 4_096;
/// Larger expressions stay on the coordinating peer, whose threads have the stack for them.
const MAX_DEPTH: usize = 24;
const MAX_NODES: usize = 4_096;

#[derive(Clone)]
pub(super) struct GridTable {
    host: Guard,
    pub(super) functions: Functions,
    source: Source,
    pub(super) target: Arc<Target>,
    /// Set if only the first rows in an order are wanted.
    pub(super) order: Option<Order>,
    /// Set if the table's rows are partial aggregates of the entries.
    pub(super) partial: Option<Arc<Partial>>,
}

/// Aggregates over the rows that pass some filters.
pub(super) struct Partial {
    pub(super) filters: Vec<Expr>,
    pub(super) groups: Vec<Expr>,
    pub(super) aggregates: Vec<(Fold, Expr)>,
    /// The groups, then the aggregates.
    pub(super) columns: Vec<Column>,
}

/// Whether an expression is small enough to be sent to the partitions.
pub(super) fn can_send(expr: &Expr) -> bool {
    fn nodes(expr: &Expr, depth: usize) -> Option<usize> {
        let Expr::Call(_, arguments, _) = expr else { return Some(1) };
        let depth = depth.checked_sub(1)?;
        arguments.iter().try_fold(1, |sum, argument| Some(sum + nodes(argument, depth)?))
    }
    nodes(expr, MAX_DEPTH).is_some_and(|nodes| nodes <= MAX_NODES) && !expr.calls_workers()
}

impl GridTable {
    pub(super) fn new(shared: &Shared, functions: &Functions, source: Source, target: Arc<Target>) -> Self {
        GridTable {
            host: shared.host.frozen(),
            functions: functions.clone(),
            source,
            target,
            order: None,
            partial: None,
        }
    }

    pub(super) fn of(scan: &TableScan) -> Option<GridTable> {
        let provider = source_as_provider(&scan.source).ok()?;
        (&*provider as &dyn Any).downcast_ref().cloned()
    }

    fn columns(&self) -> &[Column] {
        self.partial.as_ref().map_or(self.target.table.physical(), |partial| &partial.columns)
    }

    /// A filter in the form that steps evaluate.
    fn filter(&self, filter: &df::Expr) -> Option<Expr> {
        let schema = DFSchema::try_from(self.schema()).ok().filter(|_| self.partial.is_none())?;
        self.sent(&unnormalize_col(filter.clone()), &schema)
    }

    /// An expression in the form that the partitions get, if they can evaluate it.
    pub(super) fn sent(&self, expr: &df::Expr, schema: &DFSchema) -> Option<Expr> {
        from_datafusion(expr, schema, &self.functions).ok().filter(can_send)
    }

    /// The filters of a scan, which are those that this table accepted.
    pub(super) fn filters(&self, filters: &[df::Expr]) -> Result<Vec<Expr>> {
        if let Some(partial) = &self.partial {
            return Ok(partial.filters.clone());
        }
        let refused = |filter| Error::invalid(format!("the filter {filter} is not supported here"), "simplify it");
        filters.iter().map(|filter| self.filter(filter).ok_or_else(|| refused(filter))).collect()
    }

    fn path(&self, filters: &[Expr], limit: Option<usize>) -> Path {
        let conditions = Condition::implied_by(filters, &self.target.types);
        let any_rows = limit.filter(|_| self.partial.is_none()).map(|rows| Order { keys: Vec::new(), rows });
        match (self.target.keys(&conditions), &self.source) {
            (Some(keys), _) => Path::Keys(keys),
            (None, Source::State(..)) => Path::Pages,
            (None, Source::Map(_)) => {
                Path::Partitions(self.target.choose(&conditions, self.order.as_ref().or(any_rows.as_ref())))
            }
        }
    }

    /// How a scan reads the table, for `EXPLAIN`.
    pub(super) fn access(&self, filters: &[df::Expr], limit: Option<usize>) -> Result<String> {
        let filters = self.filters(filters)?;
        Ok(match self.path(&filters, limit) {
            Path::Keys(keys) => format!("reads {} key{}", keys.len(), if keys.len() == 1 { "" } else { "s" }),
            Path::Pages => "scans every partition".to_owned(),
            Path::Partitions(Some(Use { name, search })) => {
                let top = search.top.map(|top| format!(", for its first {} rows", top.entries));
                format!("searches the index {name} in every partition{}", top.unwrap_or_default())
            }
            Path::Partitions(None) => {
                let work = [(!filters.is_empty(), ", filters there"), (self.partial.is_some(), ", aggregates there")];
                work.iter()
                    .filter(|(does, _)| *does)
                    .fold("scans every partition".to_owned(), |text, (_, what)| text + what)
            }
        })
    }
}

/// How a scan finds its rows.
enum Path {
    Keys(Vec<Bytes>),
    Partitions(Option<Use>),
    Pages,
}

impl fmt::Debug for GridTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.source.fmt(f)
    }
}

#[async_trait::async_trait]
impl TableProvider for GridTable {
    fn schema(&self) -> SchemaRef {
        arrow::schema(self.columns())
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&df::Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>, DataFusionError> {
        let support = |filter: &&df::Expr| match self.filter(filter) {
            Some(_) => TableProviderFilterPushDown::Exact,
            None => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    async fn scan(
        &self,
        _state: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[df::Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>, DataFusionError> {
        // Partial aggregates are added after optimisation, so nothing projects them.
        let read = projection.map_or_else(|| (0..self.columns().len()).collect(), <[usize]>::to_vec);
        let columns: Vec<Column> = read.iter().map(|at| self.columns()[*at].clone()).collect();
        let fragment = Fragment {
            format: FORMAT,
            table: self.target.table.clone(),
            filters: self.filters(filters)?,
            columns: self
                .partial
                .as_ref()
                .map_or_else(|| read.into_iter().map(Expr::Column).collect(), |partial| partial.groups.clone()),
            aggregates: self.partial.as_ref().map(|partial| partial.aggregates.clone()),
            limit,
        };
        let shares = match self.path(&fragment.filters, limit) {
            Path::Keys(keys) => vec![Share::Keys(keys)],
            Path::Pages => vec![Share::Pages],
            Path::Partitions(index) => {
                let (all, search) = (self.host.partitions()?, index.map(|index| index.search));
                // Many programs page through a table without `ORDER BY`. One reader gives the same order each time.
                let readers = if limit.is_some() { 1 } else { PARALLEL_PARTITIONS };
                let own = |first| all.iter().copied().skip(first).step_by(readers as usize).collect();
                (0..all.len().min(readers as usize))
                    .map(|first| Share::Partitions(own(first), search.clone()))
                    .collect()
            }
        };
        let schema = arrow::schema(&columns);
        let scan = Arc::new(Scan { table: self.clone(), fragment, columns, schema: schema.clone(), read: 0.into() });
        let readers = shares.into_iter().map(|share| Arc::new(Reader { scan: scan.clone(), share }) as _).collect();
        Ok(Arc::new(StreamingTableExec::try_new(schema, readers, None, [], false, limit)?))
    }
}

#[derive(Debug)]
struct Scan {
    table: GridTable,
    fragment: Fragment,
    columns: Vec<Column>,
    schema: SchemaRef,
    /// The bytes of its batches so far.
    read: AtomicUsize,
}

/// What one reader of a scan reads.
#[derive(Clone, Debug)]
enum Share {
    Keys(Vec<Bytes>),
    /// These partitions of a map: through an index if that serves, or else in steps on their leaders.
    Partitions(Vec<store::Slots>, Option<Search>),
    /// All of a state. Only the coordinating peer decodes state, so the steps run there.
    Pages,
}

#[derive(Debug)]
struct Reader {
    scan: Arc<Scan>,
    share: Share,
}

impl Scan {
    fn step_here(&self, entries: impl IntoIterator<Item = Entry>) -> Result<Bytes> {
        let mut step = Step::new(&self.fragment, &self.table.functions)?;
        entries.into_iter().try_for_each(|entry| step.add(&entry.key, entry.codec, &entry.value))?;
        Ok(step.finish().into())
    }

    /// Makes room for a batch in the statement's budget.
    fn count(&self, batch: &RecordBatch) {
        let bytes = size::of_rows(batch.columns(), 0..batch.num_rows());
        budget::allow_table(&format!("{:?}", self.table.source), self.read.fetch_add(bytes, Relaxed) + bytes);
    }

    async fn key(self: Arc<Self>, key: Bytes) -> Result<Bytes> {
        self.step_here(self.table.host.get(&self.table.source, key).await?)
    }

    /// The outputs of one partition.
    async fn indexed(
        self: Arc<Self>,
        partition: store::Slots,
        search: Search,
    ) -> Result<BoxStream<'static, Result<Bytes>>> {
        let GridTable { host, target, functions, .. } = &self.table;
        let filters = self.fragment.filters.iter().map(|filter| RowEvaluator::new(filter, &target.types, functions));
        let filters = filters.collect::<Result<Vec<_>, _>>()?;
        let keep = |row: &[Value]| filters.iter().map(|it| it.test(row)).find(|it| *it != Ok(true)).unwrap_or(Ok(true));
        let source = (host.rows(Need::Read(target.map()))?, &**target);
        Ok(match access::search(source, vec![partition], search, &keep, MAX_INDEXED).await? {
            Some(found) => {
                let entries = found.into_iter().map(|(it, _)| Entry { key: it.key, codec: it.codec, value: it.value });
                stream::iter([self.step_here(entries)]).boxed()
            }
            None => self.partition(partition).await?,
        })
    }

    /// The outputs of all entries of one partition. A transaction may have to supply those.
    async fn partition(self: Arc<Self>, partition: store::Slots) -> Result<BoxStream<'static, Result<Bytes>>> {
        let Some(pages) = self.table.host.scan_in_transaction(self.table.target.map(), partition).await? else {
            return Ok(self.steps(Some(partition)));
        };
        let entry = |it: store::Entry| Entry { key: it.key, codec: it.codec, value: it.value };
        Ok(pages.map(move |page| self.step_here(page?.into_iter().map(entry))).boxed())
    }

    /// The outputs of all steps of one partition, or of a state.
    fn steps(self: Arc<Self>, partition: Option<store::Slots>) -> BoxStream<'static, Result<Bytes>> {
        let steps = stream::try_unfold((self, Some(None)), move |(scan, cursor)| async move {
            let Some(cursor) = cursor else { return Ok(None) };
            let GridTable { host, source, .. } = &scan.table;
            let (output, next) = match partition {
                Some(partition) => {
                    let fragment = serde_json::to_vec(&scan.fragment).map_err(keystead_stream::Error::from)?;
                    host.step(&scan.fragment.table, partition, fragment.into(), cursor).await?
                }
                None => {
                    let page = host.scan(source, cursor, STATE_PAGE_ENTRIES).await?;
                    (scan.step_here(page.entries)?, page.next)
                }
            };
            Result::<_>::Ok(Some((output, (scan, next.map(Some)))))
        });
        steps.boxed()
    }
}

impl PartitionStream for Reader {
    fn schema(&self) -> &SchemaRef {
        &self.scan.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (scan, decoder, counter) = (self.scan.clone(), self.scan.clone(), self.scan.clone());
        let outputs = match self.share.clone() {
            Share::Keys(keys) => {
                stream::iter(keys).map(move |key| scan.clone().key(key)).buffered(PARALLEL_KEYS).boxed()
            }
            Share::Partitions(all, Some(search)) => {
                let searches = stream::iter(all).map(move |partition| scan.clone().indexed(partition, search.clone()));
                searches.buffered(PARALLEL_PARTITIONS as usize).try_flatten().boxed()
            }
            Share::Partitions(all, None) => {
                stream::iter(all).then(move |partition| scan.clone().partition(partition)).try_flatten().boxed()
            }
            Share::Pages => scan.steps(None),
        };
        let decode = move |output: Result<Bytes>| -> Result<_> {
            Ok(stream::iter(step::batches(&output?, &decoder.columns)?).map_err(Error::from))
        };
        let batches = outputs.map(decode).try_flatten().inspect_ok(move |batch| counter.count(batch));
        Box::pin(RecordBatchStreamAdapter::new(self.scan.schema.clone(), batches.map_err(DataFusionError::from)))
    }
}
