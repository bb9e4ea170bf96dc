//! Runs a single operator in the engine's test harness.

use super::stage;
use super::steps::{self, Edge, Key, Step, Target};
use crate::data::{Row, codec};
use crate::operators::Built;
use keystead_stream::engine::{self, Code, Context, Dataflow, Graph, Kind, Operator, Record, Role, Routing, StateSpec};
use keystead_stream::testing::{Harness, Setup};
use keystead_stream::{KeyFormat, Result, Timestamp};
use std::sync::Arc;

/// The old and the new row of a change, with their times.
type Sides = [Option<(Timestamp, Row)>; 2];

/// Feeds one operator, whose stage has the uid `op`.
pub(crate) struct Bench {
    pub(crate) harness: Harness,
    before: Option<(Timestamp, Row)>,
}

/// Keys the changes of one input, or turns the operator's records into JSON.
struct Adapter(Option<Step>);

impl Operator for Adapter {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let Some(edge) = &mut self.0 else {
            let json = serde_json::to_vec(&(record.kind as u8, record.payload))?;
            return cx.output().emit(0, Kind::Insert, record.time, &[], &json);
        };
        let sides: Sides = rmp_serde::from_slice(record.payload)?;
        let [old, new] = sides.each_ref().map(|side| side.as_ref().map(|(time, row)| (*time, &row[..])));
        steps::Step::push(edge, old, new, &mut Target { out: cx.output(), location: &String::new })
    }

    fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
        Ok(())
    }
}

impl Bench {
    pub(crate) fn new(built: Built, setup: Setup) -> Result<Bench> {
        // The harness knows its inputs by this label.
        let node =
            |uid: &str, role| engine::Node { uid: uid.into(), label: "test input".into(), role, states: Vec::new() };
        let adapter = |step: Option<Step>| Code::Operator {
            create: Arc::new(move || Box::new(Adapter(step.clone()))),
            views: Vec::new(),
        };
        let edge = |columns: &[usize]| Step::Edge(Edge::new(0, Key::Columns(columns.to_vec())));
        let (mut graph, mut code, at) = (Graph::default(), Vec::new(), built.keys.len());
        for (input, keys) in built.keys.iter().enumerate() {
            graph.nodes.push(node(&format!("in{input}"), Role::Push { idle_after_ms: None, ingestion_time: false }));
            graph.edges.push(engine::Edge { from: input, to: at, routing: Routing::Keyed });
            code.push(adapter(Some(edge(keys))));
        }
        graph.nodes.extend([node("op", Role::Operator), node("json", Role::Operator), node("out", Role::Subscription)]);
        graph.edges.extend([at, at + 1].map(|from| engine::Edge { from, to: from + 1, routing: Routing::Forward }));
        for (name, kind) in &built.states {
            graph.nodes[at].states.push(StateSpec {
                name: (*name).into(),
                kind: kind.clone(),
                key: Some(KeyFormat::Bytes),
            });
        }
        let inputs = (0..at).map(|input| (input, Vec::new().into())).collect();
        code.extend([stage::code(&built, inputs, vec![edge(&[])]), adapter(None), Code::BuiltIn]);
        Ok(Bench { harness: setup.dataflow(Dataflow::new(graph, code)?)?, before: None })
    }

    /// An `UpdateBefore` is held until its `UpdateAfter`.
    pub(crate) fn send(&mut self, input: usize, kind: Kind, time: i64, row: Row) -> Result<()> {
        let side = Some((Timestamp(time), row));
        let sides: Sides = match kind {
            Kind::UpdateBefore => {
                self.before = side;
                return Ok(());
            }
            Kind::Delete => [side, None],
            Kind::Insert | Kind::UpdateAfter => [self.before.take(), side],
        };
        self.harness.send_to(&format!("in{input}"), Timestamp(time), sides)
    }

    pub(crate) fn insert(&mut self, input: usize, time: i64, row: Row) -> Result<()> {
        self.send(input, Kind::Insert, time, row)
    }

    pub(crate) fn watermark(&mut self, time: i64) -> Result<()> {
        self.harness.advance_watermark(Timestamp(time))
    }

    pub(crate) fn end(&mut self) -> Result<()> {
        self.harness.end_input()
    }

    pub(crate) fn take(&mut self) -> Result<Vec<(Kind, Row)>> {
        Ok(self.take_timed()?.into_iter().map(|(kind, _, row)| (kind, row)).collect())
    }

    pub(crate) fn take_timed(&mut self) -> Result<Vec<(Kind, i64, Row)>> {
        let change = |(time, (kind, bytes)): (Timestamp, (usize, Vec<u8>))| {
            let mut row = Row::new();
            codec::read_row(&bytes, &mut row)?;
            Ok(([Kind::Insert, Kind::UpdateBefore, Kind::UpdateAfter, Kind::Delete][kind], time.0, row))
        };
        self.harness.take_timed("out")?.into_iter().map(change).collect()
    }
}
