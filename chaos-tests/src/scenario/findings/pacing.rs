//! Steps that are milliseconds apart must not burden other systems or other clients. All times are simulated.

use super::peers::{Setting, direct_on};
use crate::checks::Violation;
use futures::future::join_all;
use keystead::clock::{sleep, timeout};
use keystead::error::Error;
use keystead::stream::{
    BatchId, ErrorKind, Next, Pipeline, Result, Sink, Source, SplitReader, Subscription, Timestamp,
};
use keystead::types::{KeyCodec, ValueCodec};
use std::cell::Cell;
use std::time::Duration;

/// The kind of pipeline that copies a [`Trickle`] to an external sink.
pub(super) const TRICKLE: &str = "trickle";
/// The kind of pipeline that copies pushed numbers to a subscription.
pub(super) const ECHO: &str = "echo";
/// The kind of pipeline whose stage takes nothing of its [`Trickle`].
pub(super) const STALLED: &str = "stalled";
/// The kind of pipeline that writes [`BURST`] rows for each event of a [`Trickle`].
pub(super) const BURSTS: &str = "bursts";
const BURST: u32 = 2_000;
const SECOND: Duration = Duration::from_secs(1);
/// The default commit intervals that overlap a second.
const INTERVALS: u32 = 21;

// A simulation has one thread.
thread_local! {
    static POLLS: Cell<u32> = const { Cell::new(0) };
    static BATCHES: Cell<u32> = const { Cell::new(0) };
}

/// Has one event at each poll.
#[derive(Clone, Copy)]
struct Trickle {
    is_cheap: bool,
    has_event: bool,
}

impl Source for Trickle {
    type Event = u64;

    fn describe(&self) -> String {
        TRICKLE.to_owned()
    }

    fn open(&self, _: u32, _: Option<&[u8]>) -> Result<Box<dyn SplitReader<u64>>> {
        Ok(Box::new(*self))
    }
}

impl SplitReader<u64> for Trickle {
    fn next(&mut self, _: Timestamp) -> Result<Next<u64>> {
        self.has_event = !self.has_event;
        POLLS.set(POLLS.get() + u32::from(self.has_event));
        Ok(if self.has_event { Next::Event(1) } else { Next::Pending })
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }

    fn is_cheap_to_poll(&self) -> bool {
        self.is_cheap
    }
}

struct Counted;

impl Sink<u64> for Counted {
    fn describe(&self) -> String {
        "counted".to_owned()
    }

    fn publish(&self, _: &BatchId, _: Vec<(Timestamp, u64)>) -> Result<()> {
        BATCHES.set(BATCHES.get() + 1);
        Ok(())
    }
}

pub(super) fn trickle(pipeline: &Pipeline, is_cheap: bool) {
    let ones = pipeline.source("ones", Trickle { is_cheap, has_event: false });
    ones.key_by(|one| *one).reduce("sum", |sum, one| sum + one).sink("out", Counted);
}

pub(super) fn stalled(pipeline: &Pipeline, (): ()) {
    let ones = pipeline.source("ones", Trickle { is_cheap: true, has_event: false });
    let refuse = |_| Err(keystead::stream::Error::new(ErrorKind::Unavailable, "the service is down"));
    ones.key_by(|one| *one).reduce("sum", |sum, one| sum + one).try_map(refuse).sink("out", Counted);
}

pub(super) fn bursts(pipeline: &Pipeline, (): ()) {
    let keys = pipeline.source("ones", Trickle { is_cheap: false, has_event: false }).flat_map(|_| 0..BURST);
    keys.key_by(|key| *key).reduce("sum", |sum, key| sum + key).flat_map(|_| None::<u64>).sink("out", Counted);
}

pub(super) fn echo(pipeline: &Pipeline, (): ()) {
    pipeline.push::<u64>("in").sink("out", Subscription::new());
}

