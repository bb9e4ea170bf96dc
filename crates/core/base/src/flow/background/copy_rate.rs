//! The rate at which a peer may send and receive snapshots.
//!
//! The 99th percentile of commit latency while nothing is copied is the baseline. During a copy the rate shrinks when
//! the percentile exceeds twice the baseline, and grows while it stays well below that. Repairs keep a high minimum
//! rate. Without client writes there is no limit.

use std::time::Duration;

/// The load and the copying during one sampling interval.
#[derive(Clone, Copy, Debug, Default)]
pub struct CopySample {
    /// The length of the interval.
    pub span: Duration,
    /// Commits of client writes on this peer.
    pub commits: u64,
    /// The 99th percentile of their latency.
    pub p99: Duration,
    /// Snapshot bytes sent and received.
    pub copied: u64,
    /// Lost replicas are being re-created. Until then, another failure may lose data.
    pub repairs: bool,
}

/// Bounds of the snapshot transfer rate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BudgetConfig {
    /// Bytes per second that are always allowed, whatever the effect on clients.
    pub least: u64,
    /// Bytes per second that are never exceeded, or 0 for no limit.
    pub most: u64,
}

/// Bytes per second that are always allowed while lost replicas are re-created.
const REPAIR: u64 = 1 << 30;
/// Fewer commits per second give no meaningful percentile, and few clients to disturb.
const FEW: f64 = 20.0;
/// Under client writes, copying starts at this multiple of the minimum rate.
const FIRST: u64 = 4;
/// The rate shrinks above this multiple of the baseline.
const SHRINK_ABOVE: f64 = 2.0;
/// The rate grows below this multiple of the baseline.
const GROW_BELOW: f64 = 1.5;
/// A percentile up to this is acceptable, however low the baseline.
const FINE: Duration = Duration::from_millis(5);
/// The factors by which one sample changes the rate.
const SHRINK: f64 = 0.6;
const GROW: f64 = 1.25;
/// The weight of a sample above and below the baseline. A burst, such as a bulk load, must not become the baseline.
const LEARN_MORE: f64 = 0.02;
const LEARN_LESS: f64 = 0.5;

/// A peer's snapshot transfer rate.
#[derive(Clone, Debug)]
pub struct CopyBudget {
    config: BudgetConfig,
    /// The baseline: the commit p99 while no transfer runs, in seconds.
    baseline: Option<f64>,
    /// The baseline is only an estimate, because it was measured during a copy.
    is_guess: bool,
    rate: Option<u64>,
}

impl CopyBudget {
    /// Starts without a baseline, at the maximum rate.
    pub fn new(config: BudgetConfig) -> Self {
        let rate = (config.most > 0).then_some(config.most);
        CopyBudget { config, baseline: None, is_guess: true, rate }
    }

    /// The commit p99 while no transfer runs, if known.
    pub fn baseline(&self) -> Option<Duration> {
        self.baseline.map(Duration::from_secs_f64)
    }

    /// Takes a sample and returns the new rate in bytes per second, or `None` for no limit.
    pub fn update(&mut self, sample: &CopySample) -> Option<u64> {
        let p99 = sample.p99.as_secs_f64();
        let is_few = sample.commits == 0 || (sample.commits as f64) < FEW * sample.span.as_secs_f64();
        let next = match () {
            // The copy itself may be the reason that there are few commits.
            () if is_few && sample.commits > 0 && sample.copied > 0 => {
                self.rate.map(|rate| (rate as f64 * GROW) as u64)
            }
            () if is_few => None,
            () if sample.copied == 0 => {
                self.learn(p99);
                self.is_guess = false;
                // A sample between two moves must not restore a rate that was too high.
                let first = self.config.least.saturating_mul(FIRST);
                Some(self.rate.map_or(first, |rate| first.min((rate as f64 * GROW) as u64)))
            }
            () => Some(self.next(p99, sample)),
        };
        let least = if sample.repairs { REPAIR } else { 0 };
        self.rate = self.bounded(next, least);
        self.rate
    }

