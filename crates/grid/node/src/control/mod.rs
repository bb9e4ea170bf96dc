//! The control plane: cluster metadata, partition moves, map drops, recovery and users.

pub(crate) mod count;
pub(crate) mod drops;
pub(crate) mod meta_store;
pub(crate) mod movement;
pub(crate) mod reconcile;
pub(crate) mod recovery;
pub(crate) mod repartition;
pub(crate) mod throttle;
pub(crate) mod users;
