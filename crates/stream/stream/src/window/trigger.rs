//! Triggers, which decide when a window fires and when its contents are purged.

use super::Window;
use super::span::{check_span, span_text};
use crate::collector::Data;
use crate::engine::TimeDomain;
use crate::error::{Error, ErrorKind, Result};
use crate::time::{Timestamp, millis};
use smallvec::SmallVec;
use std::time::Duration;

/// The timers that a window's trigger has set.
pub(super) type TriggerTimers = SmallVec<(TimeDomain, Timestamp), 2>;

/// What happens to a window after an event or timer. A window without contents emits nothing when it fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TriggerAction {
    /// Nothing.
    Continue,
    /// Emit its result and keep its contents.
    Fire,
    /// Discard its contents.
    Purge,
    /// Emit its result, then discard its contents.
    FireAndPurge,
}

impl TriggerAction {
    fn new(fires: bool, purges: bool) -> Self {
        match (fires, purges) {
            (false, false) => TriggerAction::Continue,
            (true, false) => TriggerAction::Fire,
            (false, true) => TriggerAction::Purge,
            (true, true) => TriggerAction::FireAndPurge,
        }
    }

    /// `Fire` if the condition holds, and otherwise `Continue`.
    pub fn fire_if(condition: bool) -> Self {
        TriggerAction::new(condition, false)
    }

    pub(super) fn fires(self) -> bool {
        matches!(self, TriggerAction::Fire | TriggerAction::FireAndPurge)
    }

    pub(super) fn purges(self) -> bool {
        matches!(self, TriggerAction::Purge | TriggerAction::FireAndPurge)
    }

    fn or(self, other: Self) -> Self {
        TriggerAction::new(self.fires() || other.fires(), self.purges() || other.purges())
    }
}

/// What a trigger knows about its window, and its timers.
pub struct TriggerContext<'a> {
    pub(super) window: Window,
    pub(super) domain: TimeDomain,
    pub(super) time: Timestamp,
    pub(super) watermark: Timestamp,
    pub(super) now: Timestamp,
    pub(super) timers: &'a mut TriggerTimers,
}

impl TriggerContext<'_> {
    /// The window.
    pub fn window(&self) -> Window {
        self.window
    }

    /// The clock by which the window ends.
    pub fn domain(&self) -> TimeDomain {
        self.domain
    }

    /// The event time of the current event, or the time of the current timer.
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// The watermark.
    pub fn watermark(&self) -> Timestamp {
        self.watermark
    }

    /// The processing time.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// Whether the window's clock has reached its end.
    pub fn has_ended(&self) -> bool {
        self.window.end <= if self.domain == TimeDomain::Event { self.watermark } else { self.now }
    }

    /// Sets a timer for this window, unless the same one is set. A window has at most 64, and they are deleted when
    /// it expires. After the end of the input, only an event-time window that has an end takes new timers.
    pub fn set_timer(&mut self, domain: TimeDomain, time: Timestamp) {
        // At the end of the input every timer is due, so only the window's expiry can stop one that repeats.
        let is_bounded = (domain, self.domain) == (TimeDomain::Event, TimeDomain::Event) && !self.window.is_endless();
        if (is_bounded || self.watermark < Timestamp::MAX) && !self.timers.contains(&(domain, time)) {
            self.timers.push((domain, time));
        }
    }

    /// Deletes a timer of this window, if it is set.
    pub fn delete_timer(&mut self, domain: TimeDomain, time: Timestamp) {
        self.timers.retain(|timer| *timer != (domain, time));
    }
}

