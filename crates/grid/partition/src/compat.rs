//! Released entry points that take a [`Request`]. Each converts it and calls the function that takes a [`Command`].

use crate::executor::{Executor, QueuedJob, ReplyTo, StreamAnswer, StreamOutcome};
use crate::{Heat, View, operations};
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_base::error::{Error, Result};
use keystead_base::types::{Command, MapDescriptor, Reply, ReplyBody, Request, Slot, affinity_of, slot_of};

/// A request for an executor.
pub struct Job {
    /// The request; its keys lie in this partition.
    pub request: Request,
    /// The map that it names; `None` for a task.
    pub map: Option<MapDescriptor>,
    /// The number of peers that forwarded it.
    pub hops: u32,
    /// The request's deadline.
    pub expires: Instant,
    /// See [`QueuedJob::flown`].
    pub flown: bool,
    /// Where to send the reply.
    pub reply: ReplyTo,
}

impl From<Job> for QueuedJob {
    fn from(Job { request, map, hops, expires, flown, reply }: Job) -> Self {
        QueuedJob { request: request.into(), map, hops, expires, flown, has_passed: false, reply }
    }
}

/// The response to a stream's request.
#[derive(Debug)]
pub struct Answered {
    /// The request's number in the stream.
    pub ticket: u64,
    /// The outcome.
    pub answer: Answer,
}

/// The outcome of a stream's request.
#[derive(Debug)]
pub enum Answer {
    /// The reply.
    Done(Reply),
    /// It failed here. The request is returned so that it can be retried elsewhere.
    Failed(Error, Box<Request>),
    /// It was dropped: a write may have taken effect.
    Dropped,
}

impl From<StreamAnswer> for Answered {
    fn from(StreamAnswer { ticket, outcome }: StreamAnswer) -> Self {
        let answer = match outcome {
            StreamOutcome::Done(reply) => Answer::Done(reply),
            StreamOutcome::Failed(error, command) => {
                command.into_request().map_or(Answer::Dropped, |request| Answer::Failed(error, Box::new(request)))
            }
            StreamOutcome::Dropped => Answer::Dropped,
        };
        Answered { ticket, answer }
    }
}

impl Executor {
    /// As [`Executor::enqueue`].
    ///
    /// # Errors
    /// `Overloaded` when the mailbox is full, `ShuttingDown`.
    pub fn submit(&self, job: Job) -> Result<()> {
        self.enqueue(job.into())
    }

    /// As [`Executor::enqueue_or_refuse`].
    pub fn submit_or_refuse(&self, job: Job) {
        self.enqueue_or_refuse(job.into());
    }
}

impl ReplyTo {
    /// Sends the reply, which is discarded if the receiver is gone.
    pub fn send(self, outcome: Result<Reply>, request: Request) {
        self.deliver(outcome, request.into());
    }
}

impl Heat {
    /// Records an answered request.
    pub fn answered(&self, request: &Request) {
        self.record(|| request.op.footprint());
    }
}

/// The slot of a request's key: that of the request's affinity if set, otherwise that of the key.
pub fn slot_in(request: &Request, key: &[u8]) -> Slot {
    slot_of(request.affinity.as_deref().unwrap_or_else(|| affinity_of(key)))
}

/// As [`operations::rows_read`].
pub fn rows_read(view: &View, map: &MapDescriptor, request: &Request) -> Vec<Bytes> {
    operations::rows_read(view, map, &Command::from(request.clone()))
}

/// As [`operations::read`].
///
/// # Errors
/// `InvalidRequest`, `CorruptRow`; `Internal` for a request that writes.
pub fn read(view: &View, map: &MapDescriptor, request: &Request) -> Result<ReplyBody> {
    operations::read(view, map, &Command::from(request.clone()))
}
