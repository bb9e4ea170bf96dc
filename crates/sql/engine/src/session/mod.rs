//! Sessions: they run statements against a grid, which they reach through the trait [`Host`], with the roles of a
//! [`Caller`].

mod access;
mod batch_mode;
mod blocks;
mod catalog;
mod engine;
mod error;
pub(crate) mod fingerprint;
mod functions;
mod guard;
mod host;
pub mod job;
mod jobs;
mod objects;
mod outcome;
pub(crate) mod planning;
mod restore;
mod show;
mod state;
mod statements;
mod tables;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod views;

pub use access::{Caller, Resource, Role};
pub(crate) use blocks::{is_permanent, is_write};
pub(crate) use engine::Shared;
pub use engine::{DEFAULT_MEMORY_BYTES, Engine, Reply, Request, Start};
pub use error::{ACCESS_DENIED, Error, Result};
pub(crate) use guard::Guard;
pub use host::{Entries, Entry, Host, Job, Lease, MapInfo, Outputs, SYSTEM_TABLES, Source};
pub(crate) use objects::Objects;
#[cfg(test)]
pub(crate) use objects::Stored;
pub(crate) use outcome::{Outcome, Rows};
pub(crate) use statements::{Session, is_streamed};

pub use functions::AppFunctions;
pub use tables::Store;
