//! On one complete peer: its disk fills while one job runs and another is queued, so the end of the first and the start
//! of the second are refused at once.
//!
//! Must hold: the peer pauses between its tries, does not warn of each, and completes both jobs when there is room.
//! Without the pause simulated time stands still, and the seed is reported as hung.

use super::peers::{MAP, Peers, SLEEP, Setting, direct_on};
use super::splits::settled;
use super::steps::ScriptResult;
use crate::checks::Violation;
use keystead::clock::sleep;
use keystead::error::Error;
use keystead::types::{JobId, JobState, JobStep, KeyCodec, Op, TaskPayload, Value, ValueCodec, slot_of};
use keystead_base::types::Request;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

const TIME: Duration = Duration::from_secs(30);

/// Counts the warnings about jobs.
struct Warnings(Arc<AtomicUsize>);

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() <= Level::WARN && event.metadata().target().starts_with("keystead_node::tasks") {
            self.0.fetch_add(1, Relaxed);
        }
    }
}

pub(super) fn jobs(seed: u64) -> Vec<Violation> {
    let warnings = Arc::<AtomicUsize>::default();
    let _counting = tracing::subscriber::set_default(tracing_subscriber::registry().with(Warnings(warnings.clone())));
    direct_on(Setting { peers: 1, ..Setting::default() }, seed, async move |peers| {
        script(&peers).await?;
        match warnings.load(Relaxed) {
            0..=2 => Ok(()),
            count => Err(format!("two jobs have caused {count} warnings")),
        }
    })
}

async fn script(peers: &Peers) -> ScriptResult {
    let (client, text) = (peers.connect(&[0]).await, |error: Error| error.to_string());
    while client.create_map(MAP, KeyCodec::Utf8, ValueCodec::Bytes, 0).await.is_err()
        || client.set_partitions(2).await.is_err()
    {
        sleep(Duration::from_millis(100)).await;
    }
    settled(&client).await;
    let (node, disk) = (peers.node(0).ok_or("the peer does not run")?, peers.machines[0].disk());
    let payload = TaskPayload { codec: ValueCodec::Json, data: "700".into() };
    let running = client.start_job(SLEEP, "b", payload.clone(), TIME).await.map_err(text)?.id;
    sleep(Duration::from_millis(100)).await;
    // The first job has just caused a poll. This one is sent to the router, so it waits for the next.
    let queued = JobId::new(slot_of(b"b"), 1);
    let step = JobStep::Start { name: SLEEP.into(), key: "b".into(), payload, time_ms: TIME.as_millis() as u64 };
    node.router
        .execute(Request::new(Op::Job { slot: queued.slot(), id: queued, step }, TIME), 0)
        .await
        .map_err(text)?;
    disk.set_capacity(Some(disk.used()));
    // This key is in the other partition, so the jobs' partition goes on serving.
    if client.put(MAP, "a", Value::bytes(vec![7; 500 << 10])).await.is_ok() {
        return Err("the disk was to be full".to_owned());
    }
    sleep(Duration::from_secs(2)).await;
    let states = (client.job(running).await.map_err(text)?.state, client.job(queued).await.map_err(text)?.state);
    if states != (JobState::Running, JobState::Queued) {
        return Err(format!("the jobs were to wait for room, but are {states:?}"));
    }
    disk.set_capacity(None);
    for id in [running, queued] {
        let state = client.wait_job(id, TIME, |_| ()).await.map_err(text)?.state;
        if state != JobState::Done {
            return Err(format!("a job has ended as {state:?}"));
        }
    }
    Ok(())
}
