//! Rows of a result, and the table that a changelog leaves.

use super::SqlColumn;
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error, Result};
use keystead_stream::engine::Kind;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One change of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqlRow {
    kind: Kind,
    json: String,
    columns: Arc<[SqlColumn]>,
}

impl SqlRow {
    pub(super) fn new(row: v1::SqlRow, columns: Arc<[SqlColumn]>) -> Self {
        let kind = match row.change() {
            v1::SqlChange::Insert => Kind::Insert,
            v1::SqlChange::UpdateBefore => Kind::UpdateBefore,
            v1::SqlChange::UpdateAfter => Kind::UpdateAfter,
            v1::SqlChange::Delete => Kind::Delete,
        };
        SqlRow { kind, json: row.values_json, columns }
    }

    /// What it does to the result.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Whether it removes a row.
    pub fn is_retraction(&self) -> bool {
        matches!(self.kind, Kind::UpdateBefore | Kind::Delete)
    }

    /// The values as a JSON array. Decimals, dates and timestamps are strings; bytes are base64.
    pub fn json(&self) -> &str {
        &self.json
    }

    /// The values as a struct or map, by the columns' names, or else as a tuple, by position.
    ///
    /// # Errors
    /// `ValueMismatch` if the row is not a `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T> {
        let object = self.object()?;
        serde_json::from_str(&object).or_else(|by_name| {
            // An error at the opening brace means that `T` is no struct or map.
            let by_position = || serde_json::from_str(&self.json).map_err(mismatch);
            if by_name.column() <= 1 { by_position() } else { Err(mismatch(by_name)) }
        })
    }

    /// Each value's JSON.
    #[doc(hidden)]
    pub fn values(&self) -> Result<Vec<&RawValue>> {
        serde_json::from_str(&self.json).map_err(mismatch)
    }

    /// A JSON object with the columns in their order.
    #[doc(hidden)]
    pub fn object(&self) -> Result<String> {
        let field = |(column, value): (&SqlColumn, &RawValue)| {
            format!("{}:{}", serde_json::Value::from(&*column.name), value.get())
        };
        Ok(format!("{{{}}}", self.columns.iter().zip(self.values()?).map(field).collect::<Vec<_>>().join(",")))
    }
}

fn mismatch(error: serde_json::Error) -> Error {
    Error::new(Code::ValueMismatch, format!("a row cannot be read as this type: {error}"))
        .remedy("give the type a field for each column; decimals and timestamps are strings")
}

/// The rows that remain of a changelog, in the order in which they were added.
#[doc(hidden)]
pub struct FinalRows {
    /// By their number of arrival.
    rows: BTreeMap<u64, SqlRow>,
    arrivals: u64,
    /// For an updating result: by a row's JSON, its copies in `rows`, and its retractions that came before the row.
    /// The changes of different partitions arrive in any order.
    index: Option<BTreeMap<String, (Vec<u64>, u64)>>,
}

impl FinalRows {
    pub fn new(is_updating: bool) -> Self {
        FinalRows { rows: BTreeMap::new(), arrivals: 0, index: is_updating.then(BTreeMap::new) }
    }

    pub fn apply(&mut self, changes: Vec<SqlRow>) {
        for row in changes {
            self.arrivals += 1;
            let Some(index) = &mut self.index else {
                self.rows.insert(self.arrivals, row);
                continue;
            };
            let (json, (mut copies, mut owed)) =
                index.remove_entry(&row.json).unwrap_or_else(|| (row.json.clone(), Default::default()));
            if row.is_retraction() {
                owed += u64::from(copies.pop().and_then(|copy| self.rows.remove(&copy)).is_none());
            } else if owed > 0 {
                owed -= 1;
            } else {
                copies.push(self.arrivals);
                self.rows.insert(self.arrivals, SqlRow { kind: Kind::Insert, ..row });
            }
            if owed > 0 || !copies.is_empty() {
                index.insert(json, (copies, owed));
            }
        }
    }

    pub fn rows(&self) -> Vec<&SqlRow> {
        self.rows.values().collect()
    }

    /// The number of rows, and the latest of them.
    pub fn latest(&self, most: usize) -> (usize, Vec<&SqlRow>) {
        let mut rows: Vec<_> = self.rows.values().rev().take(most).collect();
        rows.reverse();
        (self.rows.len(), rows)
    }

    /// Forgets all but the latest rows of a result without retractions.
    pub fn keep_latest(&mut self, most: usize) {
        while self.index.is_none() && self.rows.len() > most {
            self.rows.pop_first();
        }
    }
}
