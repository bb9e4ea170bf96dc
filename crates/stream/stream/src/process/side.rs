//! Side outputs: further streams of a process function, each with its own type.

use super::context::StageContext;
use crate::chain::Tap;
use crate::collector::{Collector, Data};
use crate::state::foreign_handle;
use crate::stream::Stream;
use std::any::{Any, type_name};
use std::marker::PhantomData;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

/// A further output of a process function.
pub struct SideOutput<S> {
    index: usize,
    event: PhantomData<fn(S)>,
}

impl<S: Data> SideOutput<S> {
    pub(crate) fn new(index: usize) -> Self {
        SideOutput { index, event: PhantomData }
    }

    /// Emits an event with the time [`StageContext::time`].
    pub fn emit(&self, cx: &mut StageContext<'_>, event: S) {
        let emitted = match cx.sides.get_mut(self.index).and_then(|side| side.downcast_mut::<Box<dyn Collector<S>>>()) {
            Some(next) => next.collect(event, cx.time, cx.access.cx.output()),
            None => Err(foreign_handle()),
        };
        cx.access.defer(emitted);
    }
}

/// Creates the `Box<dyn Collector<S>>` of a side output.
pub(super) type SideChain = Arc<dyn Fn() -> Box<dyn Any + Send> + Send + Sync>;

/// A [`Tap`] of any type.
pub(super) trait SideTap: Any {
    fn compile_side(&self) -> SideChain;
}

impl<S: Data> SideTap for Tap<S> {
    fn compile_side(&self) -> SideChain {
        let chain = self.compile();
        Arc::new(move || Box::new(chain()))
    }
}

/// A declared side output.
#[derive(Clone)]
pub(crate) struct SideSpec {
    pub(super) name: String,
    pub(super) type_name: &'static str,
    /// Creates its tap in the node with this index.
    pub(super) tap: fn(usize) -> Rc<dyn SideTap>,
}

impl SideSpec {
    pub(crate) fn new<S: Data>(name: &str) -> Self {
        SideSpec { name: name.to_owned(), type_name: type_name::<S>(), tap: |node| Tap::<S>::new(node) }
    }
}

/// The main output of a process function. It dereferences to [`Stream`], and gives access to the side outputs.
#[derive(Clone)]
pub struct ProcessStream<T> {
    pub(super) stream: Stream<T>,
    pub(super) node: usize,
    pub(super) sides: Vec<(SideSpec, Rc<dyn SideTap>)>,
}

impl<T: Data> ProcessStream<T> {
    /// The side output that was declared with this name and type. Any other refuses the definition.
    pub fn side_output<S: Data>(&self, name: &str) -> Stream<S> {
        let pipeline = self.stream.pipeline();
        let named = self.sides.iter().find(|(side, _)| side.name == name);
        let tap = named.and_then(|(_, tap)| (Rc::clone(tap) as Rc<dyn Any>).downcast::<Tap<S>>().ok());
        let tap = tap.unwrap_or_else(|| {
            let cause = match named {
                Some((side, _)) => {
                    format!("the side output {name:?} carries {}, not {}", side.type_name, type_name::<S>())
                }
                None => format!("no side output is named {name:?}"),
            };
            pipeline.refuse_stage(
                &pipeline.node(self.node).uid,
                cause,
                "use the name and type that the stage declares",
            );
            Tap::new(self.node)
        });
        Stream::new(pipeline, tap)
    }
}

impl<T> Deref for ProcessStream<T> {
    type Target = Stream<T>;

    fn deref(&self) -> &Stream<T> {
        &self.stream
    }
}

impl<T> From<ProcessStream<T>> for Stream<T> {
    fn from(output: ProcessStream<T>) -> Self {
        output.stream
    }
}
