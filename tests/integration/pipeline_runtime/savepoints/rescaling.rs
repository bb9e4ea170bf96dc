//! Restores on other numbers of peers and partitions, with records in flight and under faults.

use super::{finished, has_taken, state, text, written};
use crate::common::until;
use crate::pipeline_runtime::peers::{Peers, report_until, stage};
use keystead::GridBuilder;
use keystead::stream::*;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const EVENTS: u64 = 6_000;
const ACCOUNTS: u64 = 97;
const BRANCHES: u64 = 13;
const RULES: u64 = 300;

/// Emits each event with its account's balance.
struct Balances(ValueState<u64>);

impl KeyedProcess<u64, u64> for Balances {
    type Out = (u64, u64);

    fn on_event(&mut self, id: u64, cx: &mut Keyed<u64, (u64, u64)>) -> Result<()> {
        let balance = self.0.get(cx)?.copied().unwrap_or(0) + id;
        self.0.set(cx, balance);
        cx.emit((id, balance));
        Ok(())
    }
}

fn expected_postings(events: u64) -> Vec<(u64, u64)> {
    let mut balances = [0; ACCOUNTS as usize];
    let post = |id: u64| {
        balances[(id % ACCOUNTS) as usize] += id;
        (id, balances[(id % ACCOUNTS) as usize])
    };
    (0..events).map(post).collect()
}

fn postings(ids: &Stream<u64>) -> ProcessStream<(u64, u64)> {
    ids.key_by(|id| id % ACCOUNTS).process("balances", |state| Balances(state.value("balance")))
}

fn ledger(partitions: u32) -> impl Fn(GridBuilder) -> GridBuilder {
    move |builder| {
        builder.partitions(partitions).pipeline("ledger", |p, (out, rate): (PathBuf, u64)| {
            let ids = p.source("ids", Generator::new(Some(EVENTS), |id| id).rate(rate));
            let postings = postings(&ids.event_time(|id| Timestamp(*id as i64), Disorder::none()).into());
            postings.sink("journal", ToFiles::json(out.join("journal")).linger(Duration::from_millis(300)));
            let windows = postings.key_by(|(id, _)| id % BRANCHES).window(Tumbling::of(SECOND));
            let totals = windows.aggregate("totals", sum(|(id, _): &(u64, u64)| *id));
            totals.map(|it| (it.key, it.start.0, it.value)).sink("report", ToFiles::json(out.join("report")));
        })
    }
}

#[tokio::test]
async fn a_stopped_pipeline_continues_on_other_grids_through_a_kill_and_a_join() {
    let dir = tempfile::tempdir().expect("a directory");
    let (out, store) = (dir.path().join("out"), dir.path().join("savepoints"));
    let mut first = Peers::start(3, ledger(8)).await;
    let pipelines = first.client().await.pipelines();
    let running = pipelines.launch("ledger", &(&out, 150)).await.expect("launches");
    has_taken(&running, "balances", 150).await;
    // The peer that the client talks to dies while it drains the pipeline.
    let kill = async {
        keystead::clock::sleep(Duration::from_millis(100)).await;
        first.kill(0);
    };
    let saved = tokio::join!(running.stop_with_savepoint(Some(text(&store))), kill).0.expect("stops");
    assert_eq!((pipelines.list().await, saved.purpose.as_str(), saved.partitions), (Ok(Vec::new()), "stop", 8));
    // The position may be behind the state, if the reader was on the peer that died.
    assert!(saved.sources["ids"] < EVENTS && saved.states.contains_key("balances/balance"), "{saved:?}");
    drop(first);

    let mut second = Peers::start(3, ledger(5)).await;
    let pipelines = second.client().await.pipelines();
    let restore = Restore::from_savepoint(&saved.url);
    let kill = async {
        until("the launch", async || pipelines.list().await.is_ok_and(|all| !all.is_empty())).await;
        second.kill(1);
    };
    let running = tokio::join!(pipelines.restore(&restore), kill).0.expect("restores");
    second.add(ledger(5)).await;
    has_taken(&running, "balances", saved.sources["ids"] + 150).await;
    let saved = running.stop_with_savepoint(Some(text(&store))).await.expect("stops");
    assert!(saved.sources["ids"] < EVENTS, "{saved:?}");
    drop(second);

    let third = Peers::start(1, ledger(11)).await;
    let faster = Restore::from_savepoint(&saved.url).kind("ledger", json!((&out, 0)));
    let report = finished(&third.client().await.pipelines().restore(&faster).await.expect("restores")).await;
    assert_eq!(written::<(u64, u64)>(&out.join("journal")), expected_postings(EVENTS));
    let mut totals = BTreeMap::new();
    (0..EVENTS).for_each(|id| *totals.entry((id % BRANCHES, id / 1_000 * 1_000)).or_default() += id);
    let totals: Vec<(u64, u64, u64)> = totals.into_iter().map(|((key, start), sum)| (key, start, sum)).collect();
    assert_eq!(written::<(u64, u64, u64)>(&out.join("report")), totals);
    assert_eq!((stage(&report, "totals").events_in, stage(&report, "totals").late), (EVENTS, 0));
}

