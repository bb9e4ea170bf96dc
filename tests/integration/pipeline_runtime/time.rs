//! Watermarks and timers when nothing else happens: idle sources, and partitions that are parked.

use crate::common::TIMEOUT;
use crate::pipeline_runtime::peers::Peers;
use keystead::client::RunningPipeline;
use keystead::clock::timeout;
use keystead::stream::*;
use std::time::Duration;

/// Pushes times into the source `busy`, and returns the start and the count of the first window in the sink `out`.
pub(super) async fn first_window(running: &RunningPipeline, times: &[i64]) -> (Timestamp, u64) {
    let mut busy = running.pusher("busy", "test");
    for time in times {
        busy.send(time).await.expect("takes");
    }
    busy.flush().await.expect("commits");
    let mut windows = running.subscribe::<Windowed<u64, u64>>("out");
    let first = timeout(TIMEOUT, windows.next()).await.expect("fires").expect("reads").expect("a window");
    (first.start, first.value)
}

#[tokio::test]
async fn an_idle_source_stops_holding_windows_back() {
    let define = |p: &Pipeline, (): ()| {
        let times = |uid| p.push::<i64>(uid).event_time(|time| Timestamp(*time), Disorder::none());
        let both = times("busy").union(&times("quiet").idle_after(Duration::from_millis(200)));
        both.key_by(|_| 1_u64)
            .window(Tumbling::of(SECOND))
            .aggregate("count", count())
            .sink("out", Subscription::new());
    };
    let peers = Peers::start(1, |builder| builder.pipeline("both", define)).await;
    let running = peers.grid(0).launch("both", &()).await.expect("launches");
    assert_eq!(first_window(&running, &[10, 20, 1_500]).await, (Timestamp(0), 2));
}

#[tokio::test]
async fn windows_on_the_clock_fire_without_further_events_and_after_their_leader_died() {
    let define = |p: &Pipeline, (): ()| {
        let keys = p.push::<u64>("keys").ingestion_time().key_by(|key| *key);
        keys.window(Sessions::with_gap(3 * SECOND)).aggregate("ingested", count()).sink("a", Subscription::new());
        keys.window(Sessions::with_gap(3 * SECOND).processing_time())
            .aggregate("processed", count())
            .sink("b", Subscription::new());
    };
    let mut peers = Peers::start(3, |builder| builder.pipeline("clock", define)).await;
    let running = peers.client().await.pipelines().launch("clock", &()).await.expect("launches");
    let mut keys = running.pusher("keys", "test");
    for key in 0..40_u64 {
        keys.send(&key).await.expect("takes");
    }
    keys.flush().await.expect("commits");
    peers.kill(2);
    for sink in ["a", "b"] {
        let (mut windows, mut fired) = (running.subscribe::<Windowed<u64, u64>>(sink), Vec::new());
        while fired.len() < 40 {
            let window = timeout(TIMEOUT, windows.next()).await.expect("fires").expect("reads").expect("a window");
            fired.push((window.key, window.value));
        }
        fired.sort_unstable();
        assert_eq!(fired, (0..40).map(|key| (key, 1)).collect::<Vec<_>>(), "{sink}");
    }
}

/// Has one old event, after a number of polls that find nothing.
struct Backfill(i8);

impl Source for Backfill {
    type Event = i64;

    fn describe(&self) -> String {
        "a slow snapshot".to_owned()
    }

    fn open(&self, _: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<i64>>> {
        Ok(Box::new(Backfill(checkpoint.map_or(self.0, |bytes| bytes[0].cast_signed()))))
    }
}

impl SplitReader<i64> for Backfill {
    fn next(&mut self, _: Timestamp) -> Result<Next<i64>> {
        self.0 = self.0.saturating_sub(1);
        Ok(if self.0 == 0 { Next::Event(30) } else { Next::Pending })
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(vec![self.0.cast_unsigned()])
    }

    fn is_backfilling(&self) -> bool {
        self.0 > 0
    }
}

#[tokio::test]
async fn a_source_is_not_idle_while_it_waits_for_old_events() {
    let define = |p: &Pipeline, (): ()| {
        let busy = p.push::<i64>("busy").event_time(|time| Timestamp(*time), Disorder::none());
        let slow = p.source("slow", Backfill(40)).event_time(|time| Timestamp(*time), Disorder::none());
        let both = busy.union(&slow.idle_after(Duration::from_millis(200))).key_by(|_| 1_u64);
        both.window(Tumbling::of(SECOND)).aggregate("count", count()).sink("out", Subscription::new());
    };
    let peers = Peers::start(1, |builder| builder.pipeline("both", define)).await;
    let running = peers.grid(0).launch("both", &()).await.expect("launches");
    assert_eq!(first_window(&running, &[10, 1_500]).await, (Timestamp(0), 2));
}
