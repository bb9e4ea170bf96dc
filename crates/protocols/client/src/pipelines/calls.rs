//! Calls to the `Pipelines` service: which peer is asked, for how long, and when another one is tried.

use super::Pipelines;
use crate::core::Peer;
use crate::peers::GridChannel;
use crate::retry::{Delivery, Failure, Order, Policy, Stage, Timeout, Turn};
use crate::security::is_refusal;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use grid_proto::keystead::v1::PushRowsRequest;
use grid_proto::keystead::v1::pipelines_client::PipelinesClient;
use grid_proto::keystead::v1::snapshots_client::SnapshotsClient;
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error, Result, Retry};
use tonic::{Response, Status};

/// Sends a request once. The number is the peer's deadline in milliseconds.
pub(super) type Attempt<R, T> =
    fn(PipelinesClient<GridChannel>, R, u32) -> BoxFuture<'static, Result<Response<T>, Status>>;

impl Pipelines {
    /// Sends a request until a peer answers it, the error is final, or the client's deadline has passed.
    pub(super) fn call<R, T>(&self, request: R, send: Attempt<R, T>) -> BoxFuture<'_, Result<T>>
    where
        R: Clone + Send + Sync + 'static,
        T: Send + 'static,
    {
        self.attempts(Delivery::Read, request, send).map_ok(|(_, reply)| reply).boxed()
    }

    /// As [`Pipelines::call`], for a write: if the credentials are refused after an attempt that may have been applied,
    /// the outcome is unknown.
    pub(super) fn write<R, T>(&self, request: R, send: Attempt<R, T>) -> BoxFuture<'_, Result<T>>
    where
        R: Clone + Send + Sync + 'static,
        T: Send + 'static,
    {
        let delivery = Delivery::Stamped { remedy: "repeat the call with valid credentials" };
        self.attempts(delivery, request, send).map_ok(|(_, reply)| reply).boxed()
    }

    /// Sends a request, and names the peer that answered.
    pub(super) fn attempts<R, T>(
        &self,
        delivery: Delivery,
        request: R,
        send: Attempt<R, T>,
    ) -> BoxFuture<'_, Result<(Peer, T)>>
    where
        R: Clone + Send + 'static,
        T: Send + 'static,
    {
        let peers = &*self.client.shared.peers;
        peers.call(self.policy(delivery), move |Turn { peer, within, .. }| {
            // The peer's deadline is earlier, because its own error says more than a timeout here.
            let deadline_ms = u32::try_from((within * 3 / 4).as_millis()).unwrap_or(u32::MAX).max(1);
            let request = request.clone();
            async move {
                let stub = peers.pipelines(&peer).await.map_err(Failure::unsent)?;
                Failure::of_reply(send(stub, request, deadline_ms).await)
            }
        })
    }

    /// As [`Pipelines::write`], for the rows of a table. Returns the producer's next number.
    pub(super) async fn push_rows(&self, request: PushRowsRequest) -> Result<u64> {
        let (peers, request) = (&*self.client.shared.peers, &request);
        let delivery = Delivery::Stamped { remedy: "repeat the call with valid credentials" };
        let attempt = move |Turn { peer, .. }| async move {
            let pushed = peers.tables(&peer).await.map_err(Failure::unsent)?.push(request.clone()).await;
            pushed.map(|reply| reply.into_inner().next).map_err(|status| Failure::of_sql_call(&peer, &status))
        };
        Ok(peers.call(self.policy(delivery), attempt).await?.1)
    }

    /// As [`Pipelines::call`], to the service `Snapshots`.
    pub(crate) async fn call_snapshots<T: Send + 'static, F>(
        &self,
        send: impl Fn(SnapshotsClient<GridChannel>) -> F + Sync,
    ) -> Result<(Peer, T)>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let (peers, send) = (&*self.client.shared.peers, &send);
        let attempt = move |Turn { peer, .. }| async move {
            Failure::of_reply(send(peers.snapshots(&peer).await.map_err(Failure::unsent)?).await)
        };
        peers.call(self.policy(Delivery::Read), attempt).await
    }

    fn policy(&self, delivery: Delivery) -> Policy<'_> {
        let config = &self.client.shared.config;
        Policy {
            deadline: Instant::now() + config.deadline,
            delivery,
            order: Order::Shared(&self.turn),
            timeout: Timeout::Doubling { first: config.attempt_timeout },
            is_final: |Failure { stage, error }, _| match stage {
                Stage::Unsent => is_refusal(error),
                Stage::Sent => is_final(error),
                Stage::Unsupported => false,
            },
            // An error from a live peer is more useful than a report that another peer is down.
            keeps: |_, later| later.code == Code::PeerUnreachable,
        }
    }

    /// Turns to the peer after one whose stream failed.
    pub(super) fn failed(&self, peer: &Peer, error: &Error) {
        self.client.shared.peers.forget_if_unreachable(peer, error);
        self.client.shared.peers.turn_from(peer, &self.turn);
    }
}

/// Whether the same request would get the same error again.
pub(super) fn is_final(error: &Error) -> bool {
    error.code.retry() == Retry::Never || error.code == Code::ResendFrom
}
