//! The invariant checks: one file per invariant, each citing its source.
//!
//! The checks take operations ([`crate::history`]), final values, observed leaders, and replicas' log and vote events.
//! Each violation names its check and the contradicting observations. Anything not proven wrong passes.

mod convergence;
mod copies;
mod durable_promises;
mod gaps;
mod kept;
mod leaders;
mod linearizable;
mod local;
mod log_matching;
mod once;
mod register;
mod replicas;
mod serializable;
mod session;
mod watch;
mod witnessed;

#[cfg(test)]
mod tests;

pub use convergence::{Milestone, converged};
pub use copies::Copies;
pub use durable_promises::DurablePromises;
pub use gaps::{Bounds, Left, Served, Times, gaps};
pub use kept::{Finals, kept, levels};
pub use leaders::LeaderLog;
pub use linearizable::linearizable;
pub use local::{LocalRead, local_reads};
pub use log_matching::LogMatching;
pub use once::{once_each, once_in_counters};
pub use replicas::{Copied, equal};
pub use serializable::{Appending, Fate, serializable};
pub use session::{Rising, in_session_order};
pub use watch::{Seen, Watched, watched};
pub use witnessed::Witnessed;

use std::fmt;

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Which check found it.
    pub check: &'static str,
    /// The contradicting observations.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.check, self.what)
    }
}
