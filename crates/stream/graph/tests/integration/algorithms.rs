//! Each algorithm on random graphs with hubs, loops and parallel edges.

use crate::{by_key, failure, listed, output, setups};
use keystead_graph::{Edge, Graph, Limit, PageRank};
use keystead_stream::Pipeline;
use keystead_stream::testing::Setup;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};

type Edges = Vec<(u64, u64, f64)>;

/// A graph, as given and as an algorithm should see it.
struct Case {
    setup: Setup,
    given: Edges,
    seen: Edges,
    vertices: Vec<u64>,
    is_undirected: bool,
    is_distinct: bool,
    blocks: u32,
}

/// A vertex without edges.
const ALONE: u64 = 1_000;

fn cases() -> impl Iterator<Item = Case> {
    (0..12).map(|seed| {
        let mut random = StdRng::seed_from_u64(seed);
        let (size, count) = (random.random_range(2.0..60.0), random.random_range(1..200));
        let mut edge = || {
            let [source, target] = [(); 2].map(|()| (random.random::<f64>().powi(2) * size) as u64 * 7);
            (source, target, f64::from(random.random_range(0..20)) / 4.0)
        };
        let given = Vec::from_iter((0..count).map(|_| edge()));
        let (is_undirected, is_distinct) = (seed & 1 == 1, seed & 2 == 2);
        let mut seen = given.clone();
        seen.extend(given.iter().filter(|(a, b, _)| is_undirected && a != b).map(|(a, b, weight)| (*b, *a, *weight)));
        seen.sort_by(|a, b| a.partial_cmp(b).unwrap());
        seen.dedup_by(|a, b| is_distinct && (a.0, a.1) == (b.0, b.1));
        let vertices =
            BTreeSet::from_iter(given.iter().flat_map(|(a, b, _)| [*a, *b]).chain([ALONE])).into_iter().collect();
        let (setup, blocks) = (setups()[seed as usize / 4 % 2], [1, 3, 7][seed as usize % 3]);
        Case { setup, given, seen, vertices, is_undirected, is_distinct, blocks }
    })
}

impl Case {
    fn graph(&self, p: &Pipeline) -> Graph<u64, f64, u8> {
        let edges = listed(p, "edges", &self.given).map(|(a, b, weight)| Edge::new(a, b).with(weight));
        let graph = Graph::new(&edges).with_vertices(&listed(p, "vertices", &[(ALONE, 0)])).blocks(self.blocks);
        let graph = if self.is_undirected { graph.undirected() } else { graph };
        if self.is_distinct { graph.distinct() } else { graph }
    }

    fn each<T>(&self, value: impl Fn(u64) -> T) -> BTreeMap<u64, T> {
        self.vertices.iter().map(|vertex| (*vertex, value(*vertex))).collect()
    }

    fn are_linked(&self, a: u64, b: u64) -> bool {
        a != b && self.given.iter().any(|edge| (edge.0, edge.1) == (a, b) || (edge.0, edge.1) == (b, a))
    }
}

#[test]
fn degrees_count_the_edges_that_a_program_sees() {
    for case in cases() {
        let found = by_key(case.setup, |p| case.graph(p).degrees("g").map(|(at, it)| (at, [it.outgoing, it.incoming])));
        let count =
            |at, end: fn(&(u64, u64, f64)) -> u64| case.seen.iter().filter(|edge| end(edge) == at).count() as u64;
        assert_eq!(found, Vec::from_iter(case.each(|at| [count(at, |edge| edge.0), count(at, |edge| edge.1)])));
    }
}

