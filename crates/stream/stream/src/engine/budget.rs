//! Splits the work of one record or timer into pieces that fit into a step.

use super::context::Context;
use super::record::Scope;
use super::timers::TimeDomain;
use crate::time::Timestamp;

const PIECE_BYTES: usize = 128 << 10;
/// What a record or a state row takes beside its content.
const OVERHEAD: usize = 32;

/// How much more one piece of work may read, write and emit.
pub struct Budget(usize);

impl Default for Budget {
    fn default() -> Self {
        Budget(PIECE_BYTES)
    }
}

impl Budget {
    /// Counts a record or a state row with this much content.
    #[inline]
    pub fn spend(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(bytes + OVERHEAD);
    }

    /// Whether the rest must wait for [`Budget::postpone`].
    #[inline]
    pub fn is_spent(&self) -> bool {
        self.0 == 0
    }

    /// Sets the timer of the next piece. It is at [`Timestamp::MIN`], so it fires before every other timer and record
    /// (except the second half of an update), also after a failover, and the output watermark waits for it.
    pub fn postpone(cx: &mut Context<'_>, scope: Scope<'_>, tag: &[u8]) {
        cx.set_timer(TimeDomain::Event, scope, Timestamp::MIN, tag);
    }
}
