//! The stateful operators of streaming SQL. They work on rows; `dataflow` puts each into a stage.

mod calls;
pub(crate) mod convert;
pub(crate) mod deadlines;
mod group;
mod input;
mod join;
mod over;
mod pattern;
mod percentiles;
mod rank;
mod running;
mod sort;
mod sorted_over;
mod stamp;
pub mod state;
#[cfg(test)]
mod tests;
mod times;
mod window;

use crate::data::{Row, Value};
use crate::functions::Functions;
use crate::plan::{AssignWindows, Op, Plan, Window};
pub(crate) use group::view as group_view;
pub use input::adds;
use input::{Input, decode, decode_into, put_order, reject, unsupported, window_bound};
use keystead_stream::engine::{Context, Kind, Scope, Timer};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::sync::Arc;

/// Makes an error stop the pipeline under either error policy.
fn fatal(error: Error) -> Error {
    match error.is_about_one_event() {
        true => Error::new(ErrorKind::Fatal, error.cause()).with_remedy(error.remedy()),
        false => error,
    }
}

/// One input record of an operator.
pub struct Change<'a> {
    pub kind: Kind,
    pub time: Timestamp,
    /// The row is late if its time is not after this: the later of the stage's and its split's watermark.
    pub watermark: Timestamp,
    pub split_watermark: Timestamp,
    /// The key of [`Built::keys`].
    pub scope: Scope<'a>,
    pub row: &'a [Value],
    /// The row as `codec::put_row` writes it.
    pub encoded: &'a [u8],
}

/// An operator's output, on its way to the stateless operators behind it.
#[derive(Default)]
pub struct Changes {
    pub(crate) rows: Vec<(Kind, Timestamp, Row)>,
    /// Each from an index of `rows` on.
    pub(crate) watermarks: Vec<(usize, Timestamp)>,
    /// Rows that have been passed on, whose memory can be used again.
    pub(crate) spare: Vec<Row>,
}

impl Changes {
    /// Has the next rows carry a split's watermark.
    pub fn relay(&mut self, watermark: Timestamp) {
        if self.watermarks.last().is_none_or(|(_, last)| *last != watermark) {
            self.watermarks.push((self.rows.len(), watermark));
        }
    }

    /// Emits a row. An `UpdateBefore` must be followed by its `UpdateAfter`.
    pub fn push(&mut self, kind: Kind, time: Timestamp, row: Row) {
        self.rows.push((kind, time, row));
    }

    /// Emits an insert, a delete or an update.
    #[inline]
    pub(crate) fn replace(&mut self, time: Timestamp, old: Option<Row>, new: Option<Row>) {
        let is_update = old.is_some() && new.is_some();
        self.rows.extend(old.map(|row| (if is_update { Kind::UpdateBefore } else { Kind::Delete }, time, row)));
        self.rows.extend(new.map(|row| (if is_update { Kind::UpdateAfter } else { Kind::Insert }, time, row)));
    }
}

/// A stateful operator. The rules of the engine's `Operator` apply.
pub trait RowOperator: Send {
    fn on_row(&mut self, input: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()>;

    fn on_timer(&mut self, _timer: &Timer, _cx: &mut Context<'_>, _out: &mut Changes) -> Result<()> {
        Ok(())
    }

    fn on_end(&mut self, _cx: &mut Context<'_>, _out: &mut Changes) -> Result<()> {
        Ok(())
    }

    /// Ends a step: emits what was combined in it, and writes the changed state.
    fn flush(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()>;

    fn cached_bytes(&self) -> usize;

    /// How many leading columns of an input it needs in [`Change::row`].
    fn decoded_columns(&self, _input: usize) -> usize {
        usize::MAX
    }

    /// How far the stage's output watermark is held back.
    fn watermark_lag(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    fn as_replay(&mut self) -> Option<&mut dyn Replay> {
        None
    }
}

/// An operator whose state holds the rows that it has emitted and not retracted.
pub trait Replay {
    /// Appends a key's rows from a cursor on, which is empty at first. Returns the next cursor if there are more.
    fn replay(
        &mut self,
        scope: Scope<'_>,
        cursor: &[u8],
        cx: &mut Context<'_>,
        rows: &mut Vec<Row>,
    ) -> Result<Option<Vec<u8>>>;
}

/// What `dataflow` needs to make a stage of a plan's node.
pub struct Built {
    /// For each input, the columns that its records are keyed by. With none, all rows go to one key.
    pub keys: Vec<Vec<usize>>,
    /// The name and format of each state, in the order of their `StateId`s.
    pub states: Vec<(&'static str, String)>,
    pub create: Arc<dyn Fn() -> Box<dyn RowOperator> + Send + Sync>,
}

pub trait WorkerOperators {
    /// The operator of a `Process`, or of a `Calc` that calls workers.
    fn operator(&self, plan: &Plan, node: usize, functions: &Functions) -> Result<Built>;
}

/// The operator of a stateful node. What it cannot compute correctly, it refuses by name.
pub(crate) fn build(plan: &Plan, node: usize, functions: &Functions) -> Result<Built> {
    try_build(plan, node, functions)?
        .ok_or_else(|| Error::new(ErrorKind::Invalid, format!("node {node} of the plan is not a stateful operator")))
}

/// Refuses a plan with a stateful operator that cannot be built.
pub fn check(plan: &Plan, functions: &Functions) -> Result<()> {
    (0..plan.nodes.len()).try_for_each(|node| try_build(plan, node, functions).map(drop))
}

fn try_build(plan: &Plan, at: usize, functions: &Functions) -> Result<Option<Built>> {
    let Some(node) = plan.nodes.get(at) else { return Ok(None) };
    let input = || Input::of(plan, at);
    let built = match &node.op {
        Op::Group(group) => group::build(group, &input()?, functions),
        Op::WindowGroup(group) => window::build(group, &input()?, functions),
        Op::AssignWindows(AssignWindows { window: Window::Session { gap }, keys }) => {
            window::build_assigner(*gap, keys, &input()?)
        }
        Op::Over(over) => over::build(over, &input()?, functions),
        Op::Rank(rank) => rank::build(rank, &input()?, node.unique_key.as_deref()),
        Op::SortByTime(order) => sort::build(order, &input()?),
        Op::Deadlines(list) => Ok(deadlines::build(list, node)),
        Op::SortedOver(over) => sorted_over::build(over, &input()?, functions),
        Op::Stamp(values) => stamp::build(values, &input()?, &plan.nodes[..=at], functions),
        Op::Watermark => times::build(times::Times::Watermark, &input()?),
        Op::Retime { column, lag_ms } => times::build(times::Times::Retime(*column, *lag_ms), &input()?),
        Op::Join(_) => join::build(plan, at, functions),
        Op::Match(_) => pattern::build(plan, at, functions),
        op if op.runs_in_workers() => {
            match functions.workers()?.clone().operators().downcast::<Arc<dyn WorkerOperators>>() {
                Ok(workers) => workers.operator(plan, at, &functions.refusing_calls(false)),
                Err(_) => Err(Error::new(ErrorKind::Invalid, "these workers run no operators")),
            }
        }
        _ => return Ok(None),
    };
    built.map(Some)
}
