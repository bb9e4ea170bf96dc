//! Broadcasts: runs one partition task on every partition, at each leader, under a single stamp.
//!
//! Each partition deduplicates session sequence numbers independently, so the same stamp runs the task exactly once per
//! partition, however often and through whichever peer the request is sent.

use crate::lifecycle::node::Node;
use crate::routing::quorum;
use crate::routing::router::{Router, not_ready};
use crate::service::compute::{Broadcast, PartitionAnswer};
use futures::StreamExt;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Error, Result};
use keystead_base::types::{
    AckLevel, Command, Op, PartitionId, ReadLevel, Reply, ReplyBody, SessionStamp, SlotRange, SlotSet, TaskPayload,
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
    mut partitions: Vec<PartitionSlots>,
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
        let request = Command {
            affinity: None,
            op: op.into(),
            read: ReadLevel::default(),
            ack: AckLevel::default(),
            stamp: stamp.clone(),
            deadline_ms: request.deadline_ms,
        };
        async move { ((partition, slots), execute(router, (partition, slots), request, expires).await) }
    };
    let (mut done, mut errors) = (0, Vec::new());
    while !partitions.is_empty() {
        // A retired partition counts as one until its successors are known, so the last answer has the true total.
        let (of, mut retired) = (done + partitions.len() as u32, Vec::new());
        let mut running = futures::stream::iter(partitions).map(one).buffer_unordered(MAX_CONCURRENT);
        while let Some(((partition, slots), reply)) = running.next().await {
            let may_pass = reply.as_ref().is_err_and(|error| error.code.may_pass());
            if may_pass && router.directory().view().is_retired(partition.group()) {
                retired.push(slots);
                continue;
            }
            done += 1;
            errors.extend(reply.as_ref().err().cloned());
            let served = reply.as_ref().ok().map(|reply| reply.served.clone());
            let outcome = reply.and_then(answer).map_err(|error| router.for_clients(error));
            if answers.send(PartitionAnswer { partition, done, of, outcome, served }).await.is_err() {
                return;
            }
        }
        partitions = successors(&router.directory().view(), retired);
    }
    if let Some(stamped) = stamped {
        stamped.answered_by_all(errors.iter());
    }
}

/// Runs the task on one partition, unless that has no quorum.
async fn execute(
    router: &Router,
    (partition, SlotRange { first: slot, .. }): PartitionSlots,
    request: Command,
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
