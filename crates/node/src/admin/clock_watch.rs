//! Compares this node's wall clock with those of the other members. An offset is logged, and from [`MAX_AHEAD_MS`] on
//! the peer is unfit to lead, because a leader's clock advances the replicated time of its partitions.

use super::status::Status;
use keystead_base::clock;
use keystead_base::error::Code;
use keystead_base::types::{MAX_AHEAD_MS, NodeId};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

/// Interval between comparisons.
const PERIOD: Duration = Duration::from_secs(5);
/// Offsets of at least this many milliseconds are logged.
const REPORT_MS: i64 = 500;
/// The peers that are asked while all clocks agree.
const SAMPLE: usize = 8;

/// Monitors the offset of the wall clock.
pub struct ClockWatch {
    status: Arc<Status>,
    offset_ms: AtomicI64,
}

impl ClockWatch {
    /// Creates a monitor with an offset of 0.
    pub fn new(status: Arc<Status>) -> Self {
        ClockWatch { status, offset_ms: AtomicI64::new(0) }
    }

    /// How far the local clock was ahead of the members' median at the last comparison.
    pub fn offset_ms(&self) -> i64 {
        self.offset_ms.load(Ordering::Relaxed)
    }

    /// Whether the clock is too far off to lead.
    pub fn is_unfit(&self) -> bool {
        self.offset_ms().unsigned_abs() >= MAX_AHEAD_MS
    }

    /// Whether another node reports that it is fit to lead. A node that does not respond counts as unfit.
    pub async fn reports_fit(&self, node: NodeId) -> bool {
        self.status.report_of(node, false).await.is_some_and(|report| report.trouble.is_none())
    }

    /// Runs until the future is dropped.
    pub async fn work(&self) {
        let (mut tick, mut turn) = (clock::interval(PERIOD), 0);
        loop {
            tick.tick().await;
            let mut offsets = self.status.clock_offsets(&mut turn, SAMPLE).await;
            if needs_all(self.status.directory.view().members.len(), &offsets, self.offset_ms()) {
                offsets = self.status.clock_offsets(&mut turn, usize::MAX).await;
            }
            let offset = offset(offsets);
            self.offset_ms.store(offset, Ordering::Relaxed);
            if offset.abs() >= REPORT_MS {
                let code = Code::ClockAhead;
                tracing::warn!(%code, offset_ms = offset, limit_ms = MAX_AHEAD_MS,
                    "this peer's clock differs from the members' median; set it, or the peer stops leading when the \
                     offset reaches the limit");
            }
        }
    }
}

/// Whether a sample is not enough. Only the median of all members may find a clock wrong, or right again.
fn needs_all(members: usize, sample: &[i64], last_offset: i64) -> bool {
    members > SAMPLE + 1 && sample.iter().chain([&last_offset]).any(|offset| offset.abs() >= REPORT_MS)
}

/// How far the local clock is ahead of the median of all clocks, given how far each other clock is ahead of the local
/// one. With an even count, the median closer to the local clock is used.
fn offset(mut others_ahead: Vec<i64>) -> i64 {
    others_ahead.push(0);
    others_ahead.sort_unstable();
    let (low, high) = (others_ahead[(others_ahead.len() - 1) / 2], others_ahead[others_ahead.len() / 2]);
    if low.abs() <= high.abs() { -low } else { -high }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_decides_only_while_all_clocks_agree() {
        assert!(!needs_all(30, &[5; SAMPLE], 0));
        assert!(needs_all(30, &[20_000; SAMPLE], 0), "the sample may be the minority");
        assert!(needs_all(30, &[5; SAMPLE], 20_000), "the sample may share this peer's error");
        assert!(!needs_all(SAMPLE + 1, &[20_000; SAMPLE], 0), "all have been asked");
    }

    #[test]
    fn the_median_ignores_a_minority_of_wrong_clocks() {
        assert_eq!(offset(vec![]), 0);
        assert_eq!(offset(vec![5, 900_000]), -5);
        assert_eq!(offset(vec![-20_000, -20_010]), 20_000);
        assert_eq!(offset(vec![20_000]), 0, "with two clocks, either may be right");
    }
}
