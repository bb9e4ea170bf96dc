//! Routes requests to the leaders of their partitions.

pub(crate) mod availability;
pub(crate) mod links;
pub(crate) mod quorum;
pub(crate) mod router;
pub(crate) mod scans;
pub mod spans;
