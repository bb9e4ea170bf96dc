//! Vertex programs of one's own, subgraphs and joins.

use crate::{by_key, failure, finished, listed, output, setups};
use keystead_graph::{Edge, Graph, Greatest, Limit, Vertex, VertexProgram};
use keystead_stream::testing::Setup;
use keystead_stream::{Error, ErrorPolicy, Generator, Pipeline, Result};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

fn people(p: &Pipeline) -> Graph<String, u32, Option<u32>> {
    let edges = [("ann", "bo", 1), ("ann", "cy", 2), ("bo", "cy", 3), ("cy", "di", 4), ("ann", "bo", 5)];
    let edges = edges.map(|(a, b, value)| Edge::new(a.to_owned(), b.to_owned()).with(value));
    let ages = [("ann", Some(30)), ("bo", None), ("cy", Some(50)), ("eve", Some(20))]
        .map(|(name, age)| (name.to_owned(), age));
    Graph::new(&listed(p, "edges", &edges)).with_vertices(&listed(p, "ages", &ages)).blocks(3)
}

/// Notes its data, its edges, its messages and the greatest age.
struct Notes;

impl VertexProgram<String, u32, Option<u32>> for Notes {
    type Value = String;
    type Message = String;
    type Total = Greatest<u32>;

    fn init(&self, _: &String, data: Option<Option<u32>>) -> String {
        format!("{data:?}")
    }

    fn compute(
        &self,
        notes: &mut String,
        messages: &[String],
        vertex: &mut Vertex<String, u32, String, Greatest<u32>>,
    ) -> Result<()> {
        if vertex.superstep() == 0 {
            let mut edges = vertex.edges()?;
            edges.sort();
            vertex.add(Greatest(notes.trim_matches(|it: char| !it.is_numeric()).parse().ok()));
            edges.iter().for_each(|(to, value)| *notes += &format!(" {to}{value}"));
            vertex.send_to_neighbours(vertex.id().clone());
            vertex.send_to(&"eve".to_owned(), format!("{}/{}", vertex.in_degree(), vertex.vertex_count()));
        } else {
            let mut messages = messages.to_vec();
            messages.sort();
            *notes += &format!(" got {} at most {:?}", messages.join(" "), vertex.total().0);
        }
        Ok(())
    }

    fn along(&self, name: &String, value: &u32) -> Option<String> {
        (*value != 3).then(|| format!("{name}{value}"))
    }
}

#[test]
fn a_program_sees_data_edges_messages_and_totals() {
    let expected = [
        ("ann", "Some(Some(30)) bo1 bo5 cy2"),
        ("bo", "Some(None) cy3 got ann1 ann5 at most Some(50)"),
        ("cy", "Some(Some(50)) di4 got ann2 at most Some(50)"),
        ("di", "None got cy4 at most Some(50)"),
        ("eve", "Some(Some(20)) got 0/5 0/5 1/5 2/5 2/5 at most Some(50)"),
    ];
    for setup in setups() {
        let define = |p: &Pipeline| people(p).map_edges(|edge| edge.value).run("g", Limit::FailAfter(2), Notes);
        assert_eq!(by_key(setup, define), expected.map(|(name, notes)| (name.to_owned(), notes.to_owned())));
        assert_eq!(finished(setup, define).unwrap().stored_rows("g").unwrap(), 0);
    }
}

#[test]
fn subgraphs_and_triplets_join_the_vertices() {
    for setup in setups() {
        let mut triplets = output(setup, |p| {
            people(p).triplets("t").map(|it| format!("{:?} {} {:?}", it.source, it.edge.value, it.target))
        });
        triplets.sort();
        let expected = [
            "Some(None) 3 Some(Some(50))",
            "Some(Some(30)) 1 Some(None)",
            "Some(Some(30)) 2 Some(Some(50))",
            "Some(Some(30)) 5 Some(None)",
            "Some(Some(50)) 4 None",
        ];
        assert_eq!(triplets, expected);

        let degrees = |graph: Graph<String, u32, Option<u32>>| graph.degrees("d").map(|(name, it)| (name, it.outgoing));
        let named =
            |pairs: &[(&str, u64)]| Vec::from_iter(pairs.iter().map(|(name, count)| ((*name).to_owned(), *count)));
        let with_age = by_key(setup, |p| degrees(people(p).filter_vertices("f", |_, age| age.is_some())));
        assert_eq!(with_age, named(&[("ann", 1), ("cy", 0), ("eve", 0)]));
        let light = by_key(setup, |p| degrees(people(p).filter_edges(|edge| edge.value < 4).reversed()));
        assert_eq!(light, named(&[("ann", 0), ("bo", 1), ("cy", 2), ("eve", 0)]));
    }
}

