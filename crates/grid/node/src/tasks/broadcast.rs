//! Broadcasts: runs one partition task on every partition, at each leader, under a single stamp.
//!
//! Each partition deduplicates session sequence numbers independently, so the same stamp runs the task exactly once per
//! partition, however often and through whichever peer the request is sent.

use crate::lifecycle::node::Node;
use crate::routing::quorum;
use crate::routing::router::{Router, not_ready};
use crate::service::compute::{Broadcast, PartitionAnswer};
use futures::future::OptionFuture;
use futures::{FutureExt, StreamExt};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    AckLevel, Op, PartitionId, ReadLevel, Reply, ReplyBody, Request, SessionStamp, SlotRange, SlotSet, TaskPayload,
};
use keystead_meta::MetaView;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Maximum number of partitions called concurrently.
const MAX_CONCURRENT: usize = 64;

/// Responses buffered for a slow reader.
const BUFFER_SIZE: usize = 64;

/// A partition with those of its slots that a task is to see.
pub(crate) type PartitionSlots = (PartitionId, SlotRange);

/// All partitions with their slot ranges.
pub(crate) fn partitions(view: &MetaView) -> Result<Vec<PartitionSlots>> {
    view.grid.as_ref().ok_or_else(not_ready)?;
    Ok(view.ranges().iter().map(|range| (range.id, range.slots())).collect())
}

/// The partitions that have these slots now. Each gets one stamp only once, so its slots are joined. It refuses the task
/// if that has run for any of them.
fn successors(view: &MetaView, retired: Vec<SlotRange>) -> Vec<PartitionSlots> {
    let mut found = BTreeMap::<_, SlotRange>::new();
    for (range, slots) in retired.into_iter().flat_map(|slots| view.ranges_in(slots)) {
        let joined = found.entry(range.id).or_insert(slots);
        *joined = SlotRange { first: joined.first.min(slots.first), last: joined.last.max(slots.last) };
    }
    found.into_iter().collect()
}

/// Starts a broadcast and returns the receiver of the per-partition responses.
pub(crate) fn start(node: &Node, request: Broadcast) -> Result<mpsc::Receiver<PartitionAnswer>> {
    let partitions = partitions(&node.directory.view())?;
    let (sender, receiver) = mpsc::channel(BUFFER_SIZE);
    let (router, canceller) = (node.router.clone(), node.canceller.clone());
    clock::spawn(async move {
        let (id, has_session) = (request.id, request.stamp.is_some());
        tokio::select! {
            biased;
            // A client with a session may retry to fetch the responses; any other client has abandoned the request.
            () = sender.closed() => {
                if !has_session && id != 0 {
                    canceller.cancel(id).await;
                }
            }
            () = run(&router, request, partitions, &sender) => {}
        }
    });
    Ok(receiver)
}

async fn run(
    router: &Arc<Router>,
    request: Broadcast,
    partitions: Vec<PartitionSlots>,
    answers: &mpsc::Sender<PartitionAnswer>,
) {
    let expires = Instant::now() + Duration::from_millis(request.deadline_ms.into());
    let stamped = match request.stamp {
        Some(_) => None,
        None => match router.stamp(SlotSet::new()) {
            Ok(stamped) => Some(stamped),
            Err(error) => return refuse_all(partitions, &error, answers).await,
        },
    };
    let stamp = match (&request.stamp, &stamped) {
        (Some(stamp), _) => Some(SessionStamp { previous: None, ..stamp.clone() }),
        (None, stamped) => stamped.as_ref().map(|stamped| stamped.stamp()),
    };
    let one = |(partition, slots): PartitionSlots| {
        let (name, payload) = (request.name.clone(), request.payload.clone());
        let op = Op::PartitionTask { name, slots: (slots.first, slots.last), payload, id: request.id };
        let request = Request {
            affinity: None,
            op,
            read: ReadLevel::default(),
            ack: AckLevel::default(),
            stamp: stamp.clone(),
            deadline_ms: request.deadline_ms,
        };
        execute(router, (partition, slots), request, expires)
    };
    let errors = call_all(partitions, || router.directory().view(), one, |error| router.for_clients(error), answers);
    if let Some((errors, stamped)) = errors.await.zip(stamped) {
        stamped.answered_by_all(errors.iter());
    }
}

