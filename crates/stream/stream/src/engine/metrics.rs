//! Counters and gauges of user code. They are committed with the step, so counters are exactly-once.

use serde::{Deserialize, Serialize};

/// The number of counters, and of gauges, that one stage may have. Further names are ignored.
const MAX_NAMES: usize = 64;
/// Longer names are ignored.
const MAX_NAME_BYTES: usize = 128;

/// The counters and gauges of one stage in one partition. They appear in `/metrics` and in `pipeline show`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Metrics {
    counters: Vec<(String, u64)>,
    gauges: Vec<(String, f64)>,
}

impl Metrics {
    /// Adds to a counter, wrapping around at 2^64.
    #[inline]
    pub fn count(&mut self, name: &str, amount: u64) {
        if let Some(counter) = entry(&mut self.counters, name) {
            *counter = counter.wrapping_add(amount);
        }
    }

    /// Sets a gauge. The reported value is the sum over the partitions.
    pub fn gauge(&mut self, name: &str, value: f64) {
        if let Some(gauge) = entry(&mut self.gauges, name) {
            *gauge = value;
        }
    }

    /// The counters, in the order of their first use.
    pub fn counters(&self) -> &[(String, u64)] {
        &self.counters
    }

    /// The gauges, in the order of their first use.
    pub fn gauges(&self) -> &[(String, f64)] {
        &self.gauges
    }

    /// Adds the counters and gauges of another partition.
    pub fn add(&mut self, other: &Metrics) {
        other.counters.iter().for_each(|(name, amount)| self.count(name, *amount));
        for (name, value) in &other.gauges {
            if let Some(gauge) = entry(&mut self.gauges, name) {
                *gauge += value;
            }
        }
    }
}

#[inline]
fn entry<'a, T: Default>(entries: &'a mut Vec<(String, T)>, name: &str) -> Option<&'a mut T> {
    let at = entries.iter().position(|(known, _)| known == name).unwrap_or(entries.len());
    if at == entries.len() && at < MAX_NAMES && name.len() <= MAX_NAME_BYTES {
        entries.push((name.to_owned(), T::default()));
    }
    entries.get_mut(at).map(|(_, value)| value)
}
