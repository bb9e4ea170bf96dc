//! What a read of the disk holds up.

use super::*;
use keystead_base::clock::ThreadKind;

type Work = Box<dyn FnOnce() + Send>;

/// A replica's threads, which can leave its reads of the disk waiting.
#[derive(Default)]
pub(super) struct SlowDisk(Mutex<Option<Vec<Work>>>);

impl Threads for SlowDisk {
    fn run(&self, kind: ThreadKind, job: Work) {
        match &mut *lock(&self.0) {
            Some(waiting) => waiting.push(job),
            None => SystemThreads.run(kind, job),
        }
    }

    fn inline(&self) -> bool {
        false
    }
}

impl SlowDisk {
    fn go_on(&self) {
        lock(&self.0).take().into_iter().flatten().for_each(|job| SystemThreads.run(ThreadKind::Backend, job));
    }
}

fn increment(key: &str, session: u64, number: u64) -> Request {
    let stamp = put(number).stamp.map(|stamp| SessionStamp {
        session: SessionId(session),
        previous: number.checked_sub(1).filter(|previous| *previous > 0),
        ..stamp
    });
    request(Op::Increment { map: "m".into(), key: key.to_owned().into(), delta: 1 }, stamp)
}

fn count(three: &Three, key: &str, session: u64, number: u64) -> oneshot::Receiver<Result<Reply>> {
    let (sender, answer) = oneshot::channel();
    let map = Some(MapSpec::new("m", KeyCodec::Utf8, ValueCodec::I64).descriptor(MapId(1)));
    three
        .executor
        .enqueue(QueuedJob { map, ..job(increment(key, session, number), later(), ReplyTo::Caller(sender)) })
        .unwrap();
    answer
}

async fn total(receiver: oneshot::Receiver<Result<Reply>>) -> i64 {
    match answer(receiver).await.unwrap().body {
        ReplyBody::Number { value, .. } => value,
        other => panic!("{other:?}"),
    }
}

/// "cold" is 1 and only on disk, and a command of session 3 waits for it. The other two keys are 1 and in RAM.
async fn waiting_for_the_disk() -> (Three, oneshot::Receiver<Result<Reply>>) {
    let three = Three::start(ExecutorConfig::default()).await;
    total(count(&three, "cold", 1, 1)).await;
    three.states[0].spill().await.unwrap();
    total(count(&three, "hot", 2, 1)).await;
    total(count(&three, "{cold}neighbour", 2, 2)).await;
    *lock(&three.disk.0) = Some(Vec::new());
    let miss = count(&three, "cold", 3, 1);
    until("the read", || lock(&three.disk.0).as_ref().is_some_and(|waiting| !waiting.is_empty())).await;
    (three, miss)
}

#[tokio::test]
async fn a_miss_holds_up_its_slot_and_its_session_alone() {
    let (three, mut miss) = waiting_for_the_disk().await;
    let mut same_slot = count(&three, "{cold}neighbour", 4, 1);
    assert_eq!(total(count(&three, "hot", 5, 1)).await, 2);
    let (same_key, mut same_session) = (count(&three, "cold", 6, 1), count(&three, "hot", 3, 2));
    tokio::task::yield_now().await;
    assert!(miss.try_recv().is_err() && same_slot.try_recv().is_err() && same_session.try_recv().is_err());
    three.disk.go_on();
    assert_eq!([total(miss).await, total(same_slot).await, total(same_key).await], [2, 2, 3]);
    assert_eq!(total(same_session).await, 3);
}

#[tokio::test]
async fn a_held_command_is_given_back_when_the_executor_stops() {
    let (three, miss) = waiting_for_the_disk().await;
    three.executor.stop();
    assert_eq!(answer(miss).await.unwrap_err().code, Code::ShuttingDown);
}
