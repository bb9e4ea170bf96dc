//! Reads one split of a typed source and runs the functions that are fused behind it.
//!
//! The checkpoint is persisted: version (1) | the watermark generator's state, after its varint length | the split
//! reader's checkpoint.

use super::watermark::{SplitClock, Timing};
use crate::chain::Chain;
use crate::collector::{Collector, Data};
use crate::connector::{LaneWatermarks, Next, Progress, Source, SplitReader};
use crate::engine::{Code, ExternalResource, Output, Read, Reader, varint};
use crate::error::{Error, ErrorKind, Result, contain};
use crate::time::Timestamp;
use std::sync::Arc;

const VERSION: u8 = 1;

pub(super) fn code<S: Source<Event: Data>>(
    source: Arc<S>,
    timing: Timing<S::Event>,
    chain: Chain<S::Event>,
    keeps_input: bool,
) -> Code {
    Code::Source(Arc::new(move |split, checkpoint| {
        let parts = checkpoint.map(split_checkpoint).transpose()?;
        let clock = timing.start(parts.map_or(&[], |(clock, _)| clock))?;
        let split = source.open(split, parts.map(|(_, position)| position))?;
        Ok(Box::new(TypedReader { split, clock, lanes: LaneWatermarks::default(), next: chain(), keeps_input }))
    }))
}

fn split_checkpoint(checkpoint: &[u8]) -> Result<(&[u8], &[u8])> {
    let parts = checkpoint.strip_prefix(&[VERSION]).and_then(|mut rest| Some((varint::take_bytes(&mut rest)?, rest)));
    parts.ok_or_else(|| Error::new(ErrorKind::Fatal, "a source's checkpoint is damaged or from a newer version"))
}

/// Gives a resource the split reader's part of the checkpoint.
pub(super) struct TypedResource(pub(super) Arc<dyn ExternalResource>);

impl ExternalResource for TypedResource {
    fn release(&self, checkpoint: &[u8]) -> Result<()> {
        self.0.release(split_checkpoint(checkpoint)?.1)
    }

    fn warning(&self, checkpoint: &[u8]) -> Result<Option<Error>> {
        self.0.warning(split_checkpoint(checkpoint)?.1)
    }
}

struct TypedReader<T> {
    split: Box<dyn SplitReader<T>>,
    clock: SplitClock<T>,
    lanes: LaneWatermarks,
    next: Box<dyn Collector<T>>,
    /// The chain consumes the event, so a dead letter needs a copy from before.
    keeps_input: bool,
}

impl<T: Data> TypedReader<T> {
    #[cold]
    fn reject(&self, error: Error, input: &str, out: &mut Output) -> Result<()> {
        out.reject(if error.location().is_empty() { error.at(self.split.location()) } else { error }, input)
    }
}

impl<T: Data> Reader for TypedReader<T> {
    fn is_backfilling(&self) -> bool {
        self.split.is_backfilling()
    }

    fn is_cheap_to_poll(&self) -> bool {
        self.split.is_cheap_to_poll()
    }

    fn read(&mut self, now: Timestamp, out: &mut Output) -> Result<Read> {
        match self.split.next(now)? {
            Next::Event(event) => {
                let (copy, holds) = (self.keeps_input.then(|| event.clone()), self.split.holds_watermark());
                match contain(|| self.clock.emit(event, now, holds, self.next.as_mut(), out)) {
                    Ok(Some(watermark)) if holds && matches!(self.clock, SplitClock::Event(_)) => {
                        out.advance_watermark(self.split.held_watermark(watermark));
                    }
                    Ok(Some(watermark)) => out.advance_watermark(self.lanes.advance(self.split.lane(), watermark)),
                    Ok(None) => {}
                    Err(error) => {
                        let input = copy.and_then(|event| serde_json::to_string(&event).ok());
                        self.reject(error, &input.unwrap_or_default(), out)?;
                    }
                }
                Ok(Read::Event)
            }
            Next::Bad { error, text } => self.reject(error, &text, out).map(|()| Read::Event),
            Next::Pending => {
                if matches!(self.clock, SplitClock::Ingestion) {
                    out.advance_watermark(now);
                }
                out.advance_watermark(self.split.held_watermark(Timestamp::MIN));
                // A lane may have become idle.
                out.advance_watermark(self.lanes.advance(self.split.lane(), Timestamp::MIN));
                Ok(Read::Pending)
            }
            Next::Commit => Ok(Read::Commit),
            Next::End => Ok(Read::End),
            Next::Lost => Ok(Read::Event),
        }
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        let mut checkpoint = vec![VERSION];
        varint::put_bytes(&mut checkpoint, &self.clock.save()?);
        checkpoint.extend(self.split.checkpoint()?);
        Ok(checkpoint)
    }

    fn progress(&self) -> Option<Progress> {
        self.split.progress()
    }
}