/// Keeps its input in an operator list until the end.
struct Hoard(ListState<u64>);

impl Process<u64> for Hoard {
    type Out = u64;

    fn on_event(&mut self, id: u64, cx: &mut Unkeyed<u64>) -> Result<()> {
        self.0.push(cx, id);
        Ok(())
    }

    fn on_end(&mut self, cx: &mut Unkeyed<u64>) -> Result<()> {
        self.0.to_vec(cx)?.into_iter().for_each(|id| cx.emit(id));
        Ok(())
    }
}

/// Adds up the broadcast events, and tells each key their sum at the end.
struct Rules(BroadcastState<u64, u64>);

impl KeyedBroadcastProcess<u64, u64, u64> for Rules {
    type Out = (u64, u64);

    fn on_event(&mut self, _: u64, cx: &mut Keyed<u64, (u64, u64)>) -> Result<()> {
        cx.set_timer(Timestamp(1 << 40));
        Ok(())
    }

    fn on_broadcast(&mut self, rule: u64, cx: &mut Broadcasting<(u64, u64)>) -> Result<()> {
        let sum = self.0.read(cx)?.get(&0).copied().unwrap_or(0);
        self.0.insert(cx, 0, sum + rule);
        Ok(())
    }

    fn on_timer(&mut self, _: Timestamp, cx: &mut Keyed<u64, (u64, u64)>) -> Result<()> {
        let sum = self.0.read(cx)?.get(&0).copied().unwrap_or(0);
        cx.emit((*cx.key(), sum));
        Ok(())
    }
}

/// Every kind of routing. When it is slow, its sources are ahead of their checkpoints and its outboxes are full.
fn busy(partitions: u32) -> impl Fn(GridBuilder) -> GridBuilder {
    move |builder| {
        builder.partitions(partitions).pipeline("busy", |p, (map, is_slow): (String, bool)| {
            let source = |uid, count, splits, rate| -> Stream<u64> {
                let ids = Generator::new(Some(count), |id| id).splits(splits).rate(if is_slow { rate } else { 0 });
                p.source(uid, ids).event_time(|id| Timestamp(*id as i64), Disorder::none()).into()
            };
            let (ids, spread) = (source("ids", EVENTS, 1, 200), source("spread", EVENTS, 3, 200));
            let postings = postings(&ids);
            postings.map(|(id, balance)| (id % ACCOUNTS, balance)).sink("map", ToMap::new(map));
            let windows = postings.key_by(|(id, _)| id % BRANCHES).window(Tumbling::of(Duration::from_millis(50)));
            let totals = windows.aggregate("windows", sum(|(id, _): &(u64, u64)| *id));
            totals.key_by(|it| it.key).aggregate("totals", sum(|it: &Windowed<u64, u64>| it.value));
            let hoarded = spread.spread().process("hoard", |state| Hoard(state.list("ids")));
            hoarded.key_by(|id| id % BRANCHES).aggregate("hoarded", sum(|id: &u64| *id));
            let rules = source("rules", RULES, 1, 20).broadcast();
            let told = ids.key_by(|id| id % ACCOUNTS).connect(&rules).process("ruled", |it| Rules(it.broadcast("sum")));
            told.key_by(|(key, _)| *key).aggregate("told", sum(|(_, sum): &(u64, u64)| *sum));
        })
    }
}

