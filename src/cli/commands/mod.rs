//! The commands, a module for each noun.

pub(crate) mod apps;
pub(crate) mod bench;
pub(crate) mod commit;
pub(crate) mod compute;
pub(crate) mod doctor;
pub(crate) mod entries;
pub(crate) mod grid;
pub(crate) mod jobs;
pub(crate) mod maps;
pub(crate) mod movement;
pub(crate) mod pipeline;
pub(crate) mod plan;
pub(crate) mod rebalance;
pub(crate) mod recover;
pub(crate) mod scan;
pub(crate) mod security;
#[cfg(feature = "sql")]
pub(crate) mod sql;
pub(crate) mod start;
pub(crate) mod task;
pub(crate) mod transfer;
pub(crate) mod watch;
