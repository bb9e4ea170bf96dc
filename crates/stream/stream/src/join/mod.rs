//! Joins of two keyed streams by time: interval joins, window joins and `co_group`.

mod buffer;
mod interval;
mod operator;
mod stream;

pub use stream::{Either, Interval, TimeJoin};

/// The joins of encoded rows under the typed API, for other front ends.
pub mod untyped {
    pub use super::buffer::{Buffer, Entry, Side, read_time, time_bytes};
    pub use super::interval::{IntervalJoin, IntervalSpec, JoinType, Pairing};
}
