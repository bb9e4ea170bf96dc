//! The readers of a partition's change feed: watches and replicated maps.

pub(crate) mod follow;
pub(crate) mod replicated_map;