    /// Raises the rate for a repair that starts between two samples.
    pub fn repair(&mut self) -> Option<u64> {
        self.rate = self.bounded(self.rate, REPAIR);
        self.rate
    }

    fn bounded(&self, rate: Option<u64>, least: u64) -> Option<u64> {
        let most = if self.config.most > 0 { self.config.most } else { u64::MAX };
        let least = self.config.least.max(least).min(most);
        let bounded = rate.unwrap_or(u64::MAX).clamp(least, most);
        (bounded < u64::MAX).then_some(bounded)
    }

    fn learn(&mut self, p99: f64) {
        let learn = |baseline: f64| if p99 > baseline { LEARN_MORE } else { LEARN_LESS };
        self.baseline = Some(self.baseline.map_or(p99, |baseline| baseline + (p99 - baseline) * learn(baseline)));
    }

    /// The next rate while transfers and client writes run concurrently.
    fn next(&mut self, p99: f64, sample: &CopySample) -> u64 {
        // Without a limit, the measured rate is the starting point.
        let copied = sample.copied as f64 / sample.span.as_secs_f64().max(1e-3);
        let rate = self.rate.map_or(copied, |rate| rate as f64);
        let is_least = rate <= self.config.least as f64;
        // Without a baseline, the latency at the minimum rate approximates it.
        let baseline = match self.baseline {
            None if is_least => *self.baseline.insert(p99),
            // A new peer receives snapshots from the start, so its best sample has to do.
            Some(guess) if self.is_guess && p99 < guess => {
                self.learn(p99);
                guess.min(self.baseline.unwrap_or(guess))
            }
            baseline => baseline.unwrap_or(0.0),
        };
        let fine = FINE.as_secs_f64();
        let next = match () {
            () if p99 > (baseline * SHRINK_ABOVE).max(fine) => rate.min(copied * 2.0) * SHRINK,
            // Grow only if the current rate is being used; otherwise the sample says nothing about a higher one.
            () if p99 < (baseline * GROW_BELOW).max(fine) && copied * 2.0 > rate => rate * GROW,
            () => rate,
        };
        next as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MIB: u64 = 1 << 20;

    fn budget() -> CopyBudget {
        CopyBudget::new(BudgetConfig { least: 8 * MIB, most: 0 })
    }

    fn sample(commits: u64, p99_ms: u64, copied: u64) -> CopySample {
        CopySample { span: Duration::from_secs(1), commits, p99: Duration::from_millis(p99_ms), copied, repairs: false }
    }

    /// Simulates a machine on which transfers add client latency: 10 ms, plus 1 ms per 8 MiB/s.
    fn settle(budget: &mut CopyBudget, samples: usize) -> Vec<u64> {
        let mut rates = Vec::new();
        for _ in 0..samples {
            let rate = budget.rate.unwrap_or(1024 * MIB);
            budget.update(&sample(500, 10 + rate / MIB / 8, rate));
            rates.push(budget.rate.unwrap_or(u64::MAX) / MIB);
        }
        rates
    }

    #[test]
    fn an_idle_machine_gives_all_it_has() {
        let mut budget = budget();
        assert_eq!(budget.update(&sample(0, 0, 500 * MIB)), None);
        assert_eq!(budget.update(&sample(19, 900, 500 * MIB)), None);
    }

    #[test]
    fn a_rate_is_not_given_up_at_once_when_copying_leaves_few_commits() {
        let mut budget = budget();
        budget.update(&sample(30, 10, 0));
        let half = CopySample { span: Duration::from_millis(500), ..sample(9, 900, 50 * MIB) };
        assert_eq!(budget.update(&half), Some(40 * MIB));
        let still = CopySample { commits: 0, ..half };
        assert_eq!(budget.update(&still), None);
    }

    #[test]
    fn copying_backs_off_when_clients_suffer_and_comes_back_when_they_do_not() {
        let mut budget = budget();
        for _ in 0..10 {
            budget.update(&sample(500, 10, 0));
        }
        assert_eq!(budget.baseline(), Some(Duration::from_millis(10)));
        let rates = settle(&mut budget, 60);
        assert_eq!(rates[0], 40, "it begins low and grows");
        // Twice the baseline value is reached at 80 MiB/s.
        assert!(rates.iter().all(|rate| (40..=80).contains(rate)), "{rates:?}");
        let mut suffering = budget.clone();
        for _ in 0..20 {
            suffering.update(&sample(500, 900, 8 * MIB));
        }
        assert_eq!(suffering.rate, Some(8 * MIB), "never below the least");
        assert!(settle(&mut suffering, 12)[11] >= 40, "it comes back");
    }

    #[test]
    fn a_pause_between_two_moves_forgets_nothing() {
        let mut budget = budget();
        budget.update(&sample(500, 10, 0));
        for _ in 0..20 {
            budget.update(&sample(500, 900, 8 * MIB));
        }
        budget.update(&sample(500, 10, 0));
        assert_eq!(budget.rate, Some(10 * MIB), "does not jump back to a rate that was too high");
        for _ in 0..10 {
            budget.update(&sample(500, 10, 0));
        }
        assert_eq!(budget.rate, Some(32 * MIB), "eventually returns to the initial rate");
    }

    #[test]
    fn a_newcomer_does_not_take_its_first_moments_for_calm() {
        let mut budget = budget();
        budget.update(&sample(500, 40, 8 * MIB));
        for _ in 0..3 {
            budget.update(&sample(500, 40, 8 * MIB));
        }
        assert_eq!(budget.baseline(), Some(Duration::from_millis(40)), "all that it has seen");
        for _ in 0..8 {
            budget.update(&sample(500, 10, 8 * MIB));
        }
        let baseline = budget.baseline().expect("a guess").as_millis();
        assert!((10..=11).contains(&baseline), "{baseline} ms");
        let rate = budget.rate.expect("a rate");
        budget.update(&sample(500, 30, 8 * MIB));
        assert!(budget.rate.expect("a rate") < rate, "three times the baseline lowers the rate");
    }

    #[test]
    fn lost_replicas_are_created_anew_whatever_the_clients_feel_but_within_the_bound() {
        let repair = CopySample { repairs: true, ..sample(500, 900, 50 * MIB) };
        assert_eq!(budget().update(&repair), Some(REPAIR));
        let mut bounded = CopyBudget::new(BudgetConfig { least: 8 * MIB, most: 20 * MIB });
        assert_eq!(bounded.update(&repair), Some(20 * MIB));

        let mut baseline = budget();
        assert_eq!(baseline.repair(), None, "without writes there is no limit to raise");
        baseline.update(&sample(500, 10, 0));
        assert_eq!(baseline.repair(), Some(REPAIR), "without waiting for the next sample");
    }

    #[test]
    fn copying_that_begins_at_full_speed_is_caught_up_with() {
        let mut budget = budget();
        assert_eq!(budget.update(&sample(0, 0, 900 * MIB)), None);
        let first = budget.update(&sample(500, 200, 900 * MIB)).expect("a rate");
        assert_eq!(first / MIB, 540);
        // There is no baseline, so the rate first drops to its minimum.
        let rates = settle(&mut budget, 40);
        assert!(rates.contains(&8) && (30..=80).contains(&rates[39]), "{rates:?}");
    }

    proptest! {
        #[test]
        fn the_rate_stays_within_its_bounds(
            samples in proptest::collection::vec((0_u64..1000, 0_u64..10_000, 0..u64::MAX / 4), 1..50), most in 0_u64..100,
        ) {
            let config = BudgetConfig { least: 8 * MIB, most: most * MIB };
            let mut budget = CopyBudget::new(config);
            for (commits, p99, copied) in samples {
                let rate = budget.update(&sample(commits, p99, copied)).unwrap_or(u64::MAX);
                let least = if most > 0 { most.min(8) } else { 8 };
                prop_assert!(rate >= least * MIB);
                prop_assert!(most == 0 || rate <= most * MIB);
            }
        }
    }
}
