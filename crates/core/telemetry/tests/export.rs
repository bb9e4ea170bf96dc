//! The exporter against a collector that works, one that restarts, and one that never answers.
#![allow(clippy::disallowed_methods)]

mod collector;

use collector::{Collector, attribute};
use keystead_telemetry::export::{Config, Exporter, MAX_QUEUED_SPANS, Source};
use keystead_telemetry::spans::{self, Kind};
use std::time::Duration;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::layer::SubscriberExt;

const TIMEOUT: Duration = Duration::from_secs(60);
const TRACE: &str = "0123456789abcdef0123456789abcdef";

struct Peer;

impl Source for Peer {
    fn attributes(&self) -> Vec<(&'static str, String)> {
        vec![("service.name", "keystead".to_owned()), ("service.instance.id", "n1".to_owned())]
    }

    fn metrics(&self) -> String {
        "# TYPE up gauge\nup 1\n".to_owned()
    }
}

/// An exporter that samples nothing by itself, and receives the spans of this thread.
fn exporter(url: &str, set: &[(&str, &str)]) -> (Exporter, DefaultGuard) {
    let variable = |name: &str| set.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
    let config = Config::new(Some(url), Some("0"), &variable).expect("valid").expect("an endpoint");
    let exporter = Exporter::start(config).expect("starts");
    let guard = tracing::subscriber::set_default(tracing_subscriber::registry().with(exporter.layer()));
    (exporter, guard)
}

#[tokio::test]
async fn a_trace_keeps_its_parents_and_is_flushed_at_shutdown() {
    let (collector, url) = Collector::start().await;
    let set = [("OTEL_SERVICE_NAME", "orders"), ("OTEL_EXPORTER_OTLP_HEADERS", "x-key=abc")];
    let (exporter, _guard) = exporter(&url, &set);
    exporter.observe(Peer);
    let call =
        |flags: &str| spans::incoming(|| "call".to_owned(), Some(&format!("00-{TRACE}-00000000000000a1-{flags}")));
    for untraced in
        [call("00"), call("malformed"), spans::forwarded("remote", None), spans::child("orphan", Kind::Client)]
    {
        assert!(untraced.is_disabled());
    }
    call("01").in_scope(|| {
        tracing::error!("the log may quote a key");
        let forward = spans::child("forward", Kind::Client);
        spans::fail(&spans::forwarded("remote", spans::traceparent(&forward).as_deref()), "KS1001");
    });
    exporter.shutdown().await;

    let state = collector.state();
    let [remote, forward, call] = &state.spans[..] else { panic!("{:?}", state.spans) };
    assert_eq!([&remote.item.name, &forward.item.name, &call.item.name], ["remote", "forward", "call"]);
    assert_eq!(call.item.parent_span_id, 0xa1_u64.to_be_bytes());
    assert_eq!(
        (&forward.item.parent_span_id, &remote.item.parent_span_id),
        (&call.item.span_id, &forward.item.span_id)
    );
    let trace = u128::from_str_radix(TRACE, 16).expect("hex").to_be_bytes();
    assert!(state.spans.iter().all(|span| span.item.trace_id == trace && span.item.events.is_empty()));
    assert_eq!(attribute(&remote.item.attributes, "error.type"), "KS1001");
    let status = |span: &collector::Received<opentelemetry_proto::tonic::trace::v1::Span>| {
        span.item.status.as_ref().map_or(0, |status| status.code)
    };
    assert_eq!((status(remote), status(call)), (2, 0));
    assert_eq!(attribute(&call.resource, "service.name"), "orders");
    assert_eq!(state.key.as_deref(), Some("abc"));
    let last = state.metrics.last().expect("the final metrics");
    assert_eq!((&*last.item.name, &*attribute(&last.resource, "service.instance.id")), ("up", "n1"));
}

#[tokio::test]
async fn a_full_queue_drops_spans_and_a_refused_batch_is_sent_again() {
    let (collector, url) = Collector::start().await;
    collector.state().refusals = 1;
    let (exporter, _guard) = exporter(&url, &[]);
    for _ in 0..MAX_QUEUED_SPANS + 100 {
        drop(spans::root("request"));
    }
    exporter.observe(Peer);
    let received = async {
        while collector.state().spans.len() < MAX_QUEUED_SPANS {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, received).await.expect("every queued span arrives");
    exporter.shutdown().await;
    assert_eq!(collector.state().spans.len(), MAX_QUEUED_SPANS);
}

#[tokio::test]
async fn a_collector_that_never_answers_blocks_neither_spans_nor_shutdown() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("http://{}", silent.local_addr().expect("an address"));
    let (exporter, _guard) = exporter(&url, &[("OTEL_EXPORTER_OTLP_TIMEOUT", "86400000")]);
    exporter.observe(Peer);
    drop(spans::root("first"));
    let _connection = tokio::time::timeout(TIMEOUT, silent.accept()).await.expect("the exporter connects");
    for _ in 0..2 * MAX_QUEUED_SPANS {
        drop(spans::root("request"));
    }
    tokio::time::timeout(TIMEOUT, exporter.shutdown()).await.expect("shutdown does not wait for the export");
}
