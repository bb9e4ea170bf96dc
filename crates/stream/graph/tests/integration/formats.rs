//! The stored bytes. A change of them needs a new kind of state.

use crate::listed;
use keystead_graph::{Edge, Graph, Iterate, Iteration, Limit, LiveGraph, PageRank, Superstep};
use keystead_stream::engine::{Code, Cursor, MemoryHost, Output, Read, Role, Section, Stage, StepIo, rows};
use keystead_stream::testing::{OperatorHarness, Setup};
use keystead_stream::{Pipeline, Result, SECOND, Stream, Timestamp};

/// The rows of the pipeline's last stage, with one block, before a superstep.
fn rows_before(superstep: i64, define: impl FnOnce(&Pipeline)) -> String {
    let p = Pipeline::new();
    define(&p);
    let (dataflow, mut sections) = (p.build().unwrap(), Vec::<Section>::new());
    let (last, output) = (dataflow.code().len() - 1, |node| Output::new(dataflow.ports(node), 1, 0, String::new()));
    for (node, code) in dataflow.code().iter().enumerate() {
        let Code::Source(open) = code else { continue };
        let (mut reader, mut out) = (open(0, None).unwrap(), output(node));
        while reader.read(Timestamp(0), &mut out).unwrap() == Read::Event {}
        sections.extend(out.take());
    }
    let (Code::Operator { create, .. }, node) = (&dataflow.code()[last], &dataflow.graph().nodes[last]) else {
        panic!()
    };
    assert_eq!(node.role, Role::Operator);
    let (mut host, mut out) = (MemoryHost::default(), output(last));
    for watermark in 0..=superstep {
        let mut stage = Stage::load(create.clone(), &host, 0, Timestamp(watermark.min(superstep - 1))).unwrap();
        let mut io = StepIo::new(&host, &mut out, Timestamp(0));
        for section in sections.drain(..) {
            let mut cursor = Cursor::default();
            while let Some(record) = cursor.read(&section.records).unwrap() {
                stage.record(0, &record, &mut io).unwrap();
            }
        }
        while let Some(timer) = stage.pop_due(Timestamp(0)) {
            stage.fire(&timer, &mut io).unwrap();
        }
        stage.flush(&mut io).unwrap();
        let writes = io.writes;
        host.apply(&writes);
        sections = out.take();
    }
    let line = |(row, value): (&bytes::Bytes, &bytes::Bytes)| {
        format!("{} {}\n", hex::encode(rows::split(row).unwrap().1), hex::encode(value))
    };
    format!("{}\n{}", node.states[0].kind, host.rows.iter().map(line).collect::<String>())
}

fn triangle(p: &Pipeline) -> Graph<u64, f64> {
    Graph::new(&listed(p, "edges", &[(1, 2), (2, 3), (1, 3)]).map(|(a, b)| Edge::new(a, b).with(0.5))).blocks(1)
}

struct Counts;

impl Iteration<u64> for Counts {
    type State = u8;
    type Message = u8;
    type Total = u64;

    fn step(&self, _: &mut Option<u8>, _: Vec<u8>, cx: &mut Superstep<u64, u8, u64>) -> Result<()> {
        cx.send(&5, 6);
        cx.add(7);
        Ok(())
    }
}

fn live_rows() -> String {
    let define = |edges: Stream<Edge<u64>>| LiveGraph::over(SECOND, SECOND).count("live", &edges);
    let mut test: OperatorHarness<_, _> = Setup::batched().operator(define).unwrap();
    [Edge::new(1, 2), Edge::new(2, 3)].into_iter().for_each(|edge| test.send(Timestamp(0), edge).unwrap());
    let states = [
        ("live:edges", "head"),
        ("live:edges", "expiries"),
        ("live:edges", "by-expiry"),
        ("live", "counts"),
        ("live", "window"),
    ];
    let mut text = String::new();
    for (uid, name) in states {
        for (_, sub, value) in test.state_rows(uid, name).unwrap().into_iter().filter(|(key, ..)| key[7] == 1) {
            text += &format!("{name} {} {}\n", hex::encode(sub), hex::encode(value));
        }
    }
    text
}

#[test]
fn the_rows_are_those_of_the_golden_file() {
    let found = [
        rows_before(0, |p| drop(triangle(p).undirected().shortest_paths("g", 1, Limit::FailAfter(9)))),
        rows_before(3, |p| drop(triangle(p).shortest_paths("g", 1, Limit::FailAfter(9)))),
        rows_before(3, |p| drop(triangle(p).page_rank("g", PageRank::default()))),
        rows_before(3, |p| drop(triangle(p).triangles("g"))),
        rows_before(1, |p| drop(listed(p, "in", &[(1, 2)]).iterate("i", Limit::FailAfter(9).blocks(1), Counts))),
        live_rows(),
    ];
    let found = found.join("\n");
    assert!(found == include_str!("formats.txt"), "{found}");
}
