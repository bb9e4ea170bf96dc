//! Savepoints as pure code: their format, what a partition keeps while it is saved, and how saved state is matched to
//! new code and redistributed over new partitions. The grid does the I/O.
//!
//! A savepoint is a folder with data files and a [`Metadata`] file, which is written last and lists the others.

mod capture;
mod data;
mod mapping;
mod metadata;
mod plan;
mod restore;
mod schema;
#[cfg(test)]
mod tests;

pub use capture::{Changes, Images};
pub use data::{DATA_SUFFIX, Item, PartWriter};
#[doc(hidden)]
pub use mapping::{Convert, Mapper, Mapping, Origin, Rekey, SavedRow};
pub use metadata::{Channel, Content, DataFile, METADATA, Metadata, Part, Position, Purpose, Size};
pub(super) use plan::Form;
pub use plan::Plan;
pub use restore::{NodeRows, Pending, Remainder, Restorer, Step};
pub(crate) use schema::{Check, Schemas, check};

use crate::error::{Error, ErrorKind};

fn damaged(cause: impl Into<String>) -> Error {
    Error::new(ErrorKind::Fatal, cause).with_remedy("restore from another savepoint")
}

fn refused(cause: impl Into<String>, remedy: &str) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}
