//! Keystead's log formats and OpenTelemetry export.
//!
//! [`spans`] creates the spans of requests through `tracing`, so any subscriber can receive them. [`logs`] installs
//! the subscriber of `keystead start`, and [`export`] sends its spans and metrics to a collector.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

// The exporter has its own thread and reads the real clock. The simulator never starts it.
#[allow(clippy::disallowed_methods)]
pub mod export;
pub mod logs;
pub mod spans;
mod targets;

/// An option or variable with a value that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Invalid {
    /// The option or variable.
    pub place: String,
    /// What is wrong. It never quotes a value that may hold a secret.
    pub what: String,
    /// How to fix it.
    pub remedy: &'static str,
}

impl Invalid {
    fn option(key: &str, what: impl Into<String>, remedy: &'static str) -> Self {
        Invalid { place: format!("option {key}"), what: what.into(), remedy }
    }

    fn variable(name: &str, what: impl Into<String>, remedy: &'static str) -> Self {
        Invalid { place: format!("variable {name}"), what: what.into(), remedy }
    }
}
