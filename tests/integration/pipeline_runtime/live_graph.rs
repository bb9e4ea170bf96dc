//! A live graph on a grid, beside a program that recomputes the counts from all edges.

use super::peers::{Peers, report_until, stage};
use crate::common::TIMEOUT;
use keystead::GridBuilder;
use keystead::client::RunningPipeline;
use keystead::clock::{self, Instant};
use keystead::error::{Code, Error, Result};
use keystead::graph::{Edge, LiveGraph, Neighbours};
use keystead::stream::{DAY, Disorder, Pipeline, Timestamp};
use rand::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

const DAY_MS: i64 = 86_400_000;
const BOUND: u64 = 25;

/// Two vertices and a time. The edges are in the order of those.
type Timed = (String, String, i64);

fn week(p: &Pipeline, (): ()) {
    let edges = p.push::<Timed>("edges").event_time(|edge| Timestamp(edge.2), Disorder::none());
    LiveGraph::over(7 * DAY, DAY).exact_up_to(BOUND as usize).count("week", &edges.map(|(a, b, _)| Edge::new(a, b)));
}

fn register(builder: GridBuilder) -> GridBuilder {
    builder.partitions(3).pipeline("week", week)
}

/// The first and second degrees after the last edge.
fn counted(edges: &[Timed]) -> BTreeMap<&str, (u64, u64)> {
    let (today, mut neighbours) = ((edges.last().unwrap().2 - 1) / DAY_MS, BTreeMap::<&str, BTreeSet<&str>>::new());
    for (a, b, _) in edges.iter().filter(|(a, b, time)| a != b && time / DAY_MS > today - 7) {
        neighbours.entry(a).or_default().insert(b);
        neighbours.entry(b).or_default().insert(a);
    }
    let second = |own| BTreeSet::from_iter(neighbours[own].iter().flat_map(|it| &neighbours[it])).len() as u64 - 1;
    neighbours.iter().map(|(vertex, first)| (*vertex, (first.len() as u64, second(vertex)))).collect()
}

/// An estimate may be off by four standard errors.
fn agrees(found: &Neighbours, (first, second): (u64, u64)) -> bool {
    let error = if second <= BOUND { 0 } else { second * 4 / BOUND.isqrt() };
    (found.first, found.is_exact) == (first, second <= BOUND) && found.second.abs_diff(second) <= error
}

/// Repeats an attempt that met backpressure, at most `retries` times. Between two failures the pipeline must progress.
async fn despite_backlog(pipeline: &RunningPipeline, retries: u32, mut attempt: impl AsyncFnMut() -> Result<()>) {
    let (mut before, mut failures) = (None, 0);
    while let Err(error) = attempt().await {
        failures += 1;
        let is_backlog = matches!(error.code, Code::Overloaded | Code::DeadlineExceeded);
        assert!(is_backlog && failures <= retries, "attempt {failures}: {error}");
        let report = report_until(pipeline, "a report", |_| true).await;
        let received: u64 = report.stages.iter().map(|stage| stage.events_in).sum();
        eprintln!("attempt {failures} failed after the stages had received {received} events: {error}");
        assert_ne!(before.replace(received), Some(received), "the pipeline stood still between two attempts");
    }
}

async fn await_counts(pipeline: &RunningPipeline, expected: &BTreeMap<&str, (u64, u64)>) -> Result<()> {
    let give_up = Instant::now() + TIMEOUT;
    while Instant::now() < give_up {
        let found = pipeline.state("week/counts").scan::<String, Neighbours>().collect().await.unwrap_or_default();
        if found.len() == expected.len()
            && found.iter().all(|(id, it)| expected.get(&**id).is_some_and(|own| agrees(it, *own)))
        {
            return Ok(());
        }
        clock::sleep(Duration::from_millis(20)).await;
    }
    Err(Error::new(Code::DeadlineExceeded, "the counts do not agree"))
}

async fn assert_counts_through_a_kill_and_a_join(edges: &[Timed], retries: u32) {
    let mut peers = Peers::start(3, register).await;
    let pipeline = peers.client().await.pipelines().launch("week", &()).await.unwrap();
    let (mut pusher, mut sent, mut estimates) = (pipeline.pusher("edges", "test"), 0, 0);
    for (number, part) in edges.chunks(edges.len().div_ceil(4)).enumerate() {
        for edge in part {
            despite_backlog(&pipeline, retries, async || pusher.send(edge).await).await;
        }
        despite_backlog(&pipeline, retries, async || pusher.flush().await).await;
        sent += part.len();
        if number == 1 {
            peers.kill((0..3).find(|at| peers.leads(*at) > 0).unwrap());
            peers.add(register).await;
        }
        report_until(&pipeline, "the edges", |report| stage(report, "edges").events_in == sent as u64).await;
        let expected = counted(&edges[..sent]);
        despite_backlog(&pipeline, retries, async || await_counts(&pipeline, &expected).await).await;
        estimates += expected.values().filter(|(_, second)| *second > BOUND).count();
    }
    assert!(estimates > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_counts_of_a_power_law_graph_are_a_plain_programs() {
    let mut random = StdRng::seed_from_u64(1);
    let mut vertex = || ((random.random::<f64>().powi(4) * 900.0) as u64).to_string();
    let edges = Vec::from_iter((0..2_000).map(|at| (vertex(), vertex(), 5 + at * DAY_MS / 70)));
    assert_counts_through_a_kill_and_a_join(&edges, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_counts_of_customers_and_products_are_a_plain_programs() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../shared/data/retail.csv");
    if !keystead_testkit::require("shared", path.exists()) {
        return;
    }
    let mut edges = Vec::new();
    for line in csv::Reader::from_path(path).unwrap().records().map(Result::unwrap).filter(|line| !line[6].is_empty()) {
        let time = chrono::NaiveDateTime::parse_from_str(&line[4], "%F %T").unwrap().and_utc().timestamp_millis();
        edges.push((format!("customer:{}", &line[6]), format!("product:{}", &line[1]), time));
    }
    assert!(edges.is_sorted_by_key(|edge| edge.2));
    // A debug build beside other tests needs longer than one deadline for this many edges.
    assert_counts_through_a_kill_and_a_join(&edges, 5).await;
}
