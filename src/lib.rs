//! An embedded data grid and stream processor.
//!
//! ```
//! use keystead::Grid;
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> keystead::Result<()> {
//!     // A grid of one peer. Peers that are given the same seeds share their data.
//!     let grid = Grid::builder().listen("127.0.0.1:0").memory().start().await?;
//!     grid.wait_ready(Duration::from_secs(60)).await?;
//!
//!     let stock = grid.map::<str, i64>("stock").await?;
//!     stock.put("mugs", &3).await?;
//!     assert_eq!(stock.get("mugs").await?, Some(3));
//!
//!     grid.shutdown().await;
//!     Ok(())
//! }
//! ```
//!
//! Every process is an equal peer, and together the peers hold Raft-replicated partitions. Tasks and pipelines run
//! on the peer that leads their key's partition, so they read their state locally.
//!
//! | To | Use |
//! |---|---|
//! | run a peer in this process | [`Grid`], [`GridBuilder`], [`config`] |
//! | read, write and watch maps | [`TypedMap`], [`Client`], [`client`] |
//! | run code beside a key, or on all partitions | [`TaskContext`], [`compute`] |
//! | process streams | [`stream`], [`connectors`] |
//! | handle failures | [`Error`], [`error`](mod@error) |
//!
//! In the repository, `docs/EMBEDDING.md` is the guide to this API and `docs/ARCHITECTURE.md` describes the internals.

#![forbid(unsafe_code)]
// Bad input must not panic the process that embeds a peer. Tests may panic (clippy.toml).
#![deny(clippy::unwrap_used, clippy::expect_used)]

#[doc(hidden)]
pub mod cli;
pub mod client;
pub mod clock;
pub mod compute;
pub mod config;
pub mod connectors;
pub mod error;
pub mod graph;
pub mod grid;
#[cfg(doctest)]
mod manual;
pub mod stream;
pub mod types;

pub use client::{Client, TypedMap};
pub use compute::{TaskContext, TaskError};
pub use error::{Error, Result};
pub use grid::{Grid, GridBuilder};
