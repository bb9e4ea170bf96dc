//! A retracting inner join, written against the untyped operator interface as another front end would write it.

use keystead_stream::engine::{
    Code, Context, Dataflow, Edge, Graph, Kind, Node, Operator, OrderedState, Output, Publisher, Read, Reader, Record,
    Role, Routing, Scope, StateId, StateSpec, StateView,
};
use keystead_stream::testing::Setup;
use keystead_stream::{BatchId, KeyFormat, Result, Timestamp};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// A row: its join key, and a value that is unique in its table.
type Row = (u8, u8);
/// A row before and after a change.
type Change = (Option<Row>, Option<Row>);

/// Replays a table's changelog.
struct Changelog {
    changes: Arc<Vec<Change>>,
    next: usize,
}

impl Reader for Changelog {
    fn read(&mut self, _: Timestamp, out: &mut Output) -> Result<Read> {
        let Some(change) = self.changes.get(self.next) else { return Ok(Read::End) };
        self.next += 1;
        match *change {
            (Some(old), Some(new)) => out.emit_update(0, Timestamp(0), (&[old.0], &[old.1]), (&[new.0], &[new.1]))?,
            (Some(old), None) => out.emit(0, Kind::Delete, Timestamp(0), &[old.0], &[old.1])?,
            (None, Some(new)) => out.emit(0, Kind::Insert, Timestamp(0), &[new.0], &[new.1])?,
            (None, None) => {}
        }
        Ok(Read::Event)
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(self.next.to_be_bytes().to_vec())
    }
}

/// The matches that one record emits in a step.
const FAN_OUT: usize = 3;

struct Join {
    /// The rows of each input; the sub-key is the value.
    tables: [OrderedState; 2],
    /// The match with which an unfinished record continues.
    resume: OrderedState,
}

impl Operator for Join {
    fn on_record(&mut self, input: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let adds = matches!(record.kind, Kind::Insert | Kind::UpdateAfter);
        let from = self.resume.get(cx, Scope::OPERATOR, &[input as u8])?.unwrap_or_default();
        let matches = self.tables[1 - input].range(cx, record.scope, &[], &from, FAN_OUT + 1)?;
        for (other, _) in matches.iter().take(FAN_OUT) {
            let pair = if input == 0 { [record.payload[0], other[0]] } else { [other[0], record.payload[0]] };
            let kind = if adds { Kind::Insert } else { Kind::Delete };
            cx.output().emit(0, kind, record.time, &[], &[record.scope.key[0], pair[0], pair[1]])?;
        }
        if let Some((next, _)) = matches.get(FAN_OUT) {
            self.resume.put(cx, Scope::OPERATOR, &[input as u8], next.clone());
            cx.output().metrics().count("continued", 1);
            cx.continue_in_next_step();
            return Ok(());
        }
        self.resume.delete(cx, Scope::OPERATOR, &[input as u8]);
        match adds {
            true => self.tables[input].put(cx, record.scope, record.payload, Vec::new()),
            false => self.tables[input].delete(cx, record.scope, record.payload),
        }
        Ok(())
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.tables.iter_mut().chain([&mut self.resume]).try_for_each(|state| state.flush(cx))
    }
}

/// Applies the join's changelog. Each row is inserted only while absent, and deleted only while present.
#[derive(Default)]
struct View(Mutex<BTreeSet<Vec<u8>>>);

impl Publisher for View {
    fn publish(&self, _: &BatchId, records: &[Record<'_>]) -> Result<()> {
        let mut rows = self.0.lock().unwrap();
        for record in records {
            match record.kind {
                Kind::Insert => assert!(rows.insert(record.payload.to_vec())),
                _ => assert!(rows.remove(record.payload)),
            }
        }
        Ok(())
    }
}

fn dataflow(changelogs: &[Arc<Vec<Change>>; 2], view: Arc<View>) -> Result<Dataflow> {
    let node = |uid: &str, role, states| Node { uid: uid.into(), label: String::new(), role, states };
    let source = |uid| node(uid, Role::Source { splits: 1, idle_after_ms: None }, Vec::new());
    let state = |name: &str, key| StateSpec { name: name.into(), kind: "join/1".into(), key };
    let states =
        vec![state("left", Some(KeyFormat::Bytes)), state("right", Some(KeyFormat::Bytes)), state("resume", None)];
    let sink = node("view", Role::Sink { linger_ms: 0 }, Vec::new());
    let edges = [(0, 2, Routing::Keyed), (1, 2, Routing::Keyed), (2, 3, Routing::Forward)];
    let graph = Graph {
        nodes: vec![source("left"), source("right"), node("join", Role::Operator, states), sink],
        edges: edges.map(|(from, to, routing)| Edge { from, to, routing }).into(),
        ..Graph::default()
    };
    let [left, right] = changelogs.clone().map(|changes| {
        Code::Source(Arc::new(move |_, checkpoint| {
            let next = checkpoint.map_or(0, |bytes| usize::from_be_bytes(bytes.try_into().unwrap()));
            Ok(Box::new(Changelog { changes: Arc::clone(&changes), next }))
        }))
    });
    let create = || -> Box<dyn Operator> {
        let [left, right, resume] = [0, 1, 2].map(|id| OrderedState::new(StateId(id)));
        Box::new(Join { tables: [left, right], resume })
    };
    let no_view: StateView = Arc::new(|_, _| Ok(None));
    Dataflow::new(
        graph,
        vec![left, right, Code::Operator { create: Arc::new(create), views: vec![no_view; 3] }, Code::Sink(view)],
    )
}

/// 200 seeded inserts, updates and deletes, on a table of up to 30 rows with 3 join keys.
fn changelog(mut seed: u64) -> Arc<Vec<Change>> {
    let mut random = |below: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((seed >> 33) % below) as u8
    };
    let mut table: [Option<Row>; 30] = [None; 30];
    let change = |value| {
        let new = (random(5) > 0).then(|| (random(3) * 50, value));
        (std::mem::replace(&mut table[usize::from(random(30))], new), new)
    };
    Arc::new((0..200).map(change).collect())
}

fn table(changes: &[Change]) -> Vec<Row> {
    let mut rows = Vec::new();
    for (old, new) in changes {
        rows.retain(|row| Some(*row) != *old);
        rows.extend(new);
    }
    rows
}

#[test]
fn a_retracting_join_equals_a_nested_loop() -> Result<()> {
    for (seed, setup) in (0..).zip([Setup::both(), Setup::both().map(|setup| setup.partitions(8))].concat()) {
        let (changelogs, view) = ([changelog(2 * seed), changelog(2 * seed + 1)], Arc::new(View::default()));
        let mut h = setup.dataflow(dataflow(&changelogs, Arc::clone(&view))?)?;
        for read in (20..=200).step_by(20) {
            assert_eq!((h.read("left", 20)?, h.read("right", 20)?), (20, 20));
            let mut expected = BTreeSet::new();
            for left in table(&changelogs[0][..read]) {
                for right in table(&changelogs[1][..read]).into_iter().filter(|right| right.0 == left.0) {
                    expected.insert(vec![left.0, left.1, right.1]);
                }
            }
            assert!(!expected.is_empty());
            assert_eq!(*view.0.lock().unwrap(), expected);
        }
        assert!(h.metrics("join")?.counters()[0].1 > 100, "records continue in later steps");
        assert_eq!(h.stored_rows("join")?, table(&changelogs[0]).len() + table(&changelogs[1]).len());
    }
    Ok(())
}