#[test]
fn page_rank_is_the_power_iteration() {
    for case in cases() {
        let (size, degrees) =
            (case.vertices.len() as f64, case.each(|at| case.seen.iter().filter(|it| it.0 == at).count()));
        let mut ranks = case.each(|_| 1.0 / size);
        for iteration in 0..=80 {
            let settings = match iteration {
                0 | 3 => Some((PageRank::default().iterations(iteration), 1e-14)),
                80 => Some((PageRank::default().tolerance(1e-9), 1e-8)),
                _ => None,
            };
            if let Some((settings, error)) = settings {
                let found = by_key(case.setup, |p| case.graph(p).page_rank("g", settings.damping(0.6)));
                assert_eq!(found.len(), ranks.len());
                assert!(found.iter().all(|(at, rank)| (rank - ranks[at]).abs() < error), "{found:?} {ranks:?}");
            }
            let dangling: f64 = ranks.iter().filter(|(at, _)| degrees[at] == 0).map(|(_, rank)| rank).sum();
            let shares = |at| {
                case.seen.iter().filter(|it| it.1 == at).map(|it| ranks[&it.0] / degrees[&it.0] as f64).sum::<f64>()
            };
            ranks = case.each(|at| 0.4 / size + 0.6 * (shares(at) + dangling / size));
        }
    }
}

#[test]
fn page_rank_does_not_depend_on_the_order_of_the_edges() {
    let mut case = cases().max_by_key(|case| case.given.len()).unwrap();
    let first = by_key(case.setup, |p| case.graph(p).page_rank("g", PageRank::default()));
    case.given.reverse();
    assert_eq!(by_key(Setup::batched(), |p| case.graph(p).page_rank("g", PageRank::default())), first);
}

#[test]
fn a_component_is_named_by_its_least_vertex() {
    for case in cases() {
        let mut labels = case.each(|at| at);
        for (a, b, _) in &case.given {
            let (low, high) = (labels[a].min(labels[b]), labels[a].max(labels[b]));
            labels.values_mut().filter(|label| **label == high).for_each(|label| *label = low);
        }
        assert_eq!(
            by_key(case.setup, |p| case.graph(p).connected_components("g", Limit::FailAfter(99))),
            Vec::from_iter(labels)
        );
    }
}

#[test]
fn labels_follow_the_rule_of_graphalytics() {
    for (case, iterations) in cases().zip([0, 1, 2, 5, 9].into_iter().cycle()) {
        let mut labels = case.each(|at| at);
        for _ in 0..iterations {
            labels = case.each(|at| {
                let mut votes = BTreeMap::<u64, u32>::new();
                let incoming = case.seen.iter().filter(|edge| edge.1 == at).map(|edge| edge.0);
                let outgoing = case.seen.iter().filter(|edge| edge.0 == at && !case.is_undirected).map(|edge| edge.1);
                incoming.chain(outgoing).for_each(|other| *votes.entry(labels[&other]).or_default() += 1);
                let most = votes.values().max();
                votes.iter().find(|(_, count)| Some(*count) == most).map_or(labels[&at], |(label, _)| *label)
            });
        }
        assert_eq!(by_key(case.setup, |p| case.graph(p).label_propagation("g", iterations)), Vec::from_iter(labels));
    }
}

#[test]
fn shortest_paths_are_dijkstras_and_lead_back_to_the_start() {
    for case in cases() {
        let (start, mut settled) = (case.given[0].0, BTreeMap::new());
        let mut next = Some((0.0, start));
        while let Some((distance, at)) = next {
            settled.insert(at, distance);
            let open = case.seen.iter().filter(|edge| !settled.contains_key(&edge.1));
            next = open
                .filter_map(|(a, b, weight)| Some((settled.get(a)? + weight, *b)))
                .min_by(|a, b| a.partial_cmp(b).unwrap());
        }
        let routes =
            BTreeMap::from_iter(by_key(case.setup, |p| case.graph(p).shortest_paths("g", start, Limit::FailAfter(99))));
        assert_eq!(BTreeMap::from_iter(routes.iter().map(|(at, route)| (*at, route.distance))), settled);
        for (at, route) in &routes {
            let is_edge = |before| case.seen.contains(&(before, *at, route.distance - settled[&before]));
            assert!(route.previous.map_or(*at == start, is_edge));
            assert_eq!(std::iter::successors(Some(*at), |at| routes[at].previous).take(99).last(), Some(start));
        }
    }
}

