//! The process function of a stream without keys.

use super::context::Unkeyed;
use super::operator::{Call, Handler, add_process};
use super::side::ProcessStream;
use crate::collector::Data;
use crate::engine::{Record, TimeDomain, Timer};
use crate::error::Result;
use crate::event::{decode_event, describe_event};
use crate::state::{Declared, OperatorStates};
use crate::stream::Stream;
use crate::time::Timestamp;
use std::marker::PhantomData;

/// Handles the events that reach one partition, with operator state. The rules of
/// [`KeyedProcess`](crate::KeyedProcess) apply.
pub trait Process<T>: Send + 'static {
    /// What it emits.
    type Out: Data;

    /// Handles an event.
    fn on_event(&mut self, event: T, cx: &mut Unkeyed<'_, Self::Out>) -> Result<()>;

    /// Handles an event-time timer.
    fn on_timer(&mut self, at: Timestamp, cx: &mut Unkeyed<'_, Self::Out>) -> Result<()> {
        let _ = (at, cx);
        Ok(())
    }

    /// Handles a processing-time timer.
    fn on_processing_timer(&mut self, at: Timestamp, cx: &mut Unkeyed<'_, Self::Out>) -> Result<()> {
        let _ = (at, cx);
        Ok(())
    }

    /// Called once in every partition at the end of bounded input, after the last timer. It should set no timers.
    fn on_end(&mut self, cx: &mut Unkeyed<'_, Self::Out>) -> Result<()> {
        let _ = cx;
        Ok(())
    }
}

impl<T: Data> Stream<T> {
    /// Adds a stage that runs a [`Process`]. Events stay in the partition that produced them, unless the stream is
    /// [spread](Stream::spread). `uid` and `create` are as for [`KeyedStream::process`](crate::KeyedStream::process).
    pub fn process<P: Process<T>>(
        &self,
        uid: &str,
        create: impl Fn(&mut OperatorStates) -> P + Send + Sync + 'static,
    ) -> ProcessStream<P::Out> {
        let output = add_process(self.pipeline(), uid, "process", self.has_event_time(), move || {
            let mut states = OperatorStates(Declared::default());
            (NoKey { function: create(&mut states), event: PhantomData }, states.0)
        });
        self.send(output.node, self.routing());
        output
    }
}

struct NoKey<P, T> {
    function: P,
    event: PhantomData<fn(T)>,
}

impl<T: Data, P: Process<T>> Handler for NoKey<P, T> {
    type Out = P::Out;

    fn on_record(&mut self, _: usize, record: &Record<'_>, Call { stage, next }: Call<'_, P::Out>) -> Result<()> {
        self.function.on_event(decode_event(record.payload)?, &mut Unkeyed { stage, next })
    }

    fn on_timer(&mut self, timer: &Timer, Call { stage, next }: Call<'_, P::Out>) -> Result<()> {
        let cx = &mut Unkeyed { stage, next };
        match timer.domain {
            TimeDomain::Event => self.function.on_timer(timer.time, cx),
            TimeDomain::Processing => self.function.on_processing_timer(timer.time, cx),
        }
    }

    fn on_end(&mut self, Call { stage, next }: Call<'_, P::Out>) -> Result<()> {
        self.function.on_end(&mut Unkeyed { stage, next })
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}