/// A hub sends each neighbour a long message, and every call sends a new one.
struct Hub(AtomicU64);

impl VertexProgram<u64> for Hub {
    type Value = Vec<u64>;
    type Message = (u64, String);
    type Total = ();

    fn init(&self, _: &u64, _: Option<()>) -> Vec<u64> {
        Vec::new()
    }

    fn compute(
        &self,
        calls: &mut Vec<u64>,
        messages: &[(u64, String)],
        vertex: &mut Vertex<u64, (), (u64, String), ()>,
    ) -> Result<()> {
        calls.extend(messages.iter().map(|(call, _)| call));
        if vertex.superstep() == 0 && vertex.out_degree() > 0 {
            let call = self.0.fetch_add(1, Relaxed);
            calls.push(call);
            // An earlier attempt sends more than the last.
            let length = 400 + 400 / (call as usize + 1);
            vertex.edges()?.iter().for_each(|(to, ())| vertex.send_to(to, (call, "x".repeat(length))));
        }
        Ok(())
    }
}

#[test]
fn a_hub_that_is_interrupted_sends_the_messages_of_one_attempt_in_small_steps() {
    const LEAVES: u64 = 20_000;
    let mut harness = Setup::restoring()
        .partitions(2)
        .pipeline(|p| {
            let edges = p.source("edges", Generator::new(Some(LEAVES / 5_000), |at| at));
            let graph = Graph::new(&edges.flat_map(|at| (1..=5_000).map(move |leaf| Edge::new(0, at * 5_000 + leaf))));
            graph.blocks(2).run("g", Limit::FailAfter(2), Hub(0.into())).sink("out", keystead_stream::testing::Capture);
        })
        .unwrap();
    harness.run_to_end().unwrap();
    let calls: Vec<(u64, Vec<u64>)> = harness.take("out").unwrap();
    assert_eq!(calls.len() as u64, LEAVES + 1);
    assert!(calls[0].1[0] > 0, "the hub was never interrupted");
    assert!(calls.iter().all(|(_, own)| *own == calls[0].1[..1]));
    assert!(harness.largest_step("g").unwrap() < 1 << 20);
    assert_eq!(harness.stored_rows("g").unwrap(), 0);
}

struct Fails(u8);

impl VertexProgram<u64> for Fails {
    type Value = u8;
    type Message = ();
    type Total = ();

    fn init(&self, _: &u64, _: Option<()>) -> u8 {
        0
    }

    fn compute(&self, _: &mut u8, _: &[()], vertex: &mut Vertex<u64, (), (), ()>) -> Result<()> {
        match (self.0, vertex.id()) {
            (0, 2) => return Err(Error::failed("refused")),
            (1, 2) => panic!("broken"),
            (2, 2) => vertex.send_to(&9, ()),
            _ => {}
        }
        Ok(())
    }
}

#[test]
fn an_error_in_a_superstep_is_never_a_dead_letter() {
    let expected =
        ["refused (key 2, superstep 0)", "panicked: broken (key 2, superstep 0)", "sent to 9, which is no vertex"];
    for (mode, expected) in (0..).zip(expected) {
        let graph =
            |p: &Pipeline| Graph::new(&listed(p.on_error(ErrorPolicy::DeadLetter), "edges", &[Edge::new(1, 2)]));
        let error = failure(|p| graph(p).run("g", Limit::FailAfter(5), Fails(mode)));
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_result_that_a_later_function_refuses_is_one_dead_letter() {
    let define = |p: &Pipeline| {
        let graph = Graph::new(&listed(p.on_error(ErrorPolicy::DeadLetter), "edges", &[Edge::new(1_u64, 2)])).blocks(1);
        graph.degrees("g").try_map(|(at, _)| if at == 1 { Err(Error::failed("refused")) } else { Ok(at) })
    };
    let mut harness = finished(Setup::restoring(), define).unwrap();
    assert_eq!((harness.take::<u64>("out").unwrap(), harness.dead_letters().unwrap().len()), (vec![2], 1));
}

#[test]
fn a_vertex_has_data_once() {
    let graph = |p: &Pipeline| {
        Graph::new(&listed(p, "e", &[Edge::new(1_u64, 2)])).with_vertices(&listed(p, "v", &[(1, 5), (1, 6)]))
    };
    assert!(failure(|p| graph(p).degrees("g")).contains("the key 1 has more than one row"));
    assert!(failure(|p| graph(p).triplets("g")).contains("the key 1 has more than one row"));
}
