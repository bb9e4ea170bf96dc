//! Streams and their stateless functions.

use crate::chain::{Encode, Tap};
use crate::collector::{Collector, Data};
use crate::engine::{Metrics, Output, Routing};
use crate::error::{Error, ErrorKind, Result};
use crate::event::EventEncoder;
use crate::key::Key;
use crate::pipeline::Pipeline;
use crate::time::Timestamp;
use std::rc::Rc;
use std::sync::Arc;

/// A stream of events in a pipeline's definition. It is a cheap handle, and may feed any number of stages.
///
/// The stateless functions (`map`, `filter`, `flat_map`, `inspect`, and the key of `key_by`) run inside the source
/// or stage before them. They may run again for the same event after a failover and must then give the same result.
#[derive(Clone)]
pub struct Stream<T> {
    pipeline: Pipeline,
    /// More than one after a union.
    taps: Vec<Rc<Tap<T>>>,
    /// How the events reach the next stage, unless that is keyed.
    routing: Routing,
}

impl<T: Data> Stream<T> {
    pub(crate) fn new(pipeline: &Pipeline, tap: Rc<Tap<T>>) -> Self {
        Stream { pipeline: pipeline.clone(), taps: vec![tap], routing: Routing::Forward }
    }

    /// The pipeline that this stream belongs to.
    pub fn pipeline(&self) -> &Pipeline {
        &self.pipeline
    }

    /// Replaces each event with the function's result.
    pub fn map<U: Data>(&self, function: impl Fn(T) -> U + Send + Sync + 'static) -> Stream<U> {
        self.fuse(move |event, time, next, out| next.collect(function(event), time, out))
    }

    /// As [`Stream::map`], for a function that can fail. The pipeline's error policy applies to its errors.
    pub fn try_map<U: Data>(&self, function: impl Fn(T) -> Result<U> + Send + Sync + 'static) -> Stream<U> {
        self.fuse(move |event, time, next, out| next.collect(function(event)?, time, out))
    }

    /// Keeps the events for which `keep` is true.
    pub fn filter(&self, keep: impl Fn(&T) -> bool + Send + Sync + 'static) -> Stream<T> {
        self.fuse(move |event, time, next, out| if keep(&event) { next.collect(event, time, out) } else { Ok(()) })
    }

