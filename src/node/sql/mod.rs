//! Connects the SQL engine to this peer: the catalogue, pipelines, maps and system tables.

mod entries;
mod errors;
mod host;
mod leases;
mod system;

pub(crate) use errors::coded;
pub(crate) use host::PeerHost;
