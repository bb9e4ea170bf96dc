//! The definition of a table.

use super::options;
use keystead_sql_types::data::Column;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// What a connector knows of a table. Computed columns and watermarks are the planner's concern.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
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
    /// Whether it was created without a connector, and owns its map.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_managed: bool,
    /// Whether an `INSERT` of a key that exists is an error. Otherwise it replaces the row.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub enforces_key: bool,
    /// Set for a view with at most one row. It then has a fixed key, so that readers never find two versions or none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_single_row: bool,
    /// The text behind `DISTRIBUTED`. No connector has buckets, so such a table can only be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub distribution: Option<String>,
}

impl Table {
    /// The name of its connector.
    pub fn connector(&self) -> &str {
        self.option("connector").unwrap_or_default()
    }

    /// The name of the format of its lines or values.
    pub fn value_format(&self) -> &str {
        self.option("format").or(self.option("value.format")).unwrap_or_default()
    }

    /// Its physical or metadata column of this name.
    pub fn column(&self, name: &str) -> Option<&Column> {
        self.columns.iter().find(|column| column.name == name)
    }

    /// Its columns without the metadata columns.
    pub fn physical(&self) -> &[Column] {
        &self.columns[..self.columns.len().saturating_sub(self.metadata.len())]
    }

    /// The columns that an `INSERT` supplies: the physical ones, then the metadata columns that are not virtual.
    pub fn written(&self) -> Vec<usize> {
        let physical = self.physical().len();
        (0..self.columns.len()).filter(|at| *at < physical || !self.metadata[at - physical].1).collect()
    }

    /// A copy without secrets, for listings and plans.
    #[must_use]
    pub fn redacted(&self) -> Table {
        let mut table = self.clone();
        let literals = table.options.iter_mut().filter(|(name, _)| !name.starts_with(options::SECRET_PREFIX));
        literals.for_each(|(name, value)| *value = options::redact(name, value));
        table
    }

    /// Sets an option, in place of its literal or its reference to a secret.
    pub fn set_option(&mut self, key: &str, value: &str) {
        self.options.retain(|old, _| options::option_of(old) != options::option_of(key));
        self.options.insert(key.to_owned(), value.to_owned());
    }

    /// The metadata key of a column; `None` for a physical one.
    pub fn metadata_key(&self, column: usize) -> Option<&str> {
        self.metadata.get(column.checked_sub(self.physical().len())?).map(|(key, _)| key.as_str())
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table")
            .field("name", &self.name)
            .field("columns", &self.columns)
            .field("metadata", &self.metadata)
            .field("primary_key", &self.primary_key)
            .field("options", &self.redacted().options)
            .field("is_managed", &self.is_managed)
            .field("enforces_key", &self.enforces_key)
            .field("is_single_row", &self.is_single_row)
            .field("distribution", &self.distribution)
            .finish()
    }
}
