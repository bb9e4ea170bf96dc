//! Sends events to a push source or a table: numbers them, batches them, and resends a batch until it is committed.

use super::{Pipelines, RunningPipeline};
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error, Result};
use serde::Serialize;

const BATCH_EVENTS: usize = 4_096;
const BATCH_BYTES: usize = 256 << 10;
/// The most that a peer takes in one push.
const MAX_EVENT_BYTES: usize = 1 << 20;

/// Sends events to a push source, or rows to a table, each exactly once.
///
/// Events are buffered up to 4,096 or 256 KiB. They are durable once [`Pusher::flush`] or [`Pusher::finish`] has
/// returned; dropping the pusher discards the buffer. After an error the buffer is kept, and the call can be repeated.
///
/// Use a producer name for one pusher at a time. Two that overlap reuse event numbers, so the grid skips events, and
/// this is not always detected.
///
/// A pusher continues after the producer's last committed event. A program that sends its input again after a crash
/// uses [`Pusher::starting_at`], so that the grid skips the events that it already has.
#[derive(Debug)]
pub struct Pusher {
    target: Target,
    producer: String,
    /// The number of the first buffered event; unknown until the grid has been asked.
    first: Option<u64>,
    /// Whether the caller chose the numbers, so that the grid may be ahead of them.
    is_replay: bool,
    buffer: Vec<String>,
    bytes: usize,
    /// Whether the buffer may have been committed. It is then resent before it takes another event.
    is_in_doubt: bool,
    /// Whether another pusher has used our numbers. No later call can succeed.
    has_conflict: bool,
}

enum Target {
    Source(RunningPipeline, String),
    Table(Pipelines, String),
}

impl std::fmt::Debug for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Target::Source(pipeline, source) => f.debug_tuple("Source").field(pipeline).field(source).finish(),
            Target::Table(_, table) => f.debug_tuple("Table").field(table).finish(),
        }
    }
}

impl Pusher {
    pub(super) fn new(pipeline: RunningPipeline, source: &str, producer: &str) -> Self {
        Pusher::to(Target::Source(pipeline, source.to_owned()), producer.to_owned())
    }

    pub(crate) fn of_table(pipelines: Pipelines, table: &str, producer: &str) -> Self {
        Pusher::to(Target::Table(pipelines, table.to_owned()), producer.to_owned())
    }

    fn to(target: Target, producer: String) -> Self {
        Pusher {
            target,
            producer,
            first: None,
            is_replay: false,
            buffer: Vec::new(),
            bytes: 0,
            is_in_doubt: false,
            has_conflict: false,
        }
    }

    /// Gives the first event this number; a producer's events count from 0. The grid skips numbers that it has.
    #[must_use]
    pub fn starting_at(mut self, number: u64) -> Self {
        (self.first, self.is_replay) = (Some(number), true);
        self
    }

    /// Asks how many events of this producer the grid has committed.
    ///
    /// # Errors
    /// `NoSuchJob` for an unknown source; what else the grid answers.
    pub async fn committed(&self) -> Result<u64> {
        self.push(0, Vec::new(), false).await
    }

    /// Buffers an event, after sending the buffer if it is full.
    ///
    /// # Errors
    /// `TaskCodec` if the event has no JSON form, `TooLarge` above 1 MiB, or as [`Pusher::flush`]. The event has then
    /// not been buffered.
    pub async fn send(&mut self, event: &(impl Serialize + ?Sized)) -> Result<()> {
        let json = serde_json::to_string(event).map_err(|error| {
            Error::new(Code::TaskCodec, format!("the event has no JSON form: {error}"))
                .remedy("use a type that serializes to JSON")
        })?;
        self.send_json(&json).await
    }

    /// As [`Pusher::send`], for an event that is JSON text already.
    ///
    /// # Errors
    /// As [`Pusher::send`].
    pub async fn send_json(&mut self, json: &str) -> Result<()> {
        if json.len() > MAX_EVENT_BYTES {
            let what = format!("the event has {} bytes; the limit is {MAX_EVENT_BYTES}", json.len());
            return Err(Error::new(Code::TooLarge, what).remedy("send a smaller event"));
        }
        if self.is_in_doubt || !self.has_room_for(json.len()) {
            self.flush().await?;
        }
        self.bytes += json.len();
        self.buffer.push(json.to_owned());
        Ok(())
    }

    /// Whether an event of this size is buffered without a flush.
    fn has_room_for(&self, bytes: usize) -> bool {
        self.buffer.is_empty() || (self.buffer.len() < BATCH_EVENTS && self.bytes + bytes <= BATCH_BYTES)
    }

    /// Sends the buffered events and waits until they are committed.
    ///
    /// # Errors
    /// `Overloaded` if backpressure lasts for the client's deadline: call again. `TaskCodec` if the source cannot read
    /// one of the events: none of the buffer is committed, and a new pusher continues before it. `ResendFrom` if
    /// [`Pusher::starting_at`] left a gap. `ConditionFailed` if another pusher is seen to use the producer's name.
    pub async fn flush(&mut self) -> Result<()> {
        if self.buffer.is_empty() && !self.has_conflict { Ok(()) } else { self.commit(false).await }
    }

    /// Flushes, and ends the source's input for all producers. A table's input has no end.
    ///
    /// # Errors
    /// As [`Pusher::flush`].
    pub async fn finish(&mut self) -> Result<()> {
        self.commit(true).await
    }

    async fn commit(&mut self, finish: bool) -> Result<()> {
        let first = match self.first {
            Some(first) => first,
            None => self.committed().await?,
        };
        self.first = Some(first);
        let end = first.saturating_add(self.buffer.len() as u64);
        if !self.has_conflict {
            self.is_in_doubt = true;
            self.has_conflict = self.push(first, self.buffer.clone(), finish).await? > end && !self.is_replay;
        }
        if self.has_conflict {
            let what = format!("another pusher sends as producer {:?}, so events were skipped", self.producer);
            return Err(Error::new(Code::ConditionFailed, what).remedy("give each pusher its own producer name"));
        }
        (self.first, self.bytes, self.is_in_doubt) = (Some(end), 0, false);
        self.buffer.clear();
        Ok(())
    }

    async fn push(&self, first: u64, events_json: Vec<String>, finish: bool) -> Result<u64> {
        let (running, source, producer) = match (&self.target, self.producer.clone()) {
            (Target::Source(pipeline, source), producer) => (pipeline, source.clone(), producer),
            (Target::Table(..), producer) if producer.is_empty() => {
                return Err(Error::new(Code::InvalidName, "the producer's name is empty").remedy("name the producer"));
            }
            (Target::Table(pipelines, table), producer) => {
                let (table, rows_json) = (table.clone(), events_json);
                let request = v1::PushRowsRequest { table, producer, first, rows_json, ..Default::default() };
                return Box::pin(pipelines.push_rows(request)).await;
            }
        };
        let pipeline = running.name.clone();
        let request = v1::PushRequest { pipeline, source, producer, first, events_json, finish, deadline_ms: 0 };
        let reply = running.pipelines.write(request, |mut stub, request, deadline_ms| {
            Box::pin(async move { stub.push(v1::PushRequest { deadline_ms, ..request }).await })
        });
        Ok(reply.await?.next)
    }
}
