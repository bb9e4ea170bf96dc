//! The least hashes of a set whose elements expire: a bottom-k sketch over a sliding window.
//!
//! An element is dropped once `k` smaller hashes live at least as long, so at any time the `k` least live hashes are
//! all there. Adding is idempotent and commutative, and the sketch of a union follows from those of its parts.

use keystead_stream::Timestamp;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A hash, and when its element expires.
pub(super) type Element = (u64, Timestamp);

/// By ascending hash.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Sketch(Vec<Element>);

impl Sketch {
    pub fn elements(&self) -> &[Element] {
        &self.0
    }

    /// The elements as a neighbour sees them, whose edge expires at `until`.
    pub fn until(&self, until: Timestamp) -> Vec<Element> {
        self.0.iter().map(|(hash, expiry)| (*hash, until.min(*expiry))).collect()
    }

    /// Returns whether it has changed.
    pub fn add(&mut self, elements: impl IntoIterator<Item = Element>, k: usize) -> bool {
        let mut has_changed = false;
        for (hash, expiry) in elements {
            let found = self.0.binary_search_by_key(&hash, |(hash, _)| *hash);
            let (Ok(at) | Err(at)) = found;
            let is_known = found.is_ok() && self.0[at].1 >= expiry;
            if is_known || at >= k && self.0[..at].iter().filter(|(_, other)| *other >= expiry).count() >= k {
                continue;
            }
            match found {
                Ok(at) => self.0[at].1 = expiry,
                Err(at) => self.0.insert(at, (hash, expiry)),
            }
            has_changed = true;
        }
        if has_changed && self.0.len() > k {
            // The `k` latest expiries among the smaller hashes.
            let mut latest = BinaryHeap::with_capacity(k + 1);
            self.0.retain(|(_, expiry)| {
                latest.push(Reverse(*expiry));
                latest.len() <= k || latest.pop() != Some(Reverse(*expiry))
            });
        }
        has_changed
    }

    pub fn expire(&mut self, now: Timestamp) {
        self.0.retain(|(_, expiry)| *expiry > now);
    }

    /// The size of the set if that is below `k`, and else an estimate of at least `k`.
    pub fn count(&self, k: usize) -> u64 {
        match self.0.get(k - 1) {
            Some((hash, _)) => (((k - 1) as f64 * 2_f64.powi(64) / *hash as f64).round() as u64).max(k as u64),
            None => self.0.len() as u64,
        }
    }
}
