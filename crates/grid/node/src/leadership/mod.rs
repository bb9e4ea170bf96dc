//! Decides which replica leads a Raft group: failover, leader balance and the parking of idle groups.

pub(crate) mod elections;
pub(crate) mod parking;
pub(crate) mod preference;
pub(crate) mod slowness;
