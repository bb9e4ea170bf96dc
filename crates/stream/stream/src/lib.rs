//! Keystead's stream processing API: pipelines, state, windows, joins, patterns, sources and sinks.
//!
//! This crate describes pipelines and holds the code that runs inside a step. Apart from [`Stdout`] it does no
//! I/O, reads no clock and does not depend on the grid; the `keystead` crate runs what is described here.
//!
//! A [`Pipeline`] has sources, which give [`Stream`]s. [`Stream::key_by`] leads to stages with state, such as
//! [`KeyedStream::process`], and [`Stream::sink`] ends a stream. The module [`testing`] runs all that without a grid:
//!
//! ```
//! use keystead_stream::testing::Harness;
//! use keystead_stream::*;
//!
//! /// Emits the average of every two values of a key.
//! struct PairAverage {
//!     first: ValueState<u64>,
//! }
//!
//! impl KeyedProcess<u64, u64> for PairAverage {
//!     type Out = (u64, u64);
//!
//!     fn on_event(&mut self, value: u64, cx: &mut Keyed<u64, (u64, u64)>) -> Result<()> {
//!         match self.first.take(cx)? {
//!             Some(first) => cx.emit((*cx.key(), (first + value) / 2)),
//!             None => self.first.set(cx, value),
//!         }
//!         Ok(())
//!     }
//! }
//!
//! # fn main() -> Result<()> {
//! let mut harness = Harness::new(|p| {
//!     p.source("numbers", Generator::new(Some(5), |index| index))
//!         .key_by(|number| number % 2)
//!         .process("average", |state| PairAverage { first: state.value("first") })
//!         .sink("averages", ToMap::new("averages"));
//! })?;
//! harness.run_to_end()?;
//! assert_eq!(harness.map::<u64, u64>("averages")?, [(0, 1), (1, 2)].into());
//! assert_eq!(harness.state("average", "first", &0_u64)?, Some(4));
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]

mod aggregate;
mod chain;
mod collector;
mod connector;
pub mod engine;
mod error;
mod event;
mod join;
mod key;
mod lookup;
mod map_value;
mod pattern;
mod pipeline;
mod process;
mod rolling;
mod sink;
mod source;
mod state;
mod stream;
pub mod testing;
mod time;
mod transform;
mod window;

pub use aggregate::*;
pub use collector::{Collector, Data};
pub use connector::{BatchId, Lane, LaneWatermarks, Next, Progress, Sink, Source, SplitReader};
pub use engine::{ErrorPolicy, MapCodec, Metrics, TimeDomain};
pub use error::{Error, ErrorKind, Result};
pub use event::{decode_event, describe_event};
pub use join::{Either, Interval, TimeJoin};
pub use key::{Key, KeyFormat};
pub use pattern::{AfterMatch, Matched, Pattern, PatternMatch};
pub use pipeline::{Pipeline, factory};
pub use process::*;
pub use sink::{IntoSink, Stdout, Subscription, ToMap, ToMapDeleting};
pub use source::{Disorder, Generator, MapChange, NoWatermarks, Parsed, SourceStream, WatermarkGenerator};
pub use state::{
    AggregatingState, BroadcastState, BroadcastStates, KeyedStates, ListCursor, ListState, MapCursor, MapState,
    OperatorStates, ReducingState, StateContext, ValueState,
};
pub use stream::{KeySelector, KeyedStream, Stream};
pub use time::{DAY, HOUR, MINUTE, SECOND, Timestamp};
#[doc(hidden)]
pub use transform::LoopInputs;
pub use transform::{CreateOperator, CreateSideOperator, SideStageSpec, StageSpec};
pub use window::*;
