//! Per-connection admission control. Records whether a request has arrived, and rejects all calls with an error code on
//! a connection that exceeds the connection limit.

use crate::error::{Code, Error};
use futures::future::{Either, Ready, ready};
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
    /// The connection limit, if this connection exceeds it; all calls are then rejected.
    exceeded_limit: Option<usize>,
    admitted: Arc<AtomicBool>,
    refused: Arc<Notify>,
}

impl Admission {
    pub(super) fn new(routes: Routes, exceeded_limit: Option<usize>) -> Self {
        Admission { routes, exceeded_limit, admitted: Arc::default(), refused: Arc::default() }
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

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        if let Some(most) = self.exceeded_limit {
            self.refused.notify_one();
            return Either::Right(ready(Ok(refusal(most))));
        }
        self.admitted.store(true, Ordering::Relaxed);
        Either::Left(self.routes.call(request))
    }
}

fn refusal(most: usize) -> HttpResponse {
    let error = Error::new(Code::Overloaded, format!("this peer serves {most} connections, its limit"))
        .remedy("use one connection for many calls, ask another peer, or raise max_connections in the [limits] table");
    let mut status = Status::new(tonic::Code::from_i32(error.code.grpc()), error.to_string());
    if let Ok(code) = MetadataValue::try_from(error.code.to_string()) {
        status.metadata_mut().insert(CODE_METADATA, code);
    }
    status.into_http()
}