/// Calls the partitions, and the successors of those that retire meanwhile. Returns their errors, or `None` if the
/// reader has gone.
async fn call_all<F: Future<Output = Result<Reply>>>(
    mut partitions: Vec<PartitionSlots>,
    view: impl Fn() -> Arc<MetaView>,
    call: impl Fn(PartitionSlots) -> F,
    for_clients: impl Fn(Error) -> Error,
    answers: &mpsc::Sender<PartitionAnswer>,
) -> Option<Vec<Error>> {
    let (mut done, mut errors, mut failed) = (0, Vec::new(), Vec::new());
    // The successors of failed partitions. After a retry, their answer for the other slots would pass for a whole one.
    let mut withheld = Vec::<PartitionSlots>::new();
    while !partitions.is_empty() {
        // A retired partition counts as one until its successors are known, so the last answer has the true total.
        let (of, mut retired) = (done + partitions.len() as u32, Vec::new());
        let one = |part: PartitionSlots| {
            let called = withheld.iter().all(|(id, _)| *id != part.0).then(|| call(part));
            OptionFuture::from(called).map(move |reply| (part, reply.unwrap_or_else(|| Err(merged_with_failed()))))
        };
        let mut running = futures::stream::iter(partitions).map(one).buffer_unordered(MAX_CONCURRENT);
        while let Some(((partition, slots), reply)) = running.next().await {
            let may_pass = reply.as_ref().is_err_and(|error| error.code.may_pass());
            if may_pass && view().is_retired(partition.group()) {
                retired.push(slots);
                continue;
            }
            done += 1;
            errors.extend(reply.as_ref().err().cloned());
            let served = reply.as_ref().ok().map(|reply| reply.served.clone());
            let outcome = reply.and_then(answer).map_err(&for_clients);
            failed.extend(outcome.is_err().then_some(slots));
            answers.send(PartitionAnswer { partition, done, of, outcome, served }).await.ok()?;
        }
        drop(running);
        let now = view();
        (partitions, withheld) = (successors(&now, retired), successors(&now, failed.clone()));
    }
    Some(errors)
}

fn merged_with_failed() -> Error {
    Error::new(Code::OutcomeUnknown, "the partition was merged with one in which the broadcast had failed")
}

/// Runs the task on one partition, unless that has no quorum.
async fn execute(
    router: &Router,
    (partition, SlotRange { first: slot, .. }): PartitionSlots,
    request: Request,
    expires: Instant,
) -> Result<Reply> {
    // Checked first, so that the caller learns for certain that the task did not run.
    if let Some(error) = quorum::missing(router, partition, slot, expires).await {
        return Err(error);
    }
    tokio::select! {
        biased;
        reply = router.execute_in(partition.group(), request, None, 0, expires) => reply,
        error = quorum::lost(router, partition, slot, expires) => Err(error.of_unsure_write()),
    }
}

async fn refuse_all(partitions: Vec<PartitionSlots>, error: &Error, answers: &mpsc::Sender<PartitionAnswer>) {
    let of = partitions.len() as u32;
    for ((partition, _), done) in partitions.into_iter().zip(1..) {
        let answer = PartitionAnswer { partition, done, of, outcome: Err(error.clone()), served: None };
        if answers.send(answer).await.is_err() {
            return;
        }
    }
}

fn answer(reply: Reply) -> Result<TaskPayload> {
    match reply.body {
        ReplyBody::Task(answer) => Ok(answer),
        _ => Err(Error::internal("unexpected response type for a task")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::testing::repartitioned;
    use keystead_base::types::{Served, ValueCodec};
    use std::cell::Cell;

    /// Partitions 0 to 3 merge into 4 and 5 after 0 has answered. Returns those that answered, and whether with success.
    async fn across_a_merge(first: Result<()>) -> Vec<(u32, bool)> {
        let (before, after) = (Arc::new(MetaView::default()), Arc::new(repartitioned(4, 2)));
        let (has_merged, first) = (&Cell::new(false), &first);
        let view = || if has_merged.get() { after.clone() } else { before.clone() };
        let call = |(PartitionId(id), _): PartitionSlots| async move {
            has_merged.set(id > 0);
            match id {
                0 => first.clone()?,
                1..4 => return Err(Error::new(Code::NotReady, "retired")),
                _ => {}
            }
            let body = ReplyBody::Task(TaskPayload { codec: ValueCodec::Json, data: "1".into() });
            Ok(Reply { body, served: Served::default() })
        };
        let (sender, mut answers) = mpsc::channel(8);
        let parents = &after.partition_table().unwrap().committed[0].parents;
        let parents = parents.iter().map(|range| (range.id, range.slots())).collect();
        call_all(parents, view, call, |error| error, &sender).await.unwrap();
        std::iter::from_fn(|| answers.try_recv().ok()).map(|it| (it.partition.0, it.outcome.is_ok())).collect()
    }

    #[tokio::test]
    async fn a_merged_partition_answers_for_some_slots_only_if_the_others_have_an_answer() {
        assert_eq!(across_a_merge(Ok(())).await, [(0, true), (4, true), (5, true)]);
        for code in [Code::NoMajority, Code::TaskFailed] {
            assert_eq!(across_a_merge(Err(Error::new(code, "no"))).await, [(0, false), (4, false), (5, true)]);
        }
    }
}
