//! Latency histograms: of commits between two samples, of about the last minute, and since the start.

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Longer durations count as one hour.
const MAX_MICROS: u64 = 3_600_000_000;
/// One significant digit gives 16 buckets per doubling: an error under 7 %, in under 2 KiB.
const SIGNIFICANT_DIGITS: u8 = 1;
/// A window's summary covers between one and two of these.
const SPAN: Duration = Duration::from_secs(30);

/// A histogram of microseconds that is allocated on first use.
#[derive(Clone, Debug, Default)]
struct Latencies(Option<Histogram<u32>>);

impl Latencies {
    fn record(&mut self, time: Duration) {
        if self.0.is_none() {
            self.0 = Histogram::new_with_max(MAX_MICROS, SIGNIFICANT_DIGITS).ok();
        }
        if let Some(histogram) = &mut self.0 {
            histogram.saturating_record(time.as_micros().min(MAX_MICROS.into()) as u64);
        }
    }

    fn merged(&self, other: &Latencies) -> Latencies {
        let Some(mut sum) = self.0.clone() else { return other.clone() };
        if let Some(other) = &other.0 {
            // Cannot fail: both have the same range.
            let _ = sum.add(other);
        }
        Latencies(Some(sum))
    }

    fn summary(&self) -> LatencySummary {
        self.0.as_ref().map_or_else(LatencySummary::default, |histogram| LatencySummary {
            count: histogram.len(),
            p50_us: histogram.value_at_quantile(0.5),
            p99_us: histogram.value_at_quantile(0.99),
            max_us: histogram.max(),
        })
    }
}

/// A summary of durations. Each figure is the upper bound of its bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatencySummary {
    /// The number of durations.
    pub count: u64,
    /// The median, in microseconds.
    pub p50_us: u64,
    /// The 99th percentile, in microseconds.
    pub p99_us: u64,
    /// The maximum, in microseconds.
    pub max_us: u64,
}

/// The durations of the last 30 to 60 seconds. The caller passes the time, counted from any fixed origin.
#[derive(Clone, Debug, Default)]
pub struct LatencyWindow {
    previous: Latencies,
    current: Latencies,
    current_began: Duration,
}

impl LatencyWindow {
    /// Records an operation that took `time` and ended at `now`.
    pub fn took(&mut self, now: Duration, time: Duration) {
        self.rotate(now);
        self.current.record(time);
    }

    /// Summarizes the window as of `now`.
    pub fn summary(&mut self, now: Duration) -> LatencySummary {
        self.rotate(now);
        self.previous.merged(&self.current).summary()
    }

    fn rotate(&mut self, now: Duration) {
        let age = now.saturating_sub(self.current_began);
        if age >= SPAN {
            let ended = std::mem::take(&mut self.current);
            self.previous = if age < 2 * SPAN { ended } else { Latencies::default() };
            self.current_began = now;
        }
    }
}

/// The inclusive upper bounds of [`LatencyCounts`]' buckets, in microseconds. Peers exchange the counts without the
/// bounds, so these must not change.
pub const LATENCY_BOUNDS_US: [u64; 31] = [
    100, 150, 200, 300, 500, 700, 1_000, 1_500, 2_000, 3_000, 5_000, 7_000, 10_000, 15_000, 20_000, 30_000, 50_000,
    70_000, 100_000, 150_000, 200_000, 300_000, 500_000, 700_000, 1_000_000, 1_500_000, 2_000_000, 3_000_000,
    5_000_000, 7_000_000, 10_000_000,
];

/// A histogram that is never reset, so that any number of readers can subtract their own samples. The last bucket has
/// no upper bound.
#[derive(Debug, Default)]
pub struct LatencyCounts([AtomicU64; LATENCY_BOUNDS_US.len() + 1]);

impl LatencyCounts {
    pub(super) fn record(&self, time: Duration) {
        self.0[LATENCY_BOUNDS_US.partition_point(|bound| u128::from(*bound) < time.as_micros())].fetch_add(1, Relaxed);
    }

