//! The limits of transactions. `docs/TRANSACTIONS.md` lists them.

use std::time::Duration;

/// How long an attempt waits for one partition. It then gives up its locks, and its request is retried.
pub const LOCK_WAIT: Duration = Duration::from_secs(2);
/// How long an attempt takes at most, including the runs of its scripts.
pub const ATTEMPT_TIME: Duration = Duration::from_secs(12);
/// How long a lock is held before its partition asks the home, and the pause between two such questions.
pub const ASK_AFTER: Duration = Duration::from_millis(200);
/// After a lock has been held for this long, waiting scans no longer keep new locks out of its partition.
pub const STUCK_AFTER: Duration = Duration::from_secs(1);
/// How often an attempt may fetch further rows and run again.
pub const MAX_FETCHES: u32 = 1_000;
/// Bytes of the rows that an attempt holds.
pub const MAX_FETCHED_BYTES: usize = 64 << 20;
/// Bytes of rows after which a partition's reply ends. The other rows are requested again.
pub const REPLY_BYTES: usize = 4 << 20;
/// The attempts that one home runs at a time.
pub const MAX_ATTEMPTS: usize = 4_096;
/// How long a snapshot, a read from it, or a commit of tables is tried.
pub const RETRY_FOR: Duration = Duration::from_secs(30);
/// How long the keys of a statement that has lost a race stay locked for its next commit.
pub const RESERVED_FOR: Duration = Duration::from_secs(1);
/// The most bytes of entries that are reserved so.
pub const MAX_RESERVED_BYTES: usize = 512 << 10;
/// How long the parts of a large commit wait for it.
pub const STAGED_FOR: Duration = Duration::from_secs(300);
/// The shortest and the longest time for which a snapshot may hold a partition's writes.
pub const HOLD: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(2));
/// How long a partition keeps a snapshot whose peer has stopped renewing it.
pub const SNAPSHOT_LEASE: Duration = Duration::from_secs(60);
/// The snapshots that a partition keeps. Beyond this or the next limit, it drops the oldest.
pub const MAX_SNAPSHOTS: usize = 256;
/// Bytes of the former rows that a partition keeps for all its snapshots.
pub const MAX_SNAPSHOT_BYTES: usize = 64 << 20;
