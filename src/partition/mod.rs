//! A partition's replica: rows, sessions, snapshots, and the executor on the leader.
//!
//! It turns requests into batches for the log, applies committed entries, and replies once a batch has taken effect. It
//! opens no connections, files or threads.

mod cancelled;
mod cells;
mod changed;
mod checkpoint;
mod cold;
mod copies;
mod ease;
pub mod entry;
mod eviction;
pub mod executor;
mod expiry;
mod feed;
mod fence;
mod follow;
#[cfg(test)]
mod fuzz;
mod given_up;
mod heat;
mod indexes;
pub mod jobs;
mod lots;
mod memory;
mod operations;
mod overlay;
mod refound;
mod replica;
pub mod rows;
mod sessions;
mod snapshot;
mod state;
mod user_code;
mod walk;

#[doc(hidden)]
pub use crate::flow::{BackgroundThrottle as Ease, background::Priority as Haste};
pub use cancelled::Cancelled;
pub use cold::{Pinned, SweepCursor};
pub use copies::{CopyPool, MapCopies, MapCopy};
pub use feed::{Compacted, Feed, FeedChange, FeedLimits, FeedPage, FeedPool};
pub use fence::Fence;
pub use follow::{Step, WatchTarget};
pub use heat::{Heat, HeatReading, HotKey};
pub use indexes::MapSize;
pub use memory::{Memory, MemoryLimit, MemoryStats};
pub use operations::{check_entry, check_key, read, rows_read, slot_in};
pub use overlay::{MapDirectory, View};
pub use replica::ReplicaState;
pub use sessions::{Admission, SessionLimits, Sessions};
pub use snapshot::ReplicaMachine;
pub use user_code::{EntryPosition, PAGE_BYTES, Page, SlotView, TaskCall, TaskOutcome, TaskRunner, TaskWrite};

// Names of release 0.1.0.
#[doc(hidden)]
pub use self::{EntryPosition as Place, SweepCursor as Hand, WatchTarget as Followed};

#[cfg(test)]
mod cold_tests;
#[cfg(test)]
mod feed_tests;
#[cfg(test)]
mod follow_tests;
#[cfg(test)]
mod sessions_order_tests;
#[cfg(test)]
mod sessions_tests;
