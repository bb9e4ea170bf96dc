//! Assigners, which say which windows an event belongs to.

use super::Window;
use super::arithmetic::Grid;
use super::span::{check_span, span_text};
use super::trigger::{CountTrigger, EndTrigger, PurgingTrigger, Trigger};
use crate::engine::TimeDomain;
use crate::error::{Error, ErrorKind, Result};
use crate::time::{Timestamp, millis};
use std::time::Duration;

/// The number of windows that one event may belong to.
pub(super) const MAX_WINDOWS: usize = 10_000;

/// Says which windows an event belongs to.
pub trait WindowAssigner<T>: Send + Sync + 'static {
    /// The trigger that is used unless another is chosen; usually [`EndTrigger`].
    type Trigger: Trigger<T>;

    /// Appends the event's windows, at most 10,000. `time` is its time in the assigner's [domain](Self::domain).
    fn assign(&self, event: &T, time: Timestamp, windows: &mut Vec<Window>);

    /// The default trigger.
    fn trigger(&self) -> Self::Trigger;

    /// The clock by which the windows end; `None` if the only window is [`Window::GLOBAL`].
    fn domain(&self) -> Option<TimeDomain> {
        Some(TimeDomain::Event)
    }

    /// Whether a key's windows merge when they overlap or touch, as sessions do.
    fn merges(&self) -> bool {
        false
    }

    /// The sliding windows that it is equal to, with its default trigger, if any. They can share panes.
    fn as_sliding(&self) -> Option<Sliding> {
        None
    }

    /// Checks its arguments. An error refuses the pipeline.
    fn check(&self) -> Result<()> {
        Ok(())
    }

    /// A few words that name it and its arguments. They appear in the plan, and code with other words cannot take
    /// the pipeline's state over.
    fn describe(&self) -> String {
        "custom windows".to_owned()
    }
}

fn invalid(cause: String, remedy: &str) -> Result<()> {
    Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy))
}

pub(super) fn domain_text(domain: TimeDomain) -> &'static str {
    if domain == TimeDomain::Processing { " in processing time" } else { "" }
}

/// Windows of one size that follow each other without gap or overlap. One of them starts at the beginning of 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tumbling(Sliding);

impl Tumbling {
    /// Windows of this size, in event time.
    pub fn of(size: Duration) -> Self {
        Tumbling(Sliding::of(size, size))
    }

    /// Starts the windows later by less than their size. Days in UTC+8 have an offset of 16 hours.
    #[must_use]
    pub fn offset(self, offset: Duration) -> Self {
        Tumbling(self.0.offset(offset))
    }

    /// Uses the time at which an event is processed instead of its event time.
    #[must_use]
    pub fn processing_time(self) -> Self {
        Tumbling(self.0.processing_time())
    }
}

impl<T> WindowAssigner<T> for Tumbling {
    type Trigger = EndTrigger;

    fn assign(&self, event: &T, time: Timestamp, windows: &mut Vec<Window>) {
        self.0.assign(event, time, windows);
    }

    fn trigger(&self) -> EndTrigger {
        EndTrigger
    }

    fn domain(&self) -> Option<TimeDomain> {
        Some(self.0.domain)
    }

    fn as_sliding(&self) -> Option<Sliding> {
        Some(self.0)
    }

    fn check(&self) -> Result<()> {
        WindowAssigner::<T>::check(&self.0)
    }

    fn describe(&self) -> String {
        format!("tumbling windows of {}{}", span_text(self.0.size), self.0.options_text())
    }
}

/// Windows of one size that start at regular intervals. One of them starts at the beginning of 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sliding {
    pub(super) size: Duration,
    pub(super) slide: Duration,
    pub(super) offset: Duration,
    pub(super) domain: TimeDomain,
}

impl Sliding {
    /// Windows of the given size, of which one starts every `slide`, in event time.
    pub fn of(size: Duration, slide: Duration) -> Self {
        Sliding { size, slide, offset: Duration::ZERO, domain: TimeDomain::Event }
    }

    /// Starts the windows later by less than the slide.
    #[must_use]
    pub fn offset(self, offset: Duration) -> Self {
        Sliding { offset, ..self }
    }

    /// Uses the time at which an event is processed instead of its event time.
    #[must_use]
    pub fn processing_time(self) -> Self {
        Sliding { domain: TimeDomain::Processing, ..self }
    }

