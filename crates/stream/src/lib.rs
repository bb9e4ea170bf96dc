//! Keystead's stream processing API: pipelines, state, windows, sources and sinks.
//!
//! This crate describes pipelines and holds the code that runs inside a step. It does no I/O of its own, reads no
//! clock and does not depend on the grid; the `keystead` crate runs what is described here.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod aggregate;
mod chain;
mod collector;
mod connector;
pub mod engine;
mod error;
mod event;
mod key;
mod map_value;
mod pipeline;
mod rolling;
mod sink;
mod source;
mod stream;
pub mod testing;
mod time;
mod transform;
mod window;

pub use aggregate::*;
pub use collector::{Collector, Data};
pub use connector::{BatchId, Next, Progress, Sink, Source, SplitReader};
pub use engine::{ErrorPolicy, MapCodec, Metrics, TimeDomain};
pub use error::{Error, ErrorKind, Result};
pub use event::{decode_event, describe_event};
pub use key::{Key, KeyFormat};
pub use pipeline::{Pipeline, factory};
pub use sink::{IntoSink, Stdout, Subscription, ToMap, ToMapDeleting};
pub use source::{Disorder, Generator, NoWatermarks, SourceStream, WatermarkGenerator};
pub use stream::{KeySelector, KeyedStream, Stream};
pub use time::{DAY, HOUR, MINUTE, SECOND, Timestamp};
pub use transform::{CreateOperator, CreateSideOperator, SideStageSpec, StageSpec};
pub use window::*;
