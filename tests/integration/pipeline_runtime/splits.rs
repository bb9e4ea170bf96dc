//! Shards split with their partitions: every kind of edge, state and output continues exactly, and in order.

use super::peers::{Peers, report_until, stage};
use crate::common::{TIMEOUT, until};
use keystead::GridBuilder;
use keystead::client::{Client, RunningPipeline};
use keystead::clock::timeout;
use keystead::stream::{
    BroadcastState, Broadcasting, Generator, Keyed, KeyedBroadcastProcess, KeyedProcess, ListState, MapChange,
    Pipeline, Process, Restore, Result, Subscription, Unkeyed, ValueState,
};
use keystead::types::{KeyCodec, ValueCodec};
use std::collections::BTreeMap;
use std::time::Duration;

const KEYS: u64 = 97;
const RATE: u64 = 400;

/// Holds every tenth number back until the end of the input.
struct Holds(ListState<u64>);

impl Process<u64> for Holds {
    type Out = u64;

    fn on_event(&mut self, number: u64, cx: &mut Unkeyed<'_, u64>) -> Result<()> {
        match number % 10 {
            0 => self.0.push(cx, number),
            _ => cx.emit(number),
        }
        Ok(())
    }

    fn on_end(&mut self, cx: &mut Unkeyed<'_, u64>) -> Result<()> {
        self.0.take(cx)?.into_iter().for_each(|number| cx.emit(number));
        Ok(())
    }
}

/// A key, the count and sum of its numbers, and the number of rules.
type Total = (u64, u64, u64, usize);

struct Totals(ValueState<(u64, u64)>, BroadcastState<u64, u64>);

impl KeyedBroadcastProcess<u64, u64, u64> for Totals {
    type Out = Total;

    fn on_event(&mut self, number: u64, cx: &mut Keyed<'_, u64, Total>) -> Result<()> {
        let (count, sum) = self.0.get(cx)?.copied().unwrap_or_default();
        self.0.set(cx, (count + 1, sum + number));
        let rules = self.1.read(cx)?.len();
        cx.emit((*cx.key(), count + 1, sum + number, rules));
        Ok(())
    }

    fn on_broadcast(&mut self, rule: u64, cx: &mut Broadcasting<'_, Total>) -> Result<()> {
        self.1.insert(cx, rule, rule);
        Ok(())
    }
}

struct Forwards;

impl Process<Total> for Forwards {
    type Out = Total;

    fn on_event(&mut self, total: Total, cx: &mut Unkeyed<'_, Total>) -> Result<()> {
        // The key is local, unless a split has come between the stages.
        cx.lookup::<i64>("counters", &total.0)?;
        cx.emit(total);
        Ok(())
    }
}

/// `rate` does not change the graph, so a restore can finish quickly.
fn mixed(pipeline: &Pipeline, (events, rate): (u64, u64)) {
    let numbers = pipeline.source("numbers", Generator::new(Some(events), |number| number).rate(rate).splits(5));
    let rules = pipeline.source("rules", Generator::new(Some(3), |rule| rule));
    let held = numbers.spread().process("holds", |state| Holds(state.list("held")));
    let keyed = held.key_by(|number| number % KEYS);
    let totals = keyed.connect(&rules.broadcast());
    let totals = totals.process("totals", |state| Totals(state.value("total"), state.broadcast("rules")));
    totals.process("forwards", |_| Forwards).sink("out", Subscription::new());
}

struct Remembers(ValueState<i64>);

impl KeyedProcess<String, MapChange<String, i64>> for Remembers {
    type Out = ();

    fn on_event(&mut self, _: MapChange<String, i64>, cx: &mut Keyed<'_, String, ()>) -> Result<()> {
        self.0.set(cx, 1);
        Ok(())
    }
}

/// Emits every change of the map `counters`. Only the first ones write state, which expires.
fn follows(pipeline: &Pipeline, (): ()) {
    let changes = pipeline.changes::<String, i64>("changes", "counters");
    let first = changes.filter(|change| change.old.is_none()).key_by(|change| change.key.clone());
    let ttl = Duration::from_secs(4);
    first.process("first", move |state| Remembers(state.value_with_ttl("seen", ttl))).sink("none", Subscription::new());
    changes.map(|change| (change.key, change.new)).sink("out", Subscription::new());
}

fn register(builder: GridBuilder) -> GridBuilder {
    builder.partitions(2).pipeline("mixed", mixed).pipeline("follows", follows)
}

async fn reaches(client: &Client, count: u32) {
    let has_count = async || client.partitioning().await.is_ok_and(|it| it.is_settled() && it.count == count);
    until(&format!("{count} partitions"), has_count).await;
}

