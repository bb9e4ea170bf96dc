//! Tables: their definitions, and the connectors that read and write them.

use crate::data::Column;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a connector knows of a table. Computed columns and watermarks are the planner's concern.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Table {
    /// Its name.
    pub name: String,
    /// Its physical columns, then its metadata columns.
    pub columns: Vec<Column>,
    /// The metadata key of each metadata column, and whether the column is virtual (read-only).
    pub metadata: Vec<(String, bool)>,
    /// The columns of its primary key.
    pub primary_key: Vec<usize>,
    /// The options in `WITH`. They may hold secrets.
    pub options: BTreeMap<String, String>,
}
