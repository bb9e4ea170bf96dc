//! Sends spans and metrics to an OpenTelemetry collector by OTLP over gRPC.
//!
//! All encoding and network work happens on one thread of the exporter's own. The peer only offers finished spans to a
//! bounded queue, so a slow or dead collector costs telemetry and nothing else. The SDK's exporters are not used
//! because they fix the resource at start, before a peer knows its grid.

mod config;
mod metrics;
mod worker;

pub use config::Config;

use crate::spans;
use opentelemetry::trace::TracerProvider;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue, any_value};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider, SpanData, SpanProcessor};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::{Layer, Registry};

/// Finished spans that may wait for export. Further ones are dropped.
pub const MAX_QUEUED_SPANS: usize = 8192;
/// How long a stopping peer waits for its last export.
pub const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// The peer that is observed. Its methods are called on the exporter's thread.
pub trait Source: Send + Sync + 'static {
    /// Resource attributes, read for each export.
    fn attributes(&self) -> Vec<(&'static str, String)>;
    /// All metrics, as OpenMetrics text.
    fn metrics(&self) -> String;
}

/// The handle of the exporter's thread.
pub struct Exporter {
    /// `None` if traces are not exported.
    provider: Option<SdkTracerProvider>,
    /// Dropping it stops the thread.
    source: watch::Sender<Option<Arc<dyn Source>>>,
    stopped: oneshot::Receiver<()>,
}

impl Exporter {
    /// Starts the thread and sets the sampling ratio. Export begins with [`Exporter::observe`].
    ///
    /// # Errors
    /// The thread or its runtime cannot be created.
    pub fn start(config: Config) -> std::io::Result<Self> {
        let (sender, queue) = mpsc::channel(MAX_QUEUED_SPANS);
        let dropped = Arc::new(AtomicU64::new(0));
        let processor = Queue { spans: sender, dropped: dropped.clone() };
        spans::set_ratio(config.ratio.unwrap_or(0.0));
        // Spans are sampled before they are created.
        let builder = SdkTracerProvider::builder().with_sampler(Sampler::AlwaysOn).with_span_processor(processor);
        let provider = config.ratio.map(|_| builder.build());
        let (source, observed) = watch::channel(None);
        let (done, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name("keystead-otlp".to_owned()).spawn(move || {
            runtime.block_on(worker::run(config, observed, queue, dropped));
            let _ = done.send(());
        })?;
        Ok(Exporter { provider, source, stopped })
    }

    /// The layer that feeds the exporter. It sees no events, because log messages may quote keys.
    pub fn layer(&self) -> Option<Box<dyn Layer<Registry> + Send + Sync>> {
        let layer = tracing_opentelemetry::layer()
            .with_tracer(self.provider.as_ref()?.tracer("keystead"))
            .with_location(false)
            .with_threads(false)
            .with_target(false)
            .with_tracked_inactivity(false);
        Some(layer.with_filter(Targets::new().with_target(spans::TARGET, spans::LEVEL)).boxed())
    }

    /// Begins to export the telemetry of this peer.
    pub fn observe(&self, source: impl Source) {
        self.source.send_replace(Some(Arc::new(source)));
    }

    /// Exports the queued spans and the final metrics, and waits for that for at most [`FLUSH_TIMEOUT`].
    pub async fn shutdown(self) {
        drop(self.source);
        if tokio::time::timeout(FLUSH_TIMEOUT, self.stopped).await.is_err() {
            tracing::warn!("the OTLP collector did not accept the last telemetry within {FLUSH_TIMEOUT:?}");
        }
    }
}

/// Passes finished spans to the exporter's thread without ever waiting.
#[derive(Debug)]
struct Queue {
    spans: mpsc::Sender<SpanData>,
    dropped: Arc<AtomicU64>,
}

impl SpanProcessor for Queue {
    fn on_start(&self, _: &mut opentelemetry_sdk::trace::Span, _: &opentelemetry::Context) {}

    fn on_end(&self, span: SpanData) {
        if self.spans.try_send(span).is_err() {
            self.dropped.fetch_add(1, Relaxed);
        }
    }

    // The provider is private, and `Exporter::shutdown` does the flushing.
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

fn attribute(key: &str, value: &str) -> KeyValue {
    let value = AnyValue { value: Some(any_value::Value::StringValue(value.to_owned())) };
    KeyValue { key: key.to_owned(), value: Some(value), ..KeyValue::default() }
}

/// The innermost error, because tonic's own say only "transport error".
fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
