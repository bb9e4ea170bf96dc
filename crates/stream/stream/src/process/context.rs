//! What a process function can reach while it handles an event or timer.

use crate::collector::Collector;
use crate::engine::{Metrics, TimeDomain};
use crate::error::{Error, ErrorKind, Result};
use crate::key::Key;
use crate::map_value;
use crate::state::{Access, StateContext, read_key};
use crate::stream::GIVE_TIME;
use crate::time::Timestamp;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::ops::{Deref, DerefMut};

/// What all contexts offer. [`Keyed`], [`Unkeyed`] and [`Broadcasting`] dereference to it.
pub struct StageContext<'a> {
    pub(super) access: Access<'a>,
    /// The collectors of the side outputs.
    pub(super) sides: &'a mut [Box<dyn Any + Send>],
    pub(super) time: Timestamp,
    pub(super) has_event_time: bool,
}

impl StageContext<'_> {
    /// The event time that outputs get: the event's, or the event-time timer's. For a processing-time timer and at
    /// the end of the input it is the watermark, at most 1 ms before [`Timestamp::MAX`].
    #[inline]
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// The watermark: no event with an earlier time is expected. [`Timestamp::MAX`] at the end of the input.
    #[inline]
    pub fn watermark(&self) -> Timestamp {
        self.access.cx.watermark()
    }

    /// Whether the event's time is before the watermark. A process function gets late events like any other.
    #[inline]
    pub fn is_late(&self) -> bool {
        self.time < self.watermark()
    }

    /// The processing time. It never goes back, even after a failover.
    #[inline]
    pub fn now(&self) -> Timestamp {
        self.access.cx.now()
    }

    /// The stage's counters and gauges.
    #[inline]
    pub fn metrics(&mut self) -> &mut Metrics {
        self.access.cx.output().metrics()
    }

    /// Reads a committed entry of a replicated map, or of a map whose key is in this partition, as the current key
    /// is. The read is local, and is not atomic with the event.
    pub fn lookup<V: DeserializeOwned>(&self, map: &str, key: &impl Key) -> Result<Option<V>> {
        self.access.cx.lookup(map, &key.to_bytes())?.map(|value| map_value::decode(map, &value)).transpose()
    }

    #[inline]
    pub(crate) fn state(&mut self) -> Access<'_> {
        self.access.reborrow()
    }

    #[inline]
    fn emit_to<Out>(&mut self, next: &mut dyn Collector<Out>, event: Out) {
        let emitted = next.collect(event, self.time, self.access.cx.output());
        self.access.defer(emitted);
    }

    fn set_timer_in(&mut self, domain: TimeDomain, at: Timestamp) {
        if domain == TimeDomain::Event && !self.has_event_time && at != Timestamp::MAX {
            let cause = "an event-time timer is set on a stream without event time, where it cannot fire in time";
            self.access.defer(Err(Error::new(ErrorKind::Fatal, cause).with_remedy(GIVE_TIME)));
        }
        self.access.cx.set_timer(domain, self.access.scope, at, &[]);
    }

    fn delete_timer_in(&mut self, domain: TimeDomain, at: Timestamp) {
        self.access.cx.delete_timer(domain, self.access.scope, at, &[]);
    }
}

/// The context of a keyed process function. State and timers belong to the current key.
pub struct Keyed<'a, K, Out> {
    stage: StageContext<'a>,
    next: &'a mut dyn Collector<Out>,
    key: K,
}

impl<'a, K: Key, Out> Keyed<'a, K, Out> {
    #[inline]
    pub(super) fn new(stage: StageContext<'a>, next: &'a mut dyn Collector<Out>) -> Result<Self> {
        Ok(Keyed { key: read_key(stage.access.scope.key)?, stage, next })
    }

    /// The key of the event or timer.
    pub fn key(&self) -> &K {
        &self.key
    }
}

/// The context of a process function without keys. State and timers belong to the partition.
pub struct Unkeyed<'a, Out> {
    pub(super) stage: StageContext<'a>,
    pub(super) next: &'a mut dyn Collector<Out>,
}

/// The context of a broadcast event. It can write broadcast state, and has no key, keyed state or timers.
pub struct Broadcasting<'a, Out> {
    pub(super) stage: StageContext<'a>,
    pub(super) next: &'a mut dyn Collector<Out>,
}

macro_rules! contexts {
    ($($context:ident<$($parameter:ident),*>),*) => {$(
        impl<$($parameter),*> $context<'_, $($parameter),*> {
            /// Emits an event with the time [`StageContext::time`]. If a function behind the stage fails on it, the
            /// current event or timer fails.
            pub fn emit(&mut self, event: Out) {
                self.stage.emit_to(self.next, event);
            }
        }

        impl<'a, $($parameter),*> Deref for $context<'a, $($parameter),*> {
            type Target = StageContext<'a>;

            fn deref(&self) -> &StageContext<'a> {
                &self.stage
            }
        }

        impl<$($parameter),*> DerefMut for $context<'_, $($parameter),*> {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.stage
            }
        }
    )*};
}
contexts!(Keyed<K, Out>, Unkeyed<Out>, Broadcasting<Out>);

macro_rules! with_state_and_timers {
    ($($context:ident<$($parameter:ident),*>),*) => {$(
        impl<$($parameter),*> $context<'_, $($parameter),*> {
            /// Sets an event-time timer, which fires when the watermark reaches `at`. Setting the same time again
            /// has no effect. A timer at [`Timestamp::MAX`] fires at the end of the input, also without event time.
            pub fn set_timer(&mut self, at: Timestamp) {
                self.stage.set_timer_in(TimeDomain::Event, at);
            }

            /// Deletes an event-time timer, if it is set.
            pub fn delete_timer(&mut self, at: Timestamp) {
                self.stage.delete_timer_in(TimeDomain::Event, at);
            }

            /// Sets a timer that fires when the processing time reaches `at`, or at the end of the input. After the
            /// end of the input it has no effect.
            pub fn set_processing_timer(&mut self, at: Timestamp) {
                self.stage.set_timer_in(TimeDomain::Processing, at);
            }

            /// Deletes a processing-time timer, if it is set.
            pub fn delete_processing_timer(&mut self, at: Timestamp) {
                self.stage.delete_timer_in(TimeDomain::Processing, at);
            }
        }

        impl<$($parameter),*> StateContext for $context<'_, $($parameter),*> {
            #[inline]
            fn access(&mut self) -> Access<'_> {
                self.stage.state()
            }
        }
    )*};
}
with_state_and_timers!(Keyed<K, Out>, Unkeyed<Out>);
