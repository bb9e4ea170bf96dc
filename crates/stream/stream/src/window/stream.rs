//! The builder of a window stage.

use super::assigner::{Sliding, WindowAssigner};
use super::function::{Incremental, Whole, WindowFunction};
use super::operator::{WindowOperator, Windows};
use super::panes::{PaneOperator, Panes};
use super::span::{check_span, span_text};
use super::trigger::Trigger;
use super::{Window, Windowed};
use crate::aggregate::{Aggregate, Reduce, keyed_state};
use crate::collector::Data;
use crate::engine::{StateView, TimeDomain};
use crate::error::{Error, ErrorKind, Result};
use crate::key::Key;
use crate::stream::{KeyedStream, Stream};
use crate::transform::{CreateSideOperator, SideStageSpec};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// A keyed stream with an assigner `W` and a trigger `G`, which waits for its window function.
///
/// A query of the stage's state returns a key's open windows as a list of [`OpenWindow`](super::OpenWindow).
#[derive(Clone)]
#[must_use = "a window does nothing without aggregate, reduce or process"]
pub struct WindowedStream<K, T, W, G> {
    keyed: KeyedStream<K, T>,
    assigner: W,
    trigger: G,
    lateness: Duration,
    /// Set for tumbling and sliding windows with their default trigger.
    sliding: Option<Sliding>,
}

impl<K: Key, T: Data> KeyedStream<K, T> {
    /// Groups each key's events into windows, such as `Tumbling::of(DAY)`.
    pub fn window<W: WindowAssigner<T>>(&self, assigner: W) -> WindowedStream<K, T, W, W::Trigger> {
        let (trigger, sliding) = (assigner.trigger(), assigner.as_sliding());
        WindowedStream { keyed: self.clone(), assigner, trigger, lateness: Duration::ZERO, sliding }
    }
}

/// The results of windows, and the late events.
type WithLate<K, V, T> = (Stream<Windowed<K, V>>, Stream<T>);

impl<K: Key + Data, T: Data, W: WindowAssigner<T>, G: Trigger<T>> WindowedStream<K, T, W, G> {
    /// Replaces the assigner's default trigger.
    pub fn trigger<H: Trigger<T>>(self, trigger: H) -> WindowedStream<K, T, W, H> {
        WindowedStream { keyed: self.keyed, assigner: self.assigner, trigger, lateness: self.lateness, sliding: None }
    }

    /// Keeps each event-time window for this long after the watermark has passed its end. With the default trigger,
    /// each event that arrives in that time fires the window again. An event all of whose windows have expired is
    /// late: it is counted and not processed.
    pub fn allowed_lateness(self, lateness: Duration) -> Self {
        WindowedStream { lateness, ..self }
    }

    /// Folds each window's events into an accumulator as they arrive, and emits its result at each firing.
    pub fn aggregate<A: Aggregate<T>>(self, uid: &str, aggregate: A) -> Stream<Windowed<K, A::Out>> {
        self.aggregate_with_late(uid, aggregate).0
    }

    /// As [`WindowedStream::aggregate`]; the second stream has the late events.
    pub fn aggregate_with_late<A: Aggregate<T>>(self, uid: &str, aggregate: A) -> WithLate<K, A::Out, T> {
        // Windows that do not overlap have nothing to share.
        let Some(sliding) = self.sliding.filter(|sliding| sliding.slide < sliding.size) else {
            return self.apply(uid, Incremental(aggregate, PhantomData));
        };
        let label = self.check(uid, A::format());
        let panes = Arc::new(Panes::new(sliding, self.lateness, aggregate));
        let viewed = Arc::clone(&panes);
        let view: StateView = Arc::new(move |rows, _| viewed.view(rows));
        let create: CreateSideOperator<_, T> =
            Arc::new(move |next, late| Box::new(PaneOperator::new(Arc::clone(&panes), next, late)));
        let states = keyed_state::<K>("windows", format!("panes/1 {label}"), view);
        self.keyed.transform_with_side(uid, SideStageSpec { label, states, create })
    }

