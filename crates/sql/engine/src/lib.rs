//! SQL for Keystead: sessions that run statements against a grid, their access checks, and the Postgres wire protocol.
//!
//! `keystead-sql-syntax` parses a statement. `keystead-sql-planner` turns a streaming one into a
//! [`Plan`](keystead_sql_streaming::plan::Plan), which is plain data that the grid stores. Every peer builds the same
//! dataflow from it, and a job that continues unchanged is never planned again. This crate chooses the connectors.
//!
//! The release profile does not optimise this crate. Work that is done for each row belongs in `keystead-sql-streaming`,
//! behind a function that is not generic.

#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod batch;
mod dataflow;
pub mod migrate;
pub mod postgres;
pub mod session;
mod tables;
#[cfg(test)]
mod tests;
