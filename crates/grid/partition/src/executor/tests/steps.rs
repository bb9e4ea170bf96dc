//! Pipelines' steps must leave room for commands, for expiry and for the copy of a split.

use super::*;
use crate::repartition::{Courier, Message, Part, Plan, encode};
use futures::FutureExt;
use futures::future::{BoxFuture, join_all, try_join_all};
use keystead_base::types::transaction::Step;
use keystead_base::types::{Op, PartitionId, Request, Slot, SlotRange, StoredValue, slot_of};

/// Writes an entry, and too many rows to share a log entry with another step.
fn large_step(map: MapDescriptor, key: &'static str) -> Commit {
    let write = MapWrite { slot: slot_of(key.as_bytes()), key: key.into(), value: Some(Value::utf8("step")) };
    let mut commit = Commit { maps: vec![(map, vec![write])], ..Commit::default() };
    (0..=u8::MAX).for_each(|key| commit.writes.put(&[0, 0, 6, 0, 0, 0, 1, 1, key], b"v"));
    commit
}

#[tokio::test]
async fn a_command_does_not_wait_for_all_queued_steps() {
    const STEPS: usize = 20;
    // As when batches commit faster than the executor proposes them.
    let three = Three::start(ExecutorConfig { max_in_flight: 2 * STEPS, ..ExecutorConfig::default() }).await;
    let (port, slot) = (three.executor.port().unwrap(), slot_of(b"k1"));
    let command = three.ask(put(1), later()).unwrap();
    try_join_all((0..STEPS).map(|_| port.commit(large_step(map(), "k1")))).await.unwrap();
    answer(command).await.unwrap();
    let last = port.rows.get(&crate::rows::map_row(slot, map().id, b"k1")).unwrap().unwrap();
    assert_eq!(StoredValue::decode(&last).unwrap().value, Value::utf8("step"));
}

#[tokio::test]
async fn an_entry_expires_while_a_step_is_always_waiting() {
    let three = Three::start(ExecutorConfig { max_in_flight: 1, ..ExecutorConfig::default() }).await;
    let (port, mut brief) = (three.executor.port().unwrap(), map());
    brief.options.ttl_ms = 1;
    let pipeline = async || {
        while three.stats.expired.load(Ordering::Relaxed) == 0 {
            port.commit(large_step(map(), "k1")).await.unwrap();
        }
    };
    let all = async { futures::join!(port.commit(large_step(brief, "k2")), join_all((0..8).map(|_| pipeline()))) };
    timeout(TIMEOUT, all).await.expect("the entry has expired").0.unwrap();
    assert_eq!(port.rows.get(&crate::rows::map_row(slot_of(b"k2"), map().id, b"k2")).unwrap(), None);
}

/// Children that take pieces unless this is locked.
#[derive(Clone, Default)]
struct Children(Arc<tokio::sync::Mutex<()>>);

impl Courier for Children {
    fn send(&self, _: PartitionId, _: Step, _: Duration) -> BoxFuture<'static, Result<Bytes>> {
        let stalled = self.0.clone();
        Box::pin(async move {
            drop(stalled.lock().await);
            Ok(encode(&()))
        })
    }
}

impl MapDirectory for Children {
    fn map(&self, name: &str) -> Option<MapDescriptor> {
        Nothing.map(name)
    }
    fn partitions(&self) -> u32 {
        1
    }
    fn courier(&self) -> Option<Arc<dyn Courier>> {
        Some(Arc::new(self.clone()))
    }
}

#[tokio::test]
async fn large_steps_wait_until_a_copy_advances_or_ends() {
    let children = Children::default();
    let three = Three::start_with(ExecutorConfig::default(), Arc::new(children.clone()), Arc::new(Nothing)).await;
    let (port, stalled) = (three.executor.port().unwrap(), children.0.lock().await);
    let part = |id| vec![Part { id: PartitionId(id), slots: SlotRange::ALL }];
    let order_copy = async |change| {
        let message = encode(&Message::Copy(Plan { change, parents: part(0), children: part(1) }));
        let order = Op::Repartition(Step { slot: Slot(0), is_read: true, is_once: false, message });
        let (request, (sender, reply)) = (Request::new(order, TIMEOUT), oneshot::channel());
        let job = QueuedJob {
            request,
            map: None,
            hops: 0,
            expires: later(),
            flown: false,
            has_passed: false,
            reply: ReplyTo::Caller(sender),
        };
        three.executor.enqueue(job).unwrap();
        answer(reply).await.unwrap();
    };
    let admitted = |bytes| (0..9).filter_map(|_| port.keep_pace_with_copy(bytes).now_or_never()).count();
    assert_eq!(admitted(1 << 20), 9);
    order_copy(1).await;
    assert_eq!([admitted(1 << 20), admitted(100)], [4, 9]);
    let flag = |key: u32| MapWrite { slot: Slot(0), key: key.to_string().into(), value: Some(Value::utf8("y")) };
    let flags = Commit { maps: vec![(map(), (0..1_000).map(flag).collect())], ..Commit::default() };
    assert_eq!(admitted(flags.bytes()), 0, "many entries with small values are a large step");
    let (waited, ()) = futures::join!(timeout(TIMEOUT, port.keep_pace_with_copy(1 << 20)), order_copy(2));
    waited.expect("the first copy has ended");
    assert_eq!(admitted(1 << 20), 4);
    drop(stalled);
    timeout(TIMEOUT, port.keep_pace_with_copy(1 << 20)).await.expect("the copy has advanced");
}
