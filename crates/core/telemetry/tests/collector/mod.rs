//! An OTLP receiver on loopback that keeps what it is sent. The main crate's telemetry tests use it too.
#![allow(dead_code, clippy::disallowed_methods)]

use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_server::{
    MetricsService, MetricsServiceServer,
};
use opentelemetry_proto::tonic::collector::metrics::v1::{ExportMetricsServiceRequest, ExportMetricsServiceResponse};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value::Value};
use opentelemetry_proto::tonic::metrics::v1::Metric;
use opentelemetry_proto::tonic::trace::v1::Span;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status};

/// An item and the attributes of its resource.
#[derive(Clone, Debug)]
pub struct Received<T> {
    pub resource: Vec<KeyValue>,
    pub item: T,
}

#[derive(Default)]
pub struct State {
    pub spans: Vec<Received<Span>>,
    pub metrics: Vec<Received<Metric>>,
    /// The header `x-key` of the last export of spans.
    pub key: Option<String>,
    /// How many further exports of spans are answered with `Unavailable`.
    pub refusals: usize,
}

#[derive(Clone, Default)]
pub struct Collector(Arc<Mutex<State>>);

impl Collector {
    /// Serves until the runtime ends. Returns the URL too.
    pub async fn start() -> (Collector, String) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let collector = Collector::default();
        let server = tonic::transport::Server::builder()
            .add_service(TraceServiceServer::new(collector.clone()))
            .add_service(MetricsServiceServer::new(collector.clone()));
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        (collector, url)
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("not poisoned")
    }
}

/// A string or integer attribute as text; empty if it is absent.
pub fn attribute(attributes: &[KeyValue], key: &str) -> String {
    let found = attributes.iter().find(|pair| pair.key == key);
    match found.and_then(|pair| pair.value.as_ref()?.value.as_ref()) {
        Some(Value::StringValue(text)) => text.clone(),
        Some(Value::IntValue(number)) => number.to_string(),
        _ => String::new(),
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let mut state = self.state();
        if state.refusals > 0 {
            state.refusals -= 1;
            return Err(Status::unavailable("restarting"));
        }
        state.key = request.metadata().get("x-key").and_then(|key| key.to_str().ok()).map(str::to_owned);
        for group in request.into_inner().resource_spans {
            let resource = group.resource.unwrap_or_default().attributes;
            let spans = group.scope_spans.into_iter().flat_map(|scope| scope.spans);
            state.spans.extend(spans.map(|item| Received { resource: resource.clone(), item }));
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

#[tonic::async_trait]
impl MetricsService for Collector {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        for group in request.into_inner().resource_metrics {
            let resource = group.resource.unwrap_or_default().attributes;
            let metrics = group.scope_metrics.into_iter().flat_map(|scope| scope.metrics);
            self.state().metrics.extend(metrics.map(|item| Received { resource: resource.clone(), item }));
        }
        Ok(Response::new(ExportMetricsServiceResponse::default()))
    }
}
