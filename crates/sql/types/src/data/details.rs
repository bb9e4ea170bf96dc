//! What a table declares about a column, besides its name, type and nullability.

use serde::{Deserialize, Serialize};

/// The default, length and time zones of a table's column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// What an `INSERT` that leaves the column out gives it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<DefaultValue>,
    /// The most characters that its text may have.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_length: Option<u64>,
    /// The [mask](super::instants) that says which timestamps in its type are `TIMESTAMP_LTZ`. Empty if none is.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub instants: String,
}

/// The default of a column.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DefaultValue {
    /// The next number of the column's sequence.
    Serial,
    /// The text of an expression.
    Expression(String),
}

impl Details {
    /// Those of a column with this mask of instants.
    pub fn with_instants(mask: &str) -> Self {
        let instants = if mask.contains('1') { mask.to_owned() } else { String::new() };
        Details { instants, ..Details::default() }
    }

    /// Whether it declares nothing.
    pub fn is_empty(&self) -> bool {
        *self == Details::default()
    }
}