/// Decides when a window fires. A pair of triggers is a trigger that acts when either of the two does.
pub trait Trigger<T>: Send + Sync + 'static {
    /// What it remembers about one window of one key; `()` if nothing.
    type State: Data + Default + PartialEq;

    /// Called after an event was added to the window.
    fn on_event(&self, state: &mut Self::State, event: &T, cx: &mut TriggerContext<'_>) -> Result<TriggerAction>;

    /// Called when a timer of the window is due; its time is `cx.time()`. In a pair, it may be the other's timer.
    fn on_timer(
        &self,
        state: &mut Self::State,
        domain: TimeDomain,
        cx: &mut TriggerContext<'_>,
    ) -> Result<TriggerAction> {
        let _ = (state, domain, cx);
        Ok(TriggerAction::Continue)
    }

    /// Adds the state of a window that merges into a larger one, whose state begins as the default. The timers of
    /// the former are deleted, and [`Trigger::on_event`] follows for the event that caused the merge.
    fn merge(&self, state: &mut Self::State, other: Self::State);

    /// Whether it sets event-time timers whatever the window's clock is, so that its stream needs event time.
    fn needs_event_time(&self) -> bool {
        false
    }

    /// Checks its arguments. An error refuses the pipeline.
    fn check(&self) -> Result<()> {
        Ok(())
    }

    /// A few words that name it and its arguments. They appear in the plan, and code with other words cannot take
    /// the pipeline's state over.
    fn describe(&self) -> String {
        "by a custom trigger".to_owned()
    }
}

/// Fires when the window's clock, the watermark or the processing time, reaches its end, and again at each event
/// that arrives within the allowed lateness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndTrigger;

impl EndTrigger {
    fn after_event(cx: &mut TriggerContext<'_>) -> TriggerAction {
        if !cx.has_ended() {
            cx.set_timer(cx.domain, cx.window.end);
        }
        TriggerAction::fire_if(cx.has_ended())
    }

    fn is_due(domain: TimeDomain, cx: &TriggerContext<'_>) -> bool {
        (domain, cx.time) == (cx.domain, cx.window.end)
    }
}

impl<T> Trigger<T> for EndTrigger {
    type State = ();

    fn on_event(&self, (): &mut (), _: &T, cx: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        Ok(EndTrigger::after_event(cx))
    }

    fn on_timer(&self, (): &mut (), domain: TimeDomain, cx: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        Ok(TriggerAction::fire_if(EndTrigger::is_due(domain, cx)))
    }

    fn merge(&self, (): &mut (), (): ()) {}

    fn describe(&self) -> String {
        "at the end".to_owned()
    }
}

/// Fires after every so many events, and not at the window's end. `(CountTrigger::of(n), EndTrigger)` does both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CountTrigger(u64);

impl CountTrigger {
    /// Fires when this many events have arrived since it last fired.
    pub fn of(events: u64) -> Self {
        CountTrigger(events)
    }
}

impl<T> Trigger<T> for CountTrigger {
    type State = u64;

    fn on_event(&self, count: &mut u64, _: &T, _: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        *count = if *count + 1 >= self.0 { 0 } else { *count + 1 };
        Ok(TriggerAction::fire_if(*count == 0))
    }

    fn merge(&self, count: &mut u64, other: u64) {
        *count += other;
    }

    fn check(&self) -> Result<()> {
        match self.0 {
            0 => {
                Err(Error::new(ErrorKind::Invalid, "a window cannot fire every 0 events").with_remedy("use 1 or more"))
            }
            _ => Ok(()),
        }
    }

    fn describe(&self) -> String {
        format!("every {} events", self.0)
    }
}

/// Fires early, at every multiple of an interval after the window's first event, and then as [`EndTrigger`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntervalTrigger {
    interval: Duration,
    domain: TimeDomain,
}

impl IntervalTrigger {
    /// Fires as the watermark passes the multiples of `interval`.
    pub fn event_time(interval: Duration) -> Self {
        IntervalTrigger { interval, domain: TimeDomain::Event }
    }

    /// Fires as the processing time passes the multiples of `interval`.
    pub fn processing_time(interval: Duration) -> Self {
        IntervalTrigger { interval, domain: TimeDomain::Processing }
    }

    fn schedule(&self, next: Timestamp, cx: &mut TriggerContext<'_>) {
        if self.domain != cx.domain || next < cx.window.end {
            cx.set_timer(self.domain, next);
        }
    }
}

impl<T> Trigger<T> for IntervalTrigger {
    /// The next early firing.
    type State = Option<Timestamp>;

