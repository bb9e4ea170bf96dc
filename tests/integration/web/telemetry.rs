//! JSON logs, traces and metrics by OTLP, and the metric names in `deploy/monitoring`.

#[path = "../../../crates/core/telemetry/tests/collector/mod.rs"]
mod collector;

use collector::{Collector, Received, attribute};
use grid_proto::keystead::v1::{self, kv_client::KvClient};
use keystead::clock::{self, Instant};
use keystead_testkit::{PeerProcess, StartOptions, free_ports, http_get, loopback};
use opentelemetry_proto::tonic::trace::v1::Span;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

const TIMEOUT: Duration = Duration::from_secs(90);

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let give_up = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < give_up, "timed out waiting for {what}");
        clock::sleep(Duration::from_millis(50)).await;
    }
}

fn keystead() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_keystead"));
    let is_setting = |name: &str| name.starts_with("OTEL_") || name.starts_with("KEYSTEAD_") || name == "RUST_LOG";
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_setting(&name.to_string_lossy())) {
        command.env_remove(name);
    }
    command
}

struct Peer {
    process: PeerProcess,
    address: String,
    http: String,
}

impl Peer {
    /// Starts a grid of peers `n1`, `n2`, ... and waits until all are ready.
    async fn grid(count: usize, dir: &Path, options: &[&str]) -> Vec<Peer> {
        let addresses: Vec<String> = free_ports(2 * count).expect("free ports").into_iter().map(loopback).collect();
        let (seeds, https) = addresses.split_at(count);
        let start = |at: usize| {
            let (name, mut command) = (format!("n{}", at + 1), keystead());
            let (listen, http, data) = (&*seeds[at], Some(&*https[at]), &dir.join(&name));
            StartOptions { name: Some(&name), listen, http, seeds, data }.apply(&mut command);
            command.args(["--partitions", "3"]).args(options);
            let process = PeerProcess::spawn(&mut command, &data.with_extension("log")).expect("a peer starts");
            Peer { process, address: seeds[at].clone(), http: https[at].clone() }
        };
        let peers: Vec<Peer> = (0..count).map(start).collect();
        until("ready peers", || peers.iter().all(|peer| peer.process.log().contains(" is ready"))).await;
        peers
    }

