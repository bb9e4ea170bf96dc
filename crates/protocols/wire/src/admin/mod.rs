//! The messages of the calls that operators make: apps, `doctor`, rebalancing and recovery.

pub(crate) mod apps;
pub(crate) mod doctor;
pub(crate) mod movement;
pub(crate) mod partitioning;
pub(crate) mod preview;
pub(crate) mod recovery;
