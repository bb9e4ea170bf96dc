//! Keeps batches small in bytes. DataFusion counts only their rows.

use datafusion::arrow::array::{RecordBatch, UInt64Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::common::{Result, exec_err};
use keystead_sql_types::budget::{self, Held, size};
use parking_lot::Mutex;

/// A batch should take at most this fraction of the budget.
const BATCH_SHARE: usize = 16;
/// A join's batches may be so many times larger before the query starts again.
const TOLERANCE: usize = 4;
const MIN_ROWS: usize = 16;

/// One execution of a plan.
///
/// A join copies a row for each partner until it has a batch, and the number of rows in that is fixed before it starts.
/// So if wide rows are on their way to a join, the query starts again with fewer, unless it has a result already.
#[derive(Debug, Default)]
pub(super) struct Attempt {
    /// Whether an earlier one has met wide rows.
    is_repeated: bool,
    fate: Mutex<Fate>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Fate {
    #[default]
    Open,
    Kept,
    /// With the rows of a batch for the next attempt.
    Abandoned(usize),
}

impl Attempt {
    pub(super) fn repeated() -> Attempt {
        Attempt { is_repeated: true, ..Attempt::default() }
    }

    /// Looks at a batch below a join, and fails to end the attempt.
    pub(super) fn inspect(&self, batch: &RecordBatch, batch_rows: usize) -> Result<()> {
        if batch_rows <= MIN_ROWS || !self.is_open() {
            return Ok(());
        }
        let fitting = budget::limit() / BATCH_SHARE / size::of_widest_cells(batch.columns()).max(1);
        let mut fate = self.fate.lock();
        if fitting * TOLERANCE >= batch_rows || !matches!(*fate, Fate::Open) {
            return Ok(());
        }
        *fate = Fate::Abandoned(fitting.max(MIN_ROWS));
        exec_err!("the query starts again with smaller batches")
    }

    /// Whether it has neither returned a result nor been abandoned.
    pub(super) fn is_open(&self) -> bool {
        matches!(*self.fate.lock(), Fate::Open)
    }

    /// Called at the first result. Returns the rows of a batch if the query must start again instead.
    pub(super) fn settle(&self) -> Option<usize> {
        match std::mem::replace(&mut *self.fate.lock(), Fate::Kept) {
            Fate::Abandoned(rows) => Some(rows),
            Fate::Open | Fate::Kept => None,
        }
    }

    /// Whether a batch must be passed on in [`Parts`]. Scans and `UNNEST` ignore the number of rows that is set.
    pub(super) fn must_split(&self, batch: &RecordBatch, batch_rows: usize) -> bool {
        let rows = batch.num_rows();
        self.is_repeated && rows > batch_rows || rows > 1 && !is_small(batch, rows)
    }
}

fn is_small(batch: &RecordBatch, rows: usize) -> bool {
    size::of_rows(batch.columns(), 0..rows) <= budget::limit() / BATCH_SHARE
}

/// What remains of a large batch.
pub(super) struct Parts {
    rest: RecordBatch,
    _memory: Held,
}

impl Parts {
    pub(super) fn new(batch: RecordBatch) -> keystead_stream::Result<Parts> {
        let mut memory = Held::default();
        memory.add_rows(size::of_rows(batch.columns(), 0..batch.num_rows()))?;
        Ok(Parts { rest: batch, _memory: memory })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rest.num_rows() == 0
    }

    pub(super) fn take(&mut self, batch_rows: usize) -> Result<RecordBatch> {
        let mut rows = self.rest.num_rows().min(batch_rows);
        while rows > 1 && !is_small(&self.rest, rows) {
            rows /= 2;
        }
        let part = self.rest.slice(0, rows);
        self.rest = self.rest.slice(rows, self.rest.num_rows() - rows);
        if part.num_columns() == 0 {
            return Ok(part);
        }
        // A sort would count the whole batch for each slice of it.
        Ok(take_record_batch(&part, &UInt64Array::from_iter_values(0..rows as u64))?)
    }
}
