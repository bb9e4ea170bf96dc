//! Tests of the commit protocol's steps, in orders that whole peers rarely produce.

use super::*;
use keystead_base::types::SlotRange;
use keystead_base::types::{Op, Request, RunId, Slot, StoredValue};
use keystead_transactions::snapshots::Order;
use keystead_transactions::tables::{Check, Parts, Seen, Share, Verdict as Checked};
use keystead_transactions::{ClaimId, Finish, Granted, Lock, Mark, Message, Named, Writes, decode};

/// A claim of another run.
const CLAIM: ClaimId = ClaimId { home: Slot(0), run: RunId(7), number: 1 };

fn send(three: &Three, message: Message) -> oneshot::Receiver<Result<Reply>> {
    let (request, (sender, answer)) = (Request::new(Op::Step(message.to(Slot(0))), TIMEOUT), oneshot::channel());
    let job = QueuedJob {
        request,
        map: None,
        hops: 0,
        expires: later(),
        flown: false,
        has_passed: false,
        reply: ReplyTo::Caller(sender),
    };
    three.executor.enqueue(job).expect("taken");
    answer
}

async fn call<T: serde::de::DeserializeOwned>(three: &Three, message: Message) -> Result<T> {
    let ReplyBody::Step(said) = answer(send(three, message)).await?.body else { panic!("a step's reply") };
    decode(&said)
}

/// The claim may be its successor's, who may have committed it.
#[tokio::test]
async fn a_deposed_home_does_not_say_that_a_claim_is_aborted() {
    let three = Three::start(ExecutorConfig::default()).await;
    assert_eq!(call(&three, Message::Ask(CLAIM)).await, Ok(true));

    three.cut(1, true);
    clock::sleep(three.group(1).lease()).await;
    let asked = send(&three, Message::Ask(CLAIM));
    until("another leader", || (2..=3).any(|node| three.group(node).leadership().borrow().is_me)).await;
    three.cut(1, false);
    let error = answer(asked).await.expect_err("only a confirmed leader knows");
    assert!(error.code.may_pass(), "{error}");
}

/// The hold that came second here reached the claim's home before its decision, and the first one after it.
#[tokio::test]
async fn a_write_that_only_an_older_snapshot_has_conflicts_with_the_newer_one() {
    let three = Three::start(ExecutorConfig::default()).await;
    let (claim, row, time) = (CLAIM, crate::rows::map_row(Slot(0), map().id, b"k"), HybridTime::default());
    let lock = Lock { claim, rows: vec![row.clone()], maps: Named(vec![map()]), waits: false, fetches: None, time };
    let token = call::<Granted>(&three, Message::Lock(lock)).await.expect("locked").token;
    let holds = [1, 2]
        .map(|id| call::<(Mark, Vec<ClaimId>)>(&three, Message::Snapshot(id, Order::Hold(TIMEOUT, SlotRange::ALL))));
    let marks = futures::future::try_join_all(holds).await.expect("held");
    for (id, mark, decided) in [(2, marks[1].0, vec![]), (1, marks[0].0, vec![claim])] {
        assert_eq!(call(&three, Message::Snapshot(id, Order::Release(mark, decided))).await, Ok(true));
    }
    let writes =
        vec![Writes { entries: vec![(row, Some(StoredValue::new(0, Value::utf8("v"))))], ..Writes::default() }];
    assert_eq!(call(&three, Message::Finish(Finish { claim, slot: Slot(0), token, time, writes })).await, Ok(false));

    let seen = vec![Seen { map: map().id, mark: marks[1].0, search: Named(None) }];
    let check = Check {
        claim: None,
        share: Share { slots: SlotRange::ALL, parts: Parts::Inline(Vec::new()), seen },
        awaited: None,
    };
    assert_eq!(call(&three, Message::Check(Box::new(check))).await, Ok(Checked::Changed));
}

#[tokio::test]
async fn only_deletions_are_staged_when_memory_is_exhausted() {
    let three = Three::start(ExecutorConfig::default()).await;
    three.memory.account(0, 16 << 20);
    three.memory.set_exhausted(true);
    let stage = |frees| call::<()>(&three, Message::Stage { id: 1, number: 0, part: "part".into(), frees });
    assert_eq!(stage(false).await.map_err(|error| error.code), Err(Code::MemoryFull));
    assert_eq!(stage(true).await, Ok(()));
}

/// A pipeline's commit that puts `value` at a key of slot 0.
fn sink(key: &'static str, value: &str) -> Commit {
    let write = MapWrite { slot: Slot(0), key: key.into(), value: Some(Value::utf8(value)) };
    Commit { maps: vec![(map(), vec![write])], ..Commit::default() }
}

#[tokio::test]
async fn commits_that_waited_for_a_lock_are_dropped_if_their_instance_has_gone() {
    let three = Three::start(ExecutorConfig::default()).await;
    let (port, time) = (three.executor.port().unwrap(), HybridTime::default());
    let row = |key: &str| crate::rows::map_row(Slot(0), map().id, key.as_bytes());
    let lock = Lock { claim: CLAIM, rows: vec![row("k")], maps: Named(vec![map()]), waits: false, fetches: None, time };
    let token = call::<Granted>(&three, Message::Lock(lock)).await.unwrap().token;
    assert!(timeout(Duration::from_millis(20), port.commit(sink("gone", "1"))).await.is_err());
    let unlock =
        call::<bool>(&three, Message::Finish(Finish { claim: CLAIM, slot: Slot(0), token, time, writes: vec![] }));
    let (first, second, _) = futures::join!(port.commit(sink("k", "1")), port.commit(sink("k", "2")), unlock);
    first.and(second).unwrap();
    let value = |key| port.rows.get(&row(key)).unwrap().map(|row| StoredValue::decode(&row).unwrap().value);
    assert_eq!((value("gone"), value("k")), (None, Some(Value::utf8("2"))));
}
