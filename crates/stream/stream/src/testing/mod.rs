//! Runs a pipeline or one operator without a grid, for tests.
//!
//! An [`OperatorHarness`] feeds one stream into some stages and collects their output. A [`Harness`] runs a whole
//! pipeline. Both run on the calling thread with a clock that only the test moves, and use the same operators, rows
//! and encodings as a grid.
//!
//! By default every operator is dropped and restored from its rows after each event and timer, and every source is
//! reopened from its checkpoint after each event. Code that keeps something outside its state then fails its test,
//! as it would fail at a failover. [`Setup`] chooses larger steps and more partitions.
//!
//! The harness has no backpressure, no retries and no idle splits.

mod feed;
mod host;
mod instance;
mod read;
mod run;
mod savepoint;

pub use read::{DeadLetter, StateRow};
pub use run::Harness;

use crate::collector::Data;
use crate::connector::{BatchId, Sink};
use crate::engine::{Code, Dataflow, Role};
use crate::error::Result;
use crate::pipeline::Pipeline;
use crate::stream::Stream;
use crate::time::Timestamp;
use crate::transform::PassThrough;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

/// The label by which the harness knows a node of [`input`].
const INPUT_LABEL: &str = "test input";

/// Adds a source whose events, event times and watermark the test supplies, with [`Harness::send_to`] and
/// [`Harness::advance_watermark`].
pub fn input<T: Data>(pipeline: &Pipeline, uid: &str) -> Stream<T> {
    let tap = pipeline.next_tap::<T>();
    let stream = Stream::new(pipeline, tap.clone());
    let compile = move |_: &mut _, _| {
        let chain = tap.compile();
        Code::Operator { create: Arc::new(move || Box::new(PassThrough(chain()))), views: Vec::new() }
    };
    let role = Role::Push { idle_after_ms: None, ingestion_time: false };
    pipeline.give_event_time(pipeline.add_node(uid, INPUT_LABEL.to_owned(), role, Vec::new(), Box::new(compile)));
    stream
}

/// A sink that does nothing, for streams and side outputs that the test reads with [`Harness::take`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Capture;

impl<T> Sink<T> for Capture {
    fn describe(&self) -> String {
        "test output".to_owned()
    }

    fn publish(&self, _: &BatchId, _: Vec<(Timestamp, T)>) -> Result<()> {
        Ok(())
    }
}

/// How a harness runs. The default restores after each event and has one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    restores: bool,
    partitions: u32,
}

impl Default for Setup {
    fn default() -> Self {
        Setup::restoring()
    }
}

impl Setup {
    /// Commits after each event and timer, and creates the operator again from its rows.
    pub fn restoring() -> Self {
        Setup { restores: true, partitions: 1 }
    }

    /// Keeps the operators and their caches, and commits up to 256 events per step, as a busy grid does. Events wait
    /// until the test reads something, moves a clock or uses another input; their errors are returned then.
    pub fn batched() -> Self {
        Setup { restores: false, partitions: 1 }
    }

    /// Runs each stage in this many partitions, from 1 to 1,024. Output is then in order only per key.
    #[must_use]
    pub fn partitions(self, partitions: u32) -> Self {
        Setup { partitions: partitions.clamp(1, 1_024), ..self }
    }

    /// Both modes, for a test that must give the same result in each.
    pub fn both() -> [Setup; 2] {
        [Setup::restoring(), Setup::batched()]
    }

    /// A harness for the pipeline that `define` defines.
    pub fn pipeline(self, define: impl FnOnce(&Pipeline)) -> Result<Harness> {
        let pipeline = Pipeline::new();
        define(&pipeline);
        self.dataflow(pipeline.build()?)
    }

    /// A harness for a compiled pipeline.
    pub fn dataflow(self, dataflow: Dataflow) -> Result<Harness> {
        Harness::start(dataflow, self)
    }

    /// A harness for the stages that `define` puts between an input and an output, whose uids are `in` and `out`.
    pub fn operator<In: Data, Out: Data, S: Into<Stream<Out>>>(
        self,
        define: impl FnOnce(Stream<In>) -> S,
    ) -> Result<OperatorHarness<In, Out>> {
        let harness = self.pipeline(|pipeline| define(input(pipeline, "in")).into().sink("out", Capture))?;
        Ok(OperatorHarness { harness, types: PhantomData })
    }
}

/// Drives the stages between one input and one output. It dereferences to [`Harness`] for clocks, state and more.
pub struct OperatorHarness<In, Out> {
    harness: Harness,
    types: PhantomData<fn(In) -> Out>,
}

impl<In: Data, Out: Data> OperatorHarness<In, Out> {
    /// [`Setup::operator`] with the default setup.
    pub fn new<S: Into<Stream<Out>>>(define: impl FnOnce(Stream<In>) -> S) -> Result<Self> {
        Setup::default().operator(define)
    }

    /// Feeds an event with its event time. The watermark stays where it is.
    pub fn send(&mut self, time: Timestamp, event: In) -> Result<()> {
        self.harness.send_to("in", time, event)
    }

    /// Takes what has been emitted since the last call.
    pub fn output(&mut self) -> Result<Vec<Out>> {
        self.harness.take("out")
    }

    /// As [`OperatorHarness::output`], with the event times.
    pub fn timed_output(&mut self) -> Result<Vec<(Timestamp, Out)>> {
        self.harness.take_timed("out")
    }
}

impl<In, Out> Deref for OperatorHarness<In, Out> {
    type Target = Harness;

    fn deref(&self) -> &Harness {
        &self.harness
    }
}

impl<In, Out> DerefMut for OperatorHarness<In, Out> {
    fn deref_mut(&mut self) -> &mut Harness {
        &mut self.harness
    }
}
