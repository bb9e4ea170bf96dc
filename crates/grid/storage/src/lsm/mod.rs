//! Log-structured merge trees: one sorted map on disk for each replica, behind caches that the peer shares.
//!
//! Changes gather in a memtable. A flush writes them as an immutable *run*, and merges keep the runs few. A manifest
//! names the runs that count. There is no write-ahead log: the Raft log has everything after the last flush.
//!
//! The owner keeps a [`Tree`] under its own lock, and no method of a tree reads a file. I/O is done by the values that
//! it hands out ([`Reader`], [`ReadAhead`], [`Scan`], [`Flush`], [`Merge`], [`Pinned`]), which block and need no lock.
//! Nothing here starts a thread or bypasses the disk port, so the simulator runs this code.

mod ahead;
mod block;
mod copy;
mod filter;
mod gaps;
mod loader;
mod manifest;
mod memtable;
mod merge;
mod merged;
mod read;
mod run;
mod store;
#[cfg(test)]
mod tests;
mod tree;
mod version;
mod writer;

pub use ahead::{Batch, ReadAhead};
pub use copy::{Export, Import, Pinned};
pub use gaps::Gap;
pub use loader::Loader;
pub use merge::Merge;
pub use read::{Limit, Range, Reader, Scan};
pub use store::{Family, Stats, Store};
pub use tree::{Flush, Tree};
