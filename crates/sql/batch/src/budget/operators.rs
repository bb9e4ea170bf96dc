//! The wrapper of physical operators. It runs its operator under the budget, and passes a batch on only if what the
//! next operator makes of it fits.

use super::batches::{Attempt, Parts};
use super::turns::Turn;
use super::{Budget, carry, weight, windows};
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
use keystead_sql_types::budget::{self, Held, size};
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
pub(super) fn metered(plan: Arc<dyn ExecutionPlan>, attempt: &Arc<Attempt>) -> Result<Arc<dyn ExecutionPlan>> {
    wrap(plan, attempt, Arc::default(), 0)
}

fn wrap(
    plan: Arc<dyn ExecutionPlan>,
    attempt: &Arc<Attempt>,
    consumer: Arc<Intake>,
    side: usize,
) -> Result<Arc<dyn ExecutionPlan>> {
    let mut intake = Intake::of(&*plan)?;
    intake.reaches_join = consumer.reaches_join || matches!(intake.usage, Use::Joins(_));
    let (intake, inputs) = (Arc::new(intake), plan.children().into_iter().enumerate());
    let inputs = inputs.map(|(side, input)| wrap(input.clone(), attempt, intake.clone(), side));
    let inputs = inputs.collect::<Result<_>>()?;
    let plan = replace_children_if_necessary(plan, inputs)?;
    Ok(Arc::new(Metered { plan, budget: Budget::current(), attempt: attempt.clone(), intake, consumer, side }))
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
    /// Whether it or an operator above it is a join.
    reaches_join: bool,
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
        budget::fits(constants.sum::<usize>().saturating_mul(rows))?;
        Held::default().add_rows(bytes)?;
        let widest = |least: usize| {
            (bytes >= least).then(|| size::of_widest_row(columns)).filter(|widest| *widest >= least).unwrap_or(0)
        };
        match &self.usage {
            Use::Gathers if widest(WIDE_BYTES) > 0 => self.pending.lock().add_rows(bytes),
            Use::Passes | Use::Gathers => Ok(()),
            Use::Windows => self.pending.lock().add_rows(bytes),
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
    attempt: Arc<Attempt>,
    intake: Arc<Intake>,
    consumer: Arc<Intake>,
    /// Which of the consumer's inputs this is.
    side: usize,
}

impl Metered {
    /// The next batch for the consumer: the operator's new one, or a part of it or of the one before.
    fn pass_on(
        &self,
        mut batch: Option<RecordBatch>,
        parts: &mut Option<Parts>,
        batch_rows: usize,
    ) -> Result<Option<RecordBatch>> {
        if let Some(new) = &batch {
            *self.intake.pending.lock() = Held::default();
            if self.consumer.reaches_join {
                self.attempt.inspect(new, batch_rows)?;
            }
        }
        if let Some(large) = batch.take_if(|new| self.attempt.must_split(new, batch_rows)) {
            *parts = Some(carry(Parts::new(large))?);
        }
        if let Some(rest) = parts {
            batch = Some(rest.take(batch_rows)?);
            parts.take_if(|rest| rest.is_empty());
        }
        batch.map(|batch| carry(self.consumer.admit(self.side, &batch, batch_rows)).map(|()| batch)).transpose()
    }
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
        let mut batches = windows::execute(&*self.plan, partition, context)?;
        let (schema, mut emitted, mut parts, mut turn) = (batches.schema(), 0, None, Turn::default());
        let metered = futures::stream::poll_fn(move |context| {
            if emitted == BATCHES_PER_TURN {
                emitted = 0;
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            let next = ready!(own.budget.run(|| {
                carry(budget::check())?;
                ready!(turn.poll(&own.attempt, &own.budget, context));
                if parts.is_some() {
                    return Poll::Ready(None);
                }
                batches.poll_next_unpin(context)
            }));
            emitted += 1;
            // The operator's own charges have ended with its poll.
            Poll::Ready(own.budget.run(|| own.pass_on(next.transpose()?, &mut parts, batch_rows)).transpose())
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, metered)))
    }
}
