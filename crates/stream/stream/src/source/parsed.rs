//! A source whose items are converted before they get their event time.

use crate::connector::{Lane, Next, Progress, Source, SplitReader};
use crate::error::{Result, contain};
use crate::time::Timestamp;
use serde::Serialize;
use std::sync::Arc;

type Parse<Raw, T> = Arc<dyn Fn(&Raw) -> Result<T> + Send + Sync>;

/// Converts the items of another source, such as lines of text, so that `event_time` can read the result.
pub struct Parsed<S: Source, T> {
    source: S,
    parse: Parse<S::Event, T>,
}

impl<S: Source, T> Parsed<S, T> {
    /// The items of `source` after `parse`. The error policy applies to an item on which it fails.
    pub fn new(source: S, parse: impl Fn(&S::Event) -> Result<T> + Send + Sync + 'static) -> Self {
        Parsed { source, parse: Arc::new(parse) }
    }
}

impl<S: Source<Event: Serialize>, T: 'static> Source for Parsed<S, T> {
    type Event = T;

    fn describe(&self) -> String {
        self.source.describe()
    }

    fn splits(&self) -> u32 {
        self.source.splits()
    }

    fn external_resource(&self) -> Option<Arc<dyn crate::engine::ExternalResource>> {
        self.source.external_resource()
    }

    fn is_portable(&self) -> bool {
        self.source.is_portable()
    }

    fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        Ok(Box::new(ParsedSplit { split: self.source.open(split, checkpoint)?, parse: Arc::clone(&self.parse) }))
    }
}

struct ParsedSplit<Raw, T> {
    split: Box<dyn SplitReader<Raw>>,
    parse: Parse<Raw, T>,
}

impl<Raw: Serialize, T> SplitReader<T> for ParsedSplit<Raw, T> {
    fn is_backfilling(&self) -> bool {
        self.split.is_backfilling()
    }

    fn is_cheap_to_poll(&self) -> bool {
        self.split.is_cheap_to_poll()
    }

    fn next(&mut self, now: Timestamp) -> Result<Next<T>> {
        Ok(match self.split.next(now)? {
            Next::Event(raw) => match contain(|| (self.parse)(&raw)) {
                Ok(event) => Next::Event(event),
                Err(error) => Next::Bad { error, text: serde_json::to_string(&raw).unwrap_or_default() },
            },
            Next::Bad { error, text } => Next::Bad { error, text },
            Next::Pending => Next::Pending,
            Next::Commit => Next::Commit,
            Next::End => Next::End,
            Next::Lost => Next::Lost,
        })
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        self.split.checkpoint()
    }

    fn location(&self) -> String {
        self.split.location()
    }

    fn progress(&self) -> Option<Progress> {
        self.split.progress()
    }

    fn holds_watermark(&self) -> bool {
        self.split.holds_watermark()
    }

    fn held_watermark(&mut self, proposed: Timestamp) -> Timestamp {
        self.split.held_watermark(proposed)
    }

    fn lane(&self) -> Option<Lane<'_>> {
        self.split.lane()
    }
}
