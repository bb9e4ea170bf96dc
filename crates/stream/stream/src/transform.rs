//! Adds a stage that is written against the untyped [`Operator`] trait to a typed pipeline.

use crate::chain::Tap;
use crate::collector::{Collector, Data};
use crate::engine::{Code, Context, Operator, Record, Role, Routing, StateSpec, StateView};
use crate::error::Result;
use crate::event::{decode_event, describe_event};
use crate::key::Key;
use crate::pipeline::Pipeline;
use crate::stream::{KeyedStream, Stream};
use std::rc::Rc;
use std::sync::Arc;

/// Creates a stage's operator around the collector of its output.
pub type CreateOperator<Out> = Arc<dyn Fn(Box<dyn Collector<Out>>) -> Box<dyn Operator> + Send + Sync>;

/// Creates a stage's operator around the collectors of its main and its side output.
pub type CreateSideOperator<Out, Side> =
    Arc<dyn Fn(Box<dyn Collector<Out>>, Box<dyn Collector<Side>>) -> Box<dyn Operator> + Send + Sync>;

/// A stage for [`KeyedStream::transform`] and [`Stream::transform`].
///
/// Its operator reads records with [`decode_event`] and emits through the collector that it is given. After a union
/// it has several inputs, which all carry the same type.
pub struct StageSpec<Out> {
    /// A description for the printed plan.
    pub label: String,
    /// Its states, each with the view that queries get. A `StateId` is an index into this list.
    pub states: Vec<(StateSpec, StateView)>,
    /// Creates the operator: in each partition, and again whenever its caches are dropped.
    pub create: CreateOperator<Out>,
}

/// A [`StageSpec`] with a second output, for [`KeyedStream::transform_with_side`].
pub struct SideStageSpec<Out, Side> {
    /// A description for the printed plan.
    pub label: String,
    /// Its states, each with the view that queries get.
    pub states: Vec<(StateSpec, StateView)>,
    /// Creates the operator.
    pub create: CreateSideOperator<Out, Side>,
}

/// Creates an operator whose collectors are already chosen.
pub(crate) type Create = Arc<dyn Fn() -> Box<dyn Operator> + Send + Sync>;

impl Pipeline {
    /// Adds a stage without inputs, and returns its index.
    pub(crate) fn add_stage(
        &self,
        uid: &str,
        label: String,
        states: Vec<(StateSpec, StateView)>,
        compile: impl Fn() -> Create + 'static,
    ) -> usize {
        let (specs, views): (_, Vec<_>) = states.into_iter().unzip();
        let compile = move |_: &mut _, _| Code::Operator { create: compile(), views: views.clone() };
        self.add_node(uid, label, Role::Operator, specs, Box::new(compile))
    }

    /// The point at which the chain of the next node begins.
    pub(crate) fn next_tap<T: Data>(&self) -> Rc<Tap<T>> {
        Tap::new(self.node_count())
    }

    fn add_spec<Out: Data>(&self, uid: &str, spec: StageSpec<Out>) -> (usize, Stream<Out>) {
        let tap = self.next_tap::<Out>();
        let stream = Stream::new(self, Rc::clone(&tap));
        let node = self.add_stage(uid, spec.label, spec.states, move || {
            let (create, chain) = (Arc::clone(&spec.create), tap.compile());
            Arc::new(move || create(chain()))
        });
        (node, stream)
    }
}

impl<K: Key, T: Data> KeyedStream<K, T> {
    /// Adds a stage with an [`Operator`] of your own. A record's scope holds its key, which [`Key::read`] decodes.
    pub fn transform<Out: Data>(&self, uid: &str, spec: StageSpec<Out>) -> Stream<Out> {
        let (node, stream) = self.pipeline().add_spec(uid, spec);
        self.send(node);
        stream
    }

    /// As [`KeyedStream::transform`], with a side output. Returns the main and the side stream.
    pub fn transform_with_side<Out: Data, Side: Data>(
        &self,
        uid: &str,
        spec: SideStageSpec<Out, Side>,
    ) -> (Stream<Out>, Stream<Side>) {
        let pipeline = self.pipeline();
        let (main, side) = (pipeline.next_tap::<Out>(), pipeline.next_tap::<Side>());
        let streams = (Stream::new(pipeline, Rc::clone(&main)), Stream::new(pipeline, Rc::clone(&side)));
        self.send(pipeline.add_stage(uid, spec.label, spec.states, move || {
            let (create, main, side) = (Arc::clone(&spec.create), main.compile(), side.compile());
            Arc::new(move || create(main(), side()))
        }));
        streams
    }
}

/// The inputs of a stage that [loops](crate::engine::Graph::loops), while they are being added.
#[doc(hidden)]
pub struct LoopInputs {
    pipeline: Pipeline,
    node: usize,
}

impl Pipeline {
    /// Adds a stage that loops. Its first port leads to its own first input. Its other senders must exist already.
    #[doc(hidden)]
    pub fn add_loop<Out: Data>(&self, uid: &str, spec: StageSpec<Out>) -> (LoopInputs, Stream<Out>) {
        let (node, stream) = self.add_spec(uid, spec);
        self.add_edge(node, node, Routing::Keyed);
        (LoopInputs { pipeline: self.clone(), node }, stream)
    }
}

impl LoopInputs {
    /// Adds a stream. `encode` writes an event's key and payload.
    pub fn add<T: Data>(
        &self,
        stream: &Stream<T>,
        encode: impl Fn(&T, &mut Vec<u8>, &mut Vec<u8>) -> Result<()> + Send + Sync + 'static,
    ) {
        if stream.pipeline().is(&self.pipeline) {
            stream.send_as(self.node, Routing::Keyed, encode);
        } else {
            let (uid, remedy) = (self.pipeline.node(self.node).uid, "define all sources on the same Pipeline");
            self.pipeline.refuse_stage(&uid, "streams of two pipelines cannot be combined", remedy);
        }
    }
}

impl<T: Data> Stream<T> {
    /// Adds a stage with an [`Operator`] of your own, whose input is forwarded, spread or broadcast.
    pub fn transform<Out: Data>(&self, uid: &str, routing: Routing, spec: StageSpec<Out>) -> Stream<Out> {
        if routing == Routing::Keyed {
            self.pipeline().refuse_stage(uid, "keyed routing needs a key", "call key_by before transform");
        }
        let (node, stream) = self.pipeline().add_spec(uid, spec);
        self.send(node, if routing == Routing::Forward { self.routing() } else { routing });
        stream
    }

    /// Adds a stage that emits its input.
    pub(crate) fn pass_through(&self, uid: &str) -> Stream<T> {
        let create: CreateOperator<T> = Arc::new(|next| Box::new(PassThrough(next)));
        self.transform(uid, Routing::Forward, StageSpec { label: "pass through".into(), states: Vec::new(), create })
    }
}

pub(crate) struct PassThrough<T>(pub(crate) Box<dyn Collector<T>>);

impl<T: Data> Operator for PassThrough<T> {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        self.0.collect(decode_event(record.payload)?, record.time, cx.output())
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }

    fn describe(&self, _: usize, record: &Record<'_>) -> String {
        describe_event::<T>(record)
    }
}
