//! Every kind of keyed state against plain collections, with and without a time to live, and its stored bytes.

use keystead_stream::testing::{OperatorHarness, Setup};
use keystead_stream::*;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Change {
    /// Sets the value, and adds to the list, the sum and the maximum.
    Add(i64),
    Insert(i8, i64),
    Remove(i8),
    Clear,
    /// Adds this many elements to the list and the map, and emits nothing.
    Fill(i64),
    Read,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Contents {
    value: Option<i64>,
    list: Vec<i64>,
    map: Vec<(i64, i64)>,
    sum: Option<i64>,
    max: Option<i64>,
}

struct AllKinds {
    value: ValueState<i64>,
    list: ListState<i64>,
    map: MapState<i64, i64>,
    sum: ReducingState<i64>,
    max: AggregatingState<i64, i64>,
}

impl KeyedProcess<u8, (u8, Change)> for AllKinds {
    type Out = Contents;

    fn on_event(&mut self, (_, change): (u8, Change), cx: &mut Keyed<u8, Contents>) -> Result<()> {
        match change {
            Change::Add(number) => {
                self.value.set(cx, number);
                self.list.push(cx, number);
                self.sum.add(cx, number);
                self.max.add(cx, &number);
            }
            Change::Insert(key, number) => self.map.insert(cx, &key.into(), number),
            Change::Remove(key) => self.map.remove(cx, &key.into()),
            Change::Clear => {
                self.value.clear(cx);
                self.list.clear(cx);
                self.map.clear(cx);
                self.sum.clear(cx);
                self.max.clear(cx);
            }
            Change::Fill(count) => {
                let first = self.list.len(cx)? as i64;
                for number in first..first + count {
                    self.list.push(cx, number);
                    self.map.insert(cx, &number, number);
                }
                return Ok(());
            }
            Change::Read => {}
        }
        let (value, sum) = (self.value.get(cx)?.copied(), self.sum.get(cx)?.copied());
        let (list, map) = (self.list.to_vec(cx)?, self.map.to_vec(cx)?);
        assert_eq!((self.list.len(cx)?, self.list.is_empty(cx)?), (list.len() as u64, list.is_empty()));
        assert_eq!(self.map.is_empty(cx)?, map.is_empty());
        assert_eq!(self.map.get(cx, &1)?, map.iter().find(|entry| entry.0 == 1).map(|entry| entry.1));
        assert_eq!(self.map.cursor_from(&0).next(cx)?, map.iter().find(|entry| entry.0 >= 0).copied());
        let max = self.max.get(cx)?;
        cx.emit(Contents { value, list, map, sum, max });
        Ok(())
    }
}

type Subject = OperatorHarness<(u8, Change), Contents>;

const TTL: Duration = Duration::from_secs(4);

fn subject(setup: Setup, has_ttl: bool) -> Result<Subject> {
    setup.operator(|changes: Stream<(u8, Change)>| {
        changes.key_by(|change| change.0).process("all", move |state| match has_ttl {
            false => AllKinds {
                value: state.value("value"),
                list: state.list("list"),
                map: state.map("map"),
                sum: state.reducing("sum", |a, b| a + b),
                max: state.aggregating("max", max(|number: &i64| *number)),
            },
            true => AllKinds {
                value: state.value_with_ttl("value", TTL),
                list: state.list_with_ttl("list", TTL),
                map: state.map_with_ttl("map", TTL),
                sum: state.reducing_with_ttl("sum", TTL, |a, b| a + b),
                max: state.aggregating_with_ttl("max", TTL, max(|number: &i64| *number)),
            },
        })
    })
}

fn query(h: &mut Subject, key: u8) -> Result<Contents> {
    Ok(Contents {
        value: h.state("all", "value", &key)?,
        list: h.state("all", "list", &key)?.unwrap_or_default(),
        map: h.state::<BTreeMap<i64, i64>>("all", "map", &key)?.into_iter().flatten().collect(),
        sum: h.state("all", "sum", &key)?,
        max: h.state("all", "max", &key)?,
    })
}

/// One key's state, with the time of each write.
#[derive(Default)]
struct Model {
    /// Value, sum and maximum.
    folded: Option<(Timestamp, [i64; 3])>,
    list: Vec<(Timestamp, i64)>,
    map: BTreeMap<i64, (Timestamp, i64)>,
}

impl Model {
    fn apply(&mut self, change: Change, now: Timestamp, has_ttl: bool) -> Contents {
        let is_live = |written: Timestamp| !has_ttl || now < written + TTL;
        self.folded = self.folded.filter(|folded| is_live(folded.0));
        self.list.retain(|element| is_live(element.0));
        self.map.retain(|_, entry| is_live(entry.0));
        match change {
            Change::Add(n) => {
                self.folded = Some((now, self.folded.map_or([n; 3], |(_, [_, sum, max])| [n, sum + n, max.max(n)])));
                self.list.push((now, n));
            }
            Change::Insert(key, number) => _ = self.map.insert(key.into(), (now, number)),
            Change::Remove(key) => _ = self.map.remove(&key.into()),
            Change::Clear => *self = Model::default(),
            Change::Fill(_) | Change::Read => {}
        }
        let [value, sum, max] = [0, 1, 2].map(|at| self.folded.map(|folded| folded.1[at]));
        let list = self.list.iter().map(|element| element.1).collect();
        Contents { value, list, map: self.map.iter().map(|(key, entry)| (*key, entry.1)).collect(), sum, max }
    }
}

fn follows_the_model(setup: Setup, has_ttl: bool, steps: &[(u8, Change, u32)]) -> Result<()> {
    let (mut h, mut models, mut expected) = (subject(setup, has_ttl)?, <[Model; 3]>::default(), Vec::new());
    for &(key, change, pause) in steps {
        if pause > 0 {
            h.advance_time(pause * Duration::from_millis(500))?;
            assert_eq!(query(&mut h, key)?, models[usize::from(key)].apply(Change::Read, h.now(), has_ttl));
        }
        h.send(Timestamp(0), (key, change))?;
        expected.push(models[usize::from(key)].apply(change, h.now(), has_ttl));
    }
    assert_eq!(h.output()?, expected);
    match has_ttl {
        true => h.advance_time(TTL + TTL / 2)?,
        false => (0..3).try_for_each(|key| h.send(Timestamp(0), (key, Change::Clear)))?,
    }
    assert_eq!(h.stored_rows("all")?, 0);
    Ok(())
}

fn step() -> impl Strategy<Value = (u8, Change, u32)> {
    let change = prop_oneof![
        5 => (-99..99_i64).prop_map(Change::Add),
        5 => (-3..3_i8, 0..99_i64).prop_map(|(key, number)| Change::Insert(key, number)),
        2 => (-3..3_i8).prop_map(Change::Remove),
        1 => Just(Change::Clear),
        2 => Just(Change::Read),
    ];
    (0..3_u8, change, prop_oneof![2 => Just(0), 1 => 1..5_u32])
}

proptest! {
    #![proptest_config(Config { cases: 24, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn state_equals_plain_collections(steps in prop::collection::vec(step(), 0..80)) {
        for setup in Setup::both() {
            for has_ttl in [false, true] {
                follows_the_model(setup, has_ttl, &steps).unwrap();
            }
        }
    }
}

