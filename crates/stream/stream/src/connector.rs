//! The traits that a connector implements: a replayable [`Source`] and an idempotent [`Sink`].

use crate::error::{Error, Result};
use crate::time::Timestamp;
use std::time::Duration;

/// A replayable source of events, divided into splits that are read independently, each by one peer at a time.
pub trait Source: Send + Sync + 'static {
    /// What it produces.
    type Event;

    /// One line for the printed plan. It must not contain secrets.
    fn describe(&self) -> String;

    /// The number of splits, at least 1 and the same on every peer.
    fn splits(&self) -> u32 {
        1
    }

    /// Opens a split at its start, or at a [`SplitReader::checkpoint`]. May block.
    fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<Self::Event>>>;

    /// Whether every machine reads the same input, as from a broker but not from a local directory. Peers without data
    /// then read it, and run the stateless functions behind it.
    fn is_portable(&self) -> bool {
        false
    }

    /// What it keeps in another system for as long as its pipeline exists.
    #[doc(hidden)]
    fn external_resource(&self) -> Option<std::sync::Arc<dyn crate::engine::ExternalResource>> {
        None
    }
}

/// Reads one split.
///
/// Exactly-once processing rests on replay: a reader that is opened at a checkpoint must return the same sequence of
/// [`Next::Event`] and [`Next::Bad`] as the reader that took the checkpoint did afterwards. A reader that makes a
/// choice which a replay might make differently (it found a new file) returns [`Next::Commit`] before it acts on it.
pub trait SplitReader<T>: Send {
    /// The next event. `now` is the peer's clock. May block on I/O, but returns [`Next::Pending`] instead of waiting
    /// for data. After an error the reader is dropped; kind `Unavailable` reopens it, any other stops the pipeline.
    fn next(&mut self, now: Timestamp) -> Result<Next<T>>;

    /// The position after the last item returned, at most 1 MiB. Called about once per MiB of events.
    fn checkpoint(&self) -> Result<Vec<u8>>;

    /// Whether it may be asked again 2 ms after [`Next::Pending`], because that costs no request to another system.
    /// The pause then doubles up to the commit interval.
    fn is_cheap_to_poll(&self) -> bool {
        false
    }

    /// Whether old events are still to come, so that silence does not make the split idle.
    #[doc(hidden)]
    fn is_backfilling(&self) -> bool {
        false
    }

    /// Where the last item came from, for error messages: a file and line.
    fn location(&self) -> String {
        String::new()
    }

    /// How far a bounded split has been read.
    fn progress(&self) -> Option<Progress> {
        None
    }

    /// Whether the last event must not advance the watermark, because input with unrelated event times (another
    /// file) is still to come. Must be the same at every replay.
    fn holds_watermark(&self) -> bool {
        false
    }

    /// Gets the watermark of each event that was held, and [`Timestamp::MIN`] after `Pending`. Returns the highest of
    /// them once it may be announced. It belongs in the checkpoint.
    #[doc(hidden)]
    fn held_watermark(&mut self, _proposed: Timestamp) -> Timestamp {
        Timestamp::MIN
    }

    /// For a split that interleaves several ordered inputs, such as Kafka partitions: the input of the last event.
    /// Each input then has a watermark of its own.
    fn lane(&self) -> Option<Lane<'_>> {
        None
    }
}

/// One of the ordered inputs that a split interleaves.
#[derive(Clone, Copy, Debug)]
pub struct Lane<'a> {
    /// Its index, which does not change while the reader is open.
    pub index: usize,
    /// For every input, whether it holds the split's watermark back. One that is idle or has ended does not.
    pub active: &'a [bool],
}

/// The watermark of each [`Lane`] of a split. It is not stored: a reader that is opened again hears from every active
/// lane before the split's watermark moves on.
#[derive(Clone, Debug, Default)]
pub struct LaneWatermarks(Vec<Timestamp>);

impl LaneWatermarks {
    /// Raises a lane's watermark and returns the split's: the lowest of the active lanes, or the highest of all if
    /// none is active.
    #[inline]
    pub fn advance(&mut self, lane: Option<Lane<'_>>, watermark: Timestamp) -> Timestamp {
        let Some(Lane { index, active }) = lane else { return watermark };
        self.0.resize(active.len(), Timestamp::MIN);
        if let Some(own) = self.0.get_mut(index) {
            *own = watermark.max(*own);
        }
        let lowest = self.0.iter().zip(active).filter(|(_, active)| **active).map(|(watermark, _)| *watermark).min();
        lowest.or_else(|| self.0.iter().copied().max()).unwrap_or(Timestamp::MIN)
    }
}

/// What a [`SplitReader`] has next.
#[derive(Debug)]
#[non_exhaustive]
pub enum Next<T> {
    /// An event.
    Event(T),
    /// An item that is not a valid event. The error policy decides between stopping and a dead letter.
    Bad {
        /// What is wrong, and where.
        error: Error,
        /// The item as text, for the dead letter.
        text: String,
    },
    /// Nothing at the moment. The reader is asked again after the commit interval, or sooner if it
    /// [is cheap to poll](SplitReader::is_cheap_to_poll).
    Pending,
    /// The reader's checkpoint must be committed before it is asked again.
    Commit,
    /// The end of bounded input.
    End,
    /// An item that a replay should repeat, and that the input no longer has. It keeps the numbers of the later ones.
    #[doc(hidden)]
    Lost,
}

/// How far a bounded split has been read, in a unit of the source's choice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Progress {
    /// Units read.
    pub done: u64,
    /// Units in all.
    pub total: u64,
}

/// Names one batch of a sink's input. A batch's content is committed before the sink sees it, and changes only by
/// [`Sink::find_refused`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchId {
    /// The pipeline's name.
    pub pipeline: String,
    /// A random number that tells launches under the same name apart.
    pub launch: u64,
    /// The sink's uid.
    pub sink: String,
    /// The partition that produced the batch.
    pub partition: u32,
    /// Counts the batches of this sink and partition, from 0.
    pub number: u64,
}

/// Writes a pipeline's output to another system.
///
/// After a failover the last batch may be published again, also concurrently by two peers, with the same id and
/// content. A sink that is idempotent per [`BatchId`] is therefore exactly-once; any other is at-least-once.
pub trait Sink<T>: Send + Sync + 'static {
    /// One line for the printed plan. It must not contain secrets.
    fn describe(&self) -> String;

    /// How long a partition gathers output before it closes a batch. A batch also closes at 512 KiB and at the end of
    /// the input.
    fn linger(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether it uses the events' times. If so, a pipeline whose sources give none is refused.
    fn needs_event_time(&self) -> bool {
        false
    }

    /// Writes a batch durably. May block. An error of kind `Unavailable` is retried with backoff; any other stops
    /// the pipeline, unless [`Sink::find_refused`] names the events that caused it.
    fn publish(&self, id: &BatchId, events: Vec<(Timestamp, T)>) -> Result<()>;

    /// The indexes of events that the other system refuses, each with its reason. May block.
    ///
    /// It is called under the policy `DeadLetter` when [`Sink::publish`] has failed. The events become dead letters, and
    /// the batch is published again without them, under the same id. It need not find all of them at once. A sink
    /// whose failed attempt may have written some events must recognise them by more than their index.
    fn find_refused(&self, _id: &BatchId, _events: Vec<(Timestamp, T)>) -> Result<Vec<(usize, Error)>> {
        Ok(Vec::new())
    }
}