    pub fn read(&self) -> Vec<u64> {
        self.0.iter().map(|count| count.load(Relaxed)).collect()
    }
}

/// The commit latencies since the last sample.
#[derive(Debug, Default)]
pub struct CommitTimes(Arc<Mutex<Latencies>>);

/// The commits between two samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitSummary {
    /// The number of commits.
    pub count: u64,
    /// The 99th percentile of their latency, or zero if there were none.
    pub p99: Duration,
}

impl CommitTimes {
    /// Another handle to the same histogram.
    pub fn share(&self) -> CommitTimes {
        CommitTimes(self.0.clone())
    }

    pub(super) fn record(&self, time: Duration) {
        self.0.lock().record(time);
    }

    /// Summarizes the commits since the previous call, and starts again.
    pub fn look(&self) -> CommitSummary {
        let latencies = std::mem::take(&mut *self.0.lock());
        let summary = latencies.summary();
        CommitSummary { count: summary.count, p99: Duration::from_micros(summary.p99_us) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_histogram_is_small_and_reports_each_time_closely() {
        for micros in (0..2_000).chain([65_535, 65_536, 1_000_000, MAX_MICROS]) {
            let mut latencies = Latencies::default();
            latencies.record(Duration::from_micros(micros));
            let reported = latencies.summary().max_us;
            assert!((micros..=micros + micros / 16).contains(&reported), "{micros} is reported as {reported}");
            assert!(latencies.0.is_some_and(|histogram| histogram.distinct_values() * size_of::<u32>() < 2048));
        }
        let mut latencies = Latencies::default();
        latencies.record(Duration::MAX);
        assert!(latencies.summary().max_us >= MAX_MICROS);
    }

    #[test]
    fn a_time_is_counted_in_the_first_bucket_that_holds_it() {
        let counts = LatencyCounts::default();
        [0, 100, 101, u64::MAX].into_iter().for_each(|micros| counts.record(Duration::from_micros(micros)));
        let read = counts.read();
        assert_eq!((read[0], read[1], read[LATENCY_BOUNDS_US.len()], read.iter().sum::<u64>()), (2, 1, 1, 4));
    }

    #[test]
    fn a_window_covers_the_last_minute() {
        let mut window = LatencyWindow::default();
        assert_eq!(window.summary(Duration::ZERO), LatencySummary::default());
        for at in 1..=1_000_u32 {
            window.took(at * 20 * MS, if at % 50 == 0 { 80 * MS } else { MS });
        }
        let summary = window.summary(20_000 * MS);
        assert_eq!(summary.count, 1_000);
        assert!((1_000..1_130).contains(&summary.p50_us), "{summary:?}");
        assert!((80_000..90_000).contains(&summary.p99_us) && summary.max_us == summary.p99_us, "{summary:?}");
        assert_eq!(window.summary(40_000 * MS).count, 1_000);
        window.took(45_000 * MS, MS);
        assert_eq!(window.summary(46_000 * MS).count, 1_001);
        assert_eq!(window.summary(71_000 * MS).count, 1);
        assert_eq!(window.summary(200_000 * MS), LatencySummary::default());
    }

    #[test]
    fn the_slowest_commit_in_a_hundred_is_left_out() {
        let times = CommitTimes::default();
        assert_eq!(times.look(), CommitSummary::default());
        (0..198).for_each(|_| times.record(2 * MS));
        (0..2).for_each(|_| times.record(9_000 * MS));
        let summary = times.look();
        assert_eq!(summary.count, 200);
        assert!((2000..2300).contains(&summary.p99.as_micros()), "{summary:?}");
        (0..10).for_each(|_| times.record(2 * MS));
        times.record(9_000 * MS);
        assert!(times.look().p99 >= 9_000 * MS, "among few commits, the slowest counts");
    }
}
