//! The general window operator: one row per key and window, for any assigner, trigger and function.

use super::arithmetic::merge_sessions;
use super::assigner::{MAX_WINDOWS, WindowAssigner};
use super::function::{Target, WindowFunction, continue_deleting};
use super::span::check_time;
use super::state::{EVENTS, INDEX, IndexCodec, WINDOW, WindowCodec, WindowState, set_sub_key, take_window};
use super::trigger::{Trigger, TriggerContext};
use super::{Window, clock, settle};
use crate::aggregate::{damaged, show};
use crate::collector::{Collector, Data};
use crate::engine::{Cache, Context, Operator, OrderedState, Record, Scope, StateCodec, StateId, TimeDomain, Timer};
use crate::error::{Error, ErrorKind, Result, contain};
use crate::event::{decode_event, describe_event};
use crate::key::KeyFormat;
use crate::time::Timestamp;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

const MAX_TIMERS: usize = 64;

/// The definition of a window stage.
pub(super) struct Windows<W, G, F> {
    pub(super) assigner: W,
    pub(super) trigger: G,
    pub(super) function: F,
    pub(super) domain: TimeDomain,
    pub(super) lateness: Duration,
    pub(super) key: KeyFormat,
}

impl<W, G, F> Windows<W, G, F> {
    /// The timer at which a window's state is removed.
    fn expiry(&self, window: Window) -> Option<(TimeDomain, Timestamp)> {
        (!window.is_endless()).then(|| (self.domain, window.end + self.lateness))
    }

    fn has_expired(&self, window: Window, cx: &Context<'_>) -> bool {
        self.expiry(window).is_some_and(|(domain, time)| time <= clock(cx, domain))
    }

    /// A key's open windows, for a query.
    pub(super) fn view<T>(&self, rows: &[(Bytes, Bytes)]) -> Result<Option<Vec<u8>>>
    where
        G: Trigger<T>,
        F: WindowFunction<T>,
    {
        let mut open = Vec::new();
        for (sub, value) in rows {
            let Some((&WINDOW, mut window)) = sub.split_first() else { continue };
            let state: WindowState<G::State, _> = WindowCodec::<T, F>::decode(value)?;
            if let Some(contents) = &state.contents {
                open.push(take_window(&mut window)?.open(self.function.show(contents)?));
            }
        }
        open.sort_by_key(|window| (window.start, window.end));
        (!open.is_empty()).then(|| show(&open)).transpose()
    }
}

