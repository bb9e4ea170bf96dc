//! Tests of the operators with one input. Each runs restored after every record, in large steps, and in large steps
//! with cold caches.

mod formats;
mod group;
mod over;
mod rank;
mod window;

use super::{Built, Change, Changes, RowOperator};
use crate::aggregates::{Accumulator, result_type};
use crate::data::{Column, Row, SqlType, Value};
use crate::dataflow::testing::Bench;
use crate::functions::Functions;
use crate::plan::{Aggregate, FORMAT, Node, Op, Plan, SortKey};
use keystead_stream::engine::{Context, ErrorPolicy, Kind, Timer};
use keystead_stream::testing::Setup;
use keystead_stream::{Result, Timestamp};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mode {
    Restoring,
    Batched,
    /// Large steps, and the operator is created again after each.
    Cold,
}

const MODES: [Mode; 3] = [Mode::Restoring, Mode::Batched, Mode::Cold];

/// One operator over an input whose columns are `BIGINT`.
#[derive(Clone)]
struct Case {
    op: Op,
    width: usize,
    is_updating: bool,
    ttl_ms: Option<u64>,
    unique_key: Option<Vec<usize>>,
}

impl Case {
    /// The input's columns are a key and a value.
    fn new(op: Op) -> Self {
        Case { op, width: 2, is_updating: false, ttl_ms: None, unique_key: None }
    }

    fn updating(self) -> Self {
        Case { is_updating: true, ..self }
    }

    fn build(&self) -> Result<Built> {
        let columns: Vec<Column> = (0..self.width).map(|at| Column::new(format!("c{at}"), SqlType::BigInt)).collect();
        let input = Node {
            op: Op::Values(Vec::new()),
            inputs: Vec::new(),
            columns,
            updating: self.is_updating,
            unique_key: None,
        };
        let node = Node { op: self.op.clone(), inputs: vec![0], unique_key: self.unique_key.clone(), ..input.clone() };
        let on_error = ErrorPolicy::default();
        super::build(
            &Plan { format: FORMAT, nodes: vec![input, node], state_ttl_ms: self.ttl_ms, on_error },
            1,
            &Functions::default(),
        )
    }

    fn start(&self, mode: Mode) -> Bench {
        let mut built = self.build().unwrap();
        if mode == Mode::Cold {
            let create = built.create;
            built.create = Arc::new(move || Box::new(Cold { operator: create(), create: create.clone() }));
        }
        Bench::new(built, if mode == Mode::Restoring { Setup::restoring() } else { Setup::batched() }).unwrap()
    }

    fn refusal(&self) -> String {
        self.build().err().expect("it is refused").cause().to_owned()
    }
}

struct Cold {
    operator: Box<dyn RowOperator>,
    create: Arc<dyn Fn() -> Box<dyn RowOperator> + Send + Sync>,
}

impl RowOperator for Cold {
    fn on_row(&mut self, input: usize, change: &Change<'_>, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        self.operator.on_row(input, change, cx, out)
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        self.operator.on_timer(timer, cx, out)
    }

    fn flush(&mut self, cx: &mut Context<'_>, out: &mut Changes) -> Result<()> {
        std::mem::replace(&mut self.operator, (self.create)()).flush(cx, out)
    }

    fn cached_bytes(&self) -> usize {
        0
    }
}

fn row<const N: usize>(values: [i64; N]) -> Row {
    values.map(Value::Int).to_vec()
}

/// A call over the value column.
fn call(function: &str) -> Aggregate {
    let ty = result_type(function, &[SqlType::BigInt]).unwrap_or(SqlType::BigInt);
    Aggregate { function: function.to_owned(), arguments: vec![1], distinct: false, filter: None, ty }
}

fn distinct(function: &str) -> Aggregate {
    Aggregate { distinct: true, ..call(function) }
}

fn count_rows() -> Aggregate {
    Aggregate { arguments: Vec::new(), ..call("count") }
}

/// Calls whose results do not depend on the order of rows.
fn unordered_calls() -> Vec<Aggregate> {
    let plain = ["count", "sum", "avg", "min", "max", "var_samp", "stddev_pop"].map(call);
    [count_rows(), distinct("count"), distinct("sum")].into_iter().chain(plain).collect()
}

fn by_value(descending: bool) -> Vec<SortKey> {
    vec![SortKey { column: 1, descending, nulls_first: !descending }]
}

/// The results of calls over these rows, computed from scratch.
fn aggregate<'a>(calls: &[Aggregate], rows: impl IntoIterator<Item = &'a Row> + Clone) -> Row {
    let functions = Functions::default();
    let result = |call: &Aggregate| {
        let mut accumulator = Accumulator::new(call, &[SqlType::BigInt, SqlType::BigInt], &functions).unwrap();
        rows.clone().into_iter().for_each(|row| accumulator.add(row).unwrap());
        accumulator.result().unwrap()
    };
    calls.iter().map(result).collect()
}

fn random_row(rng: &mut StdRng, values: i64) -> Row {
    let value = if rng.random_ratio(1, 8) { Value::Null } else { Value::Int(rng.random_range(-values..values)) };
    vec![Value::Int(rng.random_range(0..2)), value]
}

/// Sends a random insert, delete or update, and applies it to `table`. A retraction removes the earliest equal row.
fn change(bench: &mut Bench, rng: &mut StdRng, table: &mut Vec<Row>, values: i64, inserts_in_ten: u32) {
    let mut kind = Kind::Insert;
    if !table.is_empty() && !rng.random_ratio(inserts_in_ten, 10) {
        let old = table[rng.random_range(0..table.len())].clone();
        table.remove(table.iter().position(|row| *row == old).unwrap());
        if rng.random_bool(0.7) {
            return bench.send(0, Kind::Delete, 0, old).unwrap();
        }
        let new = vec![old[0].clone(), random_row(rng, values).remove(1)];
        bench.send(0, Kind::UpdateBefore, 0, old).unwrap();
        kind = Kind::UpdateAfter;
        table.push(new);
    } else {
        table.push(random_row(rng, values));
    }
    bench.send(0, kind, 0, table[table.len() - 1].clone()).unwrap();
}

/// Sends rows out of order, around time 0, with a watermark that makes none late. Returns them in the order of arrival.
fn send_timed(bench: &mut Bench, seed: u64) -> Vec<(i64, Row)> {
    let (mut rng, mut clock, mut sent) = (StdRng::seed_from_u64(seed), -100, Vec::new());
    for _ in 0..200 {
        clock += if rng.random_ratio(1, 25) { 30 } else { rng.random_range(0..2) };
        sent.push((clock - rng.random_range(0..20), random_row(&mut rng, 6)));
        let (time, row) = sent[sent.len() - 1].clone();
        bench.insert(0, time, row).unwrap();
        if rng.random_ratio(1, 10) {
            bench.watermark(clock - 20).unwrap();
        }
    }
    sent
}

/// The rows that were emitted since the last call, which must all be inserts.
fn inserted(bench: &mut Bench) -> Vec<Row> {
    let changes = bench.take().unwrap();
    assert!(changes.iter().all(|(kind, _)| *kind == Kind::Insert), "{changes:?}");
    changes.into_iter().map(|(_, row)| row).collect()
}

fn sorted(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort();
    rows
}

fn stored_rows(bench: &mut Bench) -> usize {
    bench.harness.stored_rows("op").unwrap()
}

fn late_rows(bench: &mut Bench) -> u64 {
    bench.harness.late_events("op").unwrap()
}

fn set_time(bench: &mut Bench, millis: i64) {
    bench.harness.set_time(Timestamp(millis)).unwrap();
}
