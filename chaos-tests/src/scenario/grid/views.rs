//! A view of a map and a view of that view, under faults and moves: both equal a recomputation, as an index does.
//!
//! They are launched during the faults, while clients put, delete and increment entries, some of which expire.

use super::clients::{check_error, connect, count_answer, is_unknown};
use super::pipelines::{CALM_UNTIL, QUIET_FROM, draw_plan};
use super::shape::{self, COPIES};
use super::variants::Kind;
use super::{FAR_MS, GridInsight, Records, indexes, movement, peer};
use crate::checks::{Violation, Witnessed};
use crate::dice::Dice;
use crate::machine::Life;
use crate::nemesis::{Fault, Planned};
use crate::simulation::Simulation;
use crate::{tally, trace};
use futures::{FutureExt, TryStreamExt, future};
use keystead::GridBuilder;
use keystead::client::{CallOptions, Client};
use keystead::clock::sleep;
use keystead::error::Result;
use keystead::stream::{MapChange, MapCodec, Pipeline, ToMap};
use keystead::types::{Condition, KeyCodec, Op, Value, ValueCodec};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const CHECK: &str = "views equal a recomputation";
const KIND: &str = "sums";
/// Each map is a view of the one before it.
const MAPS: [&str; 3] = ["rows", "first", "second"];
const GROUPS: i64 = 7;
const KEYS: u64 = 3_000;
/// The build of their index takes two steps in one partition.
const DOCUMENTS: u64 = 1_500;
const WRITERS: usize = 6;
const SETTLES_WITHIN: Duration = Duration::from_secs(30);
const AT_MOST: Duration = Duration::from_secs(90);

/// Sums a map's values by their remainder. A counter that does not rise by one adds a group that should not exist.
fn define(pipeline: &Pipeline, (from, to): (String, String)) {
    let deltas = pipeline.changes("changes", &from).flat_map(|change: MapChange<String, i64>| {
        let delta = |value: i64, sign: i64| ((value % GROUPS).to_string(), sign * value);
        let jumps = change.key.starts_with('c') && change.old.is_some_and(|old| change.new != Some(old + 1));
        let jump = jumps.then(|| (format!("{change:?}"), 1));
        [change.old.map(|old| delta(old, -1)), change.new.map(|new| delta(new, 1)), jump].into_iter().flatten()
    });
    let sums =
        deltas.key_by(|(group, _)| group.clone()).reduce("sums", |(group, sum), (_, delta)| (group, sum + delta));
    let entries = sums.map(|(group, sum)| (group, Some(sum).filter(|sum| *sum != 0)));
    entries.sink("view", ToMap::new(to).codec(MapCodec::I64).deleting());
}

/// Most keys are in one partition, whose scan then takes several steps.
fn key(number: u64) -> String {
    format!("k{number}{}", if number.is_multiple_of(5) { "" } else { "{most}" })
}

struct Run {
    seed: u64,
    client: Client,
    records: Records,
    searched: indexes::Searched,
    /// The writes that were acknowledged after the launch.
    followed: Cell<Option<usize>>,
}

pub(super) fn run(seed: u64) -> Vec<Violation> {
    let shape = Kind::Pipelines.shape(seed);
    crate::event!("views", "{shape:?}");
    let plan = draw_plan(seed, &shape, CALM_UNTIL);
    let far = |planned: &Planned| matches!(planned.fault, Fault::Jump(_, ms) if ms.unsigned_abs() > FAR_MS);
    let (far_jump, witnessed) = (plan.faults.iter().any(far), Witnessed::new(COPIES));
    let records = Records { kind: Kind::Pipelines, far_jump, witnessed, ..Records::default() };
    let mut simulation = Simulation::new(seed, AT_MOST);
    let endpoints: Vec<String> = shape.names().iter().map(|name| shape::address(&simulation, name)).collect();
    let searched = indexes::Searched::default();
    let given = || (shape.clone(), endpoints.clone(), records.clone());
    for name in shape.names() {
        let ((shape, endpoints, records), register) = (given(), |builder: GridBuilder| builder.pipeline(KIND, define));
        let searched = searched.clone();
        simulation.machine(&name, move |life| {
            let searches = indexes::run(life.name.clone(), seed, records.clone(), searched.clone());
            let peer = peer::run_with(life, shape.clone(), endpoints.clone(), records.clone(), register);
            future::select(Box::pin(peer), Box::pin(searches.then(|()| future::pending::<()>()))).map(drop)
        });
    }
    super::repartition::start(&mut simulation, (seed, QUIET_FROM), &shape, &endpoints, &records);
    if !shape.removals.is_empty() {
        let (shape, endpoints, records) = given();
        simulation.client("operator", move |life| movement::remove(life, endpoints, 0, shape, records));
    }
    let (_, seeds, own) = given();
    simulation.client("caretaker", move |life| movement::remove_lost(life, seeds, own));
    let (_, seeds, own) = given();
    simulation.client("user", move |life| work(life, seed, seeds, own, searched));
    let ended = simulation.run_with(plan, Rc::new(GridInsight { records: records.clone(), spared: shape.leaving() }));
    let unfinished = ended.err().map(|what| Violation { check: "all finish", what });
    let found = [records.violations.take(), records.leaders.violations(), records.witnessed.violations()];
    found.into_iter().flatten().chain(unfinished).collect()
}

