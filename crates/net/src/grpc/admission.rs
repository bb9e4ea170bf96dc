//! Per-connection admission control. Records whether a request has arrived, adds the caller's [`Remote`] to each
//! request, and rejects all calls with an error code on a connection that exceeds the connection limit or lacks TLS.

use crate::Remote;
use futures::future::{Either, Ready, ready};
use keystead_base::error::{Code, Error};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio::sync::Notify;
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
    /// If set, the answer to every call.
    refusal: Option<Arc<Error>>,
    admitted: Arc<AtomicBool>,
    refused: Arc<Notify>,
}

impl Admission {
    pub(super) fn new(routes: Routes, remote: Remote, refusal: Option<Error>) -> Self {
        let (remote, refusal) = (Arc::new(remote), refusal.map(Arc::new));
        Admission { routes, remote, refusal, admitted: Arc::default(), refused: Arc::default() }
    }

    /// Whether any request was admitted.
    pub(super) fn has_admitted(&self) -> bool {
        self.admitted.load(Ordering::Relaxed)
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
    type Future = Either<<Routes as tower::Service<http::Request<B>>>::Future, Ready<Result<HttpResponse, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        tower::Service::<http::Request<B>>::poll_ready(&mut self.routes, context)
    }

    fn call(&mut self, mut request: http::Request<B>) -> Self::Future {
        if let Some(error) = &self.refusal {
            self.refused.notify_one();
            return Either::Right(ready(Ok(refusal(error))));
        }
        self.admitted.store(true, Ordering::Relaxed);
        request.extensions_mut().insert(Remote::clone(&self.remote));
        Either::Left(self.routes.call(request))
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
