//! Keeps a whole result in a spill file.

use crate::Batches;
use datafusion::common::Result;
use datafusion::execution::SendableRecordBatchStream;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::spill::SpillManager;
use futures::{StreamExt, TryStreamExt, stream};
use std::sync::Arc;

/// Reads a result to its end, so that a query which fails has no effect. Returns the number of rows, and the rows.
pub async fn spooled(mut rows: SendableRecordBatchStream, resources: Arc<RuntimeEnv>) -> Result<(u64, Batches)> {
    let files = SpillManager::new(resources, SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0), rows.schema());
    let (mut file, mut count) = (files.create_in_progress_file("the rows of an INSERT")?, 0);
    while let Some(batch) = rows.try_next().await? {
        count += batch.num_rows() as u64;
        file.append_batch(&batch)?;
    }
    match file.finish()? {
        Some(file) => Ok((count, files.read_spill_as_stream_unbuffered(file, None)?.boxed())),
        None => Ok((count, stream::empty().boxed())),
    }
}
