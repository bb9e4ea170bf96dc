//! Windows of keyed streams: assigners put events into windows, triggers fire them, and functions give the results.

pub(crate) mod arithmetic;
mod assigner;
mod calendar;
mod combine;
mod function;
mod operator;
mod panes;
pub(crate) mod span;
mod state;
mod stream;
mod trigger;
pub(crate) mod zone;

pub use assigner::{CountWindows, Global, Sessions, Sliding, Tumbling, WindowAssigner};
pub use calendar::CalendarWindows;
pub(crate) use operator::check_windows;
pub use stream::WindowedStream;
pub use trigger::{CountTrigger, EndTrigger, IntervalTrigger, PurgingTrigger, Trigger, TriggerAction, TriggerContext};

use crate::engine::{Context, Scope, TimeDomain};
use crate::error::Result;
use crate::key::KeyFormat;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The span of time from `start` up to, but not including, `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Window {
    /// Its first millisecond.
    pub start: Timestamp,
    /// The millisecond after its last.
    pub end: Timestamp,
}

impl Window {
    /// The window that covers all time, and never expires.
    pub const GLOBAL: Window = Window { start: Timestamp::MIN, end: Timestamp::MAX };

    fn at(start: i64, length: i64) -> Window {
        Window { start: Timestamp(start), end: Timestamp(start.saturating_add(length)) }
    }

    fn of((start, end): arithmetic::Span) -> Window {
        Window { start: Timestamp(start), end: Timestamp(end) }
    }

    fn span(self) -> arithmetic::Span {
        (self.start.0, self.end.0)
    }

    fn is_endless(self) -> bool {
        self.end == Timestamp::MAX
    }

    fn result<K, V>(self, key: K, value: V) -> Windowed<K, V> {
        Windowed { key, start: self.start, end: self.end, value }
    }

    fn open<V>(self, value: V) -> OpenWindow<V> {
        OpenWindow { start: self.start, end: self.end, value }
    }
}

/// The result of one firing of a window.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Windowed<K, V> {
    /// The key.
    pub key: K,
    /// The window's first millisecond.
    pub start: Timestamp,
    /// The millisecond after its last.
    pub end: Timestamp,
    /// The result.
    pub value: V,
}

/// A window that holds events and has not expired. A query of a window stage returns a key's list of them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OpenWindow<V> {
    /// The window's first millisecond.
    pub start: Timestamp,
    /// The millisecond after its last.
    pub end: Timestamp,
    /// The result so far; for [`WindowedStream::process`], the number of events.
    pub value: V,
}

/// How far time has come in a domain.
#[inline]
fn clock(cx: &Context<'_>, domain: TimeDomain) -> Timestamp {
    match domain {
        TimeDomain::Event => cx.watermark(),
        TimeDomain::Processing => cx.now(),
    }
}

/// Applies the error policy to a window's firing at a timer. If the grid set the timer aside instead, the window
/// would never be removed, and the timers that follow from it would never be set.
fn settle(fired: Result<()>, key: KeyFormat, scope: Scope<'_>, window: Window, cx: &mut Context<'_>) -> Result<()> {
    fired.or_else(|error| {
        let (key, start, end) = (key.show(scope.key), window.start.0, window.end.0);
        cx.output().reject(error, &format!("the window from {start} to {end} of the key {key}"))
    })
}