/// Only a source that allows it is polled more than once in a commit interval, and no sink is written more often.
pub(super) fn other_systems(seed: u64) -> Vec<Violation> {
    direct_on(Setting { peers: 1, ..Setting::default() }, seed, async |peers| {
        let (pipelines, text) = (peers.connect(&[0]).await.pipelines(), |error: Error| error.to_string());
        for is_cheap in [false, true] {
            let pipeline = pipelines.launch(TRICKLE, &is_cheap).await.map_err(text)?;
            sleep(SECOND / 2).await;
            POLLS.set(0);
            BATCHES.set(0);
            sleep(SECOND).await;
            let (polls, batches) = (POLLS.get(), BATCHES.get());
            if (polls > INTERVALS) != is_cheap || !(1..=INTERVALS).contains(&batches) {
                return Err(format!("a second had {polls} polls and {batches} batches (cheap to poll: {is_cheap})"));
            }
            pipeline.cancel().await.map_err(text)?;
        }
        Ok(())
    })
}

/// A source whose batches are not acknowledged falls back to the commit interval, so that its window lasts.
pub(super) fn stalled_receiver(seed: u64) -> Vec<Violation> {
    direct_on(Setting { peers: 1, ..Setting::default() }, seed, async |peers| {
        peers.connect(&[0]).await.pipelines().launch(STALLED, &()).await.map_err(|error| error.to_string())?;
        sleep(SECOND).await;
        POLLS.set(0);
        sleep(SECOND).await;
        match POLLS.get() {
            1..=INTERVALS => Ok(()),
            polls => Err(format!("a second had {polls} polls")),
        }
    })
}

/// Requests make steps small only in their own partition. A subscriber's, for one, go to the meta group.
pub(super) fn own_clients(seed: u64) -> Vec<Violation> {
    direct_on(Setting { peers: 1, ..Setting::default() }, seed, async |peers| {
        let (client, text) = (peers.connect(&[0]).await, |error: Error| error.to_string());
        client.create_map("read", KeyCodec::Utf8, ValueCodec::I64, 0).await.map_err(text)?;
        client.pipelines().launch(BURSTS, &()).await.map_err(text)?;
        let applied = async || client.partitions().await.map(|all| all[0].applied).map_err(text);
        for reads_map in [false, true] {
            for _ in 0..60 {
                client.pipelines().list().await.map_err(text)?;
                if reads_map {
                    client.get("read", "key").await.map_err(text)?;
                }
            }
            let before = applied().await?;
            sleep(SECOND / 2).await;
            // A burst takes one large step, or four small ones.
            let entries = applied().await? - before;
            if (entries > INTERVALS.into()) != reads_map {
                return Err(format!("half a second had {entries} entries (reads of the partition: {reads_map})"));
            }
        }
        Ok(())
    })
}

/// A follower has more idle subscribers than the leader takes calls from it, and still forwards pushes.
pub(super) fn idle_subscribers(seed: u64) -> Vec<Violation> {
    const CALLS: usize = 96;
    direct_on(Setting { calls: Some(CALLS), ..Setting::default() }, seed, async |peers| {
        let follower = (peers.leader(&peers.connect(&[0, 1, 2]).await).await? + 1) % 3;
        let (pipelines, text) = (peers.connect(&[follower]).await.pipelines(), |error: Error| error.to_string());
        let idle = pipelines.launch_as("idle", ECHO, &()).await.map_err(text)?;
        let mut pusher = pipelines.launch(ECHO, &()).await.map_err(text)?.pusher("in", "p");
        let subscribers = join_all((0..2 * CALLS).map(|_| async { idle.subscribe::<u64>("out").next().await }));
        let pushes = async {
            sleep(SECOND / 2).await;
            for number in 0..15_u64 {
                pusher.send(&number).await.map_err(text)?;
                let flushed = timeout(SECOND / 8, pusher.flush()).await;
                flushed.map_err(|_| format!("push {number} waited behind subscribers"))?.map_err(text)?;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            ended = subscribers => Err(format!("the idle subscribers have ended: {:?}", ended[0])),
            result = pushes => result,
        }
    })
}
