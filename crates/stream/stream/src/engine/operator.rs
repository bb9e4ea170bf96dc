//! The three kinds of code that the grid runs: operators, split readers and publishers.

use super::context::Context;
use super::output::Output;
use super::record::Record;
use super::timers::Timer;
use crate::connector::{BatchId, Progress};
use crate::error::{Error, Result};
use crate::time::Timestamp;
use std::time::Duration;

/// The code of a stage in one partition.
///
/// It runs in steps: any number of records and timers, then [`Operator::flush`], then one atomic commit. An operator
/// may be dropped after any flush, and created again for the next step, so everything it must remember goes into its
/// state. After an error or panic it is dropped, and nothing that it did in the step takes effect. It must never block.
pub trait Operator: Send {
    /// Processes a record from the stage's `input`th incoming edge.
    fn on_record(&mut self, input: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()>;

    /// Handles a timer that is due. It may emit with event times from `timer.time - 1 ms` on.
    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        let _ = (timer, cx);
        Ok(())
    }

    /// Called once at the end of the input, after the last timer.
    fn on_end(&mut self, cx: &mut Context<'_>) -> Result<()> {
        let _ = cx;
        Ok(())
    }

    /// Ends a step: writes changed state, and emits what was combined in this step.
    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()>;

    /// The memory that its caches take. The grid drops operators whose caches are too large.
    fn cached_bytes(&self) -> usize {
        0
    }

    /// How much earlier than its input watermark and its timers it may emit. The stage's output watermark is held
    /// back by this span, which must always be the same.
    fn watermark_lag(&self) -> Duration {
        Duration::ZERO
    }

    /// A record as text, for a dead letter or an error message.
    fn describe(&self, input: usize, record: &Record<'_>) -> String {
        let _ = input;
        record.payload.escape_ascii().to_string()
    }
}

/// What one call of [`Reader::read`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum Read {
    /// It consumed one input item: emitted its records, filtered it out or rejected it.
    Event,
    /// Nothing is available at the moment.
    Pending,
    /// The checkpoint must be committed before the next call.
    Commit,
    /// The input has ended.
    End,
}

/// Reads one split and runs the stateless functions behind it. The rules of `SplitReader` apply.
pub trait Reader: Send {
    /// Reads one input item. It advances the output's watermark after it has emitted the item's records.
    fn read(&mut self, now: Timestamp, out: &mut Output) -> Result<Read>;

    /// The position after the last item.
    fn checkpoint(&self) -> Result<Vec<u8>>;

    /// See `SplitReader::is_cheap_to_poll`.
    fn is_cheap_to_poll(&self) -> bool {
        false
    }

    /// See `SplitReader::is_backfilling`.
    #[doc(hidden)]
    fn is_backfilling(&self) -> bool {
        false
    }

    /// How far a bounded split has been read.
    fn progress(&self) -> Option<Progress> {
        None
    }
}

/// Writes committed batches to another system. The rules of `Sink` apply.
pub trait Publisher: Send + Sync {
    /// Writes one batch durably.
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()>;

    /// See `Sink::find_refused`.
    fn find_refused(&self, _id: &BatchId, _records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        Ok(Vec::new())
    }

    /// A record as text, for its dead letter.
    fn describe_refused(&self, record: &Record<'_>) -> String {
        String::from_utf8_lossy(record.payload).into_owned()
    }
}
