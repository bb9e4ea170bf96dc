//! The untyped layer under the pipeline API: graphs, records as bytes, the [`Operator`] trait and its state.
//!
//! The typed API compiles to a [`Dataflow`]. Other front ends, and operators that need changelogs or ordered state,
//! build on this layer directly. The grid drives each operator through a [`Stage`].

mod budget;
mod cache;
mod cancellation;
mod context;
mod dataflow;
mod dead_letters;
mod follow;
mod graph;
mod memory;
mod metrics;
mod operator;
mod ordered;
mod output;
mod record;
mod resource;
pub mod rows;
pub mod savepoint;
mod shards;
mod stage;
mod timers;
pub mod varint;

pub use crate::error::contain;
#[doc(hidden)]
pub use crate::event::EventEncoder;
pub use crate::join::untyped as join;
pub use crate::pattern::untyped as pattern;
pub use budget::Budget;
pub use cache::{Cache, Named, StateCodec};
#[doc(hidden)]
pub use cancellation::{CancelOnDrop, Cancellation};
#[doc(hidden)]
pub use context::TimerIndex;
pub use context::{Context, Host, MapValue, StateId, StoredRow};
pub use dataflow::{Code, Dataflow, Factory, JsonKeys, StateView};
#[doc(hidden)]
pub use dead_letters::{dead_letter, publish_or_refuse};
pub use follow::{EntryChange, Follow};
pub use graph::{DEAD_LETTERS, Edge, ErrorPolicy, Graph, MapCodec, Node, Role, Routing, StateSpec};
pub use memory::MemoryHost;
pub use metrics::Metrics;
pub use operator::{Operator, Publisher, Read, Reader};
pub use ordered::{OrderedScan, OrderedState};
#[doc(hidden)]
pub use output::partition_of;
pub use output::{MAX_EVENT_BYTES, MAX_KEY_BYTES, Output, Port, Section, Seen, event_end, event_start};
pub use record::{Cursor, Kind, Record, Scope};
#[doc(hidden)]
pub use resource::ExternalResource;
#[doc(hidden)]
pub use shards::{Keyless, Shards};
pub use stage::{Stage, StepIo};
pub use timers::{TimeDomain, Timer};

/// The window arithmetic that SQL's operators share.
#[doc(hidden)]
pub mod windows {
    pub use crate::window::arithmetic::*;
    pub use crate::window::zone::Zone;
}
