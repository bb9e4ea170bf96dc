//! Calls to the `Pipelines` service: which peer is asked, for how long, and when another one is tried.

use super::Pipelines;
use crate::core::Peer;
use crate::peers::{GridChannel, error_of};
use crate::security::{is_refusal, is_uncertain};
use futures::future::BoxFuture;
use grid_proto::keystead::v1::pipelines_client::PipelinesClient;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::flow::Backoff;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::{Response, Status};

/// The least time for an attempt: with less, a timeout would hide the error of the attempt before it.
const SHORTEST_ATTEMPT: Duration = Duration::from_secs(1);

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
        Box::pin(async move { Ok(self.call_any(&request, send).await?.1) })
    }

    /// As [`Pipelines::call`], for a write: if the credentials are refused after an attempt that may have been applied,
    /// the outcome is unknown.
    pub(super) fn write<R, T>(&self, request: R, send: Attempt<R, T>) -> BoxFuture<'_, Result<T>>
    where
        R: Clone + Send + Sync + 'static,
        T: Send + 'static,
    {
        Box::pin(async move {
            let mut unsure = false;
            match self.attempts(&request, send, &mut unsure).await {
                Err(error) if unsure && is_refusal(&error) => {
                    Err(error.of_unsure_write().remedy("repeat the call with valid credentials"))
                }
                answer => Ok(answer?.1),
            }
        })
    }

    /// As [`Pipelines::call`], and names the peer that answered.
    pub(super) async fn call_any<R: Clone, T>(&self, request: &R, send: Attempt<R, T>) -> Result<(Peer, T)> {
        self.attempts(request, send, &mut false).await
    }

    /// Sets `unsure` when an attempt may have been executed.
    async fn attempts<R: Clone, T>(&self, request: &R, send: Attempt<R, T>, unsure: &mut bool) -> Result<(Peer, T)> {
        let shared = &self.client.shared;
        let expires = Instant::now() + shared.config.deadline;
        let (mut attempt_timeout, mut backoff) =
            (shared.config.attempt_timeout, Backoff::new(shared.config.backoff_min, shared.config.backoff_max));
        let mut outdated = BTreeSet::new();
        let mut last: Option<Error> = None;
        loop {
            let known = self.known_peers();
            let peer = known.get(self.turn.load(Ordering::Relaxed) % known.len().max(1)).cloned();
            let peer = peer.ok_or_else(|| Error::new(Code::PeerUnreachable, "no peer is known"))?;
            let within = attempt_timeout.min(expires.saturating_duration_since(Instant::now()).max(SHORTEST_ATTEMPT));
            // The peer's deadline is earlier, because its own error says more than a timeout here.
            let deadline_ms = u32::try_from((within * 3 / 4).as_millis()).unwrap_or(u32::MAX).max(1);
            let attempt = async {
                let stub = shared.peers.pipelines(&peer).await?;
                Ok::<_, Error>(send(stub, request.clone(), deadline_ms).await)
            };
            let error = match clock::timeout(within, attempt).await {
                Ok(Ok(Ok(reply))) => return Ok((peer, reply.into_inner())),
                Ok(Ok(Err(status))) if status.code() == tonic::Code::Unimplemented => {
                    outdated.insert(peer.clone());
                    Error::new(Code::ProtocolMismatch, "the peer runs a version of Keystead without pipelines")
                        .at(&*peer)
                        .remedy("upgrade every peer of the grid")
                }
                Ok(Ok(Err(status))) => match error_of(&status) {
                    error if is_final(&error) => return Err(error),
                    error => {
                        *unsure |= is_uncertain(&error);
                        error
                    }
                },
                Ok(Err(error)) if is_refusal(&error) => return Err(error),
                Ok(Err(error)) => error,
                Err(clock::Elapsed) => {
                    *unsure = true;
                    attempt_timeout = attempt_timeout.saturating_mul(2);
                    Error::new(Code::PeerUnreachable, "no answer in time").at(&*peer)
                }
            };
            self.failed(&peer, &error);
            // An error from a live peer is more useful than a report that another peer is down.
            let error = last.take().filter(|_| error.code == Code::PeerUnreachable).unwrap_or(error);
            if Instant::now() >= expires || known.iter().all(|peer| outdated.contains(peer)) {
                return Err(error);
            }
            last = Some(error);
            clock::sleep(backoff.next_delay()).await;
        }
    }

    fn known_peers(&self) -> Vec<Peer> {
        self.client.shared.routing_view.read().map(|routing_view| routing_view.peers.clone()).unwrap_or_default()
    }

    /// Turns to the peer after one that failed.
    pub(super) fn failed(&self, peer: &Peer, error: &Error) {
        if error.code == Code::PeerUnreachable {
            self.client.shared.peers.forget(peer);
        }
        // Not an increment: concurrent calls that fail together would skip peers, possibly all the living ones.
        if let Some(at) = self.known_peers().iter().position(|known| known == peer) {
            self.turn.store(at + 1, Ordering::Relaxed);
        }
    }
}

/// Whether the same request would get the same error again.
pub(super) fn is_final(error: &Error) -> bool {
    error.code.retry() == Retry::Never || error.code == Code::ResendFrom
}