    fn on_event(&self, next: &mut Self::State, _: &T, cx: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        if !cx.has_ended() {
            let time = if self.domain == TimeDomain::Event { cx.time } else { cx.now };
            let interval = millis(self.interval);
            let first = Timestamp(time.0.saturating_add(interval - time.0.rem_euclid(interval)));
            self.schedule(*next.get_or_insert(first), cx);
        }
        Ok(EndTrigger::after_event(cx))
    }

    fn on_timer(
        &self,
        next: &mut Self::State,
        domain: TimeDomain,
        cx: &mut TriggerContext<'_>,
    ) -> Result<TriggerAction> {
        if EndTrigger::is_due(domain, cx) {
            if let Some(next) = next.take() {
                cx.delete_timer(self.domain, next);
            }
            return Ok(TriggerAction::Fire);
        }
        let is_due = domain == self.domain && *next == Some(cx.time);
        if is_due {
            self.schedule(*next.insert(cx.time + self.interval), cx);
        }
        Ok(TriggerAction::fire_if(is_due))
    }

    fn merge(&self, next: &mut Self::State, other: Self::State) {
        *next = next.iter().copied().chain(other).min();
    }

    fn needs_event_time(&self) -> bool {
        self.domain == TimeDomain::Event
    }

    fn check(&self) -> Result<()> {
        check_span("a trigger's interval", self.interval).map(drop)
    }

    fn describe(&self) -> String {
        let domain = if self.domain == TimeDomain::Event { "event" } else { "processing" };
        format!("every {} of {domain} time and at the end", span_text(self.interval))
    }
}

/// Discards a window's contents whenever another trigger fires it, so that each result covers only new events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PurgingTrigger<G>(G);

impl<G> PurgingTrigger<G> {
    /// Purges when `trigger` fires.
    pub fn of(trigger: G) -> Self {
        PurgingTrigger(trigger)
    }
}

fn purging(action: TriggerAction) -> TriggerAction {
    if action.fires() { TriggerAction::FireAndPurge } else { action }
}

impl<T, G: Trigger<T>> Trigger<T> for PurgingTrigger<G> {
    type State = G::State;

    fn on_event(&self, state: &mut G::State, event: &T, cx: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        self.0.on_event(state, event, cx).map(purging)
    }

    fn on_timer(&self, state: &mut G::State, domain: TimeDomain, cx: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        self.0.on_timer(state, domain, cx).map(purging)
    }

    fn merge(&self, state: &mut G::State, other: G::State) {
        self.0.merge(state, other);
    }

    fn needs_event_time(&self) -> bool {
        self.0.needs_event_time()
    }

    fn check(&self) -> Result<()> {
        self.0.check()
    }

    fn describe(&self) -> String {
        format!("{}, purging", self.0.describe())
    }
}

impl<T, A: Trigger<T>, B: Trigger<T>> Trigger<T> for (A, B) {
    type State = (A::State, B::State);

    fn on_event(&self, state: &mut Self::State, event: &T, cx: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        Ok(self.0.on_event(&mut state.0, event, cx)?.or(self.1.on_event(&mut state.1, event, cx)?))
    }

    fn on_timer(
        &self,
        state: &mut Self::State,
        domain: TimeDomain,
        cx: &mut TriggerContext<'_>,
    ) -> Result<TriggerAction> {
        Ok(self.0.on_timer(&mut state.0, domain, cx)?.or(self.1.on_timer(&mut state.1, domain, cx)?))
    }

    fn merge(&self, state: &mut Self::State, other: Self::State) {
        self.0.merge(&mut state.0, other.0);
        self.1.merge(&mut state.1, other.1);
    }

    fn needs_event_time(&self) -> bool {
        self.0.needs_event_time() || self.1.needs_event_time()
    }

    fn check(&self) -> Result<()> {
        self.0.check().and_then(|()| self.1.check())
    }

    fn describe(&self) -> String {
        format!("{} and {}", self.0.describe(), self.1.describe())
    }
}
