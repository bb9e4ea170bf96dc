//! Per-connection admission control. Records whether requests have arrived and were answered, adds the caller's
//! [`Remote`] to each, and rejects all calls with an error code on a connection that exceeds the connection limit or
//! lacks TLS.

use crate::{Remote, Seat};
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use keystead_base::error::{Code, Error};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use tokio::sync::{Notify, watch};
use tonic::Status;
use tonic::metadata::MetadataValue;
use tonic::service::Routes;

/// The metadata key that carries the `KSnnnn` code of a refused call.
pub const CODE_METADATA: &str = "keystead-code";

/// Wraps the routes for one connection.
#[derive(Clone)]
pub(super) struct Admission {
    routes: Routes,
    remote: Arc<Remote>,
    seat: Option<Arc<Seat>>,
    /// If set, the answer to every call.
    refusal: Option<Arc<Error>>,
    admitted: Arc<AtomicU64>,
    refused: Arc<Notify>,
    /// Each call holds a receiver until its response begins.
    unanswered: watch::Sender<()>,
}

impl Admission {
    pub(super) fn new(routes: Routes, remote: Remote, seat: Option<Arc<Seat>>, refusal: Option<Error>) -> Self {
        let (remote, refusal) = (Arc::new(remote), refusal.map(Arc::new));
        let unanswered = watch::Sender::new(());
        Admission { routes, remote, seat, refusal, admitted: Arc::default(), refused: Arc::default(), unanswered }
    }

    /// The number of requests that were admitted.
    pub(super) fn calls(&self) -> u64 {
        self.admitted.load(Ordering::Relaxed)
    }

    /// Waits until every call's response has begun, and returns their number. That of a stream begins at once.
    pub(super) async fn answered(&self) -> u64 {
        self.unanswered.closed().await;
        self.calls()
    }

    /// Waits until a call has been refused.
    pub(super) async fn refused(&self) {
        self.refused.notified().await;
    }
}

type HttpResponse = http::Response<tonic::body::Body>;

impl<B> tower::Service<http::Request<B>> for Admission
where
    B: hyper::body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    type Response = HttpResponse;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<HttpResponse, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        tower::Service::<http::Request<B>>::poll_ready(&mut self.routes, context)
    }

    fn call(&mut self, mut request: http::Request<B>) -> Self::Future {
        if let Some(error) = &self.refusal {
            self.refused.notify_one();
            return ready(Ok(refusal(error))).boxed();
        }
        self.admitted.fetch_add(1, Ordering::Relaxed);
        request.extensions_mut().insert(Remote::clone(&self.remote));
        if let Some(seat) = &self.seat {
            request.extensions_mut().insert(seat.clone());
        }
        let unanswered = self.unanswered.subscribe();
        self.routes.call(request).inspect(move |_| drop(unanswered)).boxed()
    }
}

/// The refusal of a connection beyond the limit.
pub(super) fn over_limit(most: usize) -> Error {
    Error::new(Code::Overloaded, format!("this peer serves {most} connections, its limit"))
        .remedy("use one connection for many calls, ask another peer, or raise max_connections in the [limits] table")
}

fn refusal(error: &Error) -> HttpResponse {
    let mut status = Status::new(tonic::Code::from_i32(error.code.grpc()), error.to_string());
    if let Ok(code) = MetadataValue::try_from(error.code.to_string()) {
        status.metadata_mut().insert(CODE_METADATA, code);
    }
    status.into_http()
}
