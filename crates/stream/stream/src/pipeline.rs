//! The definition of a pipeline, and its compilation to a [`Dataflow`].

use crate::engine::savepoint::Schemas;
use crate::engine::{
    Code, Dataflow, Edge, ErrorPolicy, ExternalResource, Factory, Graph, Node, Role, Routing, StateSpec,
};
use crate::error::{Error, ErrorKind, Result, contain};
use serde::de::DeserializeOwned;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Produces a node's code once everything behind it is defined. It may complete the node.
pub(crate) type Compile = Box<dyn Fn(&mut Node, ErrorPolicy) -> Code>;

#[derive(Default)]
struct Definition {
    graph: Graph,
    compile: Vec<Compile>,
    /// By node: whether its output has event times and a watermark.
    has_event_time: Vec<bool>,
    /// The sources whose watermark never advances, and the nodes behind them.
    without_watermarks: BTreeSet<usize>,
    schemas: Schemas,
    resources: BTreeMap<usize, Arc<dyn ExternalResource>>,
    portable: BTreeSet<usize>,
    refused: Option<Error>,
}

/// A pipeline under definition: sources, the stages behind them, and sinks.
///
/// Defining a pipeline runs nothing. Mistakes in the definition are kept and returned by [`Pipeline::build`], so the
/// methods of streams can be chained. A clone is another handle to the same definition.
#[derive(Clone, Default)]
pub struct Pipeline(Rc<RefCell<Definition>>);

impl Pipeline {
    /// An empty pipeline.
    pub fn new() -> Self {
        Pipeline::default()
    }

    /// Sets what happens to an event that cannot be read or processed. The default is [`ErrorPolicy::Stop`].
    pub fn on_error(&self, policy: ErrorPolicy) -> &Self {
        self.0.borrow_mut().graph.on_error = policy;
        self
    }

    /// Sets how long a partition gathers events before it commits them: 1 ms to 60 s, by default 50 ms. Up to the
    /// default it is an upper bound, and a peer with spare CPU time commits sooner.
    pub fn commit_interval(&self, interval: Duration) -> &Self {
        self.0.borrow_mut().graph.commit_interval_ms = crate::time::millis(interval).cast_unsigned();
        self
    }

    /// Reports that the definition or its arguments are wrong. [`Pipeline::build`] returns the first such error,
    /// with the kind [`ErrorKind::Invalid`].
    pub fn refuse(&self, error: impl Into<Error>) {
        self.0.borrow_mut().refused.get_or_insert(as_invalid(&error.into()));
    }

    /// Checks the definition and compiles it.
    pub fn build(&self) -> Result<Dataflow> {
        let definition = self.0.borrow();
        if let Some(error) = &definition.refused {
            return Err(error.clone());
        }
        let mut graph = definition.graph.clone();
        let nodes = graph.nodes.iter_mut().zip(&definition.compile);
        let code = nodes.map(|(node, compile)| compile(node, definition.graph.on_error)).collect();
        definition.schemas.check()?;
        let mut dataflow = Dataflow::new(graph, code)?;
        dataflow.schemas = definition.schemas.clone();
        dataflow.resources = definition.resources.clone();
        dataflow.portable = definition.portable.clone();
        Ok(dataflow)
    }

    /// The plan as text: each source, stage and sink with its inputs and states.
    pub fn plan(&self) -> Result<String> {
        Ok(self.build()?.graph().to_string())
    }

    /// Refuses the definition because of the stage `uid`.
    pub(crate) fn refuse_stage(&self, uid: &str, cause: impl Into<String>, remedy: &str) {
        self.refuse(Error::new(ErrorKind::Invalid, cause).at(format!("stage {uid}")).with_remedy(remedy));
    }

    pub(crate) fn with_schemas<T>(&self, work: impl FnOnce(&mut Schemas) -> T) -> T {
        work(&mut self.0.borrow_mut().schemas)
    }

    pub(crate) fn add_resource(&self, node: usize, resource: Arc<dyn ExternalResource>) {
        self.0.borrow_mut().resources.insert(node, resource);
    }

    pub(crate) fn mark_portable(&self, node: usize) {
        self.0.borrow_mut().portable.insert(node);
    }

    pub(crate) fn is(&self, other: &Pipeline) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }

    /// Adds a node and returns its index.
    pub(crate) fn add_node(
        &self,
        uid: &str,
        label: String,
        role: Role,
        states: Vec<StateSpec>,
        compile: Compile,
    ) -> usize {
        let mut definition = self.0.borrow_mut();
        // A stage has event time until it gets an input without.
        definition.has_event_time.push(role == Role::Operator);
        definition.graph.nodes.push(Node { uid: uid.to_owned(), label, role, states });
        definition.compile.push(compile);
        definition.compile.len() - 1
    }

    /// Adds an edge and returns its port at the sender.
    pub(crate) fn add_edge(&self, from: usize, to: usize, routing: Routing) -> usize {
        let mut definition = self.0.borrow_mut();
        let port = definition.graph.outputs(from).count();
        definition.graph.edges.push(Edge { from, to, routing });
        definition.has_event_time[to] &= definition.has_event_time[from];
        if definition.without_watermarks.contains(&from) {
            definition.without_watermarks.insert(to);
        }
        port
    }

    pub(crate) fn node(&self, node: usize) -> Node {
        self.0.borrow().graph.nodes[node].clone()
    }

    pub(crate) fn node_count(&self) -> usize {
        self.0.borrow().compile.len()
    }

    pub(crate) fn has_event_time(&self, node: usize) -> bool {
        self.0.borrow().has_event_time[node]
    }

    pub(crate) fn has_watermarks(&self, node: usize) -> bool {
        self.has_event_time(node) && !self.0.borrow().without_watermarks.contains(&node)
    }

    pub(crate) fn withhold_watermarks(&self, node: usize) {
        self.0.borrow_mut().without_watermarks.insert(node);
    }

    pub(crate) fn give_event_time(&self, node: usize) {
        self.0.borrow_mut().has_event_time[node] = true;
    }
}

fn as_invalid(error: &Error) -> Error {
    Error::new(ErrorKind::Invalid, error.cause()).at(error.location()).with_remedy(error.remedy())
}

/// Turns a function that defines a pipeline from its arguments into the [`Factory`] that a grid registers.
///
/// `define` runs on every peer and must define the same pipeline for the same arguments. Arguments that do not
/// deserialize, and a panic in `define`, refuse the launch.
pub fn factory<A: DeserializeOwned>(define: impl Fn(&Pipeline, A) + Send + Sync + 'static) -> Factory {
    Arc::new(move |arguments| {
        let build = || {
            let arguments = A::deserialize(arguments).map_err(|error| {
                Error::failed(format!("the pipeline's arguments are not valid: {error}"))
                    .with_remedy("pass the arguments that this kind of pipeline takes")
            })?;
            let pipeline = Pipeline::new();
            define(&pipeline, arguments);
            pipeline.build()
        };
        contain(build).map_err(|error| as_invalid(&error))
    })
}
