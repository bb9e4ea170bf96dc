//! The builders of join stages.

use super::interval::{IntervalJoin, IntervalSpec, JoinType};
use super::operator::{Condition, Front, JoinOperator, Placed, view};
use crate::aggregate::keyed_state;
use crate::collector::Data;
use crate::engine::TimeDomain;
use crate::error::{Error, ErrorKind, Result};
use crate::key::Key;
use crate::stream::{KeyedStream, Stream};
use crate::time::{Timestamp, millis};
use crate::window::span::{check_span, check_time};
use crate::window::{Window, WindowAssigner, check_windows};
use serde::{Deserialize, Serialize};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// When a right event may be, relative to a left one. Both bounds are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    spans: [Duration; 2],
    signs: [i64; 2],
}

impl Interval {
    /// From `before` earlier than the left event to `after` later. Either may be zero.
    pub fn around(before: Duration, after: Duration) -> Self {
        Interval { spans: [before, after], signs: [-1, 1] }
    }

    /// From `least` to `most` later than the left event.
    pub fn after(least: Duration, most: Duration) -> Self {
        Interval { spans: [least, most], signs: [1, 1] }
    }

    /// From `least` to `most` earlier than the left event.
    pub fn before(least: Duration, most: Duration) -> Self {
        Interval { spans: [most, least], signs: [-1, -1] }
    }

    fn bounds(self) -> Result<(i64, i64)> {
        for span in self.spans.into_iter().filter(|span| !span.is_zero()) {
            check_span("a bound of an interval", span)?;
        }
        let [lower, upper] = [0, 1].map(|at| self.signs[at] * millis(self.spans[at]));
        if lower > upper {
            return Err(Error::new(ErrorKind::Invalid, "the interval is empty").with_remedy("swap its bounds"));
        }
        Ok((lower, upper))
    }
}

/// An event of one of two streams, as the assigner and trigger of [`KeyedStream::co_group`] see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Either<L, R> {
    /// Of the stream on which `co_group` was called.
    Left(L),
    /// Of the stream that was passed to it.
    Right(R),
}

/// An interval or window join that waits for its type.
///
/// A pair is emitted as soon as both events have arrived. Late events are counted and dropped. A query of the state
/// `rows` returns the numbers of a key's stored left and right events.
#[derive(Clone)]
#[must_use = "a join does nothing without inner, left_outer, right_outer or full_outer"]
pub struct TimeJoin<K, L, R> {
    left: KeyedStream<K, Placed<L>>,
    right: KeyedStream<K, Placed<R>>,
    bounds: Result<(i64, i64)>,
    /// The description of the windows, for a window join.
    windows: Option<String>,
    condition: Option<Condition<L, R>>,
}

impl<K: Key, T: Data> KeyedStream<K, T> {
    /// Joins each event with the events of `right` that have its key and lie in an interval around its time.
    ///
    /// A pair has the later of the two event times. An event without a partner has its own, so an outer join holds
    /// the watermark back by as long as such an event waits.
    pub fn interval_join<R: Data>(&self, right: &KeyedStream<K, R>, interval: Interval) -> TimeJoin<K, T, R> {
        let (left, right) = (self.unplaced(), right.unplaced());
        TimeJoin { left, right, bounds: interval.bounds(), windows: None, condition: None }
    }

    /// Joins the events that have the same key and window. Every result has the time of its window's last
    /// millisecond. The windows must be in event time and must not merge; [`KeyedStream::co_group`] takes all others.
    pub fn window_join<R: Data, W>(&self, right: &KeyedStream<K, R>, assigner: W) -> TimeJoin<K, T, R>
    where
        W: WindowAssigner<T> + WindowAssigner<R>,
    {
        let own: &dyn WindowAssigner<T, Trigger = _> = &assigner;
        let bounds = match own.domain() == Some(TimeDomain::Event) && !own.merges() {
            true => own.check().map(|()| (0, 0)),
            false => Err(Error::new(ErrorKind::Invalid, format!("a window join cannot use {}", own.describe()))
                .with_remedy("use tumbling or sliding windows in event time, or co_group")),
        };
        let (windows, assigner) = (Some(own.describe()), Arc::new(assigner));
        let (left, right) = (self.placed(Arc::clone(&assigner)), right.placed(assigner));
        TimeJoin { left, right, bounds, windows, condition: None }
    }

