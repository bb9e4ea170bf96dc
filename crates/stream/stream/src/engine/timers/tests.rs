//! Timers behind a horizon, against a plain set of all of them.

use super::*;
use crate::engine::{MapValue, MemoryHost, StoredRow};
use bytes::Bytes;
use proptest::prelude::*;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

const ID: u32 = 7;
const WINDOW: usize = 2;
/// The shard has the slots 3 and 4, and its operator state.
const SLOTS: [u16; 3] = [3, 4, 0xFFFF];

#[derive(Default)]
struct Indexed {
    own: MemoryHost,
    of_others: Vec<Bytes>,
    has_index: bool,
    scans: AtomicUsize,
}

impl Host for Indexed {
    fn get(&self, row: &[u8]) -> Result<Option<Bytes>> {
        self.own.get(row)
    }
    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<StoredRow>> {
        self.scans.fetch_add(1, Relaxed);
        self.own.scan(prefix, from, limit)
    }
    fn scan_slots(&self, table: Table, id: u32, after: Option<&[u8]>, limit: usize) -> Result<Vec<StoredRow>> {
        self.own.scan_slots(table, id, after, limit)
    }
    fn lookup(&self, _: &str, _: &[u8]) -> Result<Option<MapValue>> {
        Ok(None)
    }
    fn timer_index(&self) -> Option<&dyn TimerIndex> {
        self.has_index.then_some(self)
    }
}

impl TimerIndex for Indexed {
    fn window(&self) -> usize {
        WINDOW
    }
    fn slots(&self) -> RangeInclusive<u16> {
        3..=4
    }
    fn timers_from(&self, position: &[u8], limit: usize) -> Result<Vec<Bytes>> {
        let keyed = self.own.rows.keys().filter(|row| row[0] != 0xFF).chain(&self.of_others);
        let index = BTreeSet::from_iter(keyed.filter_map(|row| rows::timer_order(row)));
        let found = index.into_iter().filter(|key| &key[..] >= position && key[..5] == position[..5]);
        Ok(found.take(limit).map(|key| Bytes::from(key).slice(rows::TIMER_ORDER_HEAD..)).collect())
    }
}

/// Domain, time, slot and tag.
type Plain = (usize, i64, u16, u8);

#[derive(Clone, Debug)]
enum Action {
    Set(Plain),
    Delete(Plain),
    Pop(usize),
    Commit,
    Undo,
    Reload,
    MoveToDisk,
}

fn action() -> impl Strategy<Value = Action> {
    let timer = || (0usize..2, -3i64..4, prop::sample::select(&SLOTS[..]), 0u8..2);
    prop_oneof![
        12 => timer().prop_map(Action::Set),
        5 => timer().prop_map(Action::Delete),
        5 => (0usize..2).prop_map(Action::Pop),
        4 => Just(Action::Commit),
        1 => Just(Action::Undo),
        1 => Just(Action::Reload),
        1 => Just(Action::MoveToDisk),
    ]
}

fn scope(slot: u16) -> Scope<'static> {
    Scope { slot, key: b"" }
}

fn commit(timers: &mut Timers, host: &mut Indexed) {
    let mut writes = Writes::default();
    timers.write_changes(&mut writes);
    timers.keep_changes();
    host.own.apply(&writes);
    timers.fit(host).unwrap();
}

