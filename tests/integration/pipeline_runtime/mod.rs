//! Pipelines with code of their own on embedded peers: failover, rebalancing, errors, backpressure and upgrades.

mod backpressure;
mod backups;
mod deposed;
mod errors;
mod graphs;
mod live_graph;
mod moving_readers;
mod peers;
mod placement;
mod refusing_sinks;
mod reviews;
mod savepoints;
mod splits;
#[cfg(feature = "sql")]
mod sql;
mod time;
mod without_data;
