//! Tests of what an executor must not do.

use super::*;
use crate::operations::user_code::FirstOutcomes;
use keystead_base::types::{Eviction, MapOptions, TaskPayload};

/// A grid with one small cache, whose tasks report whether they may be detached.
struct Probe {
    has_older_member: bool,
    may_detach: Mutex<Vec<bool>>,
}

impl MapDirectory for Probe {
    fn map(&self, _: &str) -> Option<MapDescriptor> {
        Some(MapDescriptor { options: MapOptions::default().max_entries(1).eviction(Eviction::Lru), ..map() })
    }
    fn partitions(&self) -> u32 {
        1
    }
    fn slots_of(&self, group: GroupId) -> Option<std::ops::RangeInclusive<u16>> {
        Nothing.slots_of(group)
    }
    fn has_older_member(&self) -> bool {
        self.has_older_member
    }
}

#[async_trait::async_trait]
impl TaskRunner for Probe {
    async fn run(&self, view: Arc<dyn SlotView>, calls: Vec<TaskCall>) -> Vec<TaskOutcome> {
        Nothing.run(view, calls).await
    }
    async fn run_until_slow(&self, _: Arc<dyn SlotView>, _: Vec<TaskCall>, may_detach: &[bool]) -> FirstOutcomes {
        lock(&self.may_detach).extend(may_detach);
        std::future::pending().await
    }
    fn names(&self) -> Vec<String> {
        Vec::new()
    }
    fn state_reads(&self) -> u64 {
        0
    }
    fn stuck_threads(&self) -> usize {
        0
    }
}

async fn start(config: ExecutorConfig, has_older_member: bool) -> (Three, Arc<Probe>) {
    let probe = Arc::new(Probe { has_older_member, may_detach: Mutex::default() });
    (Three::start_with(config, probe.clone(), probe.clone()).await, probe)
}

#[tokio::test]
async fn a_write_that_is_too_large_evicts_nothing() {
    let (three, probe) = start(ExecutorConfig { max_batch_bytes: 1_000, ..ExecutorConfig::default() }, false).await;
    let run = async |op| {
        let (sender, reply) = oneshot::channel();
        let job = job(request(op, None), later(), ReplyTo::Caller(sender));
        three.executor.enqueue(QueuedJob { map: probe.map("m"), ..job }).unwrap();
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
async fn no_task_is_detached_beside_an_older_member() {
    for has_older_member in [false, true] {
        let (three, probe) = start(ExecutorConfig::default(), has_older_member).await;
        let payload = TaskPayload { codec: ValueCodec::Json, data: "1".into() };
        let op = Op::Task { name: "slow".into(), key: "k".into(), payload, id: 0 };
        let _reply = three.ask(request(op, put(1).stamp), later()).unwrap();
        until("the call", || !lock(&probe.may_detach).is_empty()).await;
        assert_eq!(*lock(&probe.may_detach), [!has_older_member]);
    }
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
