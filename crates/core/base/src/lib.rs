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

/// The version of the messages between peers. All peers of a grid have the same.
///
/// Raise it for any change that a running peer of the present version would misread. The upgrade then stops all peers.
pub const PROTOCOL_VERSION: u32 = 4;