/// Ends steps until the first timer comes. Returns whether it had to.
fn pop(timers: &mut Timers, host: &mut Indexed, all: &BTreeSet<Plain>, domain: usize) -> bool {
    let first = all.iter().find(|timer| timer.0 == domain).copied();
    for steps in 0..20 {
        let next = timers.next(DOMAINS[domain]);
        assert!(first.is_none_or(|first| next.is_some_and(|next| next.0 <= first.1)), "{next:?} after {first:?}");
        let popped = timers.pop(DOMAINS[domain]).map(|it| (domain, it.time.0, it.scope().slot, it.tag()[0]));
        if popped.is_some() || next.is_none() {
            assert_eq!((popped, next.map(|next| next.0)), (first, first.map(|first| first.1)));
            return steps > 0;
        }
        commit(timers, host);
    }
    panic!("the horizon does not move");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: prop::test_runner::RngSeed::Fixed(53), ..Default::default() })]

    #[test]
    fn timers_fire_once_and_in_order_behind_a_horizon(
        actions in prop::collection::vec(action(), 0..200),
        others in prop::collection::vec((0usize..2, -3i64..4, prop::sample::select(&[0u16, 2, 5, 9][..]), 0u8..9), 0..200),
    ) {
        let mut host = Indexed::default();
        let mut timers = Timers::load(&host, ID).unwrap();
        let row = |(domain, time, slot, tag): Plain| timers.timer(DOMAINS[domain], scope(slot), Timestamp(time), &[tag]).row;
        host.of_others = others.into_iter().map(|timer| Bytes::copy_from_slice(&row(timer).0)).collect();
        let (mut all, mut committed) = (BTreeSet::new(), BTreeSet::new());
        let drain = (0..84).map(|at| Action::Pop(at % 2));
        for action in actions.into_iter().chain(drain).chain([Action::Commit]) {
            match action {
                Action::Set(timer @ (domain, time, slot, tag)) => {
                    timers.set(DOMAINS[domain], scope(slot), Timestamp(time), &[tag]);
                    all.insert(timer);
                }
                Action::Delete(timer @ (domain, time, slot, tag)) => {
                    timers.delete(DOMAINS[domain], scope(slot), Timestamp(time), &[tag]);
                    all.remove(&timer);
                }
                Action::Pop(domain) => {
                    if pop(&mut timers, &mut host, &all, domain) {
                        committed = all.clone();
                    }
                    if let Some(first) = all.iter().find(|timer| timer.0 == domain).copied() {
                        all.remove(&first);
                    }
                }
                Action::Commit | Action::MoveToDisk => {
                    host.has_index |= matches!(action, Action::MoveToDisk);
                    commit(&mut timers, &mut host);
                    committed = all.clone();
                    assert_eq!(host.own.rows.len(), all.len());
                }
                Action::Undo => {
                    timers.undo_changes();
                    all = committed.clone();
                }
                Action::Reload => (timers, all) = (Timers::load(&host, ID).unwrap(), committed.clone()),
            }
        }
        assert!(host.own.rows.is_empty());
    }
}

#[test]
fn a_stage_holds_only_its_window() {
    let mut host = Indexed { has_index: true, ..Indexed::default() };
    let mut timers = Timers::load(&host, ID).unwrap();
    (0..100).for_each(|time| timers.set(TimeDomain::Event, scope(3), Timestamp(time), &[0]));
    commit(&mut timers, &mut host);
    assert_eq!([timers.bytes(), Timers::load(&host, ID).unwrap().bytes()], [WINDOW * BYTES_PER_TIMER; 2]);
}

#[test]
fn timers_without_a_key_are_read_once() {
    let mut host = Indexed { has_index: true, ..Indexed::default() };
    let mut timers = Timers::load(&host, ID).unwrap();
    let mut all = BTreeSet::from_iter((0..100).map(|time| (0, time, 0xFFFF, 0)));
    all.iter().for_each(|timer| timers.set(TimeDomain::Event, Scope::OPERATOR, Timestamp(timer.1), &[0]));
    commit(&mut timers, &mut host);
    while !all.is_empty() {
        pop(&mut timers, &mut host, &all, 0);
        all.pop_first();
        commit(&mut timers, &mut host);
    }
    assert_eq!(host.scans.load(Relaxed), 1);
}

#[test]
fn the_key_in_the_index_keeps_its_bytes() {
    let timers = Timers::load(&MemoryHost::default(), ID).unwrap();
    let row = timers.timer(TimeDomain::Processing, Scope { slot: 3, key: b"k" }, Timestamp(258), b"t").row.0;
    let golden = b"\0\0\0\x07\x01\x80\0\0\0\0\0\x01\x02\0\x03\x07\0\0\0\x07\x01k\x01\0\0\0\0\0\0\x01\x02t";
    assert_eq!(rows::timer_order(&row).unwrap(), golden);
}
