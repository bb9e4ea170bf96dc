//! Fault isolation between partitions. While a partition's leader and a quorum are healthy, its client waits no longer
//! than in a fault-free grid. A partition that lost its leader serves again within the time of an election.

use super::Violation;
use std::collections::BTreeSet;
use std::time::Duration;

/// The part of a partition that a fault leaves healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Left {
    /// The leader and a quorum.
    Leader,
    /// A quorum, which must elect a new leader.
    Majority,
    /// Less than a quorum.
    Minority,
}

impl Left {
    /// Classifies a partition, given the faulty hosts.
    pub fn of(leader: &str, replicas: &[String], struck: &BTreeSet<String>) -> Left {
        let whole = replicas.iter().filter(|host| !struck.contains(*host)).count();
        match whole * 2 > replicas.len() {
            false => Left::Minority,
            true if struck.contains(leader) => Left::Majority,
            true => Left::Leader,
        }
    }

    /// The label in reports.
    pub fn name(self) -> &'static str {
        match self {
            Left::Leader => "gap of a partition that was not struck",
            Left::Majority => "gap of a partition whose leader was struck",
            Left::Minority => "gap after healing of a partition that lost its quorum",
        }
    }
}

/// The response times that a partition's client saw.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served {
    /// Which partition.
    pub partition: u32,
    /// What the fault leaves of it.
    pub left: Left,
    /// When the client was answered, ascending.
    pub answers: Vec<Duration>,
}

/// When the fault starts, when it is healed, and when the clients stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// The fault begins.
    pub struck: Duration,
    /// It ends.
    pub healed: Duration,
    /// The clients stop.
    pub until: Duration,
}

/// The longest gaps that are allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// With a healthy leader and quorum.
    pub whole: Duration,
    /// If an election is needed; measured from healing if the quorum was lost.
    pub elected: Duration,
}

impl Served {
    /// The longest time without a response, measured from the fault, or from healing if the quorum was lost.
    pub fn gap(&self, times: &Times) -> Duration {
        let from = if self.left == Left::Minority { times.healed } else { times.struck };
        let within = self.answers.iter().copied().filter(|at| (from..times.until).contains(at));
        let ends = within.clone().chain([times.until]);
        let begins = [from].into_iter().chain(within);
        ends.zip(begins).map(|(end, begin)| end.saturating_sub(begin)).max().unwrap_or_default()
    }
}

/// Checks the gaps of all partitions.
pub fn gaps(served: &[Served], times: &Times, bounds: &Bounds) -> Vec<Violation> {
    let bound = |left| if left == Left::Leader { bounds.whole } else { bounds.elected };
    let late = served.iter().filter(|served| served.gap(times) > bound(served.left));
    let violation = |served: &Served| {
        let (gap, bound) = (served.gap(times), bound(served.left));
        let what = format!("partition {}: {} is {gap:?}, allowed is {bound:?}", served.partition, served.left.name());
        Violation { check: "no partition holds up another", what }
    };
    late.map(violation).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(number: u64) -> Duration {
        Duration::from_millis(number)
    }

    fn found(left: Left, answers: &[u64]) -> usize {
        let times = Times { struck: millis(1000), healed: millis(3000), until: millis(5000) };
        let bounds = Bounds { whole: millis(100), elected: millis(1500) };
        let answers = answers.iter().copied().map(millis).collect();
        gaps(&[Served { partition: 1, left, answers }], &times, &bounds).len()
    }

    fn steadily(silences: &[(u64, u64)]) -> Vec<u64> {
        let silent = |at: &u64| silences.iter().any(|(from, until)| from < at && at < until);
        (0..5100).step_by(50).filter(|at| !silent(at)).collect()
    }

    #[test]
    fn a_steady_partition_passes_whatever_is_left_of_it() {
        for left in [Left::Leader, Left::Majority, Left::Minority] {
            assert_eq!(found(left, &steadily(&[])), 0);
            assert_eq!(found(left, &steadily(&[(300, 800)])), 0, "before the fault");
        }
    }

    #[test]
    fn a_partition_that_is_held_up_is_found() {
        for silence in [(900, 1150), (2000, 2150), (2950, 3150), (4800, 6000)] {
            assert_eq!(found(Left::Leader, &steadily(&[silence])), 1, "{silence:?}");
            assert_eq!(found(Left::Majority, &steadily(&[silence])), 0, "an election may be as long: {silence:?}");
        }
        assert_eq!(found(Left::Leader, &[]), 1, "no answer at all");
    }

    #[test]
    fn an_election_that_takes_too_long_is_found() {
        assert_eq!(found(Left::Majority, &steadily(&[(1000, 2500)])), 0);
        assert_eq!(found(Left::Majority, &steadily(&[(1000, 2600)])), 1);
        assert_eq!(found(Left::Majority, &steadily(&[(3200, 6000)])), 1, "it never comes back");
    }

    #[test]
    fn without_a_quorum_the_gap_counts_from_the_end_of_the_fault() {
        assert_eq!(found(Left::Minority, &steadily(&[(1000, 4400)])), 0);
        assert_eq!(found(Left::Minority, &steadily(&[(1000, 4600)])), 1);
    }

    #[test]
    fn what_is_left_is_counted() {
        let hosts = ["n1", "n2", "n3"].map(str::to_owned);
        let left = |struck: &[&str]| Left::of("n1", &hosts, &struck.iter().map(|host| (*host).to_owned()).collect());
        assert_eq!((left(&[]), left(&["n4", "n5"]), left(&["n2", "n4"])), (Left::Leader, Left::Leader, Left::Leader));
        assert_eq!((left(&["n1"]), left(&["n1", "n4"])), (Left::Majority, Left::Majority));
        assert_eq!((left(&["n2", "n3"]), left(&["n1", "n2"])), (Left::Minority, Left::Minority));
        let four = ["n1", "n2", "n3", "n4"].map(str::to_owned);
        let half = ["n3", "n4"].map(str::to_owned).into();
        assert_eq!(Left::of("n1", &four, &half), Left::Minority, "a half is no majority");
    }
}
