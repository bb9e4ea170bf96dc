//! What a peer counts about pipelines for `/metrics`, and the meter behind the rates in `pipeline show`.

use super::stored::ProgressRow;
use keystead_base::clock::Instant;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The gauge of a source that follows a map: what it has left of the journal.
pub(super) const BACKLOG_GAUGE: &str = "backlog_bytes";

/// A rate is the mean over about this time.
const RATE_SPAN: Duration = Duration::from_secs(3);
const SAMPLE_EVERY: Duration = Duration::from_millis(100);

/// Events per second of one node in one partition.
#[derive(Default)]
pub(super) struct Meter {
    /// The events counted in each period that begins at an instant.
    samples: VecDeque<(Instant, u64)>,
}

impl Meter {
    pub fn add(&mut self, events: u64, now: Instant) {
        match self.samples.back_mut() {
            Some((began, count)) if now < *began + SAMPLE_EVERY => *count += events,
            _ => self.samples.push_back((now, events)),
        }
        while self.samples.front().is_some_and(|(began, _)| *began + RATE_SPAN < now) {
            self.samples.pop_front();
        }
    }

    pub fn rate(&self, now: Instant) -> f64 {
        let recent = self.samples.iter().filter(|(began, _)| *began + RATE_SPAN >= now);
        recent.map(|(_, count)| *count).sum::<u64>() as f64 / RATE_SPAN.as_secs_f64()
    }
}

/// What one stage has committed on this peer since the process began, and its gauges in the partitions led here.
#[derive(Clone, Debug, Default)]
pub struct StageTotals {
    pub events_in: u64,
    pub events_out: u64,
    pub late: u64,
    pub dead_letters: u64,
    pub counters: BTreeMap<String, u64>,
    pub gauges: BTreeMap<String, f64>,
}

impl StageTotals {
    /// Adds what a commit has changed.
    pub(super) fn add(&mut self, before: &ProgressRow, after: &ProgressRow) {
        self.events_in += after.events_in - before.events_in;
        self.events_out += after.events_out - before.events_out;
        self.late += after.late - before.late;
        self.dead_letters += after.dead_letters - before.dead_letters;
        // Counters keep their order, and new ones are appended.
        let earlier = before.metrics.counters().iter().map(|(_, count)| *count).chain(std::iter::repeat(0));
        for ((name, count), earlier) in after.metrics.counters().iter().zip(earlier) {
            let total = self.counters.entry(name.clone()).or_default();
            *total = total.wrapping_add(count.wrapping_sub(earlier));
        }
    }
}
