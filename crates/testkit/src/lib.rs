//! Starts and inspects peer processes, for the integration tests, the chaos tests and the benchmarks.
//!
//! The kit treats `keystead` as a program and does not depend on the library.

mod command;
mod ports;
mod process;

pub use command::StartOptions;
pub use ports::{free_ports, loopback};
pub use process::{PeerProcess, http_get};