/// A list and a map whose deletes would not fit into one step.
fn filled(setup: Setup, has_ttl: bool) -> Result<Subject> {
    let mut h = subject(setup, has_ttl)?;
    for _ in 0..4 {
        h.send(Timestamp(0), (1, Change::Fill(4_000)))?;
        h.commit()?;
    }
    assert_eq!(query(&mut h, 1)?.list, (0..16_000).collect::<Vec<_>>());
    Ok(h)
}

/// Lets the postponed pieces of a cleanup run, and returns how many rows each left.
fn cleanup(h: &mut Subject) -> Result<Vec<usize>> {
    (0..8).map(|_| h.advance_time(Duration::from_millis(1)).and_then(|()| h.stored_rows("all"))).collect()
}

#[test]
fn a_large_collection_is_cleared_at_once_and_deleted_in_pieces() -> Result<()> {
    for setup in Setup::both() {
        let mut h = filled(setup, false)?;
        for change in [Change::Clear, Change::Add(7), Change::Insert(2, 8)] {
            h.send(Timestamp(0), (1, change))?;
        }
        let after = Contents { value: Some(7), list: vec![7], map: vec![(2, 8)], sum: Some(7), max: Some(7) };
        assert_eq!(h.output()?.pop().as_ref(), Some(&after));
        assert_eq!(query(&mut h, 1)?, after);
        let left = cleanup(&mut h)?;
        assert!(left[0] > 8_000 && left[7] == 7, "five values and two headers stay: {left:?}");
        assert_eq!(query(&mut h, 1)?, after);
        h.send(Timestamp(0), (1, Change::Clear))?;
        assert_eq!(h.stored_rows("all")?, 0);
    }
    Ok(())
}

