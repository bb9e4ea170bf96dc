//! Changes without types, between a database's reader and the sources of SQL and Rust.

use bytes::Bytes;
use keystead_stream::engine::ExternalResource;
use keystead_stream::{Next, Progress, Result, Timestamp};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A database whose changes can be captured.
pub trait ChangeLog: ExternalResource + 'static {
    /// One line without secrets.
    fn describe(&self) -> String;

    /// Reports what would stop the capture of a table. Blocks, and changes nothing.
    fn check(&self, capture: &Capture) -> Result<()>;

    /// A reader at the start or at a checkpoint. Blocks.
    fn open(&self, captures: &[Capture], checkpoint: Option<&[u8]>) -> Result<Box<dyn ChangeReader>>;
}

/// Reads the changes of several tables in one sequence. The rules of `SplitReader` apply.
pub trait ChangeReader: Send {
    fn next(&mut self, now: Timestamp) -> Result<Next<RowChange>>;

    /// Appends the position after the last item.
    fn checkpoint(&self, out: &mut Vec<u8>) -> Result<()>;

    /// Whether changes may still come that are older than a row of a snapshot.
    fn is_out_of_order(&self) -> bool;

    /// The rows of the snapshot in progress, and an estimate of all.
    fn progress(&self) -> Option<Progress>;

    /// How much of its log the database kept for this reader, when it was last asked.
    fn retained_bytes(&self) -> u64;
}

/// What a consumer wants of one table. It is part of checkpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capture {
    pub schema: String,
    pub table: String,
    /// `None` for all.
    pub columns: Option<Vec<String>>,
    pub identity: Identity,
    /// Changes when the consumer needs the same columns again, such as in other types.
    pub signature: String,
}

impl Capture {
    /// The table's name for a message.
    pub fn name(&self) -> String {
        crate::errors::printable(&format!("{}.{}", self.schema, self.table), 200)
    }
}

/// How a consumer finds the row that a change is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    /// By these columns. It keeps the rows, so an update may leave out unchanged values.
    Key(Vec<String>),
    /// By all columns, so it needs whole old rows.
    Row,
    /// By whatever the log has of the old row.
    Any,
}

/// One value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cell {
    Null,
    /// In a new row, an unchanged value. In an old row, one that the log does not have.
    Missing,
    /// In PostgreSQL's notation, with ISO dates in UTC.
    Text(Bytes),
}

/// As much of a column's type as reading its text needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Notation {
    Boolean,
    Number,
    Timestamp,
    Bytes,
    Json,
    Other,
}

/// A captured column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    /// That of the elements, in an array.
    pub notation: Notation,
    pub is_array: bool,
}

/// What happened to a row. A changed key is a delete and an insert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Insert(Vec<Cell>),
    Update(Vec<Cell>, Vec<Cell>),
    Delete(Vec<Cell>),
    /// All rows are gone. It also precedes a repeated snapshot.
    Truncate,
}

/// A change to a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// The index of its [`Capture`].
    pub capture: usize,
    /// The capture's columns, then the rest of the table's key.
    pub columns: Arc<[Column]>,
    pub operation: Operation,
    /// `None` in a snapshot.
    pub committed: Option<Timestamp>,
}
