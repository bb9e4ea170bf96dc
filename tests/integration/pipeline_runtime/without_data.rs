//! Peers without data read the portable sources, and every event counts once as they come, fail and die.

use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::{Peers, report_until, stage};
use keystead::GridBuilder;
use keystead::clock::timeout;
use keystead::stream::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const SPLITS: u64 = 4;
const KEYS: u64 = 64;

/// The numbers below `end`, of which those below `available` can be read.
#[derive(Default)]
struct Input {
    available: AtomicU64,
    end: AtomicU64,
}

struct Numbers {
    input: Arc<Input>,
    is_portable: bool,
    is_reachable: bool,
}

impl Source for Numbers {
    type Event = u64;

    fn describe(&self) -> String {
        "numbers".to_owned()
    }

    fn splits(&self) -> u32 {
        SPLITS as u32
    }

    fn is_portable(&self) -> bool {
        self.is_portable
    }

    fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<u64>>> {
        if !self.is_reachable {
            return Err(Error::new(ErrorKind::Fatal, "this peer may not read the numbers"));
        }
        let next = checkpoint.map_or(split.into(), |bytes| u64::from_be_bytes(bytes.try_into().unwrap()));
        Ok(Box::new(Position(self.input.clone(), next)))
    }
}

struct Position(Arc<Input>, u64);

impl SplitReader<u64> for Position {
    fn next(&mut self, _: Timestamp) -> Result<Next<u64>> {
        let Position(input, next) = self;
        Ok(match *next {
            number if number >= input.end.load(Relaxed) => Next::End,
            number if number >= input.available.load(Relaxed) => Next::Pending,
            number => Next::Event(std::mem::replace(next, number + SPLITS)),
        })
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(self.1.to_be_bytes().to_vec())
    }
}

/// Each source counts its events under the role of the peer that reads them.
fn summing(input: &Arc<Input>, role: &'static str) -> impl Fn(GridBuilder) -> GridBuilder {
    move |builder| {
        let (builder, input) = (if role == "data" { builder } else { builder.no_data() }, input.clone());
        builder.pipeline("sums", move |p, (): ()| {
            for (uid, is_portable) in [("shared", true), ("local", false)] {
                p.source(uid, Numbers { input: input.clone(), is_portable, is_reachable: role != "barred" })
                    .inspect(move |_, metrics| metrics.count(role, 1))
                    .key_by(|number| number % KEYS)
                    .aggregate(&format!("{uid}-sum"), sum(|number: &u64| *number));
            }
        })
    }
}

#[tokio::test]
async fn they_read_portable_sources_exactly_once_and_the_leaders_take_over_when_they_cannot() {
    let input = Arc::new(Input { end: u64::MAX.into(), ..Input::default() });
    let mut peers = Peers::start(3, summing(&input, "data")).await;
    let running = peers.client().await.pipelines().launch("sums", &()).await.expect("launches");
    // Feeds events until a round is read by just these roles.
    let read_by = async |roles: &[&str]| {
        let mut before = None;
        until(&format!("reading by {roles:?}"), async || {
            let count = input.available.fetch_add(200, Relaxed) + 200;
            let report =
                report_until(&running, "the events", |it| stage(it, "shared").counters.values().sum::<u64>() == count);
            let now = stage(&report.await, "shared").counters.clone();
            before.replace(now.clone()).is_some_and(|before| {
                now.iter().filter(|(role, count)| before.get(*role) != Some(count)).map(|it| it.0).eq(roles)
            })
        })
        .await;
    };
    read_by(&["data"]).await;
    peers.add(summing(&input, "first")).await;
    read_by(&["first"]).await;
    peers.add(summing(&input, "second")).await;
    read_by(&["first", "second"]).await;
    peers.add(summing(&input, "barred")).await;
    for (killed, roles) in [(0, &["first", "second"][..]), (3, &["second"]), (4, &["data"])] {
        input.available.fetch_add(20_000, Relaxed);
        peers.kill(killed);
        read_by(roles).await;
    }
    let end = input.available.load(Relaxed);
    input.end.store(end, Relaxed);
    timeout(TIMEOUT, running.wait()).await.expect("ends").expect("finishes");

    let expected = Vec::from_iter((0..KEYS).map(|key| (key, (key..end).step_by(KEYS as usize).sum::<u64>())));
    for uid in ["shared-sum", "local-sum"] {
        let mut sums: Vec<(u64, u64)> = running.state(uid).scan().collect().await.expect("scans");
        sums.sort_unstable();
        assert_eq!(sums, expected, "{uid}");
    }
    let report = report_until(&running, "a report", |_| true).await;
    assert!(stage(&report, "local").counters.keys().eq(["data"]));
}
