//! Tests of partition shares and victim selection.

use super::*;
use std::sync::atomic::{AtomicU64, Ordering};

/// A deterministic xorshift generator.
struct XorShift(AtomicU64);

impl Random for XorShift {
    fn next_u64(&self) -> u64 {
        let mut x = self.0.load(Ordering::Relaxed);
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        self.0.store(x, Ordering::Relaxed);
        x
    }
}

fn rng() -> XorShift {
    XorShift(AtomicU64::new(0x9E37_79B9_7F4A_7C15))
}

fn row(number: usize) -> Bytes {
    Bytes::from(format!("row {number}"))
}

fn none_spared() -> BTreeSet<Bytes> {
    BTreeSet::new()
}

#[test]
fn a_partition_has_its_share_of_a_maps_limits() {
    let options = MapOptions::default().max_entries(100).max_bytes(6_400);
    assert_eq!(Share::of(&options, 64), Some(Share { entries: 2, bytes: 100 }));
    assert_eq!(Share::of(&options.clone().replicated(), 64), Some(Share { entries: 100, bytes: 6_400 }));
    let entries = Share::of(&MapOptions::default().max_entries(1), 64).expect("limited");
    assert_eq!(entries, Share { entries: 1, bytes: u64::MAX });
    assert!(!entries.is_exceeded_by(MapSize { entries: 1, bytes: 1 << 40 }));
    assert!(entries.is_exceeded_by(MapSize { entries: 2, bytes: 1 }));
    assert_eq!(Share::of(&MapOptions::default(), 64), None);
}

#[test]
fn a_write_that_needs_most_of_the_room_keeps_the_entries_last_used() {
    let (mut uses, rng) = (AccessStats::new(Eviction::Lru, 12), rng());
    for number in 0..1_000 {
        uses.used(&row(number), 10, &rng);
    }
    for _ in 0..20 {
        let mut victims = none_spared();
        while victims.len() < 970 {
            victims.insert(uses.victim(20, &victims, &rng).expect("a victim"));
        }
        assert_eq!((990..1_000).find(|number| victims.contains(&row(*number))), None);
    }
}

#[test]
fn of_a_few_entries_exactly_the_one_idle_for_longest_goes() {
    let (mut uses, rng) = (AccessStats::new(Eviction::Lru, 12), rng());
    for (number, at_ms) in [(1, 10), (2, 20), (3, 30)] {
        uses.used(&row(number), at_ms, &rng);
    }
    uses.used(&row(1), 40, &rng);
    assert_eq!(uses.victim(50, &none_spared(), &rng), Some(row(2)));
    uses.gone(&row(2));
    let spared = BTreeSet::from([row(3)]);
    assert_eq!(uses.victim(50, &spared, &rng), Some(row(1)));
    uses.gone(&row(1));
    assert_eq!(uses.victim(50, &spared, &rng), None, "the written entry itself never goes");
    uses.gone(&row(3));
    assert!(uses.all.is_empty() && uses.positions.is_empty());
}

#[test]
fn uses_within_one_millisecond_keep_their_order() {
    let (mut uses, rng) = (AccessStats::new(Eviction::Lru, 12), rng());
    [1, 2, 1].into_iter().for_each(|number| uses.used(&row(number), 10, &rng));
    assert_eq!(uses.victim(10, &none_spared(), &rng), Some(row(2)));
}

/// Evicts a quarter of the entries and counts the victims in the first, hot half and in the other half.
fn evicted(eviction: Eviction, use_well: impl Fn(&mut AccessStats, &XorShift)) -> (usize, usize) {
    let (mut uses, rng) = (AccessStats::new(eviction, 1), rng());
    for number in 0..1_000 {
        uses.used(&row(number), 1_000 + number as u64, &rng);
    }
    use_well(&mut uses, &rng);
    let good: BTreeSet<Bytes> = (0..500).map(row).collect();
    let mut gone = BTreeSet::new();
    for _ in 0..250 {
        gone.insert(uses.victim(10_000, &gone, &rng).expect("a victim"));
    }
    let of_good = gone.iter().filter(|row| good.contains(*row)).count();
    (of_good, gone.len() - of_good)
}

#[test]
fn of_many_entries_nearly_only_idle_ones_go() {
    let late = |uses: &mut AccessStats, rng: &XorShift| (0..500).for_each(|number| uses.used(&row(number), 9_000, rng));
    let (of_good, of_idle) = evicted(Eviction::Lru, late);
    // The probability that all ten samples are hot rises from 0.1 % to 1.7 % as idle entries are evicted. Expect one or
    // two of 250, almost never nine.
    assert!(of_good <= 8 && of_idle >= 242, "{of_good} of those used late went");
}

#[test]
fn of_many_entries_nearly_only_seldom_used_ones_go() {
    let often = |uses: &mut AccessStats, rng: &XorShift| {
        // Enough accesses that almost every counter exceeds that of one late access; it increments with probability 1
        // in 11.
        for _ in 0..150 {
            (0..500).for_each(|number| uses.used(&row(number), 1_500, rng));
        }
        // One late use does not make an entry a frequent one.
        (500..1_000).for_each(|number| uses.used(&row(number), 9_999, rng));
    };
    let (of_good, of_seldom) = evicted(Eviction::Lfu, often);
    assert!(of_good <= 8 && of_seldom >= 242, "{of_good} of those used often went");
}

#[test]
fn counters_rise_slowly_and_fall_with_time() {
    let (mut uses, rng) = (AccessStats::new(Eviction::Lru, 12), rng());
    (0..100).for_each(|_| uses.used(&row(1), 1, &rng));
    let after_100 = uses.all[0].count;
    assert!((8..=20).contains(&after_100), "{after_100}");
    (0..100_000).for_each(|_| uses.used(&row(1), 1, &rng));
    assert!((100..=255).contains(&uses.all[0].count), "{}", uses.all[0].count);
    assert_eq!(uses.all[0].count_at(1 + 3 * DECAY_MS), uses.all[0].count - 3);
    assert_eq!(uses.all[0].count_at(u64::MAX), 0);
}

#[test]
fn memory_of_use_is_bounded() {
    let (mut uses, rng) = (AccessStats::new(Eviction::Lru, 12), rng());
    for number in 0..MIN_TRACKED + 100 {
        uses.used(&row(number), 1, &rng);
    }
    assert_eq!((uses.all.len(), uses.positions.len()), (MIN_TRACKED, MIN_TRACKED));
    let forgotten_late = (MIN_TRACKED / 2..MIN_TRACKED + 100).filter(|number| !uses.is_tracked(&row(*number)));
    assert!(forgotten_late.count() <= 2, "the idle entries are forgotten");
    for (at, one) in uses.all.iter().enumerate() {
        assert_eq!(uses.positions.get(&one.row), Some(&at));
    }
}
