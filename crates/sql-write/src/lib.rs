//! What `INSERT`, `UPDATE`, `DELETE` and `COPY` do to the rows of a table of the grid.
//!
//! It does no I/O: `keystead-sql` plans a statement, reads the entries that an [`Edit`] asks for, and sends the changes.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod assign;
pub mod copy;
mod edit;

pub use assign::{assign, check_assignment, check_offset, has_offset};
pub use edit::{Assignment, Change, Edit, Expected, Failure, Rule, Version};

use keystead_stream::{Error, ErrorKind};

fn bad(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::BadInput, cause)
}
