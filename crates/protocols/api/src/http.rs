//! The endpoints for probes and Prometheus, for a program that assembles a peer itself.
//!
//! They are `/healthz` (liveness), `/readyz` (readiness; 503 with the reason if the peer is not ready) and `/metrics`.
//! All respond with text. This server has no TLS and no login; the one behind `--http` has both, and the REST API.

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use keystead_net::{BoxIo, Listener, next_connection};
use keystead_node::GridService;
use std::future::Future;
use std::io;
use std::sync::Arc;

/// The format that `prometheus_client` writes.
pub(super) const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Serves the endpoints until `shutdown`.
///
/// # Errors
/// I/O errors from the network.
pub async fn serve(
    listener: Box<dyn Listener>,
    service: Arc<dyn GridService>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    axum::serve(Port { listener }, router(service)).with_graceful_shutdown(shutdown).await
}

fn router(service: Arc<dyn GridService>) -> Router {
    Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(service)
}

async fn ready(State(service): State<Arc<dyn GridService>>) -> impl IntoResponse {
    match service.ready() {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

async fn metrics(State(service): State<Arc<dyn GridService>>) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, OPENMETRICS)], service.metrics())
}

/// Adapts the network port's listener to axum.
struct Port {
    listener: Box<dyn Listener>,
}

impl axum::serve::Listener for Port {
    type Io = BoxIo;
    type Addr = String;

    async fn accept(&mut self) -> (BoxIo, String) {
        next_connection(&mut *self.listener, "http").await
    }

    fn local_addr(&self) -> io::Result<String> {
        Ok(self.listener.local_addr())
    }
}
