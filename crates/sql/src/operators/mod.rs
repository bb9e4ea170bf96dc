//! The stateful operators of streaming SQL. They work on rows; `dataflow` puts each into a stage.

use crate::data::{Row, Value};
use keystead_stream::engine::{Context, Kind, Scope, Timer};
use keystead_stream::{Result, Timestamp};
use std::sync::Arc;

/// One input record of an operator.
pub(crate) struct Change<'a> {
    pub(crate) kind: Kind,
    pub(crate) time: Timestamp,
    /// The row is late if its time is not after this: the later of the stage's and its split's watermark.
    pub(crate) watermark: Timestamp,
    /// The key of [`Built::keys`].
    pub(crate) scope: Scope<'a>,
    pub(crate) row: &'a [Value],
    /// The row as `codec::put_row` writes it.
    pub(crate) encoded: &'a [u8],
}

/// An operator's output, on its way to the stateless operators behind it.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) rows: Vec<(Kind, Timestamp, Row)>,
}

impl Changes {
    /// Emits a row. An `UpdateBefore` must be followed by its `UpdateAfter`.
    pub(crate) fn push(&mut self, kind: Kind, time: Timestamp, row: Row) {
        self.rows.push((kind, time, row));
    }
}

/// A stateful operator. The rules of the engine's `Operator` apply.
pub(crate) trait RowOperator: Send {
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
}

/// What `dataflow` needs to make a stage of a plan's node.
pub(crate) struct Built {
    /// For each input, the columns that its records are keyed by. With none, all rows go to one key.
    pub(crate) keys: Vec<Vec<usize>>,
    /// The name and format of each state, in the order of their `StateId`s.
    pub(crate) states: Vec<(&'static str, String)>,
    pub(crate) create: Arc<dyn Fn() -> Box<dyn RowOperator> + Send + Sync>,
}
