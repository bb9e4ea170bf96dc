//! A node's configuration: one struct, filled from the command line, `KEYSTEAD_*` variables, a TOML file and defaults,
//! in this order of precedence, and validated as a whole.
//!
//! The result is a usable [`NodeConfig`] or an error that names the option. This module never reads the environment
//! directly (the caller passes a lookup function) and never opens a port or a data directory.

mod address;
#[cfg(test)]
mod fuzz;
mod limits;
mod listeners;
mod log_limit;
mod nearest;
mod node;
mod savepoint_dir;
mod settings;
mod sources;
mod units;

pub(crate) use address::{address_list, default_name};
pub use address::{is_loopback, port_of};
pub use limits::Limits;
pub(crate) use listeners::{Listeners, Protocol, check_listeners, gather_listeners};
pub(crate) use log_limit::{check_log_limit, gather_log_limit};
pub use node::{Backend, MAX_WEIGHT, NodeConfig};
pub(crate) use node::{DEFAULT_PARTITIONS, MAX_PARTITIONS};
pub(crate) use savepoint_dir::gather_savepoint_dir;
pub(crate) use settings::{Setting, Settings};
pub use sources::Options;
pub use units::{parse_duration, parse_size};

#[cfg(test)]
mod tests;
