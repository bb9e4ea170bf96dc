//! The input of a seed, and the results that it must give. Pure.
//!
//! Every event is a function of the seed and its id, so the checks compute the expected results with a plain loop.

use crate::dice::Dice;
use keystead::stream::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Without faults the input lasts this long.
const INPUT_MS: u64 = 4_000;
/// The size of the first windows. They are short, so that a watermark that is slightly early closes one.
pub(super) const TOTAL_MS: i64 = 100;
/// The size of the windows over the results of the first ones.
pub(super) const SUMMARY_MS: i64 = 400;
const BRANCHES: u64 = 5;
const REGIONS: u64 = 2;

/// The launch arguments of the pipeline.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Workload {
    pub seed: u64,
    /// The generator's splits; 0 for no generator.
    pub splits: u32,
    pub has_push: bool,
    /// An unbounded input continues with events that are filtered out, so only watermarks can fire its last windows.
    pub is_bounded: bool,
    /// Events per second and source.
    pub rate: u64,
    pub accounts: u64,
    pub disorder_ms: u64,
    pub commit_ms: u64,
    pub linger_ms: u64,
    /// Padding per event, which fills the senders' windows during an outage.
    pub memo_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Generator = 0,
    Push = 1,
}

/// Where an event fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Poison {
    /// In a function that is fused into the source.
    Source,
    /// With an error, after it has changed state and emitted.
    Error,
    /// With a panic, at the same point.
    Panic,
}

/// An input event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub id: u64,
    pub account: u64,
    pub time: Timestamp,
    pub poison: Option<Poison>,
    pub memo: String,
}

/// Identifies a multiset of events, whatever their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sum {
    pub count: u64,
    pub checksum: u64,
}

impl Sum {
    pub fn of(id: u64) -> Sum {
        Sum { count: 1, checksum: Dice::new(id, "checksum").next_u64() }
    }

    pub fn add(&mut self, other: Sum) {
        *self = Sum { count: self.count + other.count, checksum: self.checksum.wrapping_add(other.checksum) };
    }
}

/// The output for one entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Posting {
    pub id: u64,
    pub account: u64,
    /// The account's state after the entry.
    pub balance: Sum,
    /// Whether the stage's watermark had passed the entry's time.
    pub is_late: bool,
    pub memo: String,
}

/// The key of the first windows. It is independent of the account, so postings change partitions.
pub(super) fn branch_of(id: u64) -> u64 {
    Dice::new(id, "branch").below(BRANCHES)
}

/// The key of the second windows.
pub(super) fn region_of(branch: u64) -> u64 {
    BRANCHES + branch % REGIONS
}

/// By key and start.
pub(super) type Windows = BTreeMap<(u64, i64), Sum>;

/// What the whole input gives.
#[derive(Debug, Default)]
pub(super) struct Expected {
    /// The ids of the entries that are not poisoned.
    pub posted: Vec<u64>,
    pub poisoned: Vec<u64>,
    /// The number of entries that reach the first stage.
    pub exchanged: u64,
    pub balances: BTreeMap<u64, Sum>,
    pub totals: Windows,
    pub summaries: Windows,
}

impl Workload {
    pub fn draw(seed: u64) -> Self {
        let mut dice = Dice::new(seed, "workload");
        let several = dice.between(2, 5) as u32;
        let (splits, has_push) =
            *dice.pick(&[(1, false), (several, false), (0, true), (1, true), (several, true), (several, true)]);
        Workload {
            seed,
            splits,
            has_push,
            is_bounded: dice.per_mille(500),
            rate: dice.between(40, 120),
            accounts: dice.between(3, 24),
            disorder_ms: *dice.pick(&[0, 30, 250]),
            commit_ms: *dice.pick(&[20, 50, 50, 100, 200]),
            linger_ms: *dice.pick(&[0, 150, 400, 400]),
            memo_bytes: if dice.per_mille(80) { 3_000 } else { 0 },
        }
    }

    /// The events per source that are not filtered out.
    pub fn count(&self) -> u64 {
        self.rate * INPUT_MS / 1_000
    }

    pub fn counts(&self, entry: &Entry) -> bool {
        entry.id / 2 < self.count()
    }

    /// An event is at most `disorder_ms` older than any before it in its source.
    pub fn entry(&self, origin: Origin, index: u64) -> Entry {
        let id = index * 2 + origin as u64;
        let mut dice = Dice::new(self.seed << 32 ^ id, "entry");
        let time = Timestamp((index * 1_000 / self.rate + dice.between(0, self.disorder_ms)).cast_signed());
        // A pushed event that fails in its source is refused to the client instead.
        let poisons = &[Poison::Error, Poison::Panic, Poison::Source][..if origin == Origin::Push { 2 } else { 3 }];
        let poison = dice.per_mille(20).then(|| *dice.pick(poisons));
        Entry { id, account: dice.below(self.accounts), time, poison, memo: "m".repeat(self.memo_bytes) }
    }

    pub fn expected(&self) -> Expected {
        let origins = [(Origin::Generator, self.splits > 0), (Origin::Push, self.has_push)];
        let origins = origins.into_iter().filter(|(_, is_used)| *is_used);
        let mut expected = Expected::default();
        for entry in origins.flat_map(|(origin, _)| (0..self.count()).map(move |index| self.entry(origin, index))) {
            expected.exchanged += u64::from(entry.poison != Some(Poison::Source));
            if entry.poison.is_some() {
                expected.poisoned.push(entry.id);
                continue;
            }
            let (sum, branch, start) = (Sum::of(entry.id), branch_of(entry.id), |size| entry.time.0 / size * size);
            expected.posted.push(entry.id);
            expected.balances.entry(entry.account).or_default().add(sum);
            expected.totals.entry((branch, start(TOTAL_MS))).or_default().add(sum);
            expected.summaries.entry((region_of(branch), start(SUMMARY_MS))).or_default().add(sum);
        }
        expected
    }
}
