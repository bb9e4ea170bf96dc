//! A node's configuration: one struct, filled from the command line, `KEYSTEAD_*` variables, a TOML file and defaults,
//! in this order of precedence, and validated as a whole.
//!
//! The result is a usable [`NodeConfig`] or an error that names the option. This module never reads the environment
//! directly (the caller passes a lookup function) and never opens a port or a data directory.

pub use keystead_base::config::{
    Backend, Limits, MAX_WEIGHT, NodeConfig, Options, is_loopback, parse_duration, parse_size, port_of,
};

pub(crate) use keystead_base::config::*;
