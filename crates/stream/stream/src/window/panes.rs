//! Sliding windows that share panes: an event updates one accumulator, however many windows it belongs to.
//!
//! A pane is as wide as the greatest common divisor of size and slide, and a window is the merge of its panes. A new
//! pane sets the timer of its first window, and each firing sets that of the next window, if that has events. With
//! allowed lateness, a second chain of timers expires the windows in the same way.

use super::arithmetic::{Grid, PaneGrid};
use super::assigner::Sliding;
use super::span::check_time;
use super::{Window, Windowed, clock, settle};
use crate::aggregate::{Aggregate, damaged, read_key, show};
use crate::collector::{Collector, Data};
use crate::engine::{Cache, Context, Operator, Record, Scope, StateCodec, StateId, TimeDomain, Timer, varint};
use crate::error::{Result, contain};
use crate::event::{decode_event, describe_event};
use crate::key::Key;
use crate::rolling::history::{Histories, History, Packed};
use crate::time::{Timestamp, millis};
use bytes::Bytes;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// The tags of timers.
const FIRE: &[u8] = &[0];
const EXPIRE: &[u8] = &[1];

/// The definition of a stage with panes. Window 0 and pane 0 start at the offset.
pub(super) struct Panes<A> {
    aggregate: A,
    domain: TimeDomain,
    grid: Grid,
    panes: PaneGrid,
    /// In panes.
    size: i64,
    slide: i64,
    lateness: Duration,
}

/// Moves watermarks beyond all valid event times closer, so that nothing overflows.
#[inline]
fn bounded(time: Timestamp) -> i64 {
    time.0.clamp(-1 << 60, 1 << 60)
}

impl<A> Panes<A> {
    pub(super) fn new(sliding: Sliding, lateness: Duration, aggregate: A) -> Self {
        let grid = sliding.grid();
        let panes = grid.panes();
        let (size, slide) = (millis(sliding.size) / panes.width(), millis(sliding.slide) / panes.width());
        Panes { aggregate, domain: sliding.domain, grid, panes, size, slide, lateness }
    }

    fn window(&self, number: i64) -> Window {
        Window::of(self.grid.window(number))
    }

    fn pane(&self, time: Timestamp) -> i64 {
        self.panes.number(bounded(time))
    }

    /// The windows that contain a pane.
    fn windows(&self, pane: i64) -> RangeInclusive<i64> {
        self.grid.numbers(self.panes.span(pane).0)
    }

    /// The first window that ends after a time.
    fn first_after(&self, time: Timestamp) -> i64 {
        self.grid.first_after(bounded(time))
    }

    /// The pane of an event's time, if it is in a window that has not expired at the time `clock`.
    pub(super) fn open_pane(&self, time: Timestamp, clock: Timestamp) -> Option<i64> {
        let pane = self.pane(time);
        let (first, last) = self.windows(pane).into_inner();
        (first.max(self.first_after(clock - self.lateness)) <= last).then_some(pane)
    }

    /// Whether an event without an open pane is late, and not just in a gap between windows.
    pub(super) fn is_late(&self, time: Timestamp, clock: Timestamp) -> bool {
        time + self.lateness < clock
    }

    /// A window's result; `None` if it has no events.
    fn result<T>(&self, history: &History<A::Acc>, number: i64) -> Result<Option<A::Out>>
    where
        A: Aggregate<T>,
    {
        let after = number * self.slide - 1;
        let has_events = !history.between(after, after + self.size).is_empty();
        has_events.then(|| history.result(&self.aggregate, after, after + self.size)).transpose()
    }

    /// A key's open windows, for a query.
    pub(super) fn view<T>(&self, rows: &[(Bytes, Bytes)]) -> Result<Option<Vec<u8>>>
    where
        A: Aggregate<T>,
    {
        let (first_open, rows) = match rows.split_last() {
            Some(((sub, value), rest)) if sub[..] == *FIRST_OPEN => (FirstOpen::decode(value)?, rest),
            _ => (i64::MIN, rows),
        };
        let Some(history) = Packed::<T, A>::from_rows(rows)? else { return Ok(None) };
        let (mut open, mut next) = (Vec::new(), first_open);
        for pane in history.numbers() {
            let (first, last) = self.windows(pane).into_inner();
            for number in first.max(next)..=last {
                open.extend(self.result(&history, number)?.map(|value| self.window(number).open(value)));
            }
            next = next.max(last + 1);
        }
        (!open.is_empty()).then(|| show(&open)).transpose()
    }
}

