//! Connects the SQL engine to this peer: the catalogue, pipelines, maps, system tables and users.

mod caller;
mod entries;
mod errors;
mod host;
mod leases;
mod login;
mod system;

pub(crate) use caller::sql_caller;
pub(crate) use errors::coded;
pub(crate) use host::PeerHost;
pub(crate) use login::PostgresLogin;
