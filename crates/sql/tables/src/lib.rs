//! What goes straight to the partitions of a table of the grid: writes, reads by key or index, pushed rows and
//! subscriptions.
//!
//! The crates above parse and plan. This crate has what runs for each statement and each row, because `release` does not
//! optimise those. It reaches the grid only through [`Store`]. Its API may change in any release.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

pub mod access;
mod assign;
pub mod copy;
mod edit;
pub mod plan;
pub mod push;
pub mod store;
pub mod subscription;
mod target;
mod transaction;
mod writer;

pub use assign::{assign, check_assignment, check_offset, has_offset};
pub use edit::{Assignment, Edit, Rule};
pub use store::{Gate, Need, RowStore, Store};
pub use target::Target;
pub use transaction::{Pages, Transaction};
pub use writer::{Fallback, Writer};

use keystead_stream::{Error, ErrorKind};

fn bad(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::BadInput, cause)
}
