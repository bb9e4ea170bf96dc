//! A node's configuration: one struct, filled from the command line, `KEYSTEAD_*` variables, a TOML file and defaults,
//! in this order of precedence, and validated as a whole.
//!
//! The result is a usable [`NodeConfig`] or an error that names the option. This module never reads the environment
//! directly (the caller passes a lookup function) and never opens a port or a data directory.

mod address;
#[cfg(test)]
mod fuzz;
mod limits;
#[allow(missing_docs, reason = "not part of the API")]
mod listeners;
mod log_limit;
mod no_data;
mod node;
mod savepoint_dir;
#[allow(missing_docs, reason = "not part of the API")]
mod settings;
mod sources;
mod units;

pub use address::address_list;
pub use address::default_name;
pub use address::{is_loopback, port_of};
pub use limits::Limits;
pub use listeners::Listeners;
pub use listeners::Protocol;
pub use listeners::check_listeners;
pub use listeners::gather_listeners;
pub use log_limit::check_log_limit;
pub use log_limit::gather_log_limit;
pub use no_data::gather_no_data;
pub use node::DEFAULT_PARTITIONS;
pub use node::MAX_PARTITIONS;
pub use node::{Backend, MAX_WEIGHT, NodeConfig};
pub use savepoint_dir::gather_savepoint_dir;
pub use settings::Setting;
pub use settings::Settings;
pub use sources::Options;
pub use units::{parse_duration, parse_size};

#[cfg(test)]
mod tests;
