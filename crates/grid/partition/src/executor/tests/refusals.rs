//! Tests of what an executor must not do.

use super::*;
use keystead_base::types::{Eviction, MapOptions};

/// A grid with one small cache.
struct SmallCache;

impl MapDirectory for SmallCache {
    fn map(&self, _: &str) -> Option<MapDescriptor> {
        Some(MapDescriptor { options: MapOptions::default().max_entries(1).eviction(Eviction::Lru), ..map() })
    }
    fn partitions(&self) -> u32 {
        1
    }
    fn slots_of(&self, group: GroupId) -> Option<std::ops::RangeInclusive<u16>> {
        Nothing.slots_of(group)
    }
}

#[tokio::test]
async fn a_write_that_is_too_large_evicts_nothing() {
    let config = ExecutorConfig { max_batch_bytes: 1_000, ..ExecutorConfig::default() };
    let three = Three::start_with(config, Arc::new(SmallCache), Arc::new(Nothing)).await;
    let run = async |op| {
        let (sender, reply) = oneshot::channel();
        let job = job(request(op, None), later(), ReplyTo::Caller(sender));
        three.executor.enqueue(QueuedJob { map: SmallCache.map("m"), ..job }).unwrap();
        answer(reply).await.map(|reply| reply.body).map_err(|error| error.code)
    };
    let put = |key: &'static str, bytes| {
        let (value, condition) = (Value::utf8("v".repeat(bytes)), Condition::Always);
        run(Op::Put { map: "m".into(), key: key.into(), value, condition, previous: false, ttl_ms: None })
    };
    let holds_first =
        async || run(Op::Get { map: "m".into(), key: "first".into() }).await != Ok(ReplyBody::Entry(None));
    put("first", 1).await.unwrap();
    assert_eq!((put("large", 2_000).await, holds_first().await), (Err(Code::TooLarge), true));
    put("small", 1).await.unwrap();
    assert!(!holds_first().await);
}

#[tokio::test]
async fn a_replica_that_could_not_read_a_row_answers_nothing() {
    let three = Three::start(ExecutorConfig::default()).await;
    answer(three.ask(put(1), later()).unwrap()).await.unwrap();
    let port = three.executor.port().unwrap();
    port.rows.fail(&Error::new(Code::CorruptRow, "a damaged block"));
    assert_eq!(port.confirm().await.unwrap_err().code, Code::NoLeader);
    for request in [get(), put(2)] {
        if let Ok(reply) = three.ask(request, Instant::now() + Duration::from_millis(200)) {
            answer(reply).await.unwrap_err();
        }
    }
    // Each try to begin a run adds a marker to the log, so its length says nothing.
    let (follower, logged) = (&three.states[1], three.group(1).status().last_log);
    until("the log applied", || follower.applied_now() >= logged).await;
    assert_eq!(follower.map_size(map().id).entries, 1);
}
