//! The parameters of each operator. Every operator's notion of time is the event time of its input records.

pub use crate::aggregates::Aggregate;
use crate::data::SqlType;
use crate::expr::Expr;
use crate::tables::Table;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Reads a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Scan {
    /// The table.
    pub table: Table,
    /// The table's columns that are read.
    pub read: Vec<usize>,
    /// One for each output column, over the columns that are read.
    pub projection: Vec<Expr>,
    /// The output column with the event time, and the watermark as an expression over the output columns.
    pub watermark: Option<(usize, Expr)>,
}

impl Scan {
    /// Its output columns, as expressions over all columns of the table.
    pub fn values_over_table(&self) -> Vec<Expr> {
        self.projection.iter().map(|value| value.substitute(&|column| Expr::Column(self.read[column]))).collect()
    }

    /// Its event time and its watermark, as expressions over all columns of the table.
    pub fn time_over_table(&self) -> Option<(Expr, Expr)> {
        let (time, watermark) = self.watermark.as_ref()?;
        let values = self.values_over_table();
        Some((values[*time].clone(), watermark.substitute(&|column| values[column].clone())))
    }
}

/// One column of an ordering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SortKey {
    /// The column.
    pub column: usize,
    /// Whether large values come first.
    pub descending: bool,
    /// Whether `NULL` comes first.
    pub nulls_first: bool,
}

/// A window function, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the fields are the arguments of the SQL functions")]
pub enum Window {
    Tumble { size: i64, offset: i64 },
    Hop { slide: i64, size: i64, offset: i64 },
    Cumulate { step: i64, size: i64, offset: i64 },
    Session { gap: i64 },
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (text, offset) = match *self {
            Window::Tumble { size, offset } => (format!("TUMBLE({size} ms"), offset),
            Window::Hop { slide, size, offset } => (format!("HOP({slide} ms, {size} ms"), offset),
            Window::Cumulate { step, size, offset } => (format!("CUMULATE({step} ms, {size} ms"), offset),
            Window::Session { gap } => (format!("SESSION({gap} ms"), 0),
        };
        if offset == 0 { write!(f, "{text})") } else { write!(f, "{text}, offset {offset} ms)") }
    }
}

/// Assigns windows. The output's event time is `window_time`, one millisecond before the window's end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AssignWindows {
    /// The windows.
    pub window: Window,
    /// The columns that sessions are partitioned by.
    pub keys: Vec<usize>,
}

/// Its output is the keys, then the aggregates.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// The grouping columns.
    pub keys: Vec<usize>,
    /// The aggregates.
    pub aggregates: Vec<Aggregate>,
}

/// Where an operator gets the window of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Windowing {
    /// From its event time.
    Assigned(Window),
    /// From the columns with its start and end.
    Attached(usize, usize),
}

/// Its output is the keys, the aggregates, `window_start`, `window_end` and `window_time`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WindowGroup {
    /// The windows.
    pub windowing: Windowing,
    /// The grouping columns other than the window's.
    pub keys: Vec<usize>,
    /// The aggregates.
    pub aggregates: Vec<Aggregate>,
}

/// The rows that an `OVER` aggregate covers, up to the current one. `None` is `UNBOUNDED PRECEDING`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Frame {
    /// This many preceding rows.
    Rows(Option<u64>),
    /// This many preceding milliseconds.
    Range(Option<i64>),
}

/// Its output is the input's columns, then the aggregates.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Over {
    /// `PARTITION BY`.
    pub keys: Vec<usize>,
    /// Whether rows are taken in the order of arrival (processing time), not of event time.
    pub by_arrival: bool,
    /// The frame.
    pub frame: Frame,
    /// The aggregates, which here include `lag` (value, offset, default) and `row_number`.
    pub aggregates: Vec<Aggregate>,
}

