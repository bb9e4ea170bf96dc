//! The stage that detects a typed [`Pattern`]. It stores events as MessagePack with field names.

use super::builder::{Pattern, find_step};
use super::detector::{Detector, Matching};
use super::partial::Taken;
use super::progress::{Progress, ProgressCodec};
use crate::aggregate::{keyed_state, read_key, show};
use crate::collector::{Collector, Data};
use crate::engine::{Context, Named, Operator, Record, StateCodec, TimeDomain, Timer};
use crate::error::{Error, Result, contain};
use crate::event::{decode_event, describe_event};
use crate::key::Key;
use crate::stream::{KeyedStream, Stream};
use crate::time::Timestamp;
use crate::transform::{CreateSideOperator, SideStageSpec};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::sync::Arc;

/// The events that a partial match has taken so far. Naming a step that the pattern lacks is an error of the event.
pub struct Matched<'a, T> {
    names: &'a [String],
    taken: &'a Taken<'a, T>,
    failed: Cell<Option<Error>>,
}

impl<'a, T> Matched<'a, T> {
    /// The events of a step, in order.
    pub fn events(&self, step: &str) -> impl DoubleEndedIterator<Item = &'a T> + use<'a, T> {
        let step = find_step(self.names, step).map_err(|error| self.failed.set(Some(error)));
        self.taken.of(Some(step.unwrap_or(usize::MAX)))
    }

    /// The first event of a step.
    pub fn first(&self, step: &str) -> Option<&'a T> {
        self.events(step).next()
    }

    /// The last event of a step.
    pub fn last(&self, step: &str) -> Option<&'a T> {
        self.events(step).next_back()
    }

    /// The events of all steps, in order.
    pub fn all(&self) -> impl DoubleEndedIterator<Item = &'a T> + use<'a, T> {
        self.taken.of(None)
    }
}

/// A match of a pattern, or a partial match that has timed out.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PatternMatch<K, T> {
    /// The key.
    pub key: K,
    /// The name and the events of each step that has taken any, in order.
    pub steps: Vec<(String, Vec<T>)>,
}

impl<K, T> PatternMatch<K, T> {
    /// The events of a step; none if it is not in [`PatternMatch::steps`].
    pub fn events(&self, step: &str) -> &[T] {
        self.steps.iter().find(|(name, _)| name == step).map_or(&[], |(_, events)| events)
    }
}

type Matches<K, T> = Stream<PatternMatch<K, T>>;

impl<K: Key + Data, T: Data> KeyedStream<K, T> {
    /// Adds a stage that emits the matches of a pattern in each key's events. It takes them in the order of their
    /// event times, and equal ones in the order of arrival. Late events are counted and dropped.
    ///
    /// A match has the event time at which it became certain. A key has at most 10,000 partial matches with 100,000
    /// events. A query of the state `matches` returns their number.
    pub fn detect(&self, uid: &str, pattern: Pattern<T>) -> Matches<K, T> {
        self.add_detector(uid, pattern, false).0
    }

    /// As [`KeyedStream::detect`]. The second stream has, for each event that began a partial match and no match
    /// [within](Pattern::within) the time limit, the preferred partial match that was left.
    pub fn detect_with_timeouts(&self, uid: &str, pattern: Pattern<T>) -> (Matches<K, T>, Matches<K, T>) {
        self.add_detector(uid, pattern, true)
    }

    fn add_detector(&self, uid: &str, pattern: Pattern<T>, wants_timeouts: bool) -> (Matches<K, T>, Matches<K, T>) {
        if pattern.domain == TimeDomain::Event {
            self.require_event_time(uid, "a pattern");
        }
        let automaton = match pattern.compile() {
            Ok(automaton) => Arc::new(automaton),
            Err(error) => {
                self.pipeline().refuse(error.at(format!("stage {uid}")));
                let nothing = self.unkeyed().flat_map(|_| None);
                return (nothing.clone(), nothing);
            }
        };
        let clock = if pattern.domain == TimeDomain::Event { "" } else { " in processing time" };
        let label = format!("pattern {}{clock}", pattern.names.join(", "));
        let [(matches, matches_format), (events, events_format)] = Detector::<T>::STATES;
        let format = format!("{matches_format} {}{clock}", automaton.describe());
        let mut states = keyed_state::<K>(matches, format, Arc::new(view));
        states.extend(keyed_state::<K>(events, events_format.to_owned(), Arc::new(|_, _| Ok(None))));
        let pattern = Arc::new(pattern);
        let create: CreateSideOperator<PatternMatch<K, T>, PatternMatch<K, T>> = Arc::new(move |next, timeouts| {
            let front = Front { pattern: Arc::clone(&pattern), next, timeouts: wants_timeouts.then_some(timeouts) };
            let detector = Detector::new(Arc::clone(&automaton), pattern.domain);
            Box::new(PatternOperator { detector, front, event: Vec::new() })
        });
        self.transform_with_side(uid, SideStageSpec { label, states, create })
    }
}

fn view(rows: &[(Bytes, Bytes)], _: Timestamp) -> Result<Option<Vec<u8>>> {
    let Some((_, value)) = rows.first() else { return Ok(None) };
    let progress: Progress<()> = ProgressCodec::decode(value)?;
    show(&progress.partials.len()).map(Some)
}

struct Front<K, T> {
    pattern: Arc<Pattern<T>>,
    next: Box<dyn Collector<PatternMatch<K, T>>>,
    timeouts: Option<Box<dyn Collector<PatternMatch<K, T>>>>,
}

impl<K: Key, T: Data> Matching for Front<K, T> {
    type Event = T;

    fn decode(&self, bytes: &[u8]) -> Result<T> {
        Named::decode(bytes)
    }

    fn accepts(&mut self, step: usize, event: &T, taken: &Taken<'_, T>) -> Result<bool> {
        let matched = Matched { names: &self.pattern.names, taken, failed: Cell::new(None) };
        let holds = self.pattern.conditions[step].iter().all(|condition| condition(event, &matched));
        matched.failed.take().map_or(Ok(holds), Err)
    }

    fn emit(
        &mut self,
        key: &[u8],
        taken: &Taken<'_, T>,
        timed_out: bool,
        time: Timestamp,
        cx: &mut Context<'_>,
    ) -> Result<()> {
        let Some(next) = (if timed_out { self.timeouts.as_mut() } else { Some(&mut self.next) }) else { return Ok(()) };
        let steps = self.pattern.names.iter().enumerate().filter_map(|(step, name)| {
            let events: Vec<T> = taken.of(Some(step)).cloned().collect();
            (!events.is_empty()).then(|| (name.clone(), events))
        });
        next.collect(PatternMatch { key: read_key(key)?, steps: steps.collect() }, time, cx.output())
    }

    fn describe(&self, event: &T) -> String {
        contain(|| Ok(serde_json::to_string(event)?)).unwrap_or_else(|_| "an event".to_owned())
    }
}

struct PatternOperator<K, T> {
    detector: Detector<T>,
    front: Front<K, T>,
    event: Vec<u8>,
}

impl<K: Key, T: Data> Operator for PatternOperator<K, T> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        self.event.clear();
        Named::encode(&decode_event::<T>(record.payload)?, &mut self.event)?;
        self.detector.on_event((record.time, &[], &self.event), record.scope, cx, &mut self.front)
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        self.detector.on_timer(timer, cx, &mut self.front)
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.detector.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.detector.cached_bytes()
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}