async fn split_to(client: &Client, count: u32) {
    client.set_partitions(count).await.unwrap();
    reaches(client, count).await;
}

async fn assert_totals(pipeline: &RunningPipeline, events: u64) {
    timeout(TIMEOUT, pipeline.wait()).await.expect("ends").expect("finishes");
    let of = |key| (key..events).step_by(KEYS as usize).fold((0, 0), |(count, sum), number| (count + 1, sum + number));
    let mut found: Vec<(u64, (u64, u64))> = pipeline.state("totals/total").scan().collect().await.unwrap();
    found.sort_unstable();
    assert_eq!(found, Vec::from_iter((0..KEYS).map(|key| (key, of(key)))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pipeline_continues_exactly_through_splits_a_kill_and_a_join() {
    let events = 20 * RATE;
    let (mut peers, store) = (Peers::start(3, register).await, tempfile::tempdir().unwrap());
    let client = peers.client().await;
    client.create_map("counters", KeyCodec::Bytes, ValueCodec::I64, 0).await.unwrap();
    let pipeline = client.pipelines().launch("mixed", &(events, RATE)).await.unwrap();
    let (mut subscriber, mut outputs) = (pipeline.subscribe::<Total>("out"), Vec::new());
    while outputs.len() < 300 {
        outputs.extend(subscriber.next().await.unwrap());
    }
    let token = subscriber.token().clone();

    client.set_partitions(4).await.unwrap();
    peers.kill(2);
    peers.add(register).await;
    reaches(&client, 4).await;
    split_to(&client, 12).await;
    let savepoint = pipeline.savepoint(store.path().to_str()).await.unwrap();
    assert_totals(&pipeline, events).await;
    // A finished pipeline splits too.
    split_to(&client, 24).await;
    assert_totals(&pipeline, events).await;

    let mut subscriber = pipeline.subscribe::<Total>("out").resume_from(token);
    while let Some(total) = subscriber.next().await.unwrap() {
        outputs.push(total);
    }
    let mut last = BTreeMap::new();
    for (key, count, _, rules) in &outputs {
        let (before, had) = last.insert(key, (*count, *rules)).unwrap_or_default();
        assert!(*count == before + 1 && *rules >= had, "key {key}: {count} and {rules} after {before} and {had}");
    }
    assert_eq!(outputs.len() as u64, events);
    assert!(last.values().all(|(_, rules)| *rules == 3));
    drop(peers);

    let other = Peers::start(1, |builder| register(builder).partitions(12)).await;
    other.client().await.create_map("counters", KeyCodec::Bytes, ValueCodec::I64, 0).await.unwrap();
    let mut restore = Restore::from_savepoint(&savepoint.url);
    restore.arguments = Some(serde_json::json!([events, 100 * RATE]));
    assert_totals(&other.client().await.pipelines().restore(&restore).await.unwrap(), events).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_follower_keeps_every_change_and_holds_up_only_a_second_split() {
    let peers = Peers::start(1, register).await;
    let client = peers.client().await;
    client.create_map("counters", KeyCodec::Utf8, ValueCodec::I64, 0).await.unwrap();
    let pipeline = client.pipelines().launch("follows", &()).await.unwrap();
    let count_up = async |rounds: usize| {
        for _ in 0..rounds {
            let increments = (0..KEYS).map(|key| client.increment("counters", key.to_string(), 1));
            futures::future::try_join_all(increments).await.unwrap();
        }
    };
    count_up(2).await;
    // Records that are paused between two stages would hold up even the first split.
    let has_taken =
        |report: &_| [("first", KEYS), ("out:in", 2 * KEYS)].iter().all(|it| stage(report, it.0).events_in == it.1);
    report_until(&pipeline, "the first changes", has_taken).await;
    pipeline.pause().await.unwrap();
    count_up(15).await;
    split_to(&client, 4).await;
    count_up(2).await;

    client.set_partitions(8).await.unwrap();
    let says_why = |failure: String| failure.contains("\"follows\"") && failure.contains("resume it");
    until("the reason", async || client.partitioning().await.unwrap().failure.is_some_and(says_why)).await;
    pipeline.resume().await.unwrap();
    reaches(&client, 8).await;
    count_up(1).await;

    let (mut subscriber, mut last) = (pipeline.subscribe::<(String, Option<i64>)>("out"), BTreeMap::new());
    for _ in 0..20 * KEYS {
        let (key, value) = timeout(TIMEOUT, subscriber.next()).await.expect("a change").unwrap().unwrap();
        assert_eq!(value, Some(last.insert(key.clone(), value).flatten().unwrap_or(0) + 1), "{key}");
    }
    report_until(&pipeline, "the sweep of every part", |report| stage(report, "first").state_bytes == 0).await;
}