/// What ranks the rows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RankOrder {
    /// Columns. Of equal rows the earlier arrival is first.
    Columns(Vec<SortKey>),
    /// Keeps the first row by event time, when the watermark has passed it. The output has no retractions.
    FirstByTime,
    /// Keeps the last row by event time; of equal ones the later arrival.
    LastByTime,
    /// Keeps the first row to arrive. The output has no retractions.
    FirstByArrival,
    /// Keeps the last row to arrive.
    LastByArrival,
}

/// Its output is the input's columns, then the row number if it is wanted.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rank {
    /// `PARTITION BY`, without the window's columns.
    pub keys: Vec<usize>,
    /// The order.
    pub order: RankOrder,
    /// The first and last row number that is kept, from 1.
    pub range: (u64, u64),
    /// Whether the output has the row number.
    pub with_number: bool,
    /// The columns with a window's start and end: rows are ranked per window and emitted when it closes.
    pub window: Option<(usize, usize)>,
}

/// Which rows a join keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the variants are SQL's join types")]
pub enum JoinType {
    Inner,
    Left,
    Right,
    Full,
    Semi,
    Anti,
}

/// Which rows of the two inputs can meet.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JoinKind {
    /// All rows.
    Regular,
    /// Those whose right event time minus left event time is within these milliseconds, inclusive. An output record
    /// has the left row's event time, or the right row's if there is no left one.
    Interval(i64, i64),
    /// Those of one window. These are the columns with its end, left and right.
    Window(usize, usize),
    /// A left row and the version of the right row with its key at its event time. The right keys are a primary key.
    Temporal,
}

/// Its output is the left columns, then the right columns unless it is a semi or anti join.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Join {
    /// Which rows can meet.
    pub kind: JoinKind,
    /// Which rows are kept.
    pub join_type: JoinType,
    /// Left and right columns of the same type that must be equal, and whether `NULL` equals `NULL` there.
    pub keys: Vec<(usize, usize, bool)>,
    /// The rest of the condition, over the left and then the right columns.
    pub condition: Option<Expr>,
}

/// Its output is the input's columns, then the table's physical columns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LookupJoin {
    /// The table.
    pub table: Table,
    /// Whether a row without a match is kept.
    pub outer: bool,
    /// Input and table columns of the same type that must be equal.
    pub keys: Vec<(usize, usize)>,
    /// The rest of the condition, over the output columns.
    pub condition: Option<Expr>,
}

/// Its output is the keys, then the measures. `define` and `measures` are expressions over the `references`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Match {
    /// `PARTITION BY`.
    pub keys: Vec<usize>,
    /// Whether rows are taken in the order of arrival (processing time), not of event time.
    pub by_arrival: bool,
    /// `ORDER BY`, after the time.
    pub order: Vec<SortKey>,
    /// The pattern's variables, in sequence.
    pub pattern: Vec<Variable>,
    /// A match must be shorter than this many milliseconds.
    pub within: Option<i64>,
    /// Where the search continues after a match.
    pub skip: Skip,
    /// The values that the expressions take from the matched rows.
    pub references: Vec<(Reference, SqlType)>,
    /// `MEASURES`.
    pub measures: Vec<Expr>,
}

/// A pattern variable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Variable {
    /// Its name.
    pub name: String,
    /// The least and the most rows that it takes.
    pub times: (u32, Option<u32>),
    /// Whether it takes as many rows as it can.
    pub greedy: bool,
    /// Its condition, for which the current row counts as its last row.
    pub define: Option<Expr>,
}

/// `AFTER MATCH SKIP`; a number is a variable's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "the variants are SQL's keywords")]
pub enum Skip {
    PastLastRow,
    ToNextRow,
    ToFirst(usize),
    ToLast(usize),
}

/// A value of the rows of one variable, or of all rows of the match (`None`).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reference {
    /// A variable, a column, and the number of rows after the first.
    First(Option<usize>, usize, usize),
    /// A variable, a column, and the number of rows before the last.
    Last(Option<usize>, usize, usize),
    /// An aggregate over a variable's rows.
    Aggregate(Option<usize>, Aggregate),
}
