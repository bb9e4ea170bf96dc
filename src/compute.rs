//! Tasks: named functions that run on the leader of their key's partition.
//!
//! A partition's executor passes in calls and a `SlotView` of its entries, and gets back each call's result or error
//! and its writes. A [`Registry`] holds the handlers, and a [`ThreadPoolRunner`] runs them on dedicated threads. A
//! handler sees only its slot, through its [`TaskContext`]. It is synchronous, and may be non-deterministic because
//! only its results are replicated. This module does not write state, commit, or depend on Raft, and user code never
//! runs on the Raft, network or log threads.

pub use keystead_partition::compute::{
    CancellationCheck, Cursor, Entries, JobContext, JobGrid, JobIdentity, JobProgress, MAX_TEXT, PartitionContext,
    PartitionScan, Reduced, Registry, Replicated, ResultMap, RunnerConfig, RunnerStats, RunningJob, Scatter,
    TaskContext, TaskError, ThreadPoolRunner, count_entries, cut, inside_task, refuse_inside_task, rolling_total,
    top_k, word_count,
};

pub(crate) use keystead_partition::compute::*;
