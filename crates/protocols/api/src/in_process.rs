//! The `Exchange` streams for a client in the peer's own process.
//!
//! Messages pass through channels instead of HTTP/2 and are never serialized. The same code serves them as a
//! network stream, so limits, ordering, timeouts and shutdown are the same.

use super::access::Requester;
use super::exchange::{self, Lane};
use super::kv::KvLane;
use super::tasks::TaskLane;
use super::transactions::TransactionLane;
use super::{Edge, wire};
use futures::StreamExt;
use grid_proto::keystead::v1;
use keystead_base::clock;
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Reply, ReplyBody, Request};
use keystead_node::GridService;
use keystead_wire::{LocalPeer, Replies};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;

/// The most streams that may be open. The one client has three, plus any that it has abandoned and that are closing.
const MAX_STREAMS: u32 = 64;
/// An upper bound on the bytes of a get's reply besides the value.
const REPLY_OVERHEAD: usize = 256;

/// A peer's services, reached without the network.
pub struct InProcess {
    address: String,
    /// Weak, so that a map handle that outlives its peer does not keep the peer's files open.
    service: Weak<dyn GridService>,
    limits: Arc<Limits>,
    streams: Arc<Semaphore>,
    stopping: CancellationToken,
    /// The peer's runtime. A request may start long-lived tasks, which must not end with the caller's runtime.
    runtime: Handle,
}

impl InProcess {
    /// Must be called on the peer's runtime. `address` is the peer's address as the placement table names it.
    pub fn new(service: Arc<dyn GridService>, address: &str, limits: &Limits) -> Self {
        InProcess {
            address: address.to_owned(),
            service: Arc::downgrade(&service),
            limits: Arc::new(limits.clone()),
            streams: Arc::new(Semaphore::new(MAX_STREAMS as usize)),
            stopping: service.stopping(),
            runtime: Handle::current(),
        }
    }

    fn service(&self) -> Option<Arc<dyn GridService>> {
        self.service.upgrade().filter(|_| !self.stopping.is_cancelled())
    }

    fn open<L: Lane>(&self, batches: mpsc::UnboundedReceiver<L::In>) -> Result<exchange::Replies<L::Out>> {
        let service = self.service().ok_or_else(|| Error::new(Code::PeerUnreachable, "the peer has stopped"))?;
        let edge = Edge {
            service,
            limits: self.limits.clone(),
            streams: self.streams.clone(),
            requester: Requester::internal(),
        };
        let _on_peer_runtime = self.runtime.enter();
        exchange::serve::<L>(UnboundedReceiverStream::new(batches).map(Ok), edge)
            .map_err(|status| wire::error_from_status(&status))
    }

    /// Waits until the streams of a stopped peer have sent their last replies and released the peer.
    pub async fn drained(&self, at_most: Duration) {
        let _ = clock::timeout(at_most, self.streams.acquire_many(MAX_STREAMS)).await;
    }
}

impl LocalPeer for InProcess {
    fn address(&self) -> &str {
        &self.address
    }

    fn kv(&self, batches: mpsc::UnboundedReceiver<v1::KvBatch>) -> Result<Replies<v1::KvBatchReply>> {
        self.open::<KvLane>(batches).map(StreamExt::boxed)
    }

    fn tasks(&self, batches: mpsc::UnboundedReceiver<v1::TaskBatch>) -> Result<Replies<v1::TaskBatchReply>> {
        self.open::<TaskLane>(batches).map(StreamExt::boxed)
    }

    fn transactions(
        &self,
        batches: mpsc::UnboundedReceiver<v1::TransactionBatch>,
    ) -> Result<Replies<v1::TransactionBatchReply>> {
        self.open::<TransactionLane>(batches).map(StreamExt::boxed)
    }

    fn get_now(&self, request: &Request) -> Option<Reply> {
        let (_, checked) = wire::kv_request_from_wire(wire::kv_request_to_wire(request.clone()), &self.limits).ok()?;
        let reply = self.service()?.get_now(&checked)?;
        let ReplyBody::Entry(entry) = &reply.body else { return None };
        let bytes = entry.as_ref().map_or(0, |entry| entry.value.data.len());
        (bytes + REPLY_OVERHEAD <= self.limits.max_answer_bytes).then_some(reply)
    }
}
