//! Evaluates `OVER (PARTITION BY …)` as soon as partitions are complete. For frames that reach a partition's end,
//! DataFusion would first hold all of its input in memory.

use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::compute::{concat, concat_batches};
use datafusion::common::Result;
use datafusion::common::utils::evaluate_partition_ranges;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalSortExpr;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::windows::WindowAggExec;
use futures::{TryStreamExt, stream};
use std::ops::Range;
use std::sync::Arc;

/// Runs any operator, and such a one in its own way.
pub(super) fn execute(
    plan: &dyn ExecutionPlan,
    partition: usize,
    context: Arc<TaskContext>,
) -> Result<SendableRecordBatchStream> {
    let Some(window) = plan.downcast_ref::<WindowAggExec>() else { return plan.execute(partition, context) };
    let keys = window.partition_by_sort_keys()?;
    if keys.is_empty() {
        return plan.execute(partition, context);
    }
    let input = window.input().execute(partition, context)?;
    let partitions = Partitions { window: window.clone(), keys, input: Some(input), open: Vec::new() };
    let batches = stream::try_unfold(partitions, |mut it| async { Ok(it.next().await?.map(|batch| (batch, it))) });
    Ok(Box::pin(RecordBatchStreamAdapter::new(plan.schema(), batches)))
}

struct Partitions {
    window: WindowAggExec,
    keys: Vec<PhysicalSortExpr>,
    /// Sorted by the keys. `None` after its end.
    input: Option<SendableRecordBatchStream>,
    /// The rows of the last partition so far, in batches that are not empty.
    open: Vec<RecordBatch>,
}

impl Partitions {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(input) = &mut self.input {
            let Some(batch) = input.try_next().await? else { break };
            let Some(last) = self.ranges(&batch)?.pop().filter(|last| !last.is_empty()) else { continue };
            if last.start == 0 && self.continues(&batch)? {
                self.open.push(batch);
                continue;
            }
            let mut complete = std::mem::replace(&mut self.open, vec![batch.slice(last.start, last.len())]);
            complete.push(batch.slice(0, last.start));
            return self.evaluate(complete).map(Some);
        }
        self.input = None;
        let rest = std::mem::take(&mut self.open);
        (!rest.is_empty()).then(|| self.evaluate(rest)).transpose()
    }

    fn ranges(&self, batch: &RecordBatch) -> Result<Vec<Range<usize>>> {
        let keys = self.keys.iter().map(|key| key.evaluate_to_sort_column(batch)).collect::<Result<Vec<_>>>()?;
        evaluate_partition_ranges(batch.num_rows(), &keys)
    }

    /// Whether a batch begins in the open partition, if there is one.
    fn continues(&self, batch: &RecordBatch) -> Result<bool> {
        let Some(before) = self.open.last() else { return Ok(true) };
        let pair = concat_batches(&self.window.input().schema(), &[before.slice(0, 1), batch.slice(0, 1)])?;
        Ok(self.ranges(&pair)?.len() == 1)
    }

    fn evaluate(&self, batches: Vec<RecordBatch>) -> Result<RecordBatch> {
        let rows = concat_batches(&self.window.input().schema(), &batches)?;
        drop(batches);
        let partitions = Vec::from_iter(self.ranges(&rows)?.into_iter().map(|it| rows.slice(it.start, it.len())));
        let mut columns = rows.columns().to_vec();
        for function in self.window.window_expr() {
            let parts = partitions.iter().map(|it| function.evaluate(it)).collect::<Result<Vec<ArrayRef>>>()?;
            columns.push(concat(&Vec::from_iter(parts.iter().map(AsRef::as_ref)))?);
        }
        Ok(RecordBatch::try_new(self.window.schema(), columns)?)
    }
}
