//! Hosts the local replicas: starts and stops them, and keeps them within the memory limit.

pub(crate) mod changes;
mod disk_keeper;
pub(crate) mod hosting;
pub(crate) mod memory_keeper;
pub(crate) mod resident;
pub(crate) mod rollback;
pub(crate) mod suspects;
