//! Tests of an executor that gets more than it can execute.

use super::*;
use keystead_base::flow::is_shed;
use keystead_base::types::TaskPayload;

/// Each task takes 100 ms, and fails.
struct Plodding;

#[async_trait::async_trait]
impl TaskRunner for Plodding {
    async fn run(&self, _: Arc<dyn SlotView>, calls: Vec<TaskCall>) -> Vec<TaskOutcome> {
        clock::sleep(Duration::from_millis(100) * calls.len() as u32).await;
        let outcome = |_| TaskOutcome { answer: Err(Error::new(Code::TaskFailed, "done")), writes: Vec::new() };
        calls.iter().map(outcome).collect()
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

async fn ask(three: &Three, within: Duration) -> Result<oneshot::Receiver<Result<Reply>>> {
    let payload = TaskPayload { codec: ValueCodec::Json, data: "1".into() };
    let op = Op::Task { name: "t".into(), key: "k".into(), payload, id: 0 };
    let (request, (sender, reply)) = (request(op, None), oneshot::channel());
    let (expires, reply_to) = (Instant::now() + within, ReplyTo::Caller(sender));
    let job = QueuedJob { request, map: None, hops: 0, expires, flown: false, has_passed: false, reply: reply_to };
    three.executor.enqueue_in_turn(job).await.map(|()| reply)
}

#[tokio::test(start_paused = true)]
async fn a_standing_queue_refuses_only_what_would_be_late() {
    let config = ExecutorConfig { max_turn: 1, ..ExecutorConfig::default() };
    let three = Three::start_inline(config, Arc::new(Plodding)).await;
    let (hour, second) = (Duration::from_secs(3_600), Duration::from_secs(1));
    let mut replies = VecDeque::new();
    for _ in 0..1_000 {
        replies.push_back(ask(&three, hour).await.unwrap());
    }
    ask(&three, second).await.expect("a burst is not refused");
    for reply in replies.drain(..16) {
        assert_eq!(answer(reply).await.unwrap_err().code, Code::TaskFailed);
    }
    assert!(is_shed(&ask(&three, second * 60).await.unwrap_err()));
    ask(&three, hour * 24).await.expect("it has time to wait");
}

#[tokio::test(start_paused = true)]
async fn a_command_waits_for_room_in_the_mailbox() {
    let config = ExecutorConfig { mailbox: 1, max_turn: 1, ..ExecutorConfig::default() };
    let three = Three::start_inline(config, Arc::new(Plodding)).await;
    for reply in futures::future::join_all((0..6).map(|_| ask(&three, TIMEOUT))).await {
        assert_eq!(answer(reply.unwrap()).await.unwrap_err().code, Code::TaskFailed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_turn_of_slow_tasks_answers_the_first_before_it_runs_the_last() {
    let three = Three::start_inline(ExecutorConfig::default(), Arc::new(Plodding)).await;
    let mut replies = Vec::new();
    for number in 1..=4 {
        // The put ends a group of tasks.
        replies.push(ask(&three, TIMEOUT).await.unwrap());
        replies.push(three.ask(put(number), later()).unwrap());
    }
    let before = three.group(1).status().last_log;
    for reply in replies {
        drop(answer(reply).await);
    }
    until("several entries", || three.group(1).status().last_log >= before + 3).await;
}