/// The reason for calling the trigger.
enum Cause<'a, T> {
    Event(&'a T, Timestamp),
    Timer(&'a Timer),
}

type State<T, G, F> = WindowState<<G as Trigger<T>>::State, <F as WindowFunction<T>>::Contents>;

pub(super) struct WindowOperator<T, W, G: Trigger<T>, F: WindowFunction<T>> {
    windows: Arc<Windows<W, G, F>>,
    states: Cache<State<T, G, F>, WindowCodec<T, F>>,
    /// For merging windows: each key's windows in order. No two of them overlap or touch.
    index: Cache<Vec<Window>, IndexCodec>,
    events: OrderedState,
    next: Box<dyn Collector<F::Out>>,
    late: Box<dyn Collector<T>>,
    /// Buffers that are reused from event to event.
    assigned: Vec<Window>,
    sub: Vec<u8>,
}

impl<T, W: WindowAssigner<T>, G: Trigger<T>, F: WindowFunction<T>> WindowOperator<T, W, G, F> {
    pub(super) fn new(
        windows: Arc<Windows<W, G, F>>,
        next: Box<dyn Collector<F::Out>>,
        late: Box<dyn Collector<T>>,
    ) -> Self {
        let id = StateId(0);
        let (states, index, events) = (Cache::new(id), Cache::new(id), OrderedState::new(id));
        WindowOperator { windows, states, index, events, next, late, assigned: Vec::new(), sub: Vec::new() }
    }

    /// Merges a new window with those that it overlaps or touches. Returns the result, unless that has expired.
    fn merge(&mut self, new: Window, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<Option<Window>> {
        let known = self.index.get(cx, scope, &[INDEX])?.map_or(&[][..], Vec::as_slice);
        let earlier = &known[..known.partition_point(|old| old.start <= new.end)];
        let mut touched = earlier.len()..earlier.len();
        let latest_first = earlier.iter().rev().map(|old| old.span());
        let merged = Window::of(merge_sessions(new.span(), latest_first, |_| touched.start -= 1));
        if self.windows.has_expired(merged, cx) {
            return Ok(None);
        }
        if known[touched.clone()] == [merged] {
            return Ok(Some(merged));
        }
        let mut state = State::<T, G, F>::new();
        let parts: Vec<_> =
            self.index.entry(cx, scope, &[INDEX])?.get_or_insert_default().splice(touched, [merged]).collect();
        for part in parts {
            let part = self.remove(part, scope, cx)?.ok_or_else(damaged)?;
            self.windows.trigger.merge(&mut state.trigger, part.trigger);
            match (&mut state.contents, part.contents) {
                (Some(contents), Some(other)) => self.windows.function.merge(contents, other)?,
                (None, other) => state.contents = other,
                (Some(_), None) => {}
            }
        }
        set_sub_key(&mut self.sub, WINDOW, merged);
        *self.states.entry(cx, scope, &self.sub)? = Some(state);
        if let Some((domain, time)) = self.windows.expiry(merged) {
            cx.set_timer(domain, scope, time, &self.sub);
        }
        Ok(Some(merged))
    }

    /// Takes a window's state and deletes its timers.
    fn remove(&mut self, window: Window, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<Option<State<T, G, F>>> {
        set_sub_key(&mut self.sub, WINDOW, window);
        let state = self.states.entry(cx, scope, &self.sub)?.take();
        let timers = state.iter().flat_map(|state| state.timers.iter().copied()).chain(self.windows.expiry(window));
        timers.for_each(|(domain, time)| cx.delete_timer(domain, scope, time, &self.sub));
        Ok(state)
    }

    fn expire(&mut self, window: Window, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<()> {
        if let Some(contents) = self.remove(window, scope, cx)?.and_then(|state| state.contents) {
            self.windows.function.discard(contents, &mut Target { cx, events: &mut self.events, scope, window });
        }
        if self.windows.assigner.merges() {
            let known = self.index.entry(cx, scope, &[INDEX])?;
            known.iter_mut().for_each(|known| known.retain(|other| *other != window));
            known.take_if(|known| known.is_empty());
        }
        Ok(())
    }

    /// Gives an event or timer to a window's trigger, and does what the trigger asks for.
    fn handle(&mut self, cause: Cause<'_, T>, window: Window, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<()> {
        let Windows { trigger, function, domain, .. } = &*self.windows;
        let expiry = self.windows.expiry(window);
        set_sub_key(&mut self.sub, WINDOW, window);
        let slot = self.states.entry(cx, scope, &self.sub)?;
        if let (None, Some((domain, time))) = (&slot, expiry) {
            cx.set_timer(domain, scope, time, &self.sub);
        }
        let state = slot.get_or_insert_with(WindowState::new);
        let (watermark, now) = (cx.watermark(), cx.now());
        let mut target = Target { cx, events: &mut self.events, scope, window };
        let time = match cause {
            Cause::Event(event, time) => {
                function.add(state.contents.get_or_insert_with(|| function.empty()), event, &mut target)?;
                time
            }
            Cause::Timer(timer) => {
                let Some(at) = state.timers.iter().position(|own| *own == (timer.domain, timer.time)) else {
                    // The timer of the window's expiry, which the trigger has not asked for.
                    return Ok(());
                };
                state.timers.remove(at);
                timer.time
            }
        };

        let before = state.timers.clone();
        let mut context = TriggerContext { window, domain: *domain, time, watermark, now, timers: &mut state.timers };
        let (action, cause_time) = match cause {
            Cause::Event(event, _) => (trigger.on_event(&mut state.trigger, event, &mut context)?, time),
            Cause::Timer(timer) => (trigger.on_timer(&mut state.trigger, timer.domain, &mut context)?, time.previous()),
        };
        if state.timers.len() > MAX_TIMERS {
            let error = Error::new(ErrorKind::TooLarge, format!("a trigger has set more than {MAX_TIMERS} timers"));
            return Err(error.with_remedy("delete the timers that it no longer needs"));
        }
        for (domain, time) in before.iter().filter(|old| !state.timers.contains(old) && Some(**old) != expiry) {
            target.cx.delete_timer(*domain, scope, *time, &self.sub);
        }
        for (domain, time) in state.timers.iter().filter(|new| !before.contains(new)) {
            target.cx.set_timer(*domain, scope, *time, &self.sub);
        }

        if let Some(contents) = state.contents.as_ref().filter(|_| action.fires()) {
            let time = if window.is_endless() { cause_time } else { window.end.previous() };
            let fired = contain(|| function.fire(contents, &mut target, time, self.next.as_mut()));
            match cause {
                Cause::Event(..) => fired?,
                Cause::Timer(_) => settle(fired, self.windows.key, scope, window, target.cx)?,
            }
        }
        if let Some(contents) = state.contents.take_if(|_| action.purges()) {
            function.discard(contents, &mut target);
        }
        // Nothing else removes a window that never expires.
        if expiry.is_none() && !self.windows.assigner.merges() {
            slot.take_if(|it| it.contents.is_none() && it.timers.is_empty() && it.trigger == G::State::default());
        }
        Ok(())
    }
}

impl<T: Data, W: WindowAssigner<T>, G: Trigger<T>, F: WindowFunction<T>> Operator for WindowOperator<T, W, G, F> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let event: T = decode_event(record.payload)?;
        let time = match self.windows.assigner.domain() {
            Some(TimeDomain::Event) => Timestamp(check_time(record.time)?),
            Some(TimeDomain::Processing) => cx.now(),
            None => record.time,
        };
        let mut assigned = std::mem::take(&mut self.assigned);
        self.windows.assigner.assign(&event, time, &mut assigned);
        check_windows(&mut assigned)?;
        // An event between sliding windows is in none, and is late only if it would be late in any.
        let mut is_late = !assigned.is_empty() || time + self.windows.lateness < clock(cx, self.windows.domain);
        for window in assigned.drain(..) {
            let window = match self.windows.assigner.merges() {
                true => self.merge(window, record.scope, cx)?,
                false => Some(window).filter(|window| !self.windows.has_expired(*window, cx)),
            };
            if let Some(window) = window {
                is_late = false;
                self.handle(Cause::Event(&event, record.time), window, record.scope, cx)?;
            }
        }
        self.assigned = assigned;
        if is_late {
            cx.count_late();
            self.late.collect(event, record.time, cx.output())?;
        }
        Ok(())
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        let (kind, mut rest) = timer.tag().split_first().ok_or_else(damaged)?;
        let (window, scope) = (take_window(&mut rest)?, timer.scope());
        if *kind == EVENTS {
            return continue_deleting(&mut Target { cx, events: &mut self.events, scope, window }, rest);
        }
        if self.windows.expiry(window) != Some((timer.domain, timer.time)) {
            return self.handle(Cause::Timer(timer), window, scope, cx);
        }
        // Whatever a failing trigger leaves behind is removed with the window.
        let handled = contain(|| self.handle(Cause::Timer(timer), window, scope, cx));
        settle(handled, self.windows.key, scope, window, cx)?;
        self.expire(window, scope, cx)
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.index.flush(cx)?;
        self.states.flush(cx)?;
        self.events.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.states.bytes() + self.index.bytes()
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}

/// Checks what an assigner gave for one event, and removes duplicates.
pub(crate) fn check_windows(windows: &mut Vec<Window>) -> Result<()> {
    windows.sort_unstable();
    windows.dedup();
    let cause = match windows.iter().find(|window| window.start >= window.end) {
        Some(Window { start, end }) => {
            format!("an event was assigned to the empty window from {} to {}", start.0, end.0)
        }
        None if windows.len() > MAX_WINDOWS => format!("an event was assigned to more than {MAX_WINDOWS} windows"),
        None => return Ok(()),
    };
    Err(Error::failed(cause).with_remedy("correct the window assigner"))
}
