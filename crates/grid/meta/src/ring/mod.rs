//! Data placement as pure functions: the slot ranges of partitions, and the target placement.
//!
//! From the eligible nodes (with weight and zone), the partition and replica counts and the current placement, it
//! computes each partition's nodes, preferred leader first. Every node and every release computes the same result from
//! the same inputs: hashes are fixed (xxh3 over little-endian bytes), arithmetic is on integers, and the order of the
//! nodes does not matter.
//!
//! This module uses no liveness information, clock or randomness, and moves no data.

mod balance;
mod bounds;
mod circle;
mod inputs;
mod leaders;
mod loads;
#[cfg(test)]
mod optimum;
mod place;
mod slots;
#[cfg(test)]
mod tests;
mod why;

pub use bounds::LOAD_BOUND_PERCENT;
pub use circle::VIRTUAL_NODES;
pub use place::{Placement, RingNode, place};
pub use slots::{partition_of, slot_range};
pub use why::why;
