//! The process function of a keyed stream and a stream that every partition receives.

use super::connect::Connected;
use super::context::{Broadcasting, Keyed};
use super::operator::{Call, Handler, add_process};
use super::side::ProcessStream;
use crate::collector::Data;
use crate::engine::{Record, Routing, TimeDomain, Timer};
use crate::error::Result;
use crate::event::{decode_event, describe_event};
use crate::key::Key;
use crate::state::{BroadcastStates, KeyedStates};
use crate::stream::Stream;
use crate::time::Timestamp;
use std::marker::PhantomData;

/// Handles a keyed stream and a broadcast stream. The order between the two is not defined. The rules of
/// [`KeyedProcess`](crate::KeyedProcess) apply.
pub trait KeyedBroadcastProcess<K, T, B>: Send + 'static {
    /// What it emits.
    type Out: Data;

    /// Handles a keyed event. It can read broadcast state.
    fn on_event(&mut self, event: T, cx: &mut Keyed<'_, K, Self::Out>) -> Result<()>;

    /// Handles a broadcast event, once in every partition. It can write broadcast state, and must do so alike in all
    /// partitions. They receive the events in the same order only if those come from one split.
    fn on_broadcast(&mut self, event: B, cx: &mut Broadcasting<'_, Self::Out>) -> Result<()>;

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

/// A stream whose events go to every partition of the stage that it is connected to.
#[derive(Clone)]
pub struct BroadcastStream<B>(Stream<B>);

impl<B: Data> Stream<B> {
    /// Prepares this stream for [`KeyedStream::connect`](crate::KeyedStream::connect). Like any input it holds back
    /// the stage's watermark, so a source of rare events needs `ingestion_time` or `idle_after`.
    pub fn broadcast(&self) -> BroadcastStream<B> {
        BroadcastStream(self.clone())
    }
}

impl<K: Key, T: Data, B: Data> Connected<K, T, BroadcastStream<B>> {
    /// Adds a stage that runs a [`KeyedBroadcastProcess`]. `uid` and `create` are as for
    /// [`KeyedStream::process`](crate::KeyedStream::process).
    pub fn process<P: KeyedBroadcastProcess<K, T, B>>(
        &self,
        uid: &str,
        create: impl Fn(&mut BroadcastStates) -> P + Send + Sync + 'static,
    ) -> ProcessStream<P::Out> {
        let Connected { keyed, other: BroadcastStream(broadcast) } = self;
        let (keyed_inputs, has_event_time) =
            (keyed.unkeyed().nodes().len(), keyed.has_event_time() && broadcast.has_event_time());
        let output = add_process(keyed.pipeline(), uid, "keyed broadcast process", has_event_time, move || {
            let mut states = BroadcastStates(KeyedStates::new::<K>());
            (WithBroadcast { function: create(&mut states), keyed_inputs, types: PhantomData }, states.0.declared)
        });
        if keyed.unkeyed().is_beside(broadcast) {
            keyed.send(output.node);
            broadcast.send(output.node, Routing::Broadcast);
        }
        output
    }
}

struct WithBroadcast<P, K, T, B> {
    function: P,
    /// The keyed stream takes the first inputs: several after a union.
    keyed_inputs: usize,
    types: PhantomData<fn(K, T, B)>,
}

impl<K: Key, T: Data, B: Data, P: KeyedBroadcastProcess<K, T, B>> Handler for WithBroadcast<P, K, T, B> {
    type Out = P::Out;

    fn on_record(&mut self, input: usize, record: &Record<'_>, Call { stage, next }: Call<'_, P::Out>) -> Result<()> {
        match input < self.keyed_inputs {
            true => self.function.on_event(decode_event(record.payload)?, &mut Keyed::new(stage, next)?),
            false => self.function.on_broadcast(decode_event(record.payload)?, &mut Broadcasting { stage, next }),
        }
    }

    fn on_timer(&mut self, timer: &Timer, Call { stage, next }: Call<'_, P::Out>) -> Result<()> {
        let cx = &mut Keyed::new(stage, next)?;
        match timer.domain {
            TimeDomain::Event => self.function.on_timer(timer.time, cx),
            TimeDomain::Processing => self.function.on_processing_timer(timer.time, cx),
        }
    }

    fn describe(&self, input: usize, record: &Record<'_>) -> String {
        if input < self.keyed_inputs { describe_event::<T>(record) } else { describe_event::<B>(record) }
    }
}