#[test]
fn triangles_are_listed_and_counted_once() {
    for case in cases() {
        let neighbours =
            case.each(|a| Vec::from_iter(case.vertices.iter().copied().filter(|b| case.are_linked(a, *b))));
        let mut expected = Vec::new();
        for (a, b) in neighbours.iter().flat_map(|(a, all)| all.iter().map(move |b| (*a, *b))).filter(|(a, b)| a < b) {
            expected
                .extend(neighbours[&b].iter().filter(|c| b < **c && neighbours[&a].contains(c)).map(|c| [a, b, *c]));
        }
        let mut found = output(case.setup, |p| case.graph(p).triangles("g"));
        found.sort_unstable();
        assert_eq!(found, expected);

        let counts = case.each(|at| expected.iter().filter(|corners| corners.contains(&at)).count() as u64);
        let found = by_key(case.setup, |p| case.graph(p).triangle_counts("g").map(|(at, it)| (at, it.count)));
        assert_eq!(found, Vec::from_iter(counts.clone()));
        for (at, coefficient) in by_key(case.setup, |p| case.graph(p).clustering_coefficients("g")) {
            let pairs = neighbours[&at].len() * neighbours[&at].len().saturating_sub(1) / 2;
            assert_eq!(coefficient, counts[&at] as f64 / pairs.max(1) as f64);
        }
    }
}

#[test]
fn a_dense_graphs_triangles_are_listed_in_several_rounds() {
    const SIZE: u64 = 150;
    let edges = Vec::from_iter((0..SIZE).flat_map(|a| (0..a).map(move |b| Edge::new(a, b))));
    let define = |p: &Pipeline| {
        let triangles = Graph::new(&listed(p, "edges", &edges)).blocks(1).triangles("g");
        triangles.inspect(|[a, b, c], metrics| metrics.count("sum", a + b + c)).filter(|_| false)
    };
    let metrics = crate::finished(Setup::batched(), define).unwrap().metrics("g").unwrap();
    let counters = BTreeMap::from_iter(metrics.counters().iter().cloned());
    assert_eq!(counters["triangles"], SIZE * (SIZE - 1) * (SIZE - 2) / 6);
    assert_eq!(counters["sum"], counters["triangles"] * 3 * (SIZE - 1) / 2);
    assert!(counters["supersteps"] > 2, "{counters:?}");
}

#[test]
fn a_graph_without_edges_has_no_result() {
    let graph = |p: &Pipeline| Graph::new(&listed::<Edge<String>>(p, "edges", &[]));
    assert_eq!(output(Setup::batched(), |p| graph(p).page_rank("g", PageRank::default())), []);
    assert_eq!(output(Setup::batched(), |p| graph(p).triangle_counts("g")), []);
}

#[test]
fn what_has_no_right_answer_fails() {
    let path = |p: &Pipeline, weight: f64| {
        Graph::new(&listed(p, "edges", &[1, 2, 3]).map(move |at: u64| Edge::new(at, at + 1).with(weight)))
    };
    let paths = |weight, start| failure(|p| path(p, weight).shortest_paths("g", start, Limit::FailAfter(9)));
    assert!(paths(-1.0, 1).contains("the edge from 1 to 2 has the weight -1"));
    assert!(paths(f64::NAN, 1).contains("the weight NaN"));
    assert!(paths(1.0, 9).contains("the start 9 is no vertex"));
    let empty = failure(|p| path(p, 1.0).filter_edges(|_| false).shortest_paths("g", 9, Limit::FailAfter(9)));
    assert!(empty.contains("the start 9 is no vertex"));
    assert!(paths(f64::MAX, 1).contains("too long"));
    assert!(failure(|p| path(p, 1.0).connected_components("g", Limit::FailAfter(3))).contains("not converged after 3"));
    assert!(failure(|p| path(p, 1.0).page_rank("g", PageRank::default().damping(1.0))).contains("damping"));
    assert!(failure(|p| path(p, 1.0).blocks(0).degrees("g")).contains("0 blocks"));
}