    /// As [`WindowedStream::aggregate`], for streams in which a few keys have most of the events. The stage
    /// `<uid>:combine` first aggregates the events of each commit in all partitions, and counts the late ones.
    ///
    /// It needs tumbling or sliding windows in event time with the default trigger, and an aggregate that does not
    /// depend on the order of events.
    pub fn aggregate_combined<A: Aggregate<T>>(self, uid: &str, aggregate: A) -> Stream<Windowed<K, A::Out>> {
        let Some(sliding) = self.sliding.filter(|sliding| sliding.domain == TimeDomain::Event) else {
            let cause = "only tumbling and sliding event-time windows with the default trigger can be combined";
            self.keyed.pipeline().refuse_stage(uid, cause, "use aggregate");
            return self.aggregate(uid, aggregate);
        };
        let (partials, merging) = self.keyed.combine(uid, aggregate, Some(Panes::new(sliding, self.lateness, ())));
        partials.window(sliding).allowed_lateness(self.lateness).aggregate(uid, merging)
    }

    /// Combines each window's events as they arrive, and emits the result at each firing. Sliding and session
    /// windows also combine partial results, so `combine` must be associative.
    pub fn reduce(self, uid: &str, combine: impl Fn(T, T) -> T + Send + Sync + 'static) -> Stream<Windowed<K, T>> {
        self.aggregate(uid, Reduce(combine))
    }

    /// As [`WindowedStream::reduce`]; the second stream has the late events.
    pub fn reduce_with_late(self, uid: &str, combine: impl Fn(T, T) -> T + Send + Sync + 'static) -> WithLate<K, T, T> {
        self.aggregate_with_late(uid, Reduce(combine))
    }

    /// Stores each window's events, and at each firing emits what `function` returns for the key, the window and
    /// its events. They are in the order of arrival; after a merge, those of the earlier window come first.
    ///
    /// A window holds at most 1,000,000 events and 64 MiB.
    pub fn process<I: IntoIterator<Item: Data>>(
        self,
        uid: &str,
        function: impl Fn(&K, Window, Vec<T>) -> Result<I> + Send + Sync + 'static,
    ) -> Stream<I::Item> {
        self.process_with_late(uid, function).0
    }

    /// As [`WindowedStream::process`]; the second stream has the late events.
    pub fn process_with_late<I: IntoIterator<Item: Data>>(
        self,
        uid: &str,
        function: impl Fn(&K, Window, Vec<T>) -> Result<I> + Send + Sync + 'static,
    ) -> (Stream<I::Item>, Stream<T>) {
        self.apply(uid, Whole(function, PhantomData))
    }

    fn apply<F: WindowFunction<T>>(self, uid: &str, function: F) -> (Stream<F::Out>, Stream<T>) {
        let label = self.check(uid, F::format());
        let WindowedStream { keyed, assigner, trigger, lateness, .. } = self;
        let domain = assigner.domain().unwrap_or(TimeDomain::Event);
        let windows = Arc::new(Windows { assigner, trigger, function, domain, lateness, key: K::FORMAT });
        let viewed = Arc::clone(&windows);
        let view: StateView = Arc::new(move |rows, _| viewed.view(rows));
        let create: CreateSideOperator<_, T> =
            Arc::new(move |next, late| Box::new(WindowOperator::new(Arc::clone(&windows), next, late)));
        let states = keyed_state::<K>("windows", format!("windows/1 {label}"), view);
        keyed.transform_with_side(uid, SideStageSpec { label, states, create })
    }

    /// Refuses the definition if an argument is wrong. Returns the stage's description.
    fn check(&self, uid: &str, function: String) -> String {
        let is_event_time = self.assigner.domain() == Some(TimeDomain::Event);
        if is_event_time || self.trigger.needs_event_time() {
            self.keyed.require_event_time(uid, "a window or trigger in event time");
        }
        let mut label = format!("{function} over {}, firing {}", self.assigner.describe(), self.trigger.describe());
        let mut checked = self.assigner.check().and_then(|()| self.trigger.check());
        if !self.lateness.is_zero() {
            label += &format!(", lateness {}", span_text(self.lateness));
            checked = checked.and_then(|()| match is_event_time {
                true => check_span("the allowed lateness", self.lateness).map(drop),
                false => Err(Error::new(ErrorKind::Invalid, "only windows in event time can allow lateness")
                    .with_remedy("remove allowed_lateness")),
            });
        }
        if let Err(error) = checked {
            self.keyed.pipeline().refuse(error.at(format!("stage {uid}")));
        }
        label
    }
}
