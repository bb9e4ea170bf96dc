//! Paces pipelines by the progress of a copy. They take any rate that they get, and could add rows faster than the
//! scan sends them.

use keystead_base::clock;
use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// Steps wait at this lead.
const MAX_BYTES: usize = 4 << 20;
/// Smaller steps do not count, so that a quiet pipeline does not wait behind a busy one.
const LEAST_BYTES: usize = 4 << 10;
const PAUSE: Duration = Duration::from_millis(5);

/// The bytes of steps that a copy has not made up for. Only the copier owns it, so no step waits beyond the copy's end.
#[derive(Debug, Default)]
pub struct StepLead(AtomicUsize);

impl StepLead {
    /// Waits until a step of this size may commit.
    pub async fn admit(lead: Weak<Self>, bytes: usize) {
        while bytes >= LEAST_BYTES && lead.upgrade().is_some_and(|lead| !lead.try_add(bytes)) {
            clock::sleep(PAUSE).await;
        }
    }

    pub(crate) fn try_add(&self, bytes: usize) -> bool {
        let has_room = self.0.load(Relaxed) < MAX_BYTES;
        if has_room {
            self.0.fetch_add(bytes, Relaxed);
        }
        has_room
    }

    pub(crate) fn reduce(&self, bytes: usize) {
        self.0.fetch_sub(bytes.min(self.0.load(Relaxed)), Relaxed);
    }
}
