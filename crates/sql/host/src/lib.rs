//! Connects the SQL engine to this peer: the catalogue, pipelines, maps, system tables and users.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod caller;
mod entries;
mod errors;
pub mod functions;
mod host;
mod leases;
mod login;
pub mod migrate;
mod push;
mod rows;
pub mod service;
pub mod step;
mod store;
mod system;
mod transaction;
mod watches;

pub(crate) use caller::sql_caller;
pub(crate) use errors::coded;
pub use host::PeerHost;
pub use login::PostgresLogin;
