//! Time to live: the stamps on rows, and the sweeps that delete expired rows.
//!
//! A row's value is persisted: 0 | value, or with a time to live 1 | time of the write (8, big-endian) | value.

use super::{Chore, DELETE_BYTES, damaged};
use crate::collector::Data;
use crate::engine::{Context, Named, Scope, StateCodec, StateId, rows};
use crate::error::Result;
use crate::event::check_value;
use crate::time::{Timestamp, millis};
use crate::window::arithmetic::round_up;
use std::marker::PhantomData;
use std::time::Duration;

/// Rows per read of a sweep.
const PAGE: usize = 256;
/// A sweep continues in a later step once it has read this much.
const SCAN_BYTES: usize = 1 << 20;
/// The shortest time between two sweeps.
const MIN_PERIOD_MS: i64 = 1_000;

/// When a row was written; `None` if its state has no time to live.
pub(super) type Stamp = Option<Timestamp>;

#[inline]
pub(super) fn put_stamp(stamp: Stamp, out: &mut Vec<u8>) {
    out.push(stamp.is_some().into());
    if let Some(written) = stamp {
        out.extend_from_slice(&written.0.to_be_bytes());
    }
}

/// A row's stamp and the value behind it.
#[inline]
pub(super) fn split_stamp(row: &[u8]) -> Result<(Stamp, &[u8])> {
    match row.split_first() {
        Some((0, value)) => Ok((None, value)),
        Some((1, rest)) => {
            let (written, value) = rest.split_first_chunk().ok_or_else(damaged)?;
            Ok((Some(Timestamp(i64::from_be_bytes(*written))), value))
        }
        _ => Err(damaged()),
    }
}

/// [`Named`], which refuses the values that it would read back as others.
pub(super) struct Checked;

impl<V: Data> StateCodec<V> for Checked {
    #[inline]
    fn encode(value: &V, out: &mut Vec<u8>) -> Result<()> {
        check_value(value)?;
        Named::encode(value, out)
    }

    #[inline]
    fn decode(bytes: &[u8]) -> Result<V> {
        Named::decode(bytes)
    }
}

/// The codec `C` behind a stamp.
pub(super) struct Stamped<C>(PhantomData<C>);

impl<V, C: StateCodec<V>> StateCodec<(Stamp, V)> for Stamped<C> {
    #[inline]
    fn encode((stamp, value): &(Stamp, V), out: &mut Vec<u8>) -> Result<()> {
        put_stamp(*stamp, out);
        C::encode(value, out)
    }

    #[inline]
    fn decode(bytes: &[u8]) -> Result<(Stamp, V)> {
        let (stamp, value) = split_stamp(bytes)?;
        Ok((stamp, C::decode(value)?))
    }
}

/// The time to live of a state, if it has one.
#[derive(Clone, Copy)]
pub(super) struct Ttl(pub(super) Option<Duration>);

impl Ttl {
    #[inline]
    pub(super) fn is_live(self, stamp: Stamp, now: Timestamp) -> bool {
        self.0.zip(stamp).is_none_or(|(ttl, written)| now < written + ttl)
    }

    /// The value of a stored row, unless it has expired.
    pub(super) fn live_value(self, row: &[u8], now: Timestamp) -> Result<Option<&[u8]>> {
        let (stamp, value) = split_stamp(row)?;
        Ok(self.is_live(stamp, now).then_some(value))
    }
}

/// Stamps the rows of one state and schedules its sweeps.
///
/// A timer per row would keep every key in memory. Instead each write sets the timer of the first sweep after its
/// expiry, and sweeps lie half a time to live apart. So a state has a few timers, a row is scanned a few times in its
/// life, and an empty state causes no steps.
pub(super) struct Expiry {
    pub(super) state: StateId,
    pub(super) ttl: Ttl,
    /// The last sweep that was scheduled.
    scheduled: Timestamp,
}

impl Expiry {
    pub(super) fn new(state: StateId, ttl: Ttl) -> Self {
        Expiry { state, ttl, scheduled: Timestamp::MAX }
    }

    /// The stamp of a row that is written now.
    #[inline]
    pub(super) fn stamp(&mut self, cx: &mut Context<'_>) -> Stamp {
        let stamp = self.ttl.0.map(|_| cx.now());
        self.schedule(stamp, cx);
        stamp
    }

    #[inline]
    fn schedule(&mut self, stamp: Stamp, cx: &mut Context<'_>) {
        let Some((ttl, written)) = self.ttl.0.zip(stamp) else { return };
        let (expires, period) = ((written + ttl).0, (millis(ttl) / 2).max(MIN_PERIOD_MS));
        let at = Timestamp(round_up(expires, period));
        if at != self.scheduled && at != Timestamp::MAX {
            self.scheduled = at;
            Chore::Sweep { after: &[] }.schedule(self.state, at, cx);
        }
    }

    /// Runs one piece of a sweep. `expire` gets each committed row that has expired, and deletes it unless the
    /// current step has written it again.
    pub(super) fn sweep(
        &mut self,
        after: &[u8],
        cx: &mut Context<'_>,
        mut expire: impl FnMut(&mut Context<'_>, Scope<'_>, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let (mut after, mut scanned, mut deleted) = (bytes::Bytes::copy_from_slice(after), 0, 0);
        loop {
            let page = cx.scan_state(self.state, Some(&after[..]).filter(|after| !after.is_empty()), PAGE)?;
            let is_last = page.len() < PAGE;
            for (row, value) in page {
                let (stamp, _) = split_stamp(&value)?;
                if self.ttl.is_live(stamp, cx.now()) {
                    // Its timer is set already, unless newer code has lengthened the time to live.
                    self.schedule(stamp, cx);
                } else {
                    let (scope, sub) = rows::split(&row).ok_or_else(damaged)?;
                    expire(cx, scope, sub)?;
                    deleted += row.len();
                }
                scanned += row.len() + value.len();
                after = row;
                if scanned >= SCAN_BYTES || deleted >= DELETE_BYTES {
                    Chore::Sweep { after: &after }.postpone(self.state, cx);
                    return Ok(());
                }
            }
            if is_last {
                return Ok(());
            }
        }
    }
}
