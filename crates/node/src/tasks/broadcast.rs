//! Broadcasts: runs one partition task on every partition, at each leader, under a single stamp.
//!
//! Each partition deduplicates session sequence numbers independently, so the same stamp runs the task exactly once per
//! partition, however often and through whichever peer the request is sent.

use crate::lifecycle::node::Node;
use crate::routing::quorum;
use crate::routing::router::Router;
use crate::service::compute::{Broadcast, PartitionAnswer};
use futures::StreamExt;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    AckLevel, Command, Op, PartitionId, ReadLevel, Reply, ReplyBody, SessionStamp, Slot, SlotSet, TaskPayload,
};
use keystead_meta::ring;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Maximum number of partitions called concurrently.
const MAX_CONCURRENT: usize = 64;

/// Responses buffered for a slow reader.
const BUFFER_SIZE: usize = 64;

/// A partition with its first and last slot.
pub(crate) type PartitionSlots = (PartitionId, (Slot, Slot));

/// All partitions with their slot ranges.
pub(crate) fn partitions(node: &Node) -> Result<Vec<PartitionSlots>> {
    let count = node.directory.view().partitions();
    if count == 0 {
        return Err(Error::new(Code::NotReady, "this peer does not know its grid's partitions yet"));
    }
    let ranged = |id: u32| {
        let slots = ring::slot_range(PartitionId(id), count);
        (PartitionId(id), (Slot(*slots.start()), Slot(*slots.end())))
    };
    Ok((0..count).map(ranged).collect())
}

/// Starts a broadcast and returns the receiver of the per-partition responses.
pub(crate) fn start(node: &Node, request: Broadcast) -> Result<mpsc::Receiver<PartitionAnswer>> {
    let partitions = partitions(node)?;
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
    let of = partitions.len() as u32;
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
        let op =
            Op::PartitionTask { name: request.name.clone(), slots, payload: request.payload.clone(), id: request.id };
        let request = Command {
            affinity: None,
            op: op.into(),
            read: ReadLevel::default(),
            ack: AckLevel::default(),
            stamp: stamp.clone(),
            deadline_ms: request.deadline_ms,
        };
        async move { (partition, execute(router, (partition, slots), request, expires).await) }
    };
    let mut running = futures::stream::iter(partitions).map(one).buffer_unordered(MAX_CONCURRENT);
    let mut done = 0;
    let mut errors = Vec::new();
    while let Some((partition, reply)) = running.next().await {
        done += 1;
        errors.extend(reply.as_ref().err().cloned());
        let served = reply.as_ref().ok().map(|reply| reply.served.clone());
        let outcome = reply.and_then(answer).map_err(|error| router.for_clients(error));
        if answers.send(PartitionAnswer { partition, done, of, outcome, served }).await.is_err() {
            return;
        }
    }
    if let Some(stamped) = stamped {
        stamped.answered_by_all(errors.iter());
    }
}

/// Runs the task on one partition, unless that has no quorum.
async fn execute(
    router: &Router,
    (partition, (slot, _)): PartitionSlots,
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
