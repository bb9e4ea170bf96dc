//! What every layer of a peer uses: requests and values, errors, options, and the ports for time and randomness.

#![forbid(unsafe_code)]
// Bad input must not panic the process that embeds a peer. Tests may panic (clippy.toml).
#![deny(clippy::unwrap_used, clippy::expect_used)]

pub mod clock;
pub mod config;
pub mod error;
pub mod failpoint;
#[allow(missing_docs, reason = "not part of the API")]
pub mod flow;
pub mod planted;
pub mod types;