async fn work(life: Life, seed: u64, endpoints: Vec<String>, records: Records, searched: indexes::Searched) {
    let run = Run { seed, client: connect(&life, &endpoints).await, records, searched, followed: Cell::new(None) };
    run.insist(async || run.client.create_map(MAPS[0], KeyCodec::Utf8, ValueCodec::I64, 0).await).await;
    let entries = || (0..KEYS).map(|number| (key(number), Value::i64(number.cast_signed() + 1)));
    run.insist(async || run.client.put_many(MAPS[0], entries()).await).await;
    run.insist(async || run.client.create_map(indexes::MAP, KeyCodec::Utf8, ValueCodec::Json, 0).await).await;
    let mut dice = Dice::new(seed, "documents");
    let documents = Vec::from_iter((0..DOCUMENTS).map(|number| (key(number), indexes::document(&mut dice))));
    run.insist(async || run.client.put_many(indexes::MAP, documents.clone()).await).await;
    futures::join!(run.operate(), futures::future::join_all((0..WRITERS).map(|writer| run.write(writer))));
    tally::operations("followed writes", run.followed.get().unwrap_or(0));
    let until = trace::now() + SETTLES_WITHIN;
    while let Some(violation) = run.insist(async || run.difference().await).await {
        if trace::now() >= until {
            run.records.violations.borrow_mut().push(violation);
            break;
        }
        sleep(Duration::from_secs(2)).await;
    }
    *run.records.settled.borrow_mut() = true;
}

impl Run {
    fn answer<T>(&self, answer: Result<T>) -> Option<T> {
        count_answer(&answer);
        match &answer {
            Err(error) if !is_unknown(error) => check_error(error, &self.records),
            _ => {}
        }
        answer.inspect_err(|error| crate::event!("user", "{error}")).ok()
    }

    async fn insist<T>(&self, mut ask: impl AsyncFnMut() -> Result<T>) -> T {
        loop {
            if let Some(answer) = self.answer(ask().await) {
                return answer;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Launches each view, and pauses it for a while.
    async fn operate(&self) {
        let (mut dice, pipelines) = (Dice::new(self.seed, "views"), self.client.pipelines());
        sleep((CALM_UNTIL + Duration::from_millis(dice.below(1_000))).saturating_sub(trace::now())).await;
        for maps in MAPS.windows(2) {
            let view = self.insist(async || pipelines.launch_as(maps[1], KIND, maps).await).await;
            self.followed.set(self.followed.get().or(Some(0)));
            sleep(Duration::from_millis(dice.below(600))).await;
            self.insist(async || view.pause().await).await;
            sleep(Duration::from_millis(dice.below(600))).await;
            self.insist(async || view.resume().await).await;
        }
    }

    async fn write(&self, writer: usize) {
        let mut dice = Dice::new(self.seed, &format!("writer {writer}"));
        while trace::now() < QUIET_FROM || self.followed.get() < Some(100) {
            let (kind, condition, previous) = (dice.below(10), Condition::Always, false);
            let (map, key, value) = match kind < 7 && dice.below(3) == 0 {
                true => (indexes::MAP, key(dice.below(DOCUMENTS + 100)), indexes::document(&mut dice)),
                false => (MAPS[0], key(dice.below(2 * KEYS)), Value::i64(dice.between(1, 999).cast_signed())),
            };
            let (map, key) = (map.to_owned(), key.into());
            let op = match kind {
                0..4 => Op::Put { map, key, value, condition, previous, ttl_ms: None },
                4 => Op::Put { map, key, value, condition, previous, ttl_ms: Some(dice.between(1, 500)) },
                5..7 => Op::Delete { map, key, condition, previous },
                _ => Op::Increment { map, key: format!("c{}", dice.below(5)).into(), delta: 1 },
            };
            if self.answer(self.client.execute(op, CallOptions::default()).await).is_some() {
                self.followed.set(self.followed.get().map(|count| count + 1));
            }
            sleep(Duration::from_millis(dice.below(40))).await;
        }
    }

    async fn entries(&self, map: &str) -> Result<BTreeMap<String, i64>> {
        let entries = self.client.scan(map, "").map_ok(|(key, entry)| {
            let value = entry.value.data[..].try_into().map_or(i64::MIN, i64::from_le_bytes);
            (String::from_utf8_lossy(&key).into_owned(), value)
        });
        entries.try_collect().await
    }

    async fn difference(&self) -> Result<Option<Violation>> {
        for maps in MAPS.windows(2) {
            let mut expected = BTreeMap::new();
            for value in self.entries(maps[0]).await?.into_values() {
                *expected.entry((value % GROUPS).to_string()).or_default() += value;
            }
            let found = self.entries(maps[1]).await?;
            if found != expected {
                let what = format!("the view {} has {found:?} instead of {expected:?}", maps[1]);
                return Ok(Some(Violation { check: CHECK, what }));
            }
        }
        let scanned = self.client.scan(indexes::MAP, "").map_ok(|(key, entry)| (key, entry.value.data));
        let mut expected: BTreeMap<_, _> = scanned.try_collect().await?;
        expected.retain(|_, document| indexes::is_searched(document));
        let found = self.searched.take();
        let what =
            format!("a search finds {:?} entries, and a scan {}", found.as_ref().map(BTreeMap::len), expected.len());
        Ok((found != Some(expected)).then_some(Violation { check: indexes::CHECK, what }))
    }
}
