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
