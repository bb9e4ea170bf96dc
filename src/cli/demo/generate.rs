//! Generates card transactions in time order when no input file is given. A seed yields the same events in every
//! version of this program.

use super::event::Event;
use keystead_util::SplitMix;

/// Number of cards. Usage is skewed towards a few of them.
const CARDS: u64 = 2_000;
/// Start of the year that the events fall in: 2025-01-01 00:00:00 UTC.
const YEAR_START_S: i64 = 1_735_689_600;
const YEAR_SECONDS: u64 = 365 * 86_400;
/// A card's purchases in one outing lie within this many seconds.
const OUTING_SECONDS: u64 = 3 * 86_400;
/// Maximum number of purchases in one outing.
const OUTING_MAX: u64 = 8;
/// One in this many transactions is a refund.
const REFUND_ONE_IN: u64 = 40;
/// The largest amount, in pence.
const AMOUNT_MAX: u64 = 25_000;

/// A number below `bound`, skewed towards zero: the minimum of three draws.
fn skewed(numbers: &mut SplitMix, bound: u64) -> u64 {
    numbers.below(bound).min(numbers.below(bound)).min(numbers.below(bound))
}

/// Generates `count` transactions within one year, in time order.
pub(super) fn card_transactions(count: usize, seed: u64) -> Vec<Event> {
    let mut numbers = SplitMix(seed);
    let mut drawn: Vec<(i64, u64, i64)> = Vec::with_capacity(count);
    while drawn.len() < count {
        let card = skewed(&mut numbers, CARDS);
        let begin = numbers.below(YEAR_SECONDS - OUTING_SECONDS);
        let purchases = 1 + numbers.below(OUTING_MAX);
        for _ in 0..purchases.min((count - drawn.len()) as u64) {
            let time_s = YEAR_START_S + (begin + numbers.below(OUTING_SECONDS)) as i64;
            let amount = 1 + skewed(&mut numbers, AMOUNT_MAX) as i64;
            let refund = numbers.below(REFUND_ONE_IN) == 0;
            drawn.push((time_s, card, if refund { -amount } else { amount }));
        }
    }
    drawn.sort_unstable();
    let event = |(row, (time_s, card, pence)): (u64, (i64, u64, i64))| Event {
        row,
        customer: format!("card-{card:04}"),
        time_s,
        pence,
    };
    (1..).zip(drawn).map(event).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_seed_gives_the_same_events_for_ever() {
        let events = card_transactions(1000, 7);
        assert_eq!(events, card_transactions(1000, 7));
        assert_ne!(events, card_transactions(1000, 8));
        let first = &events[0];
        assert_eq!(first.row, 1);
        // Golden: a change here changes what `demo --seed` means.
        assert_eq!((first.customer.as_str(), first.time_s, first.pence), ("card-0690", 1_736_018_931, 3561));
    }

    #[test]
    fn events_are_in_order_within_a_year_and_skewed() {
        let events = card_transactions(50_000, 1);
        assert_eq!(events.len(), 50_000);
        assert!(events.windows(2).all(|pair| pair[0].time_s <= pair[1].time_s && pair[0].row + 1 == pair[1].row));
        assert!(events.iter().all(|event| event.time_s >= YEAR_START_S));
        assert!(events.iter().all(|event| event.time_s < YEAR_START_S + YEAR_SECONDS as i64));
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for event in &events {
            *counts.entry(&event.customer).or_default() += 1;
        }
        let mut counts: Vec<usize> = counts.into_values().collect();
        counts.sort_unstable();
        let busiest_tenth: usize = counts.iter().rev().take(counts.len() / 10).sum();
        assert!(counts.len() > 1500 && busiest_tenth > 10_000, "{} cards, {busiest_tenth}", counts.len());
        assert!(events.iter().any(|event| event.pence < 0));
    }

    #[test]
    fn small_counts_are_exact() {
        for count in [0, 1, 5] {
            assert_eq!(card_transactions(count, 3).len(), count);
        }
    }
}
