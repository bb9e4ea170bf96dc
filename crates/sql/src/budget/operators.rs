//! The wrapper of physical operators. It runs its operator under the budget, and passes a batch on only if what the
//! next operator makes of it fits.

use super::{Budget, carry, weight};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::ColumnarValue;
use datafusion::physical_expr::expressions::{BinaryExpr, InListExpr, Literal};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};
use futures::StreamExt;
use keystead_sql_exec::budget::{self, Held, size};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::task::{Poll, ready};

/// A map's value is never wider. How often a condition keeps a row is not known in advance, so the worst case is
/// assumed only for wider rows.
const WIDE_BYTES: usize = 800 << 10;
/// DataFusion lets other statements run only at its sources, between which a join can emit any number of batches.
const BATCHES_PER_TURN: usize = 16;

/// Wraps each operator of a plan.
pub(super) fn metered(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    wrap(plan, Arc::default(), 0)
}

fn wrap(plan: Arc<dyn ExecutionPlan>, consumer: Arc<Intake>, side: usize) -> Result<Arc<dyn ExecutionPlan>> {
    let intake = Arc::new(Intake::of(&*plan)?);
    let inputs = plan.children().into_iter().enumerate().map(|(side, input)| wrap(input.clone(), intake.clone(), side));
    let inputs = inputs.collect::<Result<_>>()?;
    let plan = replace_children_if_necessary(plan, inputs)?;
    Ok(Arc::new(Metered { plan, budget: Budget::current(), intake, consumer, side }))
}

/// What an operator does with its input, outside of the memory pool.
#[derive(Debug, Default)]
enum Use {
    #[default]
    Passes,
    /// Collects rows until it has a full batch.
    Gathers,
    /// Keeps rows until their partition is complete.
    Windows,
    /// Copies a row for rows of the other side. Rows of fewer bytes than this are not counted.
    Joins(usize),
    /// Copies the other columns for each element of these.
    Unnests(Vec<usize>),
}

/// What an operator has been given.
#[derive(Debug, Default)]
struct Intake {
    usage: Use,
    /// The constants that it copies for each row.
    constants: Vec<Arc<dyn PhysicalExpr>>,
    /// For each side of a join: the rows, and the bytes of the widest.
    sides: Mutex<[(usize, usize); 2]>,
    /// The input since its last output.
    pending: Mutex<Held>,
}

impl Intake {
    fn of(plan: &dyn ExecutionPlan) -> Result<Intake> {
        let usage = match (plan.downcast_ref::<UnnestExec>(), plan.name()) {
            (Some(unnest), _) => {
                Use::Unnests(unnest.list_column_indices().iter().map(|list| list.index_in_input_schema).collect())
            }
            (_, "FilterExec" | "RepartitionExec") => Use::Gathers,
            (_, "CrossJoinExec") => Use::Joins(0),
            (_, name) if name.ends_with("JoinExec") => Use::Joins(WIDE_BYTES),
            (_, name) if name.ends_with("WindowAggExec") => Use::Windows,
            _ => Use::Passes,
        };
        let mut constants = Vec::new();
        plan.apply_expressions(&mut |root| {
            root.apply(|expr| {
                if expr.is::<ScalarSubqueryExpr>() || expr.is::<Literal>() {
                    constants.push(expr.clone());
                }
                let takes_scalars =
                    expr.is::<BinaryExpr>() || expr.is::<InListExpr>() || expr.is::<ScalarFunctionExpr>();
                Ok(if takes_scalars { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue })
            })
        })?;
        Ok(Intake { usage, constants, ..Intake::default() })
    }

    /// Fails unless the batch fits, and also the largest batch that the operator can make of it.
    fn admit(&self, side: usize, batch: &RecordBatch, batch_rows: usize) -> keystead_stream::Result<()> {
        let (columns, rows) = (batch.columns(), batch.num_rows());
        let bytes = size::of_rows(columns, 0..rows);
        let constants = self.constants.iter().map(|constant| match constant.evaluate(batch) {
            Ok(ColumnarValue::Scalar(scalar)) => weight::of_scalar(&scalar),
            _ => 0,
        });
        budget::fits(bytes.max(constants.sum::<usize>().saturating_mul(rows)))?;
        let widest = |least: usize| {
            (bytes >= least).then(|| size::of_widest_row(columns)).filter(|widest| *widest >= least).unwrap_or(0)
        };
        match &self.usage {
            Use::Gathers if widest(WIDE_BYTES) > 0 => self.pending.lock().add(bytes),
            Use::Passes | Use::Gathers => Ok(()),
            Use::Windows => self.pending.lock().add(bytes),
            Use::Joins(least) => {
                let (widest, mut sides) = (widest(*least), self.sides.lock());
                sides[side] = (sides[side].0 + rows, sides[side].1.max(widest));
                let [(left_rows, left), (right_rows, right)] = *sides;
                budget::fits(left * right_rows.min(batch_rows) + right * left_rows.min(batch_rows))
            }
            Use::Unnests(lists) => {
                let others = columns.iter().enumerate().filter(|(at, _)| !lists.contains(at));
                let others: Vec<_> = others.map(|(_, column)| column.clone()).collect();
                // Rows are unnested together until they fill a batch.
                let (mut elements, mut copied) = (0, 0_usize);
                (0..rows).try_for_each(|row| {
                    let copies = lists.iter().map(|list| size::length(&columns[*list], row)).max().unwrap_or(0);
                    if elements + copies > batch_rows {
                        (elements, copied) = (0, 0);
                    }
                    elements += copies;
                    copied = copied.saturating_add(size::of_rows(&others, row..row + 1).saturating_mul(copies));
                    budget::fits(copied)
                })
            }
        }
    }
}

#[derive(Clone, Debug)]
struct Metered {
    plan: Arc<dyn ExecutionPlan>,
    budget: Budget,
    intake: Arc<Intake>,
    consumer: Arc<Intake>,
    /// Which of the consumer's inputs this is.
    side: usize,
}

impl DisplayAs for Metered {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Metered {
    fn name(&self) -> &str {
        "MeteredExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.plan.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.plan]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut inputs: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Metered { plan: inputs.swap_remove(0), ..(*self).clone() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (own, batch_rows) = (self.clone(), context.session_config().batch_size());
        let mut batches = self.plan.execute(partition, context)?;
        let (schema, mut emitted) = (batches.schema(), 0);
        let metered = futures::stream::poll_fn(move |context| {
            if emitted == BATCHES_PER_TURN {
                emitted = 0;
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let next = own.budget.run(|| {
                carry(budget::check())?;
                batches.poll_next_unpin(context)
            });
            let Some(batch) = ready!(next).transpose()? else { return Poll::Ready(None) };
            emitted += 1;
            *own.intake.pending.lock() = Held::default();
            carry(own.budget.run(|| own.consumer.admit(own.side, &batch, batch_rows)))?;
            Poll::Ready(Some(Ok(batch)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, metered)))
    }
}
