//! The definition of a pattern.

use super::automaton::{Automaton, Skip, Step};
use super::operator::Matched;
use crate::engine::TimeDomain;
use crate::error::{Error, ErrorKind, Result};
use crate::window::span::check_span;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

type Condition<T> = Arc<dyn Fn(&T, &Matched<'_, T>) -> bool + Send + Sync>;

/// Which event may begin the next match of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AfterMatch {
    /// The event after the match's first. So every event may begin one, and matches overlap.
    #[default]
    SkipToNext,
    /// The event after its last. Matches do not overlap.
    SkipPastLast,
    /// The first event of the step with this name. If it has none, or that is the match's first, as `SkipToNext`.
    SkipToFirst(String),
    /// The last event of the step with this name, likewise.
    SkipToLast(String),
}

/// A sequence of named steps, for [`KeyedStream::detect`](crate::KeyedStream::detect).
///
/// Conditions and quantifiers apply to the step that was added last. A step takes one event and has no condition
/// unless they say otherwise.
///
/// ```
/// use keystead_stream::*;
///
/// // Three or more small amounts, then one that is a hundred times the last of them, within ten minutes.
/// let pattern = Pattern::<i64>::begin("small")
///     .when(|cents| *cents < 200)
///     .repeat(3..)
///     .followed_by("large")
///     .when_matched(|cents, matched| matched.last("small").is_some_and(|small| *cents >= 100 * small))
///     .within(10 * MINUTE)
///     .after_match(AfterMatch::SkipPastLast);
/// ```
#[derive(Clone)]
#[must_use]
pub struct Pattern<T> {
    pub(super) names: Vec<String>,
    pub(super) conditions: Vec<Vec<Condition<T>>>,
    pub(super) domain: TimeDomain,
    steps: Vec<Step>,
    within: Option<Duration>,
    after_match: AfterMatch,
}

impl<T> Pattern<T> {
    /// A pattern of one step.
    pub fn begin(name: &str) -> Self {
        let (names, conditions, steps) = (Vec::new(), Vec::new(), Vec::new());
        Pattern {
            names,
            conditions,
            domain: TimeDomain::Event,
            steps,
            within: None,
            after_match: AfterMatch::default(),
        }
        .next(name)
    }

    /// Adds a step that begins with the very next event (strict contiguity).
    pub fn next(self, name: &str) -> Self {
        self.add(name, true, false)
    }

    /// Adds a step that skips events until one meets its condition (relaxed contiguity).
    pub fn followed_by(self, name: &str) -> Self {
        self.add(name, false, false)
    }

    /// Adds a negation: the very next event must not meet its condition.
    pub fn not_next(self, name: &str) -> Self {
        self.add(name, true, true)
    }

    /// Adds a negation: no event may meet its condition, up to and including the first of the next step. At the end
    /// of a pattern it holds until the time of [`Pattern::within`] is up.
    pub fn not_followed_by(self, name: &str) -> Self {
        self.add(name, false, true)
    }

    /// Adds a condition to the step. All of its conditions must hold.
    pub fn when(self, condition: impl Fn(&T) -> bool + Send + Sync + 'static) -> Self {
        self.require(Arc::new(move |event, _| condition(event)))
    }

    /// As [`Pattern::when`], for a condition that also sees the events that the partial match has taken before.
    pub fn when_matched(self, condition: impl Fn(&T, &Matched<'_, T>) -> bool + Send + Sync + 'static) -> Self {
        self.change(|step| step.sees_history = true).require(Arc::new(condition))
    }

    /// Lets the step take a number of events in this range, such as `2..=4` or `1..`.
    pub fn repeat(self, times: impl RangeBounds<u32>) -> Self {
        let min = match times.start_bound() {
            Bound::Included(min) => *min,
            Bound::Excluded(below) => below.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let max = match times.end_bound() {
            Bound::Included(max) => Some(*max),
            Bound::Excluded(above) => Some(above.saturating_sub(1)),
            Bound::Unbounded => None,
        };
        self.change(|step| (step.min, step.max) = (min, max))
    }

    /// Lets the step take exactly this many events.
    pub fn times(self, times: u32) -> Self {
        self.repeat(times..=times)
    }

    /// Lets the step take one event or none.
    pub fn optional(self) -> Self {
        self.repeat(0..=1)
    }

    /// Allows no other event between those of the step.
    pub fn consecutive(self) -> Self {
        self.change(|step| step.consecutive = true)
    }

    /// Prefers the match in which the step has the fewest events. By default a step is greedy: it prefers the most.
    pub fn reluctant(self) -> Self {
        self.change(|step| step.greedy = false)
    }

    /// Requires a match's last event to be less than this span after its first. Partial matches time out then.
    pub fn within(self, span: Duration) -> Self {
        Pattern { within: Some(span), ..self }
    }

    /// Sets the skip strategy.
    pub fn after_match(self, after_match: AfterMatch) -> Self {
        Pattern { after_match, ..self }
    }

    /// Takes events in the order of their arrival, and measures [`Pattern::within`] in processing time.
    pub fn processing_time(self) -> Self {
        Pattern { domain: TimeDomain::Processing, ..self }
    }

    fn add(mut self, name: &str, strict: bool, negated: bool) -> Self {
        self.names.push(name.to_owned());
        self.conditions.push(Vec::new());
        let (greedy, consecutive, sees_history) = (true, false, false);
        self.steps.push(Step { min: 1, max: Some(1), greedy, strict, consecutive, negated, sees_history });
        self
    }

    fn change(mut self, change: impl FnOnce(&mut Step)) -> Self {
        if let Some(step) = self.steps.last_mut() {
            change(step);
        }
        self
    }

    fn require(mut self, condition: Condition<T>) -> Self {
        if let Some(conditions) = self.conditions.last_mut() {
            conditions.push(condition);
        }
        self
    }

    pub(super) fn compile(&self) -> Result<Automaton> {
        let names = &self.names;
        if let Some((_, name)) = names.iter().enumerate().find(|(at, name)| names[..*at].contains(name)) {
            let error = Error::new(ErrorKind::Invalid, format!("the pattern has two steps named {name:?}"));
            return Err(error.with_remedy("rename one of the two"));
        }
        let skip = match &self.after_match {
            AfterMatch::SkipToNext => Skip::ToNext,
            AfterMatch::SkipPastLast => Skip::PastLast,
            AfterMatch::SkipToFirst(name) => Skip::ToFirst(find_step(names, name)?),
            AfterMatch::SkipToLast(name) => Skip::ToLast(find_step(names, name)?),
        };
        let within = self.within.map(|span| check_span("the time limit of a pattern", span)).transpose()?;
        Automaton::new(self.steps.clone(), within, skip)
    }
}

pub(super) fn find_step(names: &[String], name: &str) -> Result<usize> {
    names.iter().position(|known| known == name).ok_or_else(|| {
        Error::failed(format!("the pattern has no step {name:?}")).with_remedy(format!("use one of {names:?}"))
    })
}
