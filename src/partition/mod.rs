//! A partition's replica: rows, sessions, snapshots, and the executor on the leader.
//!
//! It turns requests into batches for the log, applies committed entries, and replies once a batch has taken effect. It
//! opens no connections, files or threads.

mod ease;
pub mod entry;
pub mod executor;
mod fence;
#[cfg(test)]
mod fuzz;
pub(crate) mod operations;
pub mod rows;
mod sessions;
mod state;
mod watch;

#[doc(hidden)]
pub use crate::flow::{BackgroundThrottle as Ease, background::Priority as Haste};
pub use executor::cancelled::Cancelled;
pub use executor::heat::{Heat, HeatReading, HotKey};
pub use fence::Fence;
pub use operations::jobs;
pub use operations::overlay::{MapDirectory, View};
pub use operations::user_code::{
    EntryPosition, PAGE_BYTES, Page, SlotView, TaskCall, TaskOutcome, TaskRunner, TaskWrite,
};
pub use operations::{check_entry, check_key, read, rows_read, slot_in};
pub use sessions::{Admission, SessionLimits, Sessions};
pub(crate) use state::capture::Capture;
pub use state::cold::{Pinned, SweepCursor};
pub use state::feed::{Compacted, Feed, FeedChange, FeedLimits, FeedPage, FeedPool};
pub use state::indexes::MapSize;
pub use state::memory::{Memory, MemoryLimit, MemoryStats};
pub use state::replica::ReplicaState;
pub use state::snapshot::ReplicaMachine;
pub use watch::follow::{Step, WatchTarget};
pub use watch::replicated_map::{CopyPool, MapCopies, MapCopy};

// Names of release 0.1.0.
#[doc(hidden)]
pub use self::{EntryPosition as Place, SweepCursor as Hand, WatchTarget as Followed};
