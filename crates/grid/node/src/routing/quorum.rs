//! Detects that a partition has lost its quorum, so that a scatter or broadcast with a long deadline fails with the
//! cause instead of waiting silently.
//!
//! Gossip only raises the suspicion, because its datagrams may be blocked where connections work. A linearizable read
//! that gets no answer confirms it.

use super::router::Router;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error};
use keystead_base::types::{Op, PartitionId, Request, Slot};
use std::time::Duration;

/// How long a missing quorum is waited for: as long as a command waits by default.
const WAIT: Duration = Duration::from_secs(5);
/// The interval between two checks of gossip.
const POLL: Duration = Duration::from_millis(500);

/// `NoMajority` if the partition, of which `slot` is a part, has no quorum and regains none within [`WAIT`].
/// Returns immediately while gossip sees a quorum, and always early enough to report the cause before `expires`.
pub(crate) async fn missing(router: &Router, partition: PartitionId, slot: Slot, expires: Instant) -> Option<Error> {
    let is_no_majority = |error: &Error| error.code == Code::NoMajority;
    router.trouble(partition.group()).filter(is_no_majority)?;
    let wait = WAIT.min(expires.saturating_duration_since(Instant::now()) * 4 / 5);
    let request = Request::new(Op::QuorumProbe { slot }, wait);
    let probe = router.execute_in(partition.group(), request, None, 0, Instant::now() + wait);
    // Boxed: the probe is large and rare, and there is one of these futures per partition.
    Box::pin(probe).await.err().filter(is_no_majority)
}

/// Resolves when the partition's quorum is [`missing`].
pub(crate) async fn lost(router: &Router, partition: PartitionId, slot: Slot, expires: Instant) -> Error {
    loop {
        if let Some(error) = missing(router, partition, slot, expires).await {
            return error;
        }
        clock::sleep(POLL).await;
    }
}