/// The sub-key of the row that holds a key's first window that has not expired. It sorts after all pages.
const FIRST_OPEN: &[u8] = &[0xFF; 5];

/// Panes outlive their first windows, and a query does not know the watermark, so it needs this row.
struct FirstOpen;

impl StateCodec<i64> for FirstOpen {
    fn encode(number: &i64, out: &mut Vec<u8>) -> Result<()> {
        varint::put_signed(out, *number);
        Ok(())
    }

    fn decode(mut bytes: &[u8]) -> Result<i64> {
        varint::take_signed(&mut bytes).ok_or_else(damaged)
    }
}

pub(super) struct PaneOperator<K, T, A: Aggregate<T>> {
    panes: Arc<Panes<A>>,
    histories: Histories<T, A>,
    first_open: Cache<i64, FirstOpen>,
    next: Box<dyn Collector<Windowed<K, A::Out>>>,
    late: Box<dyn Collector<T>>,
}

impl<K, T, A: Aggregate<T>> PaneOperator<K, T, A> {
    pub(super) fn new(
        panes: Arc<Panes<A>>,
        next: Box<dyn Collector<Windowed<K, A::Out>>>,
        late: Box<dyn Collector<T>>,
    ) -> Self {
        PaneOperator { panes, histories: Histories::new(StateId(0)), first_open: Cache::new(StateId(0)), next, late }
    }
}

/// Emits a window's result, if it has events.
fn fire<K: Key, T, A: Aggregate<T>>(
    panes: &Panes<A>,
    history: &History<A::Acc>,
    number: i64,
    scope: Scope<'_>,
    next: &mut dyn Collector<Windowed<K, A::Out>>,
    cx: &mut Context<'_>,
) -> Result<()> {
    let Some(value) = panes.result(history, number)? else { return Ok(()) };
    let window = panes.window(number);
    next.collect(window.result(read_key(scope.key)?, value), window.end.previous(), cx.output())
}

impl<K: Key, T: Data, A: Aggregate<T>> Operator for PaneOperator<K, T, A> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let (panes, scope) = (&*self.panes, record.scope);
        let event: T = decode_event(record.payload)?;
        let time = if panes.domain == TimeDomain::Event { Timestamp(check_time(record.time)?) } else { cx.now() };
        let clock = clock(cx, panes.domain);
        let Some(pane) = panes.open_pane(time, clock) else {
            if !panes.is_late(time, clock) {
                return Ok(());
            }
            cx.count_late();
            return self.late.collect(event, record.time, cx.output());
        };
        let (first, last) = panes.windows(pane).into_inner();
        let first_open = panes.first_after(clock - panes.lateness);

        let mut key = self.histories.open(cx, scope)?;
        let (history, is_new) = key.add(cx, &panes.aggregate, &event, pane, i64::MIN)?;
        let pending = panes.first_after(clock).max(first);
        for ended in first.max(first_open)..pending.min(last + 1) {
            fire(panes, history, ended, scope, self.next.as_mut(), cx)?;
        }
        if is_new && pending <= last {
            cx.set_timer(panes.domain, scope, panes.window(pending).end, FIRE);
        }
        if is_new && !panes.lateness.is_zero() {
            cx.set_timer(panes.domain, scope, panes.window(first.max(first_open)).end + panes.lateness, EXPIRE);
        }
        if first < first_open {
            *self.first_open.entry(cx, scope, FIRST_OPEN)? = Some(first_open);
        }
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        let (panes, scope, fires) = (&*self.panes, timer.scope(), timer.tag() == FIRE);
        let mut key = self.histories.open(cx, scope)?;
        let Some(history) = key.get() else { return Ok(()) };
        let delay = if fires { Duration::ZERO } else { panes.lateness };
        let following = panes.first_after(timer.time - delay);
        if fires {
            let fired = contain(|| fire(panes, history, following - 1, scope, self.next.as_mut(), cx));
            settle(fired, K::FORMAT, scope, panes.window(following - 1), cx)?;
        }
        let start = following * panes.slide;
        if !history.between(start - 1, start - 1 + panes.size).is_empty() {
            // After the end of the input only event-time timers can be set, and they are due immediately.
            let domain = if cx.watermark() == Timestamp::MAX { TimeDomain::Event } else { panes.domain };
            cx.set_timer(domain, scope, panes.window(following).end + delay, timer.tag());
        }
        if delay == panes.lateness {
            key.expire(cx, start - 1);
            *self.first_open.entry(cx, scope, FIRST_OPEN)? = key.get().map(|_| following);
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.histories.flush(cx)?;
        self.first_open.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.histories.bytes() + self.first_open.bytes()
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}