    #[inline]
    pub(super) fn grid(&self) -> Grid {
        Grid::sliding(millis(self.size), millis(self.slide), millis(self.offset))
    }

    fn options_text(&self) -> String {
        let offset =
            if self.offset.is_zero() { String::new() } else { format!(" offset by {}", span_text(self.offset)) };
        offset + domain_text(self.domain)
    }
}

impl<T> WindowAssigner<T> for Sliding {
    type Trigger = EndTrigger;

    fn assign(&self, _: &T, time: Timestamp, windows: &mut Vec<Window>) {
        windows.extend(self.grid().windows(time.0).map(Window::of));
    }

    fn trigger(&self) -> EndTrigger {
        EndTrigger
    }

    fn domain(&self) -> Option<TimeDomain> {
        Some(self.domain)
    }

    fn as_sliding(&self) -> Option<Sliding> {
        Some(*self)
    }

    fn check(&self) -> Result<()> {
        let (size, slide) = (check_span("a window's size", self.size)?, check_span("a window's slide", self.slide)?);
        if !self.offset.is_zero() && check_span("a window's offset", self.offset)? >= slide {
            let cause = format!("the offset {} is not less than {}", span_text(self.offset), span_text(self.slide));
            return invalid(cause, "use an offset below the distance between two windows' starts");
        }
        match size.cast_unsigned().div_ceil(slide.cast_unsigned()) {
            count if count > MAX_WINDOWS as u64 => invalid(
                format!("an event would be in {count} windows; the limit is {MAX_WINDOWS}"),
                "use a longer slide",
            ),
            _ => Ok(()),
        }
    }

    fn describe(&self) -> String {
        format!("sliding windows of {} every {}{}", span_text(self.size), span_text(self.slide), self.options_text())
    }
}

/// Windows of activity: a session lasts from its first event until a gap after its last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sessions {
    gap: Duration,
    domain: TimeDomain,
}

impl Sessions {
    /// Sessions in event time. Events of a key that are at most `gap` apart are in the same session.
    pub fn with_gap(gap: Duration) -> Self {
        Sessions { gap, domain: TimeDomain::Event }
    }

    /// Uses the time at which an event is processed instead of its event time.
    #[must_use]
    pub fn processing_time(self) -> Self {
        Sessions { domain: TimeDomain::Processing, ..self }
    }
}

impl<T> WindowAssigner<T> for Sessions {
    type Trigger = EndTrigger;

    fn assign(&self, _: &T, time: Timestamp, windows: &mut Vec<Window>) {
        windows.push(Window::at(time.0, millis(self.gap)));
    }

    fn trigger(&self) -> EndTrigger {
        EndTrigger
    }

    fn domain(&self) -> Option<TimeDomain> {
        Some(self.domain)
    }

    fn merges(&self) -> bool {
        true
    }

    fn check(&self) -> Result<()> {
        check_span("a session's gap", self.gap).map(drop)
    }

    fn describe(&self) -> String {
        format!("sessions with a gap of {}{}", span_text(self.gap), domain_text(self.domain))
    }
}

/// One window per key that holds all of its events. By default it fires at the end of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Global;

impl<T> WindowAssigner<T> for Global {
    type Trigger = EndTrigger;

    fn assign(&self, _: &T, _: Timestamp, windows: &mut Vec<Window>) {
        windows.push(Window::GLOBAL);
    }

    fn trigger(&self) -> EndTrigger {
        EndTrigger
    }

    fn domain(&self) -> Option<TimeDomain> {
        None
    }

    fn describe(&self) -> String {
        "global windows".to_owned()
    }
}

/// Windows of a fixed number of a key's events, in the order of arrival. An incomplete window never fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CountWindows(u64);

impl CountWindows {
    /// Windows of this many events.
    pub fn of(events: u64) -> Self {
        CountWindows(events)
    }
}

impl<T> WindowAssigner<T> for CountWindows {
    type Trigger = PurgingTrigger<CountTrigger>;

    fn assign(&self, _: &T, _: Timestamp, windows: &mut Vec<Window>) {
        windows.push(Window::GLOBAL);
    }

    fn trigger(&self) -> Self::Trigger {
        PurgingTrigger::of(CountTrigger::of(self.0))
    }

    fn domain(&self) -> Option<TimeDomain> {
        None
    }

    fn describe(&self) -> String {
        format!("windows of {} events", self.0)
    }
}
