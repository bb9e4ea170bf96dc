//! The end of a pipeline: maps, subscriptions, and sinks that write to other systems.

mod map;
mod stdout;

pub use map::{ToMap, ToMapDeleting};
pub use stdout::Stdout;

use crate::collector::Data;
use crate::connector::{BatchId, Sink};
use crate::engine::{Code, Publisher, Record, Role, Routing};
use crate::error::{Error, Result};
use crate::event::{check_value, decode_event, describe_event};
use crate::stream::Stream;
use crate::time::{Timestamp, millis};
use std::marker::PhantomData;
use std::sync::Arc;

/// What [`Stream::sink`] takes: [`ToMap`], [`Subscription`], or any [`Sink`].
///
/// `Marker` is inferred. It only keeps the implementation for all [`Sink`]s apart from the others.
pub trait IntoSink<T, Marker> {
    /// Adds the sink to the stream's pipeline.
    fn attach(self, uid: &str, stream: &Stream<T>);
}

impl<T: Data> Stream<T> {
    /// Writes the stream to a sink. `uid` is its stable name.
    pub fn sink<Marker>(&self, uid: &str, sink: impl IntoSink<T, Marker>) {
        sink.attach(uid, self);
    }

    /// This stream as the output of exactly one stage, whose log a sink can read.
    fn logged(&self, sink: &str) -> Stream<T> {
        let is_stage = matches!(self.nodes()[..], [node] if self.pipeline().node(node).role == Role::Operator);
        match is_stage && self.routing() == Routing::Forward {
            true => self.clone(),
            false => self.pass_through(&format!("{sink:.61}:in")),
        }
    }
}

impl<T: Data, S: Sink<T>> IntoSink<T, fn(S)> for S {
    fn attach(self, uid: &str, stream: &Stream<T>) {
        if self.needs_event_time() {
            stream.require_event_time(uid, "this sink");
        }
        let (label, role) = (self.describe(), Role::Sink { linger_ms: millis(self.linger()).cast_unsigned() });
        let code = Code::Sink(Arc::new(TypedPublisher { sink: self, event: PhantomData }));
        let stream = stream.logged(uid);
        let node = stream.pipeline().add_node(uid, label, role, Vec::new(), Box::new(move |_, _| code.clone()));
        stream.send(node, Routing::Forward);
    }
}

struct TypedPublisher<S, T> {
    sink: S,
    event: PhantomData<fn(T)>,
}

impl<T: Data, S: Sink<T>> Publisher for TypedPublisher<S, T> {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        self.sink.publish(id, decode_all(records)?)
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        self.sink.find_refused(id, decode_all(records)?)
    }

    fn describe_refused(&self, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}

fn decode_all<T: Data>(records: &[Record<'_>]) -> Result<Vec<(Timestamp, T)>> {
    records.iter().map(|record| Ok((record.time, decode_event(record.payload)?))).collect()
}

/// A sink that keeps events, as JSON, until a subscriber has acknowledged them. A subscriber that reconnects resumes
/// where it was. Without a subscriber, backpressure slows the pipeline down.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Subscription;

impl Subscription {
    /// A subscription. Clients name it by the sink's uid.
    pub fn new() -> Self {
        Subscription
    }
}

impl<T: Data> IntoSink<T, ()> for Subscription {
    fn attach(self, uid: &str, stream: &Stream<T>) {
        let (stream, label) = (stream.logged(uid), "subscription".to_owned());
        let node =
            stream.pipeline().add_node(uid, label, Role::Subscription, Vec::new(), Box::new(|_, _| Code::BuiltIn));
        stream.send_as(node, Routing::Forward, |event: &T, _: &mut Vec<u8>, payload: &mut Vec<u8>| {
            check_value(event)?;
            Ok(serde_json::to_writer(payload, event)?)
        });
    }
}
