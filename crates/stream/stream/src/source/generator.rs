//! A source that computes each event from its index.

use crate::connector::{Next, Progress, Source, SplitReader};
use crate::error::{Error, ErrorKind, Result, contain};
use crate::time::Timestamp;
use std::sync::Arc;

/// A source of computed events, for tests, demos and benchmarks.
pub struct Generator<T> {
    count: Option<u64>,
    rate: Option<u64>,
    splits: u32,
    event: Arc<dyn Fn(u64) -> T + Send + Sync>,
}

impl<T> Generator<T> {
    /// The events `event(0)`, `event(1)` and so on: `count` of them, or without end. The function must always give
    /// the same event for an index.
    pub fn new(count: Option<u64>, event: impl Fn(u64) -> T + Send + Sync + 'static) -> Self {
        Generator { count, rate: None, splits: 1, event: Arc::new(event) }
    }

    /// Limits the events per second, over all splits together. 0 means no limit. After a stall the source catches up
    /// by at most one second's events.
    #[must_use]
    pub fn rate(self, per_second: u64) -> Self {
        Generator { rate: Some(per_second).filter(|rate| *rate > 0), ..self }
    }

    /// Generates in `splits` parts, in parallel. Split `s` has the indexes `s`, `s + splits` and so on.
    #[must_use]
    pub fn splits(self, splits: u32) -> Self {
        Generator { splits, ..self }
    }
}

impl<T: 'static> Source for Generator<T> {
    type Event = T;

    fn describe(&self) -> String {
        let count = self.count.map_or("endless generator".to_owned(), |count| format!("generator of {count} events"));
        count + &self.rate.map_or(String::new(), |rate| format!(", {rate} per second"))
    }

    fn splits(&self) -> u32 {
        self.splits
    }

    fn is_portable(&self) -> bool {
        true
    }

    fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<Box<dyn SplitReader<T>>> {
        let damaged = |_| Error::new(ErrorKind::Fatal, "a generator's checkpoint is damaged");
        let done = checkpoint.map_or(Ok([0; 8]), <[u8; 8]>::try_from).map_err(damaged)?;
        let (first, stride) = (u64::from(split), u64::from(self.splits.max(1)));
        Ok(Box::new(GeneratorSplit {
            event: Arc::clone(&self.event),
            first,
            stride,
            done: u64::from_be_bytes(done),
            total: self.count.map(|count| count.saturating_sub(first).div_ceil(stride)),
            pace: self.rate.map(|rate| Pace { rate, cost: 1_000 * stride, credit: 1_000 * stride, updated: None }),
        }))
    }
}

/// A token bucket. A millisecond earns `rate`, and an event of one split takes `cost`.
struct Pace {
    rate: u64,
    cost: u64,
    credit: u64,
    updated: Option<Timestamp>,
}

impl Pace {
    fn admit(&mut self, now: Timestamp) -> bool {
        let before = self.updated.replace(now).unwrap_or(now);
        let earned = now.0.saturating_sub(before.0).max(0).cast_unsigned().saturating_mul(self.rate);
        self.credit = self.credit.saturating_add(earned).min(self.rate.saturating_mul(1_000).max(self.cost));
        let is_admitted = self.credit >= self.cost;
        if is_admitted {
            self.credit -= self.cost;
        }
        is_admitted
    }
}

struct GeneratorSplit<T> {
    event: Arc<dyn Fn(u64) -> T + Send + Sync>,
    first: u64,
    stride: u64,
    /// The number of events returned; as eight big-endian bytes it is the checkpoint.
    done: u64,
    total: Option<u64>,
    pace: Option<Pace>,
}

impl<T> SplitReader<T> for GeneratorSplit<T> {
    fn is_cheap_to_poll(&self) -> bool {
        true
    }

    fn next(&mut self, now: Timestamp) -> Result<Next<T>> {
        if self.total.is_some_and(|total| self.done >= total) {
            return Ok(Next::End);
        }
        if self.pace.as_mut().is_some_and(|pace| !pace.admit(now)) {
            return Ok(Next::Pending);
        }
        let index = self.first + self.done * self.stride;
        self.done += 1;
        contain(|| Ok(Next::Event((self.event)(index))))
            .or_else(|error| Ok(Next::Bad { error, text: index.to_string() }))
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(self.done.to_be_bytes().to_vec())
    }

    fn location(&self) -> String {
        format!("generated event {}", self.first + self.done.saturating_sub(1) * self.stride)
    }

    fn progress(&self) -> Option<Progress> {
        self.total.map(|total| Progress { done: self.done, total })
    }
}
