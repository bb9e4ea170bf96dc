//! A connection after its login: the messages of simple and extended queries, transaction blocks and cancellation.
//!
//! pgwire encodes and decodes the messages. The loop is our own, because a result may never end: its rows are flushed
//! as they come, and a cancellation or a closed socket must be noticed in between.
//!
//! A connection runs cached plans on the thread that reads its socket. For any other statement it moves to the
//! threads of its [`Session`], and returns when the client has its answer.

#![allow(missing_docs, reason = "it serves only keystead-sql")]

mod connection;
mod extended;
mod inbox;
mod results;
mod session;
mod statements;
mod transaction;
pub mod values;
pub mod wire;

pub use connection::{Connection, Spawn};
pub use inbox::{Cancellers, Messages};
pub use results::Running;
pub use session::{Client, Command, Parsed, Session};
pub use transaction::{PARTLY_UNDONE, Transaction};
