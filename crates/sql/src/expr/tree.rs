//! The stored form of an expression. Its types are resolved and every cast is explicit.

use crate::data::{SqlType, Value};
use serde::{Deserialize, Serialize};

/// An expression over the columns of one row.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Expr {
    /// The column with this index.
    Column(usize),
    /// A constant.
    Literal(Value, SqlType),
    /// An operator, cast or function by its name, with its arguments and the type of its result.
    Call(String, Vec<Expr>, SqlType),
}
