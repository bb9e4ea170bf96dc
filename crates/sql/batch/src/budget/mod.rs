//! Makes DataFusion work within a statement's [`Budget`].
//!
//! Its memory pool covers only sorts, joins and aggregates, and it cannot be interrupted. So every function, optimizer
//! rule and physical operator gets a wrapper that asks the budget.

mod admission;
mod batches;
mod functions;
mod growth;
mod loops;
mod operators;
mod pairwise;
mod rules;
mod turns;
mod weight;
mod windows;

pub use admission::{admit, admit_plan, allow_inputs};
pub use functions::{metered, metered_own, unwrapped};
pub use keystead_sql_types::budget::{Budget, MEMORY_BYTES, within};
pub use rules::metered_rules;
pub use weight::check_quantifiers;

use batches::Attempt;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt, TryStreamExt, stream};
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

/// A query whose sort runs out of memory starts once more, with batches that are so many times smaller.
const SMALLER_BATCHES: usize = 8;

/// Meters the functions and the analyzer of a session.
pub fn install(builder: &mut SessionStateBuilder) {
    builder.scalar_functions().iter_mut().flatten().for_each(|function| *function = metered(function));
    builder.analyzer().get_or_insert_default().add_function_rewrite(Arc::new(rules::Checkpoint));
}

/// Runs work that counts as the current statement's planning.
pub fn planning<T>(work: impl Future<Output = Result<T>>) -> impl Future<Output = Result<T>> {
    let (budget, mut work) = (Budget::current(), Box::pin(work));
    poll_fn(move |context| {
        carry(budget.plan(|| work.as_mut().poll(context))).unwrap_or_else(|error| Poll::Ready(Err(error)))
    })
}

/// Starts an optimised plan. Its operators keep the current budget, on whichever thread they run.
pub async fn execute(plan: LogicalPlan, mut state: SessionState) -> Result<SendableRecordBatchStream> {
    let (plan, mut attempt) = (loops::metered(plan)?, Arc::<Attempt>::default());
    let mut batches = start(&plan, &state, &attempt).await?;
    let schema = batches.schema();
    let settled = within(Budget::current(), async move {
        let mut smaller = Some(state.config().batch_size().div_ceil(SMALLER_BATCHES));
        loop {
            let first = batches.next().await;
            let rows =
                attempt.settle().or_else(|| smaller.take_if(|_| matches!(&first, Some(Err(it)) if is_full_sort(it))));
            let Some(rows) = rows else { return Result::<_>::Ok(stream::iter(first).chain(batches)) };
            drop((first, batches));
            state.config_mut().options_mut().set("datafusion.execution.batch_size", &rows.to_string())?;
            attempt = Arc::new(Attempt::repeated());
            batches = start(&plan, &state, &attempt).await?;
        }
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::once(settled).try_flatten())))
}

/// A sort holds some batches of each file that it merges, so one with wide rows may fit if those are smaller.
fn is_full_sort(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::ResourcesExhausted(what) if what.contains("ExternalSorter"))
}

async fn start(plan: &LogicalPlan, state: &SessionState, attempt: &Arc<Attempt>) -> Result<SendableRecordBatchStream> {
    let physical =
        planning(async { operators::metered(state.query_planner().create_physical_plan(plan, state).await?, attempt) });
    execute_stream(physical.await?, state.task_ctx())
}

/// Passes an error of the budget through DataFusion.
fn carry<T>(result: keystead_stream::Result<T>) -> Result<T> {
    result.map_err(|error| DataFusionError::External(Box::new(Carried(error))))
}

/// An error of Keystead on its way through DataFusion.
#[derive(Debug)]
pub struct Carried(pub keystead_stream::Error);

impl fmt::Display for Carried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Carried {}