#[test]
fn a_sweep_continues_over_steps_without_events() -> Result<()> {
    let mut h = filled(Setup::restoring(), true)?;
    h.advance_time(TTL)?;
    assert_eq!(query(&mut h, 1)?, Contents::default());
    let left = cleanup(&mut h)?;
    assert!(left[0] > 1_000 && left[7] == 0, "{left:?}");
    Ok(())
}

#[test]
fn rows_have_golden_bytes() -> Result<()> {
    for (has_ttl, stamp) in [(false, &b"\0"[..]), (true, b"\x01\0\0\0\0\0\0\x01\x02")] {
        let mut h = subject(Setup::restoring(), has_ttl)?;
        h.set_time(Timestamp(258))?;
        h.send(Timestamp(0), (9, Change::Add(5)))?;
        h.send(Timestamp(0), (9, Change::Insert(-1, 6)))?;
        let key = b"\0\0\0\0\0\0\0\x09".to_vec();
        let row = |sub: &[u8], value: &[u8]| (key.clone(), sub.to_vec(), [stamp, value].concat());
        assert_eq!(h.state_rows("all", "value")?, [row(b"", b"\x05")]);
        assert_eq!(h.state_rows("all", "sum")?, [row(b"", b"\x05")]);
        assert_eq!(h.state_rows("all", "max")?, [row(b"", b"\x01\x05")]);
        assert_eq!(h.state_rows("all", "list")?, [row(&[0; 12], b"\x05"), (key.clone(), vec![0xFF], vec![0, 0, 1])]);
        assert_eq!(h.state_rows("all", "map")?, [row(b"\0\0\0\0\x7F\xFF\xFF\xFF\xFF\xFF\xFF\xFF", b"\x06")]);
    }
    Ok(())
}

#[test]
fn state_that_cannot_be_stored_fails_only_its_event() -> Result<()> {
    struct Keep(ValueState<Option<Option<String>>>, MapState<String, u8>);
    impl KeyedProcess<(), usize> for Keep {
        type Out = usize;
        fn on_event(&mut self, length: usize, cx: &mut Keyed<(), usize>) -> Result<()> {
            self.0.set(cx, Some((length > 0).then(|| "x".repeat(length))));
            self.1.insert(cx, &"x".repeat(length % 10_000), 0);
            cx.emit(length);
            Ok(())
        }
    }
    let mut h = Setup::restoring().operator(|lengths: Stream<usize>| {
        lengths.pipeline().on_error(ErrorPolicy::DeadLetter);
        lengths.key_by(|_| ()).process("keep", |state| Keep(state.value("value"), state.map("map")))
    })?;
    [0, 5_000, 2_000_000, 3].into_iter().try_for_each(|length| h.send(Timestamp(0), length))?;
    assert_eq!(h.output()?, [3]);
    let letters = h.dead_letters()?;
    assert_eq!(letters.len(), 3);
    for (letter, cause) in letters.iter().zip(["Some(None)", "the limit is 4096", "1 MiB"]) {
        assert!(letter.error.contains(cause), "{letter:?}");
    }
    Ok(())
}