#[tokio::test]
async fn savepoints_of_a_running_pipeline_are_consistent_cuts_for_any_number_of_partitions() {
    // The partitions that wait for their turn to upload go on changing their rows.
    let stores = Arc::new(store::MemoryStores::slow(Duration::from_millis(100)));
    let with_store = |partitions| {
        let stores = stores.clone();
        move |builder| busy(partitions)(builder).savepoint_dir("/savepoints").stores(stores.clone())
    };
    let mut first = Peers::start(3, with_store(16)).await;
    let running = first.client().await.pipelines().launch("busy", &("original", true)).await.expect("launches");
    has_taken(&running, "balances", 200).await;
    let mut saved = vec![running.savepoint(None).await.expect("saves")];
    saved.push(tokio::join!(running.savepoint(None), async { first.kill(2) }).0.expect("saves"));
    drop(first);

    // Saved again at once, while what the first restore has left is still in flight.
    let second = Peers::start(1, with_store(13)).await;
    let again = second.client().await.pipelines().restore(&Restore::from_savepoint(&saved[0].url)).await;
    saved.push(again.expect("restores").savepoint(None).await.expect("saves"));
    drop(second);

    let third = Peers::start(1, with_store(4)).await;
    let pipelines = third.client().await.pipelines();
    let mut by_branch = BTreeMap::new();
    (0..EVENTS).for_each(|id| *by_branch.entry(id % BRANCHES).or_default() += id);
    let last_postings = expected_postings(EVENTS).into_iter().map(|(id, balance)| (id % ACCOUNTS, balance));
    let balances: BTreeMap<u64, u64> = last_postings.collect();
    saved.push(saved[0].clone());
    for (at, saved) in saved.iter().enumerate() {
        assert!(saved.sources.get("ids").is_none_or(|read| *read < EVENTS - ACCOUNTS), "{saved:?}");
        let name = format!("copy-{at}");
        let restore = Restore::from_savepoint(&saved.url).name(&name).kind("busy", json!((&name, false)));
        let copy = pipelines.restore(&restore).await.expect("restores");
        assert_eq!(stage(&finished(&copy).await, "windows").late, 0, "{name}");
        assert_eq!(state::<u64, u64>(&copy, "balances").await, balances, "{name}");
        assert_eq!(state::<u64, u64>(&copy, "totals").await, by_branch, "{name}");
        assert_eq!(state::<u64, u64>(&copy, "hoarded").await, by_branch, "{name}");
        let told = (0..ACCOUNTS).map(|account| (account, (0..RULES).sum())).collect();
        assert_eq!(state::<u64, u64>(&copy, "told").await, told, "{name}");
        let map = third.grid(0).map::<u64, u64>(&name).await.expect("exists");
        assert_eq!(map.get(&5).await.expect("reads"), Some(balances[&5]), "{name}");
    }
}

type Batches = BTreeMap<(u64, u32, u64), Vec<(u64, u64)>>;

/// An idempotent sink whose answers get lost while it is flaky.
#[derive(Clone, Default)]
struct Flaky {
    batches: Arc<Mutex<Batches>>,
    is_flaky: Arc<AtomicBool>,
}

impl Sink<(u64, u64)> for Flaky {
    fn describe(&self) -> String {
        "flaky".to_owned()
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, (u64, u64))>) -> Result<()> {
        let events: Vec<_> = events.into_iter().map(|(_, event)| event).collect();
        let mut batches = self.batches.lock().expect("not poisoned");
        assert_eq!(*batches.entry((id.launch, id.partition, id.number)).or_insert_with(|| events.clone()), events);
        if self.is_flaky.load(SeqCst) { Err(Error::new(ErrorKind::Unavailable, "no answer")) } else { Ok(()) }
    }
}

#[tokio::test]
async fn producers_subscribers_and_sealed_batches_continue_exactly_once() {
    let (store, sink) = (tempfile::tempdir().expect("a directory"), Flaky::default());
    let pushed = |partitions| {
        let sink = sink.clone();
        move |builder: GridBuilder| {
            let sink = sink.clone();
            builder.partitions(partitions).pipeline("pushed", move |p, (): ()| {
                let postings = postings(&p.push::<u64>("ids").into());
                postings.sink("feed", Subscription::new());
                postings.sink("flaky", sink.clone());
            })
        }
    };
    let push = async |running: &keystead::client::RunningPipeline, ids: std::ops::Range<u64>| {
        let mut pusher = running.pusher("ids", "test").starting_at(ids.start);
        for id in ids {
            pusher.send(&id).await.expect("takes");
        }
        pusher.flush().await.expect("commits");
        pusher
    };
    let first = Peers::start(1, pushed(4)).await;
    let running = first.client().await.pipelines().launch("pushed", &()).await.expect("launches");
    sink.is_flaky.store(true, SeqCst);
    push(&running, 0..200).await;
    let (mut subscriber, mut received) = (running.subscribe::<(u64, u64)>("feed"), Vec::new());
    while received.len() < 70 {
        received.extend(subscriber.next_batch().await.expect("reads").expect("more"));
    }
    subscriber.acknowledge().await.expect("acknowledges");
    report_until(&running, "a sealed batch", |report| !stage(report, "flaky").errors.is_empty()).await;
    push(&running, 200..400).await;
    has_taken(&running, "balances", 400).await;
    push(&running, 400..500).await;
    running.pause().await.expect("pauses");
    let saved = running.stop_with_savepoint(Some(text(store.path()))).await.expect("stops");
    drop(first);

    sink.is_flaky.store(false, SeqCst);
    let second = Peers::start(1, pushed(7)).await;
    let restore = Restore::from_savepoint(&saved.url);
    let running = second.client().await.pipelines().restore(&restore).await.expect("restores");
    assert_eq!(running.pusher("ids", "test").committed().await, Ok(500));
    push(&running, 450..700).await.finish().await.expect("ends");
    let mut subscriber = running.subscribe::<(u64, u64)>("feed");
    while let Some(posting) = subscriber.next().await.expect("reads") {
        received.push(posting);
    }
    let mut published: Vec<_> = sink.batches.lock().expect("not poisoned").values().flatten().copied().collect();
    received.sort_unstable();
    published.sort_unstable();
    assert_eq!((&received, &published), (&expected_postings(700), &expected_postings(700)));
}
