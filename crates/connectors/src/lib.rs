//! Sources and sinks for Keystead pipelines.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
