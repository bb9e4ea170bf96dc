//! Convergence: after all faults are healed, each milestone is reached in bounded time.
//!
//! Source: TigerBeetle's VOPR, whose safety phase is followed by a liveness phase in which a healthy core must converge
//! (`docs/internals/vopr.md`); Dwork, Lynch and Stockmeyer, "Consensus in the Presence of Partial Synchrony" (JACM
//! 1988): bounds hold once the network has stabilised.

use super::Violation;
use std::time::Duration;

/// A condition that must eventually hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Milestone {
    /// Its description.
    pub what: &'static str,
    /// Its deadline, relative to the healing of all faults.
    pub within: Duration,
    /// When it was reached, if ever.
    pub reached: Option<Duration>,
}

impl Milestone {
    /// Time from healing until it was reached, if ever.
    pub fn took(&self, healed: Duration) -> Option<Duration> {
        self.reached.map(|reached| reached.saturating_sub(healed))
    }
}

/// Checks that each milestone was reached in time.
pub fn converged(healed: Duration, milestones: &[Milestone]) -> Vec<Violation> {
    let late = milestones.iter().filter(|milestone| milestone.took(healed).is_none_or(|took| took > milestone.within));
    let violation = |milestone: &Milestone| {
        let Milestone { what, within, reached } = milestone;
        let what = format!("{what}: at {reached:?}, must be within {within:?} after healing at {healed:?}");
        Violation { check: "convergence", what }
    };
    late.map(violation).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(reached: Option<u64>) -> Vec<Violation> {
        let seconds = Duration::from_secs;
        converged(seconds(14), &[Milestone { what: "all read", within: seconds(6), reached: reached.map(seconds) }])
    }

    #[test]
    fn in_time_passes_late_and_never_are_found() {
        assert_eq!(at(Some(20)), []);
        assert_eq!(at(Some(9)), [], "before healing");
        assert_eq!(at(Some(21)).len(), 1);
        assert_eq!(at(None).len(), 1);
    }
}
