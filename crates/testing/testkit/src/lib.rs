//! Starts and inspects peer processes, and checks the prerequisites of tests. For tests and benchmarks only.
//!
//! The kit treats `keystead` as a program and does not depend on the library.

mod command;
mod http_server;
mod ports;
mod process;
mod require;

pub use command::StartOptions;
pub use http_server::{HttpRequest, http_response, serve_http};
pub use ports::{free_ports, loopback};
pub use process::{PeerProcess, http_get};
pub use require::{require, require_server};
