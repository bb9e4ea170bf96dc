//! Memory stays bounded: backpressure reaches the source, large state goes to disk, and a cancel frees everything.

use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::{PARTITIONS, Peers, report_until, stage};
use keystead::clock::timeout;
use keystead::stream::engine::rows::id_of;
use keystead::stream::engine::{Context, Operator, Record, StateId, StateSpec, StateView};
use keystead::stream::*;
use keystead::types::PartitionId;
use keystead_node::{GridService, Node};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock, Weak};

const EVENT_BYTES: u64 = 16 << 10;

#[tokio::test]
async fn a_subscriber_that_does_not_read_stops_its_source_and_no_other_pipeline() {
    static GENERATED: AtomicU64 = AtomicU64::new(0);
    let endless = |p: &Pipeline, (): ()| {
        let event = |number: u64| {
            GENERATED.fetch_max(number, SeqCst);
            (number, "x".repeat(EVENT_BYTES as usize))
        };
        let newest =
            p.source("events", Generator::new(None, event)).key_by(|_| 1_u64).reduce("newest", |_, newer| newer);
        newest.sink("out", Subscription::new());
    };
    let other = |p: &Pipeline, (): ()| {
        p.source("numbers", Generator::new(Some(5_000), |number| number)).key_by(|_| 1_u64).aggregate("count", count());
    };
    let peers = Peers::start(1, |builder| builder.pipeline("endless", endless).pipeline("other", other)).await;
    let blocked = peers.grid(0).launch("endless", &()).await.expect("launches");
    let is_blocked =
        |report: &PipelineReport| ["events", "newest"].map(|uid| stage(report, uid).backpressure) == [1.0; 2];
    report_until(&blocked, "backpressure", is_blocked).await;

    let other = peers.grid(0).launch("other", &()).await.expect("launches");
    timeout(TIMEOUT, other.wait()).await.expect("ends").expect("finishes");
    assert_eq!(other.state("count").get(&1_u64).await.expect("answers"), Some(5_000));
    let stopped_at = GENERATED.load(SeqCst);
    assert!(stopped_at * EVENT_BYTES < 20 << 20, "{stopped_at} events are in flight");

    let mut subscriber = blocked.subscribe::<(u64, String)>("out");
    for expected in 0..300 {
        assert_eq!(subscriber.next().await.expect("reads").map(|(number, _)| number), Some(expected));
        subscriber.acknowledge().await.expect("acknowledges");
    }
    until("more events", async || GENERATED.load(SeqCst) > stopped_at).await;

    blocked.cancel().await.expect("cancels");
    other.cancel().await.expect("cancels");
    let rows = |partition| peers.grid(0).node().replica_rows(PartitionId(partition).group()).expect("a replica").2;
    until("the end of the rows", async || (0..PARTITIONS).flat_map(rows).all(|(row, _)| id_of(&row).is_none())).await;
}

#[tokio::test]
async fn state_that_is_larger_than_the_memory_limit_goes_to_disk_and_comes_back() {
    const KEYS: u64 = 3_000;
    const LIMIT: u64 = 32 << 20;
    let text = |number: u64| format!("{number:08}").repeat(EVENT_BYTES as usize / 8);
    let large = move |p: &Pipeline, (): ()| {
        // The second round reads every value again, and marks it if it is still right.
        let events =
            Generator::new(Some(2 * KEYS), move |at| (at % KEYS, if at < KEYS { text(at) } else { String::new() }));
        let check = move |(key, first): (u64, String), _| (if first == text(key) { key + KEYS } else { 0 }, first);
        p.source("texts", events).key_by(|(key, _)| *key).reduce("first", check);
    };
    let peers = Peers::start(1, |builder| builder.memory_limit(LIMIT).pipeline("large", large)).await;
    let running = peers.grid(0).launch("large", &()).await.expect("launches");
    let report = timeout(4 * TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    assert!(stage(&report, "first").state_bytes > LIMIT);
    let state: Vec<(u64, (u64, String))> = running.state("first").scan().collect().await.expect("scans");
    assert!(state.len() as u64 == KEYS && state.iter().all(|(key, value)| *value == (key + KEYS, text(*key))));
    let metrics = peers.grid(0).node().metrics();
    let used = metrics.lines().find_map(|line| line.strip_prefix("keystead_memory_used_bytes ")).expect("the metric");
    assert!(used.parse::<u64>().expect("a number") <= LIMIT, "{used}");
}

/// Otherwise every shard of every pipeline could hold one while the log is slow.
#[tokio::test]
async fn a_cache_that_is_too_large_is_dropped_before_its_step_is_committed() {
    const STATE: &[u8] = b"the state of the only event";
    static NODE: OnceLock<Weak<Node>> = OnceLock::new();
    static COMMITTED_AT_DROPS: Mutex<Vec<bool>> = Mutex::new(Vec::new());

    fn is_committed() -> bool {
        let node = NODE.get().and_then(Weak::upgrade).expect("the peer");
        let rows = |partition| node.replica_rows(PartitionId(partition).group()).expect("a replica").2;
        (0..PARTITIONS).flat_map(rows).any(|(_, value)| value == STATE)
    }

    struct Hoards(usize);

    impl Operator for Hoards {
        fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
            self.0 = 1 << 30;
            cx.store(&cx.row(StateId(0), record.scope, &[]), Some(STATE))
        }

        fn flush(&mut self, _: &mut Context<'_>) -> Result<()> {
            Ok(())
        }

        fn cached_bytes(&self) -> usize {
            self.0
        }
    }

    impl Drop for Hoards {
        fn drop(&mut self) {
            if self.0 > 0 {
                COMMITTED_AT_DROPS.lock().expect("a list").push(is_committed());
            }
        }
    }

    let hoarding = |p: &Pipeline, (): ()| {
        let state = StateSpec { name: "state".to_owned(), kind: "bytes".to_owned(), key: Some(KeyFormat::U64) };
        let view: StateView = Arc::new(|_, _| Ok(None));
        let spec = StageSpec::<u64> {
            label: "hoards".to_owned(),
            states: vec![(state, view)],
            create: Arc::new(|_| Box::new(Hoards(0))),
        };
        p.source("one", Generator::new(Some(1), |number| number)).key_by(|number| *number).transform("hoards", spec);
    };
    let peers = Peers::start(1, |builder| builder.pipeline("hoarding", hoarding)).await;
    NODE.get_or_init(|| Arc::downgrade(peers.grid(0).node()));
    let running = peers.grid(0).launch("hoarding", &()).await.expect("launches");
    timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    assert_eq!(*COMMITTED_AT_DROPS.lock().expect("a list"), [false]);
    assert!(is_committed());
}
