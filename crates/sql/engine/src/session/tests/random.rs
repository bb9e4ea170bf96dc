//! Edits random statement sets twice. Each aggregate must cover exactly the rows since it was added.

use super::Job;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde_json::Value as Json;
use std::collections::BTreeSet;

const ROWS_PER_VERSION: i64 = 20;
const VERSIONS: i64 = 3;
const NAMES: [&str; 5] = ["id", "j", "k", "a", "b"];
const FRAME_ROWS: usize = 7;

/// The values of [`NAMES`].
type Event = [i64; 5];
type Compute = fn(&[Event]) -> Option<i64>;

fn distinct(values: impl Iterator<Item = i64>) -> impl Iterator<Item = i64> {
    values.collect::<BTreeSet<_>>().into_iter()
}

fn sum(values: impl Iterator<Item = i64>) -> Option<i64> {
    values.reduce(|a, b| a + b)
}

const AGGREGATES: [(&str, Compute); 12] = [
    ("SUM(a)", |rows| sum(rows.iter().map(|row| row[3]))),
    ("SUM(b)", |rows| sum(rows.iter().map(|row| row[4]))),
    ("SUM(a - b)", |rows| sum(rows.iter().map(|row| row[3] - row[4]))),
    ("SUM(b - a)", |rows| sum(rows.iter().map(|row| row[4] - row[3]))),
    ("COUNT(*)", |rows| Some(rows.len() as i64)),
    ("MIN(a)", |rows| rows.iter().map(|row| row[3]).min()),
    ("MAX(b)", |rows| rows.iter().map(|row| row[4]).max()),
    ("FIRST_VALUE(b)", |rows| rows.first().map(|row| row[4])),
    ("COUNT(DISTINCT a)", |rows| Some(distinct(rows.iter().map(|row| row[3])).count() as i64)),
    ("COUNT(DISTINCT b)", |rows| Some(distinct(rows.iter().map(|row| row[4])).count() as i64)),
    ("SUM(DISTINCT a)", |rows| sum(distinct(rows.iter().map(|row| row[3])))),
    ("COUNT(DISTINCT a) FILTER (WHERE b > 4)", |rows| {
        Some(distinct(rows.iter().filter(|row| row[4] > 4).map(|row| row[3])).count() as i64)
    }),
];

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Group,
    /// Windows of 45 s, with a row each second.
    Hop,
    Frame,
    Unbounded,
}

#[derive(Clone)]
struct Insert {
    table: usize,
    shape: Shape,
    keys: Vec<usize>,
    /// The one row that it leaves out.
    skipped: i64,
    /// Each with the first row that it sees.
    aggregates: Vec<(usize, i64)>,
}

impl Insert {
    fn new(table: usize, since: i64, rng: &mut StdRng) -> Self {
        let shape = *[Shape::Group, Shape::Group, Shape::Hop, Shape::Frame, Shape::Unbounded].choose(rng).unwrap();
        let keys = [vec![1], vec![2], vec![1, 2]].choose(rng).unwrap().clone();
        let mut insert = Insert { table, shape, keys, skipped: table as i64, aggregates: Vec::new() };
        insert.edit(since, rng);
        insert
    }

    fn edit(&mut self, since: i64, rng: &mut StdRng) {
        let unused = Vec::from_iter((0..AGGREGATES.len()).filter(|at| self.aggregates.iter().all(|it| it.0 != *at)));
        self.aggregates.retain(|_| rng.random_bool(0.8));
        let added = rng.random_range(0..3) + if self.aggregates.is_empty() { 2 } else { 0 };
        self.aggregates.extend(unused.sample(rng, added).map(|at| (*at, since)));
        self.aggregates.shuffle(rng);
        self.keys.shuffle(rng);
    }

