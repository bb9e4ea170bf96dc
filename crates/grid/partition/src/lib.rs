//! A partition's replica: rows, sessions, snapshots, and the executor on the leader.
//!
//! It turns requests into batches for the log, applies committed entries, and replies once a batch has taken effect. It
//! opens no connections, files or threads.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

#[warn(missing_docs)]
pub mod compute;
mod ease;
pub mod entry;
pub mod executor;
mod fence;
#[cfg(test)]
mod fuzz;
pub mod index;
pub mod journal;
pub mod operations;
mod pacer;
mod queue;
pub mod redis_value;
pub mod repartition;
pub mod rows;
mod sessions;
mod state;
mod watch;

pub use executor::cancelled::Cancelled;
pub use executor::heat::{Heat, HeatReading};
pub use fence::Fence;
pub use keystead_base::types::HotKey;
pub use keystead_storage::lsm::ReadAhead;
pub use operations::jobs;
pub use operations::overlay::{MapDirectory, Standing, View};
pub use operations::user_code::{
    EntryPosition, PAGE_BYTES, Page, SlotView, TaskCall, TaskOutcome, TaskRunner, TaskWrite,
};
pub use operations::{check_entry, check_key};
pub use sessions::{Admission, SessionLimits, Sessions};
pub use state::capture::Capture;
pub use state::cold::{Pinned, SweepCursor};
pub use state::disk::open_store;
pub use state::feed::{Compacted, Feed, FeedChange, FeedLimits, FeedPage, FeedPool};
pub use state::indexes::MapSize;
pub use state::memory::{Memory, MemoryLimit, MemoryStats};
pub use state::replica::ReplicaState;
pub use state::snapshot::ReplicaMachine;
pub use watch::follow::{Step, WatchTarget};
pub use watch::replicated_map::{CopyPool, MapCopies, MapCopy};