    /// Replaces each event with any number of events, which inherit its event time.
    pub fn flat_map<U: Data, I>(&self, function: impl Fn(T) -> I + Send + Sync + 'static) -> Stream<U>
    where
        I: IntoIterator<Item = U>,
    {
        self.fuse(move |event, time, next, out| {
            function(event).into_iter().try_for_each(|event| next.collect(event, time, out))
        })
    }

    /// Shows each event to a function that updates counters and gauges. It runs even if nothing consumes the result.
    pub fn inspect(&self, function: impl Fn(&T, &mut Metrics) + Send + Sync + 'static) -> Stream<T> {
        self.fuse(move |event, time, next, out| {
            function(&event, out.metrics());
            next.collect(event, time, out)
        })
    }

    /// The events of both streams, in no defined order. The watermark is the lower of the two.
    pub fn union(&self, other: &Stream<T>) -> Stream<T> {
        if !self.is_beside(other) {
            return self.clone();
        }
        let (mut both, other) = (self.settled(), other.settled());
        both.taps.extend(other.taps);
        both
    }

    /// Distributes the events evenly over all partitions, so that the functions, stage or sink that follow run on
    /// all peers. The order of events is lost. It has no effect directly before `key_by`, `broadcast` or a map sink.
    pub fn spread(&self) -> Stream<T> {
        Stream { routing: Routing::Spread, ..self.clone() }
    }

    /// Partitions the stream by a key, for stages with keyed state. An event goes to the partition that holds the
    /// map entries with the same key.
    pub fn key_by<K: Key>(&self, key: impl Fn(&T) -> K + Send + Sync + 'static) -> KeyedStream<K, T> {
        KeyedStream { stream: self.clone(), key: Arc::new(key) }
    }

    /// Whether every source before this stream has event time or ingestion time.
    pub fn has_event_time(&self) -> bool {
        self.taps.iter().all(|tap| self.pipeline.has_event_time(tap.node))
    }

    /// Whether the stream's watermark can advance before the end of the input.
    pub fn has_watermarks(&self) -> bool {
        self.taps.iter().all(|tap| self.pipeline.has_watermarks(tap.node))
    }

    /// Refuses the definition unless the stream [has event time](Stream::has_event_time). `what` names the thing in
    /// the stage `uid` that needs it, such as "a tumbling window".
    pub fn require_event_time(&self, uid: &str, what: &str) {
        if !self.has_event_time() {
            self.pipeline.refuse_stage(uid, format!("{what} needs event time, and its input has none"), GIVE_TIME);
        }
    }

    /// Whether the other stream is in the same pipeline. If not, the definition is refused.
    pub(crate) fn is_beside<U>(&self, other: &Stream<U>) -> bool {
        let is_beside = self.pipeline.is(&other.pipeline);
        if !is_beside {
            let error = Error::new(ErrorKind::Invalid, "streams of two pipelines cannot be combined");
            self.pipeline.refuse(error.with_remedy("define both sources on the same Pipeline"));
        }
        is_beside
    }

    pub(crate) fn routing(&self) -> Routing {
        self.routing
    }

    /// The nodes that produce this stream, one for each edge that it takes.
    pub(crate) fn nodes(&self) -> Vec<usize> {
        self.taps.iter().map(|tap| tap.node).collect()
    }

    /// Sends the events to the node `to`, in the form that stages decode.
    pub(crate) fn send(&self, to: usize, routing: Routing) {
        let encoder = EventEncoder::<T>::new();
        self.send_as(to, routing, move |event: &T, _: &mut Vec<u8>, payload: &mut Vec<u8>| {
            encoder.encode(event, payload)
        });
    }

    pub(crate) fn send_as(&self, to: usize, routing: Routing, encode: impl Encode<T>) {
        let encode = Arc::new(encode);
        for tap in &self.taps {
            tap.emit(self.pipeline.add_edge(tap.node, to, routing), Arc::clone(&encode));
        }
    }

    /// This stream after a pending [`Stream::spread`], which takes a stage of its own if no other stage follows it.
    fn settled(&self) -> Stream<T> {
        match self.routing {
            Routing::Spread => self.pass_through(&format!("spread:{}", self.pipeline.node_count())),
            _ => self.clone(),
        }
    }

    pub(crate) fn fuse<U: Data, F>(&self, function: F) -> Stream<U>
    where
        F: Fn(T, Timestamp, &mut dyn Collector<U>, &mut Output) -> Result<()> + Send + Sync + 'static,
    {
        let function = Arc::new(function);
        let taps = self.settled().taps.iter().map(|tap| tap.fuse(Arc::clone(&function))).collect();
        Stream { pipeline: self.pipeline.clone(), taps, routing: Routing::Forward }
    }
}

/// The remedy for a stream without event time.
pub(crate) const GIVE_TIME: &str = "call event_time or ingestion_time on every source before it";

/// The function that gives an event's key.
pub type KeySelector<K, T> = Arc<dyn Fn(&T) -> K + Send + Sync>;

/// A stream that is partitioned by a key. Its stages keep state and timers per key.
#[derive(Clone)]
pub struct KeyedStream<K, T> {
    stream: Stream<T>,
    key: KeySelector<K, T>,
}

impl<K: Key, T: Data> KeyedStream<K, T> {
    /// The stream before `key_by`.
    pub fn unkeyed(&self) -> &Stream<T> {
        &self.stream
    }

    /// The function that was passed to `key_by`.
    pub fn key_selector(&self) -> KeySelector<K, T> {
        Arc::clone(&self.key)
    }

    /// The pipeline that this stream belongs to.
    pub fn pipeline(&self) -> &Pipeline {
        self.stream.pipeline()
    }

    /// See [`Stream::has_event_time`].
    pub fn has_event_time(&self) -> bool {
        self.stream.has_event_time()
    }

    /// See [`Stream::require_event_time`].
    pub fn require_event_time(&self, uid: &str, what: &str) {
        self.stream.require_event_time(uid, what);
    }

    /// Sends the events to the node `to`, each to the partition of its key.
    pub(crate) fn send(&self, to: usize) {
        let (key_of, encoder) = (self.key_selector(), EventEncoder::<T>::new());
        self.stream.send_as(to, Routing::Keyed, move |event: &T, key: &mut Vec<u8>, payload: &mut Vec<u8>| {
            key_of(event).write(key);
            encoder.encode(event, payload)
        });
    }
}
