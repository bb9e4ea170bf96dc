//! Tables whose rows are computed each time that they are scanned.

use crate::carry;
use datafusion::arrow::array::{RecordBatch, RecordBatchOptions, UInt64Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, TableReference};
use datafusion::datasource::source_as_provider;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, TableProviderFilterPushDown, TableScan, TableSource, TableType,
};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use futures::TryStreamExt;
use futures::stream::{self, BoxStream};
use keystead_sql_streaming::data::{Row, SqlType, arrow, instants};
use std::any::Any;
use std::fmt;
use std::sync::Arc;

pub type Batches = BoxStream<'static, Result<RecordBatch>>;

pub trait Producer: Any + Send + Sync {
    /// How it gets its rows, for `EXPLAIN`.
    fn describe(&self) -> String;

    /// Whether it applies a filter.
    fn takes(&self, _filter: &Expr) -> TableProviderFilterPushDown {
        TableProviderFilterPushDown::Unsupported
    }

    /// The rows, with these columns of the table. Nothing happens before the stream is polled.
    fn produce(self: Arc<Self>, columns: Vec<usize>, filters: Vec<Expr>) -> Batches;
}

pub fn table(schema: SchemaRef, producer: Arc<dyn Producer>) -> Arc<dyn TableProvider> {
    Arc::new(Produced { schema, producer, columns: Vec::new(), filters: Vec::new() })
}

/// A scan of a source that the planner has made. DataFusion ignores sources when it compares scans, and runs equal
/// subqueries once, so each needs its own number.
pub fn numbered_scan(name: &str, number: usize, source: Arc<dyn TableSource>) -> Result<LogicalPlanBuilder> {
    LogicalPlanBuilder::scan(TableReference::bare(format!("{name}#{number}")), source, None)
}

pub(crate) fn producer_of(scan: &TableScan) -> Option<Arc<dyn Producer>> {
    let provider = source_as_provider(&scan.source).ok()?;
    (&*provider as &dyn Any).downcast_ref::<Produced>().map(|table| Arc::clone(&table.producer))
}

/// See [`Producer::describe`].
pub fn description(scan: &TableScan) -> Option<String> {
    producer_of(scan).map(|producer| producer.describe())
}

/// A plan that a producer runs, indented, with the descriptions of the producers in it.
pub(crate) fn shown(plan: &LogicalPlan) -> String {
    let mut text = plan.display_indent().to_string();
    // The walk fails only if the callback does.
    let _ = plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            text.extend(description(scan).map(|how| format!("\n{}: {how}", scan.table_name)));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    text.replace('\n', "\n  ")
}

/// Rows as a batch whose timestamps are instants where the schema says so.
pub fn batch_of(schema: &SchemaRef, rows: &[Row]) -> Result<RecordBatch> {
    let array = |at: usize| {
        let ty = schema.field(at).data_type();
        instants::relabel(arrow::to_array(&SqlType::from_arrow(ty)?, rows.iter().map(|row| &row[at]))?, ty)
    };
    let arrays = (0..schema.fields().len()).map(array).collect::<keystead_stream::Result<_>>().map_err(carry)?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)?)
}

/// A sort must fit a batch into its share of the memory, and counts the whole of one for each slice of it.
fn parts(batch: RecordBatch, most: usize) -> impl Iterator<Item = Result<RecordBatch>> {
    let rows = batch.num_rows();
    // An empty one is passed on too, so that the query notices its cancellation.
    (0..rows.max(1)).step_by(most).map(move |first| {
        let part = batch.slice(first, most.min(rows - first));
        if rows <= most || part.num_columns() == 0 {
            return Ok(part);
        }
        Ok(take_record_batch(&part, &UInt64Array::from_iter_values(0..part.num_rows() as u64))?)
    })
}

/// A table, or with `columns` and `filters` one scan of it.
struct Produced {
    schema: SchemaRef,
    producer: Arc<dyn Producer>,
    columns: Vec<usize>,
    filters: Vec<Expr>,
}

impl fmt::Debug for Produced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.schema.fmt(f)
    }
}

#[async_trait::async_trait]
impl TableProvider for Produced {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(filters.iter().map(|filter| self.producer.takes(filter)).collect())
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let columns = projection.map_or_else(|| (0..self.schema.fields().len()).collect(), <[usize]>::to_vec);
        let (schema, producer) = (Arc::new(self.schema.project(&columns)?), Arc::clone(&self.producer));
        let scan = Produced { schema: Arc::clone(&schema), producer, columns, filters: filters.to_vec() };
        Ok(Arc::new(StreamingTableExec::try_new(schema, vec![Arc::new(scan)], None, [], false, limit)?))
    }
}

impl PartitionStream for Produced {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = Arc::clone(&self.producer).produce(self.columns.clone(), self.filters.clone());
        let rows = context.session_config().batch_size();
        let batches = batches.map_ok(move |batch| stream::iter(parts(batch, rows))).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}
