//! The process function of two streams with the same type of key.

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

/// Handles two keyed streams that share their state and timers. The order between the two is not defined. The rules
/// of [`KeyedProcess`](crate::KeyedProcess) apply.
pub trait KeyedCoProcess<K, Left, Right>: Send + 'static {
    /// What it emits.
    type Out: Data;

    /// Handles an event of the stream on which `connect` was called.
    fn on_left(&mut self, event: Left, cx: &mut Keyed<'_, K, Self::Out>) -> Result<()>;

    /// Handles an event of the stream that was passed to `connect`.
    fn on_right(&mut self, event: Right, cx: &mut Keyed<'_, K, Self::Out>) -> Result<()>;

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

/// A keyed stream and a second stream that one process function will handle. The watermark is the lower of the two.
pub struct Connected<K, T, Other> {
    pub(super) keyed: KeyedStream<K, T>,
    pub(super) other: Other,
}

impl<K: Key, T: Data> KeyedStream<K, T> {
    /// Connects another [`KeyedStream`] with the same type of key, or a [`BroadcastStream`](crate::BroadcastStream).
    pub fn connect<Other: Clone>(&self, other: &Other) -> Connected<K, T, Other> {
        Connected { keyed: self.clone(), other: other.clone() }
    }
}

impl<K: Key, Left: Data, Right: Data> Connected<K, Left, KeyedStream<K, Right>> {
    /// Adds a stage that runs a [`KeyedCoProcess`]. `uid` and `create` are as for [`KeyedStream::process`].
    pub fn process<P: KeyedCoProcess<K, Left, Right>>(
        &self,
        uid: &str,
        create: impl Fn(&mut KeyedStates) -> P + Send + Sync + 'static,
    ) -> ProcessStream<P::Out> {
        let Connected { keyed: left, other: right } = self;
        let (left_inputs, has_event_time) =
            (left.unkeyed().nodes().len(), left.has_event_time() && right.has_event_time());
        let output = add_process(left.pipeline(), uid, "keyed co-process", has_event_time, move || {
            let mut states = KeyedStates::new::<K>();
            (TwoInputs { function: create(&mut states), left_inputs, types: PhantomData }, states.declared)
        });
        if left.unkeyed().is_beside(right.unkeyed()) {
            left.send(output.node);
            right.send(output.node);
        }
        output
    }
}

struct TwoInputs<P, K, Left, Right> {
    function: P,
    /// The left stream takes the first inputs: several after a union.
    left_inputs: usize,
    types: PhantomData<fn(K, Left, Right)>,
}

impl<K: Key, Left: Data, Right: Data, P: KeyedCoProcess<K, Left, Right>> Handler for TwoInputs<P, K, Left, Right> {
    type Out = P::Out;

    fn on_record(&mut self, input: usize, record: &Record<'_>, Call { stage, next }: Call<'_, P::Out>) -> Result<()> {
        let cx = &mut Keyed::new(stage, next)?;
        match input < self.left_inputs {
            true => self.function.on_left(decode_event(record.payload)?, cx),
            false => self.function.on_right(decode_event(record.payload)?, cx),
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
        if input < self.left_inputs { describe_event::<Left>(record) } else { describe_event::<Right>(record) }
    }
}
