//! Compares what a pipeline stored and emitted with what its input must give. Pure.
//!
//! Each check reports its first discrepancy only: one lost batch would otherwise give hundreds.

use super::workload::{Expected, Posting, Sum, Windows};
use crate::checks::Violation;
use keystead::stream::Windowed;
use std::collections::BTreeMap;

pub(super) const ONCE: &str = "each event once";
const COMPLETE: &str = "windows are complete";
const NEVER_EARLY: &str = "watermarks are never early";
const QUERIES: &str = "queries never go back";

/// One answer about an account's balance.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    /// "state" or "map".
    pub from: &'static str,
    pub account: u64,
    /// The highest count that was known to be committed there before the query began.
    pub at_least: u64,
    pub balance: Sum,
}

/// What is read from the grid at the end.
#[derive(Debug, Default)]
pub(super) struct Stored {
    pub state: BTreeMap<u64, Sum>,
    pub map: BTreeMap<u64, Sum>,
    pub dead_letters: Vec<u64>,
    /// The number of keys that still have window state.
    pub open_windows: usize,
    /// From `show`: the first stage's input, and the sums over all stages.
    pub events_in: u64,
    pub late: u64,
}

/// Everything that was observed of one run.
#[derive(Debug, Default)]
pub(super) struct Observed {
    pub journal: Vec<Posting>,
    pub subscribed: Vec<Posting>,
    pub totals: Vec<Windowed<u64, Sum>>,
    pub summaries: Vec<Windowed<u64, Sum>>,
    pub reads: Vec<Read>,
    pub stored: Stored,
}

pub(super) fn check(expected: &Expected, observed: &Observed) -> Vec<Violation> {
    let Observed { journal, subscribed, totals, summaries, reads, stored } = observed;
    let ids = |postings: &[Posting]| postings.iter().map(|posting| posting.id).collect::<Vec<_>>();
    let late = journal.iter().find(|posting| posting.is_late);
    let (events_in, exchanged) = (stored.events_in, expected.exchanged);
    let findings = [
        (ONCE, "the journal", each_once(&expected.posted, &ids(journal)).or_else(|| broken_chain(journal))),
        (ONCE, "the subscription", each_once(&expected.posted, &ids(subscribed))),
        (ONCE, "the subscription and the journal", difference(&by_account(journal), &by_account(subscribed))),
        (ONCE, "the state", difference(&expected.balances, &stored.state)),
        (ONCE, "the map", difference(&expected.balances, &stored.map)),
        (ONCE, "the dead letters", each_once(&expected.poisoned, &stored.dead_letters)),
        (ONCE, "the figures", (events_in != exchanged).then(|| format!("{events_in} events in, not {exchanged}"))),
        (NEVER_EARLY, "the first stage", late.map(|posting| format!("event {} was late", posting.id))),
        (NEVER_EARLY, "the windows", (stored.late > 0).then(|| format!("{} events were late", stored.late))),
        (COMPLETE, "the totals", wrong_window(&expected.totals, totals)),
        (COMPLETE, "the summaries", wrong_window(&expected.summaries, summaries)),
        (COMPLETE, "the state", (stored.open_windows > 0).then(|| format!("{} keys are left", stored.open_windows))),
        (QUERIES, "a query", wrong_read(reads, journal)),
    ];
    let violation = |(check, place, what): (_, _, Option<String>)| Some((check, format!("{place}: {}", what?)));
    findings.into_iter().filter_map(violation).map(|(check, what)| Violation { check, what }).collect()
}

fn each_once(expected: &[u64], found: &[u64]) -> Option<String> {
    let mut counts: BTreeMap<u64, (u32, u32)> = BTreeMap::new();
    expected.iter().for_each(|id| counts.entry(*id).or_default().0 += 1);
    found.iter().for_each(|id| counts.entry(*id).or_default().1 += 1);
    let (id, (wanted, times)) = counts.into_iter().find(|(_, (wanted, times))| wanted != times)?;
    Some(format!("event {id} is there {times} times, not {wanted}; {} events of {}", found.len(), expected.len()))
}

/// Each posting's balance must be the one before it plus its own event: no output is from a step that was undone.
fn broken_chain(postings: &[Posting]) -> Option<String> {
    let mut balances: BTreeMap<u64, Sum> = BTreeMap::new();
    postings.iter().find_map(|Posting { id, account, balance, .. }| {
        let wanted = balances.entry(*account).or_default();
        wanted.add(Sum::of(*id));
        (wanted != balance).then(|| format!("event {id} gave account {account} {balance:?}, not {wanted:?}"))
    })
}

