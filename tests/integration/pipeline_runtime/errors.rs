//! A panic, a poison event, a full map and a failing sink stay within their pipeline and lose nothing.

use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::{Peers, report_until, stage};
use keystead::GridBuilder;
use keystead::client::TypedOptions;
use keystead::clock::timeout;
use keystead::error::Code;
use keystead::stream::engine::ErrorPolicy;
use keystead::stream::*;
use keystead::types::MapOptions;
use keystead_node::GridService;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

const EVENTS: u64 = 2_000;
const KEYS: u64 = 10;

/// Sums the numbers below [`EVENTS`] by key. While `is_broken`, the stage panics on those that end in 777.
fn sums(builder: GridBuilder, is_broken: Arc<AtomicBool>) -> GridBuilder {
    builder.pipeline("sums", move |p, dead_letters: bool| {
        if dead_letters {
            p.on_error(ErrorPolicy::DeadLetter);
        }
        let is_broken = is_broken.clone();
        p.source("numbers", Generator::new(Some(EVENTS), |number| number))
            .key_by(|number| number % KEYS)
            .aggregate("sum", (sum(|number: &u64| *number), max(|number: &u64| *number)))
            .inspect(move |(_, (_, newest)), metrics| {
                metrics.count("seen \"so\" far", 1);
                // After the state has changed, so that only an undo keeps the event out of it.
                assert!(!is_broken.load(SeqCst) || newest % 1_000 != 777, "poison");
            })
            .map(|(key, (total, _))| (key, total))
            .sink("totals", ToMap::new("totals"));
    })
}

fn total(key: u64, counts: impl Fn(u64) -> bool) -> u64 {
    (key..EVENTS).step_by(KEYS as usize).filter(|number| counts(*number)).sum()
}

#[tokio::test]
async fn a_panic_stops_the_pipeline_in_front_of_the_event_and_a_resume_loses_nothing() {
    let is_broken = Arc::new(AtomicBool::new(true));
    let peers = Peers::start(1, |builder| sums(builder, is_broken.clone())).await;
    let running = peers.grid(0).launch("sums", &false).await.expect("launches");
    let error = timeout(TIMEOUT, running.wait()).await.expect("stops").expect_err("fails");
    assert!(
        error.code == Code::TaskPanicked && error.what.contains("poison") && error.place.contains("sum"),
        "{error}"
    );
    let state: Option<(u64, u64)> = running.state("sum").get(&7_u64).await.expect("answers");
    assert_eq!(state, Some((total(7, |number| number < 777), 767)));
    let checkup = peers.client().await.doctor().await.expect("answers");
    let failed = checkup.findings.iter().find(|finding| finding.kind == "pipeline_failed").expect("a finding");
    assert!(!checkup.is_well() && failed.what.contains("sums") && failed.evidence[0].contains("poison"), "{failed:?}");

    is_broken.store(false, SeqCst);
    running.resume().await.expect("resumes");
    timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    let totals = peers.grid(0).map::<u64, u64>("totals").await.expect("opens");
    for key in 0..KEYS {
        assert_eq!(totals.get(&key).await.expect("answers"), Some(total(key, |_| true)));
    }
}

#[tokio::test]
async fn poison_events_become_dead_letters_and_leave_no_trace_in_state_or_counters() {
    let peers = Peers::start(1, |builder| sums(builder, Arc::new(AtomicBool::new(true)))).await;
    let running = peers.grid(0).launch("sums", &true).await.expect("launches");
    let report = timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    let mut state: Vec<(u64, (u64, u64))> = running.state("sum").scan().collect().await.expect("scans");
    state.sort_unstable();
    let expected = (0..KEYS).map(|key| (key, (total(key, |number| number % 1_000 != 777), EVENTS - KEYS + key)));
    assert_eq!(state, expected.collect::<Vec<_>>());
    assert_eq!((stage(&report, "sum").dead_letters, stage(&report, "dead-letters").events_in), (2, 2));
    assert_eq!(stage(&report, "sum").counters["seen \"so\" far"], EVENTS - 2);
    let line = r#"keystead_pipeline_user_counter_total{pipeline="sums",stage="sum",name="seen \"so\" far"} 1998"#;
    let metrics = peers.grid(0).node().metrics();
    assert!(metrics.contains(line), "{metrics}");
}

#[tokio::test]
async fn a_full_map_stops_the_pipeline_and_a_larger_one_takes_the_rest() {
    let fill = |p: &Pipeline, (): ()| {
        p.source("numbers", Generator::new(Some(200), |number| (number, number))).sink("fill", ToMap::new("small"));
    };
    let peers = Peers::start(1, |builder| builder.pipeline("fill", fill)).await;
    let options = TypedOptions { map: Some(MapOptions::default().max_entries(8)), ..TypedOptions::default() };
    peers.grid(0).map_with::<u64, u64, keystead::client::Msgpack>("small", options).await.expect("creates");
    let running = peers.grid(0).launch("fill", &()).await.expect("launches");
    let error = timeout(TIMEOUT, running.wait()).await.expect("stops").expect_err("fails");
    assert_eq!(error.code, Code::MapFull, "{error}");
    let written = stage(&running.show().await.expect("shows"), "fill").events_in;

    peers.client().await.drop_map("small").await.expect("drops");
    running.resume().await.expect("resumes");
    let report = timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    let size = peers.grid(0).map::<u64, u64>("small").await.expect("opens").size().await.expect("counts");
    assert_eq!((stage(&report, "fill").events_in, written + size.entries), (200, 200));
}