    fn run(&self, arguments: &[&str]) {
        let output = keystead().args(arguments).args(["--endpoint", &self.address, "--timeout", "60"]).output();
        let output = output.expect("the program runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// The metrics that the peer serves, as (name, type).
    fn metrics(&self) -> Vec<(String, String)> {
        let text = http_get(&self.http, "/metrics").expect("an answer");
        let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        types.map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect()
    }

    async fn stop(&mut self) -> ExitStatus {
        self.process.signal("TERM").expect("the signal is sent");
        let mut status = None;
        until("the peer's exit", || {
            status = self.process.try_wait().expect("a status");
            status.is_some()
        })
        .await;
        status.expect("exited")
    }
}

fn traceparent(trace: u128, flags: &str) -> String {
    format!("00-{trace:032x}-00000000000000a1-{flags}")
}

async fn grpc_get(peer: &Peer, map: &str, traceparent: &str) -> Result<(), tonic::Status> {
    let mut client = KvClient::connect(format!("http://{}", peer.address)).await.expect("connects");
    let get = v1::GetRequest { map: map.to_owned(), key: "private-key".into(), ..Default::default() };
    let mut request = tonic::Request::new(get);
    request.metadata_mut().insert("traceparent", traceparent.parse().expect("a header"));
    client.get(request).await.map(drop)
}

fn rest_get(peer: &Peer, path: &str, traceparent: &str) -> String {
    let mut stream = std::net::TcpStream::connect(&peer.http).expect("connects");
    stream.set_read_timeout(Some(TIMEOUT)).expect("set");
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\ntraceparent: {traceparent}\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("an answer");
    response
}

/// The spans from the root down to this one, each as `name@peer`.
fn ancestry(all: &[Received<Span>], span: &Received<Span>) -> Vec<String> {
    let is_parent = |other: &&Received<Span>| {
        other.item.span_id == span.item.parent_span_id && other.item.trace_id == span.item.trace_id
    };
    let mut names = all.iter().find(is_parent).map(|parent| ancestry(all, parent)).unwrap_or_default();
    names.push(format!("{}@{}", span.item.name, attribute(&span.resource, "service.instance.id")));
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_followed_to_its_leader_and_all_metrics_are_exported() {
    let (collector, url) = Collector::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let mut peers = Peer::grid(3, dir.path(), &["--otlp-endpoint", &url, "--trace-ratio", "1"]).await;
    peers[0].run(&["members", "--wait", "60"]);
    peers[0].run(&["put", "orders", "private-key", "private-value"]);
    let (grpc, rest, unsampled, failed) = (1, 2, 3, 4);
    for peer in &peers {
        grpc_get(peer, "orders", &traceparent(grpc, "01")).await.expect("an entry");
        grpc_get(peer, "orders", &traceparent(unsampled, "00")).await.expect("an entry");
        let response = rest_get(peer, "/api/v1/maps/orders/entry?key=private-key", &traceparent(rest, "01"));
        assert!(response.contains("private-value"), "{response}");
    }
    grpc_get(&peers[0], "absent", &traceparent(failed, "01")).await.expect_err("no such map");
    let served = http_get(&peers[0].http, "/metrics").expect("an answer");
    let has_samples = |(name, _): &(String, String)| served.lines().any(|line| line.starts_with(name));
    let served: BTreeSet<String> = peers[0].metrics().into_iter().filter(has_samples).map(|(name, _)| name).collect();
    // Stopping flushes whatever has not been sent.
    for peer in &mut peers {
        assert!(peer.stop().await.success());
    }

    let state = collector.state();
    let of_trace = |trace: u128| state.spans.iter().filter(move |span| span.item.trace_id == trace.to_be_bytes());
    for (trace, root) in [(grpc, "keystead.v1.Kv/Get"), (rest, "GET /api/v1/maps")] {
        let executed = of_trace(trace).filter(|span| span.item.name == "execute");
        let executed = executed.filter(|span| attribute(&span.item.attributes, "db.collection.name") == "orders");
        let paths: Vec<Vec<String>> = executed.map(|span| ancestry(&state.spans, span)).collect();
        let crosses = |path: &Vec<String>, entry: &str, leader: &str| {
            let tail = [format!("forward@{entry}"), format!("forwarded@{leader}"), format!("execute@{leader}")];
            entry != leader && path[0] == format!("{root}@{entry}") && path.ends_with(&tail)
        };
        let names = ["n1", "n2", "n3"];
        let forwarded = |path| names.iter().any(|entry| names.iter().any(|leader| crosses(path, entry, leader)));
        assert!(paths.iter().any(forwarded), "{paths:?}");
        let mut roots = of_trace(trace).filter(|span| span.item.name == root);
        assert!(roots.all(|span| span.item.parent_span_id == 0xa1_u64.to_be_bytes()));
    }
    assert_eq!(of_trace(unsampled).count(), 0, "the caller's decision beats the ratio");
    assert!(of_trace(failed).any(|span| attribute(&span.item.attributes, "error.type") == "NotFound"));
    assert!(state.spans.iter().any(|span| span.item.name == "exchange put"), "the command's put is sampled by ratio");
    assert!(!format!("{:?}", state.spans).contains("private-"), "a span holds a key or value");

    let grids: BTreeSet<String> = of_trace(grpc).map(|span| attribute(&span.resource, "keystead.grid.id")).collect();
    assert!(grids.len() == 1 && !grids.contains(""), "{grids:?}");
    let first = state.metrics.iter().filter(|metric| attribute(&metric.resource, "service.instance.id") == "n1");
    let exported: BTreeSet<String> = first.map(|metric| metric.item.name.clone()).collect();
    assert!(served.contains("keystead_commands"));
    assert_eq!(served.difference(&exported).collect::<Vec<_>>(), Vec::<&String>::new(), "metrics were not exported");
}

/// The lines of a log, all of which must be JSON with the common keys.
fn json_lines(log: &str) -> Vec<Value> {
    let parse = |line: &str| {
        let value: Value = serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}"));
        assert!(["timestamp", "level", "target", "message"].iter().all(|key| value[key].is_string()), "{line}");
        value
    };
    log.lines().map(parse).collect()
}

#[tokio::test]
async fn a_peer_serves_and_stops_without_its_collector_and_logs_only_json() {
    let dir = tempfile::tempdir().expect("a directory");
    let url = format!("http://{}", loopback(free_ports(1).expect("a free port")[0]));
    let options = ["--log-format", "json", "--otlp-endpoint", &url, "--trace-ratio", "1"];
    let mut peer = Peer::grid(1, dir.path(), &options).await.remove(0);
    peer.run(&["bench", "--ops", "2000"]);
    assert!(peer.stop().await.success());
    let lines = json_lines(&peer.process.log());
    let has = |level: &str, text: &str| {
        lines.iter().any(|line| line["level"] == level && line["message"].as_str().is_some_and(|it| it.contains(text)))
    };
    assert!(has("INFO", "n1 is ready") && has("WARN", &format!("cannot export spans to {url}")), "{lines:?}");
}

#[test]
fn a_bad_option_is_named_in_the_format_of_the_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let refusal = |options: &[&str]| {
        let output = keystead().args(["start", "--data"]).arg(dir.path()).args(options).output().expect("runs");
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert!(refusal(&["--log-format", "xml"]).contains("xml"));
    for (option, value, place) in [
        ("--trace-ratio", "2", "option trace_ratio"),
        ("--otlp-endpoint", "127.0.0.1:4317", "option otlp_endpoint"),
        ("--listen", "nonsense", "option listen"),
    ] {
        let lines = json_lines(&refusal(&["--log-format", "json", option, value]));
        let [line] = &lines[..] else { panic!("{lines:?}") };
        assert!(line["level"] == "ERROR" && line["place"] == place && line["remedy"].is_string(), "{line}");
    }
}

#[tokio::test]
async fn the_dashboard_and_the_alerts_name_only_metrics_that_a_peer_serves() {
    let dir = tempfile::tempdir().expect("a directory");
    let peer = Peer::grid(1, dir.path(), &[]).await.remove(0);
    let series = |(name, kind): (String, String)| {
        let suffixes: &[&str] = match &*kind {
            "counter" => &["_total"],
            "histogram" => &["_bucket", "_count", "_sum"],
            _ => &[""],
        };
        suffixes.iter().map(move |suffix| format!("{name}{suffix}"))
    };
    let served: BTreeSet<String> = peer.metrics().into_iter().flat_map(series).collect();
    let dashboard = include_str!("../../../deploy/monitoring/dashboard.json");
    serde_json::from_str::<Value>(dashboard).expect("the dashboard is JSON");
    for text in [dashboard, include_str!("../../../deploy/monitoring/alerts.yml")] {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let named: BTreeSet<String> = words.filter(|word| word.starts_with("keystead_")).map(str::to_owned).collect();
        assert!(named.contains("keystead_ready"));
        assert_eq!(named.difference(&served).collect::<Vec<_>>(), Vec::<&String>::new(), "no peer serves these");
    }
}

/// Collects the fields of request spans, as an embedding program's layer would.
struct Fields(Arc<Mutex<Vec<String>>>);

impl<S: tracing::Subscriber> Layer<S> for Fields {
    fn on_new_span(&self, span: &tracing::span::Attributes<'_>, _: &tracing::Id, _: Context<'_, S>) {
        self.0.lock().expect("not poisoned").push(span.values().to_string());
    }
}

#[tokio::test]
async fn an_embedding_program_gets_the_spans_through_tracing() {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let filter = Targets::new().with_target("keystead::request", tracing::Level::DEBUG);
    // With only one subscriber, `tracing` lets the first thread that reaches a span decide for all, and other tests'
    // threads have none.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _guard =
        tracing::subscriber::set_default(tracing_subscriber::registry().with(filter).with(Fields(seen.clone())));
    let grid = keystead::Grid::builder().listen("127.0.0.1:0").memory().start().await.expect("a peer starts");
    grid.wait_ready(TIMEOUT).await.expect("ready");
    grid.map::<str, u64>("orders").await.expect("a map").put("key", &1).await.expect("written");
    grid.shutdown().await;
    let seen = seen.lock().expect("not poisoned");
    assert!(seen.iter().any(|fields| fields.contains("exchange put")), "{seen:?}");
}
