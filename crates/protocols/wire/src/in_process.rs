//! What a client needs of a peer in its own process.

use futures::stream::BoxStream;
use grid_proto::keystead::v1;
use keystead_base::error::Result;
use keystead_base::types::{Reply, Request};
use tokio::sync::mpsc::UnboundedReceiver;

/// The replies of one stream.
pub type Replies<T> = BoxStream<'static, Result<T, tonic::Status>>;

/// A peer's streams, reached without the network.
pub trait LocalPeer: Send + Sync + 'static {
    /// The peer's address, as the placement table names it.
    fn address(&self) -> &str;

    /// Opens a `Kv` stream.
    ///
    /// # Errors
    /// `PeerUnreachable` once the peer has begun to stop. No request has been read in that case.
    fn kv(&self, batches: UnboundedReceiver<v1::KvBatch>) -> Result<Replies<v1::KvBatchReply>>;

    /// Opens a `Tasks` stream.
    ///
    /// # Errors
    /// As [`LocalPeer::kv`].
    fn tasks(&self, batches: UnboundedReceiver<v1::TaskBatch>) -> Result<Replies<v1::TaskBatchReply>>;

    /// Opens a `Transactions` stream.
    ///
    /// # Errors
    /// As [`LocalPeer::kv`].
    fn transactions(
        &self,
        batches: UnboundedReceiver<v1::TransactionBatch>,
    ) -> Result<Replies<v1::TransactionBatchReply>>;

    /// Answers a linearizable get on the caller's thread if the peer can do so without waiting. A request that
    /// would fail returns `None` too, and gets its error from the stream.
    fn get_now(&self, request: &Request) -> Option<Reply>;
}
