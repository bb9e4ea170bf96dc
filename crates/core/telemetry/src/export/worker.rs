//! The exporter's thread: batches spans, reads the metrics periodically, and calls the collector.

use super::metrics::{self, Period};
use super::{Config, Source, attribute, root_cause};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::common::v1::InstrumentationScope;
use opentelemetry_proto::tonic::metrics::v1::{ResourceMetrics, ScopeMetrics};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans};
use opentelemetry_sdk::trace::SpanData;
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

/// The most spans in one call.
const MAX_BATCH: usize = 1024;
/// How long a batch that is not full waits for more spans.
const LINGER: Duration = Duration::from_millis(500);
/// The pauses before the retries of a batch of spans. Metrics are cumulative, so the next export replaces a lost one.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(4)];
/// The shortest time between two warnings of one kind.
const WARN_EVERY: Duration = Duration::from_secs(60);

type Observed = watch::Receiver<Option<Arc<dyn Source>>>;

/// Exports until the sender of `observed` is dropped, and then once more.
pub(super) async fn run(
    config: Config,
    mut observed: Observed,
    queue: mpsc::Receiver<SpanData>,
    dropped: Arc<AtomicU64>,
) {
    let start = now();
    let Some(source) = observed.wait_for(Option::is_some).await.ok().and_then(|source| source.clone()) else { return };
    let worker = Worker { channel: config.endpoint.connect_lazy(), config, source, observed };
    tokio::join!(worker.export_spans(queue, &dropped), worker.export_metrics(start));
}

struct Worker {
    config: Config,
    channel: Channel,
    source: Arc<dyn Source>,
    observed: Observed,
}

impl Worker {
    /// Sleeps; returns false, at once, if the peer is stopping.
    async fn pause(&self, time: Duration) -> bool {
        let mut observed = self.observed.clone();
        tokio::select! {
            biased;
            _ = observed.wait_for(|_| false) => false,
            () = sleep(time) => true,
        }
    }

    async fn export_spans(&self, mut queue: mpsc::Receiver<SpanData>, dropped: &AtomicU64) {
        let (mut failures, mut losses) = (Warnings::default(), Warnings::default());
        let mut batch = Vec::new();
        loop {
            // Polling spares the peer's threads a wake-up for each span.
            let wait = if queue.len() < MAX_BATCH { LINGER } else { Duration::ZERO };
            if !self.pause(wait).await {
                queue.close();
            }
            if queue.is_empty() && !queue.is_closed() {
                continue;
            }
            let count = queue.recv_many(&mut batch, MAX_BATCH).await;
            if count == 0 {
                return;
            }
            if let Err(why) = self.send_spans(&mut batch).await {
                dropped.fetch_add(count as u64, Relaxed);
                if failures.is_due() {
                    tracing::warn!("cannot export spans to {}: {why}", self.config.endpoint.uri());
                }
            }
            if dropped.load(Relaxed) > 0 && losses.is_due() {
                let count = dropped.swap(0, Relaxed);
                tracing::warn!("dropped {count} spans; check the OTLP collector, or lower --trace-ratio");
            }
        }
    }

    async fn send_spans(&self, batch: &mut Vec<SpanData>) -> Result<(), String> {
        let spans = batch.drain(..).map(Into::into).collect();
        let scope_spans = vec![ScopeSpans { scope: scope(), spans, ..Default::default() }];
        let resource_spans = vec![ResourceSpans { resource: self.resource(), scope_spans, ..Default::default() }];
        let message = ExportTraceServiceRequest { resource_spans };
        let mut client = TraceServiceClient::new(self.channel.clone());
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            let status = match self.within_timeout(client.export(self.request(message.clone()))).await {
                Ok(reply) => {
                    return reply
                        .partial_success
                        .map_or(Ok(()), |part| rejected(part.rejected_spans, &part.error_message));
                }
                Err(status) => status,
            };
            match pauses.next() {
                Some(time) if status.code() == Code::Unavailable && self.pause(time).await => {}
                _ => return Err(describe(&status)),
            }
        }
    }

    async fn export_metrics(&self, start: u64) {
        let Some(interval) = self.config.metric_interval else { return };
        let mut failures = Warnings::default();
        // The first export comes early, so that a wrong endpoint is reported soon after the start.
        let mut wait = interval.min(Duration::from_secs(5));
        loop {
            let running = self.pause(std::mem::replace(&mut wait, interval)).await;
            if let Err(why) = self.send_metrics(start).await
                && failures.is_due()
            {
                tracing::warn!("cannot export metrics to {}: {why}", self.config.endpoint.uri());
            }
            if !running {
                return;
            }
        }
    }

    async fn send_metrics(&self, start: u64) -> Result<(), String> {
        let metrics = metrics::convert(&self.source.metrics(), Period { start, end: now() });
        let scope_metrics = vec![ScopeMetrics { scope: scope(), metrics, ..Default::default() }];
        let resource_metrics = vec![ResourceMetrics { resource: self.resource(), scope_metrics, ..Default::default() }];
        let request = self.request(ExportMetricsServiceRequest { resource_metrics });
        let mut client = MetricsServiceClient::new(self.channel.clone());
        let reply = self.within_timeout(client.export(request)).await.map_err(|status| describe(&status))?;
        reply.partial_success.map_or(Ok(()), |part| rejected(part.rejected_data_points, &part.error_message))
    }

    fn request<T>(&self, message: T) -> Request<T> {
        Request::from_parts(self.config.headers.clone(), Default::default(), message)
    }

    async fn within_timeout<T>(&self, call: impl Future<Output = Result<Response<T>, Status>>) -> Result<T, Status> {
        let limit = self.config.timeout;
        let late = |_| Status::deadline_exceeded(format!("no answer within {limit:?}"));
        timeout(limit, call).await.map_err(late)?.map(Response::into_inner)
    }

    fn resource(&self) -> Option<Resource> {
        let own = self.source.attributes();
        let mut all: BTreeMap<&str, &str> = own.iter().map(|(key, value)| (*key, &**value)).collect();
        all.extend(self.config.attributes.iter().map(|(key, value)| (&**key, &**value)));
        let attributes = all.into_iter().map(|(key, value)| attribute(key, value)).collect();
        Some(Resource { attributes, ..Resource::default() })
    }
}

fn scope() -> Option<InstrumentationScope> {
    let (name, version) = ("keystead".to_owned(), env!("CARGO_PKG_VERSION").to_owned());
    Some(InstrumentationScope { name, version, ..Default::default() })
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64)
}

fn rejected(count: i64, why: &str) -> Result<(), String> {
    if count > 0 { Err(format!("the collector rejected {count}: {}", quoted(why))) } else { Ok(()) }
}

fn describe(status: &Status) -> String {
    status.source().map_or_else(|| format!("{:?}: {}", status.code(), quoted(status.message())), root_cause)
}

/// A collector's text, shortened and escaped for the log.
fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(200).collect::<String>())
}

/// Limits how often a warning is logged.
#[derive(Default)]
struct Warnings {
    last: Option<Instant>,
}

impl Warnings {
    fn is_due(&mut self) -> bool {
        let due = self.last.is_none_or(|last| last.elapsed() >= WARN_EVERY);
        if due {
            self.last = Some(Instant::now());
        }
        due
    }
}
