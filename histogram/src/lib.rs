//! A replacement for the crate `base2histogram`, for openraft's internal statistics.
//!
//! That crate builds 25 MiB of tables for its first histogram, and each histogram takes several KiB, with fifteen per
//! replica. This crate implements the part of the interface that openraft uses, with the same buckets (four per power
//! of two) and no tables, and stores only non-empty buckets.

use std::fmt;
use std::marker::PhantomData;

/// Significant bits per bucket: the leading one and the next two.
const WIDTH: u32 = 3;
const GROUP: u64 = 1 << (WIDTH - 1);

/// Counts of values, by buckets that are an eighth of a value wide at most. `T` is there for the interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    /// Buckets with their counts, in order.
    counts: Vec<(u8, u64)>,
    data: PhantomData<T>,
}

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Histogram::new()
    }
}

fn bucket_of(value: u64) -> u8 {
    if value < GROUP {
        return value as u8;
    }
    let shift = u64::BITS - value.leading_zeros() - WIDTH;
    ((u64::from(shift) + 1) * GROUP + ((value >> shift) & (GROUP - 1))) as u8
}

/// The lowest value of a bucket.
fn least(bucket: u8) -> u64 {
    let bucket = u64::from(bucket);
    if bucket < GROUP { bucket } else { (GROUP + bucket % GROUP) << (bucket / GROUP - 1) }
}

impl<T> Histogram<T> {
    /// An empty one.
    pub fn new() -> Self {
        Histogram { counts: Vec::new(), data: PhantomData }
    }

    /// Counts a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value `count` times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        if count == 0 {
            return;
        }
        let bucket = bucket_of(value);
        match self.counts.binary_search_by_key(&bucket, |(bucket, _)| *bucket) {
            Ok(at) => self.counts[at].1 += count,
            Err(at) => self.counts.insert(at, (bucket, count)),
        }
    }

    /// How many values were counted.
    pub fn total(&self) -> u64 {
        self.counts.iter().map(|(_, count)| count).sum()
    }

    /// The lowest value of the bucket in which this share of the values is reached; 0 without values.
    pub fn percentile(&self, share: f64) -> u64 {
        let wanted = ((self.total() as f64 * share).ceil() as u64).max(1);
        let mut below = 0;
        for (bucket, count) in &self.counts {
            below += count;
            if below >= wanted {
                return least(*bucket);
            }
        }
        0
    }

    /// The usual percentiles.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.percentile(0.001),
            p1: self.percentile(0.01),
            p5: self.percentile(0.05),
            p10: self.percentile(0.10),
            p50: self.percentile(0.50),
            p90: self.percentile(0.90),
            p99: self.percentile(0.99),
            p99_9: self.percentile(0.999),
        }
    }
}

/// Percentiles of a histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct PercentileStats {
    pub samples: u64,
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PercentileStats { samples, p50, p90, p99, p99_9, .. } = self;
        write!(f, "[samples: {samples}, P50: {p50}, P90: {p90}, P99: {p99}, P99.9: {p99_9}]")
    }
}

/// Several histograms as text, a line for each bucket.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart {
    series: Vec<(String, Histogram)>,
}

impl AsciiChart {
    /// An empty chart.
    pub fn new() -> Self {
        AsciiChart::default()
    }

    /// Adds a histogram.
    #[must_use]
    pub fn add(mut self, name: impl Into<String>, histogram: Histogram) -> Self {
        self.series.push((name.into(), histogram));
        self
    }

    /// The chart, ready for display.
    #[must_use]
    pub fn detailed(self) -> Self {
        self
    }
}

impl fmt::Display for AsciiChart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, histogram) in &self.series {
            writeln!(f, "{name}")?;
            let total = histogram.total().max(1);
            for (bucket, count) in &histogram.counts {
                let bar = "#".repeat((count * 50).div_ceil(total) as usize);
                writeln!(f, "{:>12} {bar} {count}", least(*bucket))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_is_in_the_bucket_that_begins_at_or_below_it() {
        let powers = (0..64).map(|bit| 1_u64 << bit);
        for value in (0..5000).chain(powers.flat_map(|power| [power - 1, power, power + power / 3])).chain([u64::MAX]) {
            let bucket = bucket_of(value);
            assert!(least(bucket) <= value, "{value}");
            assert!(bucket == 251 || least(bucket + 1) > value, "{value}");
        }
        assert_eq!(bucket_of(u64::MAX), 251);
    }

    #[test]
    fn percentiles_are_those_of_what_was_counted() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats().p99, 0);
        histogram.record_n(1, 98);
        histogram.record(8);
        histogram.record(100);
        let stats = histogram.percentile_stats();
        assert_eq!((stats.samples, stats.p50, stats.p99, stats.p99_9), (100, 1, 8, 96));
        assert_eq!(AsciiChart::new().add("x", histogram).detailed().to_string().lines().count(), 4);
    }
}
