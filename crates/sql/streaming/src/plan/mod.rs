//! The physical plan of a streaming query: plain data that is stored with its pipeline.

mod explain;
mod routing;
mod specs;
pub mod zones;

pub use explain::explain;
pub use routing::order_key;
pub use specs::*;

use crate::data::{Column, Value};
use crate::expr::Expr;
use crate::functions::workers::Signature;
use crate::tables::Table;
use keystead_stream::engine::ErrorPolicy;
use serde::{Deserialize, Serialize};

/// The version of the plan's stored form.
pub const FORMAT: u32 = 3;

/// A graph of relational operators.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// [`FORMAT`]. A stored plan goes through [`migrate::plan`](crate::migrate::plan) first.
    pub format: u32,
    /// The nodes, inputs before their consumers. A node may have several consumers.
    pub nodes: Vec<Node>,
    /// How long the state of unbounded operators is kept after its last write.
    pub state_ttl_ms: Option<u64>,
    /// What happens to a row that cannot be read or computed.
    pub on_error: ErrorPolicy,
}

/// One operator and what it produces.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Node {
    /// What it does.
    pub op: Op,
    /// The indexes of its inputs.
    pub inputs: Vec<usize>,
    /// The columns of its output.
    pub columns: Vec<Column>,
    /// Whether its output has retractions. An update is always a pair of the old and the new row.
    pub updating: bool,
    /// Output columns whose values identify a row, if known.
    pub unique_key: Option<Vec<usize>>,
}

/// A relational operator. Column indexes refer to its input unless stated otherwise.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Op {
    /// Reads a table.
    Scan(Scan),
    /// Turns a scan's upserts and deletes by these key columns into changes with the old rows.
    Normalize(Vec<usize>),
    /// Constant rows.
    Values(Vec<Vec<Expr>>),
    /// Filters, then projects. It runs inside the stage that produces its input, unless it calls workers.
    Calc {
        /// Rows pass if this is true.
        filter: Option<Expr>,
        /// One for each output column.
        projection: Vec<Expr>,
    },
    /// Appends each element of an array column to a copy of its row.
    Unnest {
        /// The array.
        column: usize,
        /// Whether a row without elements is kept, with `NULL`.
        outer: bool,
    },
    /// `UNION ALL` of inputs with the same column types.
    Union,
    /// Appends `window_start`, `window_end` and `window_time` to a copy of the row for each of its windows.
    AssignWindows(AssignWindows),
    /// `GROUP BY` without a window.
    Group(Group),
    /// `GROUP BY` a window.
    WindowGroup(WindowGroup),
    /// Aggregates `OVER` a frame.
    Over(Over),
    /// Top-N and deduplication.
    Rank(Rank),
    /// `ORDER BY` event time, then by these columns.
    SortByTime(Vec<SortKey>),
    /// A join of two inputs.
    Join(Join),
    /// A join that looks each row's key up in a table.
    LookupJoin(LookupJoin),
    /// `MATCH_RECOGNIZE`.
    Match(Match),
    /// Writes to a table; the input has its physical columns.
    Insert(Table),
    /// Sends the changes to the client, through a subscription.
    Collect,
    /// Appends for each deadline whether the clock has reached it, and updates the row when that changes.
    Deadlines(Vec<Deadline>),
    Process(Process),
    SortedOver(SortedOver),
    /// Appends volatile values to each row, and the same ones to its retraction.
    Stamp(Vec<Expr>),
    /// Appends the watermark that each row meets.
    Watermark,
    /// Makes a column the event time. It is at most `lag_ms` before the present one.
    Retime {
        column: usize,
        lag_ms: u64,
    },
}

impl Op {
    /// What it evaluates for its rows. A scan's watermark is not among them.
    pub fn expressions(&self) -> Vec<&Expr> {
        match self {
            Op::Scan(scan) => scan.projection.iter().collect(),
            Op::Stamp(values) => values.iter().collect(),
            Op::Values(rows) => rows.iter().flatten().collect(),
            Op::Calc { filter, projection } => projection.iter().chain(filter).collect(),
            Op::Join(join) => join.condition.iter().collect(),
            Op::LookupJoin(join) => join.condition.iter().collect(),
            Op::Match(spec) => spec.pattern.iter().filter_map(|it| it.define.as_ref()).chain(&spec.measures).collect(),
            _ => Vec::new(),
        }
    }

    /// Whether it is a stage of its own for the functions of workers.
    pub fn runs_in_workers(&self) -> bool {
        match self {
            Op::Calc { filter, projection } => projection.iter().chain(filter).any(Expr::calls_workers),
            other => matches!(other, Op::Process(_)),
        }
    }
}

/// A worker's process function. A row of its output has the keys, a column for each of the function's outputs, of which
/// one is not `NULL`, and its event time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Process {
    pub function: Signature,
    pub keys: Vec<usize>,
    /// The fields of the first parameter.
    pub arguments: Vec<usize>,
    /// The other parameters.
    pub constants: Vec<Value>,
    pub has_event_time: bool,
    /// Whether rows wait for the watermark, and are processed in the order of their time.
    pub is_ordered: bool,
}

/// `OVER` in any order and over any input. Its output is the input's columns, then the calls, and is updating.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SortedOver {
    pub keys: Vec<usize>,
    pub order: Vec<SortKey>,
    /// Those without a frame are `row_number`, `rank`, `dense_rank`, `lag` and `lead`.
    pub calls: Vec<(Aggregate, Option<Span>)>,
    /// For a top-N: the largest value of the only call, which is `rank` or `dense_rank`.
    pub limit: Option<u64>,
}

/// A frame, by the distances of its ends from the current row. `None` is unbounded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub unit: SpanUnit,
    pub start: Option<i64>,
    pub end: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SpanUnit {
    Rows,
    /// Rows that are equal in the order count as one.
    Groups,
    /// The value of the order's only column, an integer or microseconds.
    Values,
}

/// A moment that a row gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Deadline {
    /// A `TIMESTAMP`.
    pub column: usize,
    /// What is added to it.
    pub offset_micros: i64,
}

impl Deadline {
    /// A column's time plus an offset.
    pub fn new(column: usize, offset_micros: i64) -> Self {
        Deadline { column, offset_micros }
    }
}