    /// Gives `function` the events of both streams for each key and window, when the window fires. One of the two
    /// lists may be empty. The rules and limits of [`WindowedStream::process`](crate::WindowedStream::process) apply.
    pub fn co_group<R: Data, I: IntoIterator<Item: Data>>(
        &self,
        uid: &str,
        right: &KeyedStream<K, R>,
        assigner: impl WindowAssigner<Either<T, R>>,
        function: impl Fn(&K, Window, Vec<T>, Vec<R>) -> Result<I> + Send + Sync + 'static,
    ) -> Stream<I::Item>
    where
        K: Data,
    {
        let (left_key, right_key) = (self.key_selector(), right.key_selector());
        let both = self.unkeyed().map(Either::Left).union(&right.unkeyed().map(Either::Right));
        let keyed = both.key_by(move |event| match event {
            Either::Left(event) => left_key(event),
            Either::Right(event) => right_key(event),
        });
        keyed.window(assigner).process(uid, move |key, window, events| {
            let (mut left, mut right) = (Vec::new(), Vec::new());
            for event in events {
                match event {
                    Either::Left(event) => left.push(event),
                    Either::Right(event) => right.push(event),
                }
            }
            function(key, window, left, right)
        })
    }

    fn unplaced(&self) -> KeyedStream<K, Placed<T>> {
        let key = self.key_selector();
        self.unkeyed().map(|event| (0, event)).key_by(move |(_, event)| key(event))
    }

    /// A copy of each event for each of its windows, with the time of the window's last millisecond.
    fn placed(&self, assigner: Arc<impl WindowAssigner<T>>) -> KeyedStream<K, Placed<T>> {
        let key = self.key_selector();
        let copies = self.unkeyed().fuse::<Placed<T>, _>(move |event, time, next, out| {
            let mut windows = Vec::new();
            assigner.assign(&event, Timestamp(check_time(time)?), &mut windows);
            check_windows(&mut windows)?;
            let mut copies = std::iter::repeat_n(event, windows.len()).zip(windows);
            copies.try_for_each(|(event, window)| next.collect((window.start.0, event), window.end.previous(), out))
        });
        copies.key_by(move |(_, event)| key(event))
    }
}

impl<K: Key, L: Data, R: Data> TimeJoin<K, L, R> {
    /// Pairs only the events for which `condition` is true. Unlike a filter behind the join, it decides which
    /// events an outer join emits alone. Several conditions must all hold.
    pub fn matching(self, condition: impl Fn(&L, &R) -> bool + Send + Sync + 'static) -> Self {
        let earlier = self.condition;
        let both = move |left: &L, right: &R| {
            earlier.as_ref().is_none_or(|earlier| earlier(left, right)) && condition(left, right)
        };
        TimeJoin { condition: Some(Arc::new(both)), ..self }
    }

    /// Adds a stage that emits the pairs.
    pub fn inner(self, uid: &str) -> Stream<(L, R)> {
        self.add(uid, JoinType::Inner, "inner").flat_map(|(left, right)| left.zip(right))
    }

    /// As [`TimeJoin::inner`]. It also emits each left event without a partner, once none can arrive any more.
    pub fn left_outer(self, uid: &str) -> Stream<(L, Option<R>)> {
        self.add(uid, JoinType::Left, "left outer").flat_map(|(left, right)| Some((left?, right)))
    }

    /// As [`TimeJoin::left_outer`], for the right events.
    pub fn right_outer(self, uid: &str) -> Stream<(Option<L>, R)> {
        self.add(uid, JoinType::Right, "right outer").flat_map(|(left, right)| Some((left, right?)))
    }

    /// As [`TimeJoin::left_outer`], for the events of both streams.
    pub fn full_outer(self, uid: &str) -> Stream<(Option<L>, Option<R>)> {
        self.add(uid, JoinType::Full, "full outer")
    }

    fn add(self, uid: &str, join_type: JoinType, name: &str) -> Stream<(Option<L>, Option<R>)> {
        let TimeJoin { left, right, bounds, windows, condition } = self;
        let pipeline = left.pipeline();
        left.require_event_time(uid, "a join");
        right.require_event_time(uid, "a join");
        let (lower, upper) = bounds.unwrap_or_else(|error| {
            pipeline.refuse(error.at(format!("stage {uid}")));
            (0, 0)
        });
        let label = format!("{name} join over {}", windows.unwrap_or_else(|| format!("{lower} to {upper} ms")));
        let [(rows, rows_format), (pending, pending_format)] = IntervalJoin::STATES;
        let mut states = keyed_state::<K>(rows, format!("{rows_format} {label}"), Arc::new(view));
        states.extend(keyed_state::<K>(pending, pending_format.to_owned(), Arc::new(|_, _| Ok(None))));

        let spec = IntervalSpec { join_type, lower, upper, keeps_left_time: false };
        let (tap, left_inputs) = (pipeline.next_tap(), left.unkeyed().nodes().len());
        let output = Stream::new(pipeline, Rc::clone(&tap));
        let node = pipeline.add_stage(uid, label, states, move || {
            let (condition, chain) = (condition.clone(), tap.compile());
            Arc::new(move || {
                let front = Front { condition: condition.clone(), next: chain() };
                Box::new(JoinOperator { join: IntervalJoin::new(spec), front, left_inputs, row: Vec::new() })
            })
        });
        if left.unkeyed().is_beside(right.unkeyed()) {
            left.send(node);
            right.send(node);
        }
        output
    }
}
