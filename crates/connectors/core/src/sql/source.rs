//! The reading side of a connector: splits that give batches of rows and can be replayed.

use arrow::array::RecordBatch;
use keystead_stream::engine::Kind;
use keystead_stream::{Next, Progress, Result, Timestamp};
use std::sync::Arc;

/// A reader closes a batch at this many rows.
pub const BATCH_ROWS: usize = 1_024;

/// Opens a split at its start or at a checkpoint.
pub type Open = Arc<dyn Fn(u32, Option<&[u8]>) -> Result<Box<dyn BatchReader>> + Send + Sync>;

/// How a connector reads a table.
pub struct Source {
    /// One line for the printed plan, without secrets.
    pub label: String,
    pub splits: u32,
    pub idle_after_ms: Option<u64>,
    /// See `keystead_stream::Source::is_portable`.
    pub is_portable: bool,
    pub open: Open,
}

impl Source {
    pub fn new<R: BatchReader + 'static>(
        label: String,
        splits: u32,
        open: impl Fn(u32, Option<&[u8]>) -> Result<R> + Send + Sync + 'static,
    ) -> Source {
        let open: Open = Arc::new(move |split, checkpoint| Ok(Box::new(open(split, checkpoint)?)));
        Source { label, splits, idle_after_ms: None, is_portable: true, open }
    }
}

/// At least one row, with the columns that are read.
pub struct Batch {
    pub rows: RecordBatch,
    /// Empty if all rows are inserts. An `UpdateBefore` is followed by its `UpdateAfter`.
    pub kinds: Vec<Kind>,
}

/// Work on a batch that may be done early and on any thread, and its result.
pub type Prepare = Arc<dyn Fn(&Batch) -> Option<Prepared> + Send + Sync>;
pub type Prepared = Box<dyn std::any::Any + Send>;

/// Reads one split. The rules of `SplitReader` apply to its sequence of rows and bad items; where batches end may
/// differ at a replay.
pub trait BatchReader: Send {
    /// The next batch, once the last one is used up.
    fn next(&mut self, now: Timestamp) -> Result<Next<Batch>>;

    /// The position after the first `taken` rows of the last batch, or after whatever else `next` returned last.
    fn checkpoint(&self, taken: usize) -> Result<Vec<u8>>;

    /// Offers work to a reader that decodes ahead.
    fn prepare_with(&mut self, _prepare: Prepare) {}

    /// The result of that work for the last batch, if it was done.
    fn take_prepared(&mut self) -> Option<Prepared> {
        None
    }

    /// Whether the row after this one is from the same line or message, so that no position lies between them.
    fn continues_after(&self, _row: usize) -> bool {
        false
    }

    /// The split's watermark, given the one that the last row proposes.
    fn watermark(&mut self, proposed: Timestamp) -> Timestamp {
        proposed
    }

    /// Where a row of the last batch came from.
    fn location(&self, row: usize) -> String;

    fn progress(&self) -> Option<Progress> {
        None
    }
}

/// Splits off an event; anything else is passed on as it is.
pub fn event_of<T, U>(next: Next<T>) -> Result<T, Next<U>> {
    match next {
        Next::Event(event) => Ok(event),
        Next::Bad { error, text } => Err(Next::Bad { error, text }),
        Next::Commit => Err(Next::Commit),
        Next::End => Err(Next::End),
        Next::Lost => Err(Next::Lost),
        _ => Err(Next::Pending),
    }
}

/// The start of an input, for its dead letter.
pub fn excerpt(input: &[u8]) -> String {
    // One byte more than a dead letter keeps, so that it is marked as truncated.
    String::from_utf8_lossy(&input[..input.len().min((64 << 10) + 1)]).trim_end_matches(['\r', '\n']).to_owned()
}
