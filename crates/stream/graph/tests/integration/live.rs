//! A live graph beside a program that recomputes the counts from all edges.

use crate::{failure, finished, listed};
use keystead_graph::{Edge, LiveGraph, Neighbours};
use keystead_stream::testing::{OperatorHarness, Setup};
use keystead_stream::{Disorder, Generator, HOUR, SECOND, Stream, Timestamp};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};

type Timed = (i64, u64, u64);
type Change = (u64, Option<Neighbours>);

fn window() -> LiveGraph {
    LiveGraph::over(5 * SECOND, SECOND)
}

/// The first and second degrees at a time.
fn counted(edges: &[Timed], now: i64) -> BTreeMap<u64, (u64, u64)> {
    let mut neighbours = BTreeMap::<u64, BTreeSet<u64>>::new();
    for (_, a, b) in edges.iter().filter(|(time, a, b)| a != b && time.div_euclid(1_000) > now.div_euclid(1_000) - 5) {
        neighbours.entry(*a).or_default().insert(*b);
        neighbours.entry(*b).or_default().insert(*a);
    }
    let second =
        |own| BTreeSet::from_iter(neighbours[own].iter().flat_map(|it| &neighbours[it]).filter(|it| *it != own)).len();
    neighbours.iter().map(|(vertex, first)| (*vertex, (first.len() as u64, second(vertex) as u64))).collect()
}

fn apply(counts: &mut BTreeMap<u64, Neighbours>, changes: Vec<Change>) {
    for (vertex, change) in changes {
        let before = if let Some(new) = change { counts.insert(vertex, new) } else { counts.remove(&vertex) };
        assert_ne!(before, change);
    }
}

/// Returns how many are estimates.
fn compare(found: &BTreeMap<u64, Neighbours>, expected: &BTreeMap<u64, (u64, u64)>, bound: u64) -> usize {
    assert!(found.keys().eq(expected.keys()), "{found:?} {expected:?}");
    for (found, (first, second)) in found.values().zip(expected.values()) {
        assert_eq!((found.first, found.is_exact), (*first, *second <= bound));
        let error = if found.is_exact { 0.0 } else { 4.0 / (bound as f64).sqrt() };
        assert!(
            (found.second as f64 / *second as f64 - 1.0).abs() <= error || found.second == *second,
            "{found:?} {second}"
        );
    }
    found.values().filter(|found| !found.is_exact).count()
}

fn random_edges(seed: u64) -> Vec<Timed> {
    let mut random = StdRng::seed_from_u64(seed);
    let edge = |at: i64| {
        let [a, b] = [(); 2].map(|()| (random.random::<f64>().powi(3) * 70.0) as u64);
        (at * 50 - 3_000 + random.random_range(0..1_500), a, b)
    };
    (0..350).map(edge).collect()
}

#[test]
fn counts_follow_edges_that_arrive_out_of_order_and_age_out() {
    let mut estimates = 0;
    for (seed, setup) in (0..4).zip(crate::setups().into_iter().cycle()) {
        let (edges, mut counts) = (random_edges(seed), BTreeMap::new());
        let define = |edges: Stream<Edge<u64>>| window().exact_up_to(16).count("live", &edges);
        let mut test: OperatorHarness<_, Change> = setup.operator(define).unwrap();
        for (at, (time, a, b)) in edges.iter().enumerate() {
            test.send(Timestamp(*time), Edge::new(*a, *b)).unwrap();
            if at % 9 == 0 {
                let now = at as i64 * 50 - 3_000;
                test.advance_watermark(Timestamp(now)).unwrap();
                test.advance_time(SECOND).unwrap();
                apply(&mut counts, test.output().unwrap());
                estimates += compare(&counts, &counted(&edges[..=at], now), 16);
                assert_eq!(test.state("live", "counts", a).unwrap(), counts.get(a).copied());
            }
        }
        test.advance_watermark(Timestamp(0) + HOUR).unwrap();
        apply(&mut counts, test.output().unwrap());
        assert_eq!(counts, BTreeMap::new());
        assert_eq!(test.state_rows("live", "window").unwrap(), []);
        assert_eq!(test.state_rows("live:edges", "head").unwrap(), []);
    }
    assert!(estimates > 100, "{estimates}");
}

#[test]
fn bounded_input_ends_with_the_counts_at_its_latest_time() {
    for setup in crate::setups() {
        let (edges, mut counts) = (random_edges(9), BTreeMap::new());
        let (all, latest) = (edges.clone(), edges.iter().filter(|(_, a, b)| a != b).map(|edge| edge.0).max().unwrap());
        let harness = finished(setup, |p| {
            let source = p.source("edges", Generator::new(Some(all.len() as u64), move |at| all[at as usize]));
            let timed = source.event_time(|edge| Timestamp(edge.0), Disorder::up_to(9 * SECOND));
            window().count("live", &timed.map(|(_, a, b)| Edge::new(a, b)))
        });
        apply(&mut counts, harness.unwrap().take("out").unwrap());
        assert_eq!(compare(&counts, &counted(&edges, latest), 256), 0);
    }
}

#[test]
fn a_hub_is_counted_exactly_and_its_leaves_get_an_estimate() {
    const LEAVES: u64 = 3_000;
    let mut test: OperatorHarness<_, Change> =
        Setup::batched().operator(|edges: Stream<Edge<u64>>| window().exact_up_to(64).count("live", &edges)).unwrap();
    (1..=LEAVES).for_each(|leaf| test.send(Timestamp(0), Edge::new(0, leaf)).unwrap());
    test.advance_time(SECOND).unwrap();
    let (mut counts, leaves) = (BTreeMap::new(), (1..=LEAVES).map(|leaf| (leaf, (1, LEAVES - 1))));
    apply(&mut counts, test.output().unwrap());
    assert_eq!(compare(&counts, &leaves.chain([(0, (LEAVES, 0))]).collect(), 64), LEAVES as usize);
    test.advance_watermark(Timestamp(5_000)).unwrap();
    apply(&mut counts, test.output().unwrap());
    assert_eq!(counts, BTreeMap::new());
}

#[test]
fn a_window_needs_event_time_and_whole_steps() {
    let refusal = |live: LiveGraph| failure(|p| live.count("live", &listed(p, "edges", &[Edge::new(1_u64, 2)])));
    assert!(refusal(window()).contains("needs event time"));
    for live in [
        LiveGraph::over(3 * SECOND, 2 * SECOND),
        LiveGraph::over(HOUR, SECOND),
        LiveGraph::over(HOUR, std::time::Duration::ZERO),
        window().exact_up_to(0),
    ] {
        assert!(refusal(live).contains("out of range"));
    }
}