struct Unreliable {
    is_down: Arc<AtomicBool>,
    published: Arc<Mutex<Vec<u64>>>,
}

impl Sink<u64> for Unreliable {
    fn describe(&self) -> String {
        "a test's sink".to_owned()
    }

    fn publish(&self, _: &BatchId, events: Vec<(Timestamp, u64)>) -> Result<()> {
        if self.is_down.load(SeqCst) {
            return Err(Error::new(ErrorKind::Unavailable, "the other side is down"));
        }
        self.published.lock().expect("no panic").extend(events.into_iter().map(|(_, number)| number));
        Ok(())
    }
}

#[tokio::test]
async fn a_sink_that_is_down_is_shown_and_waited_for() {
    let (is_down, published) = (Arc::new(AtomicBool::new(true)), Arc::<Mutex<Vec<u64>>>::default());
    let register = |builder: GridBuilder| {
        let (is_down, published) = (is_down.clone(), published.clone());
        builder.pipeline("copy", move |p, (): ()| {
            let sink = Unreliable { is_down: is_down.clone(), published: published.clone() };
            p.source("numbers", Generator::new(Some(100), |number| number)).sink("out", sink);
        })
    };
    let peers = Peers::start(1, register).await;
    let running = peers.grid(0).launch("copy", &()).await.expect("launches");
    let report =
        report_until(&running, "the error", |report| stage(report, "out").errors == ["the other side is down"]).await;
    assert_eq!(report.info.state, PipelineState::Running);
    is_down.store(false, SeqCst);
    until("the end", async || running.info().await.is_ok_and(|info| info.state == PipelineState::Finished)).await;
    assert_eq!(*published.lock().expect("no panic"), (0..100).collect::<Vec<_>>());
}

#[tokio::test]
async fn an_evicting_map_takes_more_keys_in_one_step_than_it_holds() {
    let fill = |p: &Pipeline, (): ()| {
        p.source("numbers", Generator::new(Some(2_000), |number| (number, number))).sink("fill", ToMap::new("cache"));
    };
    let peers = Peers::start(1, |builder| builder.pipeline("fill", fill)).await;
    let map = Some(MapOptions::default().max_entries(80).eviction(keystead::types::Eviction::Lru));
    let options = TypedOptions { map, ..TypedOptions::default() };
    let cache = peers.grid(0).map_with::<u64, u64, keystead::client::Msgpack>("cache", options).await.expect("creates");
    let running = peers.grid(0).launch("fill", &()).await.expect("launches");
    timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    assert_eq!(cache.get(&1_999).await.expect("answers"), Some(1_999));
    assert!((40..=100).contains(&cache.size().await.expect("counts").entries));
}

#[tokio::test]
async fn pausing_and_resuming_while_steps_are_in_flight_doubles_nothing() {
    let counts = |p: &Pipeline, (): ()| {
        p.commit_interval(std::time::Duration::from_millis(1));
        let keys = p.push::<u64>("keys").key_by(|key| *key).aggregate("each", count());
        keys.key_by(|_| 0_u64).aggregate("all", count());
    };
    let peers = Peers::start(3, |builder| builder.pipeline("counts", counts)).await;
    let running = peers.grid(0).launch("counts", &()).await.expect("launches");
    let mut pusher = running.pusher("keys", "test");
    for _ in 0..20 {
        for key in 0..100_u64 {
            pusher.send(&key).await.expect("takes");
        }
        pusher.flush().await.expect("commits");
        running.pause().await.expect("pauses");
        running.resume().await.expect("resumes");
    }
    pusher.finish().await.expect("ends");
    timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    let each: Vec<(u64, u64)> = running.state("each").scan().collect().await.expect("scans");
    assert!(each.len() == 100 && each.iter().all(|(_, count)| *count == 20), "{each:?}");
    assert_eq!(running.state("all").get(&0_u64).await.expect("answers"), Some(2_000));
}

#[tokio::test]
async fn a_source_stops_exactly_in_front_of_a_bad_event() {
    let define = |p: &Pipeline, (): ()| {
        let check = |number| if number == 700 { Err(Error::failed("bad")) } else { Ok(number) };
        let numbers = p.source("numbers", Generator::new(Some(1_000), |number| number)).try_map(check);
        numbers.key_by(|_| 0_u64).aggregate("count", count());
    };
    let peers = Peers::start(1, |builder| builder.pipeline("checked", define)).await;
    let running = peers.grid(0).launch("checked", &()).await.expect("launches");
    let error = timeout(TIMEOUT, running.wait()).await.expect("stops").expect_err("fails");
    assert_eq!((error.code, running.state("count").get(&0_u64).await), (Code::TaskFailed, Ok(Some(700))));
}