/// The id and balance of the postings, by account and position among that account's.
fn by_account(postings: &[Posting]) -> BTreeMap<(u64, u64), (u64, Sum)> {
    let mut counts: BTreeMap<u64, u64> = BTreeMap::new();
    let place = |posting: &Posting| {
        let count = counts.entry(posting.account).or_default();
        *count += 1;
        ((posting.account, *count), (posting.id, posting.balance))
    };
    postings.iter().map(place).collect()
}

fn difference<K, V>(expected: &BTreeMap<K, V>, found: &BTreeMap<K, V>) -> Option<String>
where
    K: Ord + std::fmt::Debug,
    V: PartialEq + std::fmt::Debug,
{
    let key = expected.keys().chain(found.keys()).find(|key| expected.get(key) != found.get(key))?;
    Some(format!("{key:?} has {:?}, not {:?}", found.get(key), expected.get(key)))
}

fn wrong_window(expected: &Windows, fired: &[Windowed<u64, Sum>]) -> Option<String> {
    let mut found = Windows::new();
    let twice = fired.iter().find(|window| found.insert((window.key, window.start.0), window.value).is_some());
    twice.map(|window| format!("{window:?} fired again")).or_else(|| difference(expected, &found))
}

/// An answer must be a balance that its account really had, and not older than one that was known before.
fn wrong_read(reads: &[Read], journal: &[Posting]) -> Option<String> {
    let history = by_account(journal);
    reads.iter().find_map(|read| {
        let had = history.get(&(read.account, read.balance.count)).map_or(Sum::default(), |(_, balance)| *balance);
        let Read { from, account, at_least, balance } = read;
        let what = format!("account {account} had {balance:?} in the {from}");
        if balance.count < *at_least {
            return Some(format!("{what}, after a count of {at_least} had been seen"));
        }
        (had != *balance).then(|| format!("{what}, which the journal does not have"))
    })
}

#[cfg(test)]
mod tests {
    use super::super::workload::{Origin, Workload};
    use super::*;
    use keystead::stream::Timestamp;

    fn correct(workload: &Workload, expected: &Expected) -> Observed {
        let mut balances: BTreeMap<u64, Sum> = BTreeMap::new();
        let post = |&id: &u64| {
            let account = workload.entry([Origin::Generator, Origin::Push][id as usize % 2], id / 2).account;
            let balance = balances.entry(account).or_default();
            balance.add(Sum::of(id));
            Posting { id, account, balance: *balance, is_late: false, memo: String::new() }
        };
        let journal: Vec<Posting> = expected.posted.iter().map(post).collect();
        let fired = |windows: &Windows| {
            let window = |(&(key, start), &value)| Windowed { key, start: Timestamp(start), end: Timestamp(0), value };
            windows.iter().map(window).collect()
        };
        let stored = Stored {
            state: balances.clone(),
            map: balances,
            dead_letters: expected.poisoned.clone(),
            events_in: expected.exchanged,
            ..Stored::default()
        };
        let reads = vec![Read { from: "state", account: journal[0].account, at_least: 1, balance: journal[0].balance }];
        let (totals, summaries) = (fired(&expected.totals), fired(&expected.summaries));
        Observed { subscribed: journal.clone(), journal, totals, summaries, reads, stored }
    }

    #[test]
    fn a_correct_run_passes_and_each_discrepancy_is_found_by_its_check() {
        let workload = Workload { rate: 120, ..Workload::draw(1) };
        let expected = workload.expected();
        assert_eq!(check(&expected, &correct(&workload, &expected)), []);
        type Damage = fn(&mut Observed);
        let damages: [(&str, Damage); 15] = [
            (ONCE, |run| run.journal.push(run.journal[0].clone())),
            (ONCE, |run| run.journal[9].balance.checksum ^= 1),
            (ONCE, |run| run.subscribed.truncate(9)),
            (ONCE, |run| run.subscribed.reverse()),
            (ONCE, |run| run.stored.state.clear()),
            (ONCE, |run| run.stored.map.values_mut().for_each(|balance| balance.count += 1)),
            (ONCE, |run| run.stored.dead_letters.push(run.stored.dead_letters[0])),
            (ONCE, |run| run.stored.events_in += 1),
            (NEVER_EARLY, |run| run.journal[3].is_late = true),
            (NEVER_EARLY, |run| run.stored.late = 1),
            (COMPLETE, |run| run.totals.push(run.totals[0].clone())),
            (COMPLETE, |run| run.summaries[0].value.count -= 1),
            (COMPLETE, |run| run.stored.open_windows = 1),
            (QUERIES, |run| run.reads[0].at_least = 2),
            (QUERIES, |run| run.reads[0].balance.checksum ^= 1),
        ];
        for (at, (name, damage)) in damages.into_iter().enumerate() {
            let mut run = correct(&workload, &expected);
            damage(&mut run);
            let found = check(&expected, &run);
            assert!(!found.is_empty() && found.iter().all(|violation| violation.check == name), "{at}: {found:?}");
        }
    }
}
