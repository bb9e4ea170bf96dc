//! Finds the rows that can pass some conditions, by their keys or through an index.

mod conditions;
mod indexes;
mod keys;
mod search;

pub use conditions::{Condition, Test};
pub(crate) use conditions::{exact, is_nan, number};
pub use indexes::{Order, SortKey, Use};
pub use search::{Keep, search};
