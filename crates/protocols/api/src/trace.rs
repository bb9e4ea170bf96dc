//! The spans of gRPC and HTTP calls. A span lasts until the response's last byte.

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, Method};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use keystead_telemetry::spans::{self, Kind};
use std::pin::Pin;
use std::task::{Context, Poll};
use tracing::{Instrument, Span};

/// The longest part of a path that becomes a span's name. The caller chooses it.
const MAX_NAME: usize = 64;

tokio::task_local! {
    /// Set during an HTTP call, whose sampling decision also holds for the gRPC calls that it makes in this process.
    static IN_HTTP_CALL: ();
}

fn traceparent(request: &Request) -> Option<&str> {
    request.headers().get("traceparent")?.to_str().ok()
}

/// The span of a gRPC call. Health checks and reflection have none, and the requests of a stream have their own.
pub(super) fn grpc_span(request: &Request) -> Span {
    let path = request.uri().path();
    if !spans::enabled() || !path.starts_with("/keystead.v1.") || path.ends_with("/Exchange") {
        return Span::none();
    }
    let name = || path.chars().skip(1).take(MAX_NAME).collect::<String>();
    match IN_HTTP_CALL.try_with(|()| ()) {
        Ok(()) => spans::child(&name(), Kind::Internal),
        Err(_) => spans::incoming(name, traceparent(request)),
    }
}

/// Records the status of a gRPC call, and keeps its span open while the response is being sent.
pub(super) fn finish(span: Span, response: Response) -> Response {
    if span.is_disabled() {
        return response;
    }
    record_grpc_status(&span, response.headers());
    response.map(|body| Body::new(Traced { body, span }))
}

fn record_grpc_status(span: &Span, headers: &HeaderMap) {
    let Some(code) = headers.get("grpc-status").map(|code| tonic::Code::from_bytes(code.as_bytes())) else { return };
    span.record("rpc.grpc.status_code", code as i64);
    if code != tonic::Code::Ok {
        spans::fail(span, &format!("{code:?}"));
    }
}

/// Middleware that traces the REST API.
pub(super) async fn http(request: Request, next: Next) -> Response {
    let Some(path) = request.uri().path().strip_prefix("/api/v1/").filter(|_| spans::enabled()) else {
        return next.run(request).await;
    };
    let span = spans::incoming(|| http_name(request.method(), path), traceparent(&request));
    let response = IN_HTTP_CALL.scope((), next.run(request)).instrument(span.clone()).await;
    span.record("http.response.status_code", i64::from(response.status().as_u16()));
    if response.status().is_server_error() {
        spans::fail(&span, response.status().as_str());
    }
    finish(span, response)
}

/// Only the first segment below `/api/v1`, because later ones may be keys.
fn http_name(method: &Method, path: &str) -> String {
    let resource = path.split('/').next().unwrap_or_default();
    format!("{method} /api/v1/{resource}").chars().take(MAX_NAME).collect()
}

/// A response body that holds its call's span.
struct Traced {
    body: Body,
    span: Span,
}

impl HttpBody for Traced {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Traced { body, span } = self.get_mut();
        Pin::new(body).poll_frame(context).map_ok(|frame| {
            if let Some(trailers) = frame.trailers_ref() {
                record_grpc_status(span, trailers);
            }
            frame
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
