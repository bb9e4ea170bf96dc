//! Tasks: named functions that run on the leader of their key's partition.
//!
//! A partition's executor passes in calls and a `SlotView` of its entries, and gets back each call's result or error
//! and its writes. A [`Registry`] holds the handlers, and a [`ThreadPoolRunner`] runs them on dedicated threads. A
//! handler sees only its slot, through its [`TaskContext`]. It is synchronous, and may be non-deterministic because
//! only its results are replicated. This module does not write state, commit, or depend on Raft, and user code never
//! runs on the Raft, network or log threads.

pub mod builtin;
mod context;
mod error;
mod execute;
#[cfg(test)]
mod fuzz;
mod inside;
mod job;
mod overlay;
mod partition_context;
mod payload;
mod pool;
mod registry;
mod replicated;
mod runner;
mod scatter;

pub use builtin::count_entries;
pub use builtin::rolling_total;
pub use builtin::top_k;
pub use builtin::word_count;
pub use context::{Entries, Handled, TaskContext};
pub use error::TaskError;
pub use inside::{inside_task, refuse_inside_task};
pub use job::{JobContext, JobGrid, JobIdentity, JobProgress, MAX_TEXT, cut};
pub use partition_context::{Cursor, PartitionContext};
pub use registry::{ExternalTasks, SQL_STEP};
pub use registry::{Registry, RunningJob};
pub use replicated::Replicated;
pub use runner::{RunnerConfig, RunnerStats, ThreadPoolRunner};
pub use scatter::{CancellationCheck, PartitionScan, Reduced, ResultMap, Scatter};

#[cfg(test)]
mod fake_view;
#[cfg(test)]
mod tests;
