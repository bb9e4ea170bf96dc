//! The process function of one keyed stream.

use super::context::Keyed;
use super::operator::{Call, Handler, add_process};
use super::side::ProcessStream;
use crate::collector::Data;
use crate::engine::{Record, TimeDomain, Timer};
use crate::error::Result;
use crate::event::{decode_event, describe_event};
use crate::key::Key;
use crate::state::KeyedStates;
use crate::stream::KeyedStream;
use crate::time::Timestamp;
use std::marker::PhantomData;

/// Handles the events and timers of a keyed stream, with state per key.
///
/// One value serves all keys of a partition, and it may be dropped and created again between any two events. Its
/// fields therefore hold only state handles and settings. It must not block. If a method returns an error or panics,
/// nothing that it did takes effect, and the pipeline's error policy applies.
pub trait KeyedProcess<K, T>: Send + 'static {
    /// What it emits.
    type Out: Data;

    /// Handles an event.
    fn on_event(&mut self, event: T, cx: &mut Keyed<'_, K, Self::Out>) -> Result<()>;

    /// Handles an event-time timer.
    fn on_timer(&mut self, at: Timestamp, cx: &mut Keyed<'_, K, Self::Out>) -> Result<()> {
        let _ = (at, cx);
        Ok(())
    }

    /// Handles a processing-time timer.
    fn on_processing_timer(&mut self, at: Timestamp, cx: &mut Keyed<'_, K, Self::Out>) -> Result<()> {
        let _ = (at, cx);
        Ok(())
    }
}

impl<K: Key, T: Data> KeyedStream<K, T> {
    /// Adds a stage that runs a [`KeyedProcess`]. `uid` is its stable name. `create` declares the states and side
    /// outputs and returns the function; it is called many times and must always declare the same.
    pub fn process<P: KeyedProcess<K, T>>(
        &self,
        uid: &str,
        create: impl Fn(&mut KeyedStates) -> P + Send + Sync + 'static,
    ) -> ProcessStream<P::Out> {
        let output = add_process(self.pipeline(), uid, "keyed process", self.has_event_time(), move || {
            let mut states = KeyedStates::new::<K>();
            (OneInput { function: create(&mut states), types: PhantomData }, states.declared)
        });
        self.send(output.node);
        output
    }
}

struct OneInput<P, K, T> {
    function: P,
    types: PhantomData<fn(K, T)>,
}

impl<K: Key, T: Data, P: KeyedProcess<K, T>> Handler for OneInput<P, K, T> {
    type Out = P::Out;

    fn on_record(&mut self, _: usize, record: &Record<'_>, Call { stage, next }: Call<'_, P::Out>) -> Result<()> {
        self.function.on_event(decode_event(record.payload)?, &mut Keyed::new(stage, next)?)
    }

    fn on_timer(&mut self, timer: &Timer, Call { stage, next }: Call<'_, P::Out>) -> Result<()> {
        let cx = &mut Keyed::new(stage, next)?;
        match timer.domain {
            TimeDomain::Event => self.function.on_timer(timer.time, cx),
            TimeDomain::Processing => self.function.on_processing_timer(timer.time, cx),
        }
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}
