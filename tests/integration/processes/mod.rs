//! The `keystead` binary as child processes: its commands, and peers that are killed, restarted or lost.

mod cli;
#[cfg(feature = "sql")]
mod http_connector;
#[cfg(all(feature = "iceberg", feature = "kafka", feature = "schemas", feature = "sql"))]
mod iceberg;
#[cfg(all(feature = "kafka", feature = "sql"))]
mod kafka;
mod kill;
mod manual;
#[cfg(feature = "sql")]
mod mysql_cdc;
mod no_data;
mod output;
#[cfg(feature = "sql")]
mod postgres_cdc;
mod power_cut;
mod recover;
mod redis;
mod redis_server;
mod redis_slots;
mod redis_waits;
#[cfg(feature = "sql")]
mod repartition;
mod restart;
#[cfg(feature = "sql")]
mod secrets;
mod transfer;
