//! The chain of stateless functions that is fused behind a source or stage, up to its outgoing edges.

use crate::engine::Output;
use crate::error::Result;
use crate::time::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A type that can be an event or a state value.
pub trait Data: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {}

impl<T: Clone + Serialize + DeserializeOwned + Send + Sync + 'static> Data for T {}

/// Takes the events that a source or stage emits. Operators that are passed to `transform` emit through it.
pub trait Collector<T>: Send {
    /// Passes one event, with its event time, to whatever follows in the pipeline.
    fn collect(&mut self, event: T, time: Timestamp, out: &mut Output) -> Result<()>;
}
