//! Moves records between shards exactly once, and watermarks behind them.
//!
//! A channel leads from one sender (a split, or a stage in one shard) over one edge to one shard. Every record
//! has a position that rises per sender and is the same at every replay. A [`Chunk`] names the end of the chunk before
//! it, so the receiver notices gaps; it skips positions that it has, commits its new position together with the
//! records' effects, and then acknowledges. The sender keeps chunks until then. Any message may be lost or repeated.

mod endpoint;
mod hub;
mod inbox;
mod link;
mod message;
mod news;
mod outgoing;
mod promises;
#[cfg(test)]
mod tests;

pub(super) use endpoint::{Endpoint, PushRequest, Settled};
pub(super) use hub::{Conclusion, Hub};
pub(super) use inbox::{Inbox, Received};
pub(super) use message::{Ack, Chunk, Message, decode_frame};
pub(super) use outgoing::Outgoing;
