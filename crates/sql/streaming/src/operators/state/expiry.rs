//! Time to live: the stamp at the start of each row of a state, and the sweeps that find expired rows.

use super::take_signed;
use bytes::Bytes;
use keystead_stream::engine::windows::round_up;
use keystead_stream::engine::{Context, Scope, StateId, TimeDomain, Timer};
use keystead_stream::{Result, Timestamp};

/// The first byte of the tag of a sweep's timer. The state's id and the last row that was seen follow it.
const SWEEP: u8 = 0xFF;
/// Rows per read.
const PAGE: usize = 256;
/// A sweep continues in a later step once it has read this much, or found this many rows.
const SCAN_BYTES: usize = 1 << 20;
const EXPIRED_ROWS: usize = 2_048;
/// The shortest time between two sweeps.
const MIN_PERIOD_MS: i64 = 1_000;

/// Stamps the rows of one state and schedules its sweeps.
///
/// A timer per row would keep every key in memory. Instead each write sets the timer of the first sweep after its
/// expiry, and sweeps lie half a time to live apart.
pub(crate) struct Expiry {
    state: StateId,
    ttl_ms: Option<i64>,
    /// The last stamp whose sweep was scheduled.
    scheduled: i64,
}

impl Expiry {
    pub(crate) fn new(state: StateId, ttl_ms: Option<u64>) -> Self {
        Expiry { state, ttl_ms: ttl_ms.map(|ttl| i64::try_from(ttl).unwrap_or(i64::MAX)), scheduled: 0 }
    }

    /// The stamp of a row that is written now: the time, or 0 for a row that never expires.
    #[inline]
    pub(crate) fn stamp(&mut self, cx: &mut Context<'_>) -> i64 {
        let stamp = self.now(cx);
        self.schedule(stamp, cx);
        stamp
    }

    /// What [`Expiry::stamp`] returns in this step.
    #[inline]
    pub(super) fn now(&self, cx: &Context<'_>) -> i64 {
        self.ttl_ms.map_or(0, |_| cx.now().0.max(1))
    }

    #[inline]
    pub(crate) fn is_live(&self, stamp: i64, now: Timestamp) -> bool {
        stamp == 0 || self.ttl_ms.is_none_or(|ttl| now.0 < stamp.saturating_add(ttl))
    }

    /// Runs a piece of a sweep, and returns the keys of the committed rows that have expired. `None` if the timer is
    /// not for a sweep of this state.
    pub(crate) fn sweep(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<Option<Vec<Bytes>>> {
        let Some(after) = timer.tag().strip_prefix(&self.tag()).filter(|_| timer.scope() == Scope::OPERATOR) else {
            return Ok(None);
        };
        let (mut after, mut scanned, mut expired) = (Bytes::copy_from_slice(after), 0, Vec::new());
        loop {
            let page = cx.scan_state(self.state, Some(&after[..]).filter(|after| !after.is_empty()), PAGE)?;
            let is_last = page.len() < PAGE;
            for (row, value) in page {
                let stamp = take_signed(&mut &value[..])?;
                if self.is_live(stamp, cx.now()) {
                    // Its timer is set already, unless the pipeline was restored with a longer time to live.
                    self.schedule(stamp, cx);
                } else {
                    expired.push(row.clone());
                }
                scanned += row.len() + value.len();
                after = row;
                if scanned >= SCAN_BYTES || expired.len() >= EXPIRED_ROWS {
                    let (next, tag) = (Timestamp(cx.now().0.saturating_add(1)), [&self.tag()[..], &after[..]].concat());
                    cx.set_timer(TimeDomain::Processing, Scope::OPERATOR, next, &tag);
                    return Ok(Some(expired));
                }
            }
            if is_last {
                return Ok(Some(expired));
            }
        }
    }

    #[inline]
    fn schedule(&mut self, stamp: i64, cx: &mut Context<'_>) {
        let Some(ttl) = self.ttl_ms.filter(|_| stamp != 0 && stamp != self.scheduled) else { return };
        self.scheduled = stamp;
        let (expires, period) = (stamp.saturating_add(ttl), (ttl / 2).max(MIN_PERIOD_MS));
        let at = Timestamp(round_up(expires, period));
        if at != Timestamp::MAX {
            cx.set_timer(TimeDomain::Processing, Scope::OPERATOR, at, &self.tag());
        }
    }

    fn tag(&self) -> [u8; 2] {
        [SWEEP, self.state.0 as u8]
    }
}