    /// The definition of its table, and the statement.
    fn sql(&self, version: i64) -> (String, String) {
        let names = |keys: &[usize]| Vec::from_iter(keys.iter().map(|key| NAMES[*key])).join(", ");
        let (keys, mut sorted) = (names(&self.keys), self.keys.clone());
        sorted.sort_unstable();
        let frame = |rows: &str| {
            format!(" OVER (PARTITION BY {keys} ORDER BY pt ROWS BETWEEN {rows} PRECEDING AND CURRENT ROW)")
        };
        let (last, over, from, group) = match self.shape {
            Shape::Group => ("999", String::new(), "t", format!("GROUP BY {keys}")),
            Shape::Hop => (
                "MINUTE(window_time) * 60 + SECOND(window_time)",
                String::new(),
                "HOP(TABLE t, DESCRIPTOR(ts), INTERVAL '15' SECOND, INTERVAL '45' SECOND)",
                format!("GROUP BY {keys}, window_start, window_end, window_time"),
            ),
            Shape::Frame => ("id", frame(&FRAME_ROWS.to_string()), "t", String::new()),
            Shape::Unbounded => ("id", frame("UNBOUNDED"), "t", String::new()),
        };
        let (table, sorted, skipped) = (self.table, names(&sorted), self.skipped);
        let columns: String = self.aggregates.iter().map(|(at, _)| format!(", c{at} BIGINT")).collect();
        let calls: String = self.aggregates.iter().map(|(at, _)| format!(", {}{over}", AGGREGATES[*at].0)).collect();
        let typed = sorted.replace(',', " BIGINT,");
        (
            format!(
                "CREATE TABLE o{table} (version INT, upto BIGINT, {typed} BIGINT{columns},
                   PRIMARY KEY (upto, {sorted}) NOT ENFORCED) WITH ('connector' = 'keystead');"
            ),
            format!(
                "INSERT INTO o{table} SELECT {version}, {last}, {sorted}{calls} FROM {from} WHERE id <> {skipped} {group};"
            ),
        )
    }

    fn check(&self, row: &Json, events: &[Event], story: &str) {
        let last = row["upto"].as_i64().unwrap();
        let is_covered = |event: &Event| {
            self.keys.iter().all(|key| row[NAMES[*key]] == event[*key])
                && (event[0] != self.skipped && event[0] <= last)
                && (self.shape != Shape::Hop || event[0] > last - 45)
        };
        let mut covered: Vec<Event> = events.iter().copied().filter(is_covered).collect();
        if self.shape == Shape::Frame {
            covered.drain(..covered.len().saturating_sub(FRAME_ROWS + 1));
        }
        for (at, since) in &self.aggregates {
            let (name, compute) = AGGREGATES[*at];
            let seen: Vec<Event> = covered.iter().copied().filter(|event| event[0] >= *since).collect();
            assert_eq!(
                row[format!("c{at}")].as_i64(),
                compute(&seen),
                "{name} of o{} in {row} after\n{story}",
                self.table
            );
        }
    }
}

fn script(events: &[Event], inserts: &[Insert], version: i64) -> String {
    let data = Vec::from_iter(events.iter().map(|event| event.map(|value| value.to_string()).join(","))).join(";");
    let (tables, statements): (String, String) = inserts.iter().map(|insert| insert.sql(version)).unzip();
    format!(
        "CREATE TABLE t (id BIGINT, j BIGINT, k BIGINT, a BIGINT, b BIGINT, pt AS PROCTIME(),
           ts AS TO_TIMESTAMP_LTZ(id * 1000, 3), WATERMARK FOR ts AS ts) WITH ('connector' = 'values', 'data' = '{data}');
         {tables}\nEXECUTE STATEMENT SET BEGIN {statements} END"
    )
}

/// Returns the number of rows that were checked.
fn edit_twice(seed: u64) -> usize {
    let rng = &mut StdRng::seed_from_u64(seed);
    let event =
        |id| [id, rng.random_range(0..2), rng.random_range(0..2), rng.random_range(0..9), rng.random_range(0..9)];
    let events: Vec<Event> = (0..VERSIONS * ROWS_PER_VERSION).map(event).collect();
    let mut inserts = vec![Insert::new(0, 0, rng), Insert::new(1, 0, rng)];
    let mut story = script(&events, &inserts, 0);
    let mut job = Job::start(&story);
    for version in 1..VERSIONS {
        let since = version * ROWS_PER_VERSION;
        job.read(ROWS_PER_VERSION as u64);

        let mut unfit = inserts.clone();
        match rng.random_bool(0.5) {
            true => unfit[0].skipped += 10,
            false => unfit[0].keys = vec![3 - unfit[0].keys[0]],
        }
        let refusal = job.change(&script(&events, &unfit, version), Default::default(), false).err();
        assert!(refusal.is_some_and(|it| it.cause().starts_with("the savepoint has the state of")), "seed {seed}");

        inserts.truncate(rng.random_range(1..4));
        inserts.iter_mut().for_each(|insert| insert.edit(since, rng));
        inserts.extend(rng.random_bool(0.6).then(|| Insert::new(1 + version as usize, since, rng)));
        inserts.shuffle(rng);
        let edited = script(&events, &inserts, version);
        story += &format!("\nseed {seed}: {}", edited.lines().last().unwrap());
        job = job.change(&edited, Default::default(), false).unwrap_or_else(|error| panic!("{story}\n{error}"));
    }
    let check = |insert: &Insert| {
        let rows = job.finish(&format!("o{}", insert.table));
        rows.iter()
            .filter(|row| row["version"] == VERSIONS - 1)
            .inspect(|row| insert.check(row, &events, &story))
            .count()
    };
    inserts.iter().map(check).sum()
}

#[test]
fn edited_jobs_keep_what_fits() {
    let checked: usize = (0..40).map(edit_twice).sum();
    assert!(checked > 600, "{checked}");
}
