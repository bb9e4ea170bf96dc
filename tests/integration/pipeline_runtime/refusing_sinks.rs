//! Events that a sink refuses become dead letters, each once, and the others are written once.

use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::{Peers, stage};
use futures::TryStreamExt;
use keystead::GridBuilder;
use keystead::client::{Json, TypedOptions};
use keystead::clock::timeout;
use keystead::stream::*;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

const EVENTS: u64 = 600;

fn is_refused(number: &u64) -> bool {
    number % 50 == 7
}

type Batches = BTreeMap<(u64, u32, u64), Vec<u64>>;

/// An idempotent sink that names one refused event at a time.
#[derive(Clone, Default)]
struct Picky {
    batches: Arc<Mutex<Batches>>,
    /// Its answers to written batches get lost.
    is_mute: Arc<AtomicBool>,
}

impl Sink<u64> for Picky {
    fn describe(&self) -> String {
        "picky".to_owned()
    }

    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, u64)>) -> Result<()> {
        let numbers: Vec<u64> = events.into_iter().map(|(_, number)| number).collect();
        if numbers.iter().any(is_refused) {
            return Err(Error::new(ErrorKind::Fatal, "a constraint is violated"));
        }
        self.batches.lock().expect("not poisoned").entry((id.launch, id.partition, id.number)).or_insert(numbers);
        if self.is_mute.load(SeqCst) { Err(Error::new(ErrorKind::Unavailable, "no answer")) } else { Ok(()) }
    }

    fn find_refused(&self, _: &BatchId, events: Vec<(Timestamp, u64)>) -> Result<Vec<(usize, Error)>> {
        let first = events.iter().position(|(_, number)| is_refused(number));
        Ok(first.map(|at| (at, Error::failed("it ends in 7"))).into_iter().collect())
    }
}

impl Picky {
    fn register(&self, builder: GridBuilder) -> GridBuilder {
        let sink = self.clone();
        builder.pipeline("copy", move |p, dead_letters: bool| {
            if dead_letters {
                p.on_error(ErrorPolicy::DeadLetter);
            }
            let numbers = p.source("numbers", Generator::new(Some(EVENTS), |number| number));
            let largest = numbers.key_by(|number| *number).aggregate("largest", max(|number: &u64| *number));
            largest.map(|(_, number)| number).sink("out", sink.clone());
        })
    }

    async fn assert_complete(&self, peers: &Peers) {
        let (refused, taken): (Vec<u64>, Vec<u64>) = (0..EVENTS).partition(is_refused);
        let mut written: Vec<u64> = self.batches.lock().expect("not poisoned").values().flatten().copied().collect();
        written.sort_unstable();
        assert_eq!(written, taken);
        let map = peers.grid(0).map_with::<str, serde_json::Value, Json>("copy.dead-letters", TypedOptions::default());
        let letters: Vec<_> = map.await.expect("opens").scan().try_collect().await.expect("scans");
        let input = |(_, letter): &(String, serde_json::Value)| letter["input"].as_str()?.parse().ok();
        let mut inputs: Vec<u64> = letters.iter().filter_map(input).collect();
        inputs.sort_unstable();
        assert_eq!(inputs, refused);
        assert!(letters.iter().all(|(_, letter)| letter["error"] == "it ends in 7"));
    }
}

#[tokio::test]
async fn dead_letters_and_written_events_are_exact_through_a_failover_and_a_join() {
    let sink = Picky::default();
    sink.is_mute.store(true, SeqCst);
    let mut peers = Peers::start(3, |builder| sink.register(builder)).await;
    let running = peers.client().await.pipelines().launch("copy", &true).await.expect("launches");
    until("a written batch", async || !sink.batches.lock().expect("not poisoned").is_empty()).await;
    peers.kill(2);
    peers.add(|builder| sink.register(builder)).await;
    sink.is_mute.store(false, SeqCst);
    let report = timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    let out = stage(&report, "out");
    assert_eq!((out.events_in, out.events_out, out.dead_letters), (EVENTS, EVENTS - 12, 12));
    sink.assert_complete(&peers).await;
}

#[tokio::test]
async fn a_pipeline_that_has_stopped_at_a_refused_event_gets_past_it_from_a_savepoint() {
    let (sink, store) = (Picky::default(), tempfile::tempdir().expect("a directory"));
    let peers = Peers::start(1, |builder| sink.register(builder)).await;
    let pipelines = peers.client().await.pipelines();
    let running = pipelines.launch("copy", &false).await.expect("launches");
    let error = timeout(TIMEOUT, running.wait()).await.expect("stops").expect_err("fails");
    assert!(error.what.contains("constraint"), "{error}");
    let saved = running.stop_with_savepoint(store.path().to_str()).await.expect("stops");
    let restore = Restore::from_savepoint(&saved.url).kind("copy", true.into());
    let running = pipelines.restore(&restore).await.expect("restores");
    timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    sink.assert_complete(&peers).await;
}

#[tokio::test]
async fn an_entry_that_is_larger_than_its_map_becomes_a_dead_letter() {
    let fill = |p: &Pipeline, (): ()| {
        p.on_error(ErrorPolicy::DeadLetter);
        let entry = |number| (number, "x".repeat(if number == 1 { 200_000 } else { 1 }));
        p.source("numbers", Generator::new(Some(3), entry)).sink("fill", ToMap::new("small"));
    };
    let peers = Peers::start(1, |builder| builder.pipeline("fill", fill)).await;
    let map = Some(keystead::types::MapOptions::default().max_bytes(100_000));
    let options = TypedOptions { map, ..TypedOptions::default() };
    let small =
        peers.grid(0).map_with::<u64, String, keystead::client::Msgpack>("small", options).await.expect("creates");
    let running = peers.grid(0).launch("fill", &()).await.expect("launches");
    let report = timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");
    assert_eq!((stage(&report, "fill").dead_letters, small.size().await.expect("counts").entries), (1, 2));
}
