//! The built-in aggregates, and running results.

use crate::windows::support::*;
use keystead_stream::testing::Setup;
use keystead_stream::*;
use std::collections::{BTreeMap, BTreeSet};

fn fold<T, A: Aggregate<T>>(aggregate: &A, events: impl IntoIterator<Item = T>) -> Result<A::Acc> {
    let mut acc = aggregate.accumulator();
    events.into_iter().try_for_each(|event| aggregate.add(&mut acc, &event))?;
    Ok(acc)
}

fn result<T, A: Aggregate<T>>(aggregate: A, events: impl IntoIterator<Item = T>) -> Result<A::Out> {
    aggregate.result(&fold(&aggregate, events)?)
}

/// The stored bytes, after checking that they decode, and that no shorter part of them does.
fn stored<T, A: Aggregate<T>>(aggregate: A, events: impl IntoIterator<Item = T>) -> Vec<u8> {
    let (mut bytes, mut again) = (Vec::new(), Vec::new());
    A::encode(&fold(&aggregate, events).unwrap(), &mut bytes).unwrap();
    let mut input = &[&bytes[..], b"rest"].concat()[..];
    A::encode(&A::decode(&mut input).unwrap(), &mut again).unwrap();
    assert_eq!((&again, input), (&bytes, &b"rest"[..]));
    for length in 0..bytes.len() {
        assert_eq!(A::decode(&mut &bytes[..length]).err().map(|error| error.kind()), Some(ErrorKind::Fatal));
    }
    bytes
}

#[test]
fn overflow_and_nan_are_errors() {
    assert_eq!(result(sum(|n: &u8| *n), [255, 255]), Ok(510_u64));
    assert_eq!(result(sum(|n: &f32| *n), [0.5, -2.0]), Ok(-1.5_f64));
    let error = result(sum(|n: &i64| *n), [i64::MAX, 1]).unwrap_err();
    assert_eq!(error.cause(), "the sum 9223372036854775807 + 1 is outside the range of i64");
    assert!(error.is_about_one_event());
    assert!(result(sum(|n: &i64| *n), [i64::MIN, -1]).is_err());
    assert!(sum(|n: &u64| *n).merge(&mut 1, &u64::MAX).is_err());
    assert!(result(sum(|n: &f64| *n), [f64::MAX, f64::MAX]).is_err());
    for events in [[f64::NAN, 1.0], [1.0, f64::NAN]] {
        assert!(result(sum(|n: &f64| *n), events).is_err());
        assert!(result(mean(|n: &f64| *n), events).is_err());
        assert!(result(min(|n: &f64| *n), events).is_err());
        assert!(result(max(|n: &f64| *n), events).is_err());
    }
    assert!(result(mean(|n: &i64| *n), []).is_err());
}

#[test]
fn merged_parts_equal_a_plain_loop() {
    let own = |n: &i64| *n;
    let all = (count(), sum(own), min(own), max(own), mean(own), distinct_count(own));
    for seed in 0..50 {
        let mut random = Random(seed);
        let numbers: Vec<i64> = (0..=random.below(300)).map(|_| random.below(200) - 100).collect();
        let (left, right) = numbers.split_at(random.below(numbers.len() as i64 + 1) as usize);
        let mut acc = fold(&all, left.to_vec()).unwrap();
        all.merge(&mut acc, &fold(&all, right.to_vec()).unwrap()).unwrap();
        let (count, total, set) = (numbers.len(), numbers.iter().sum::<i64>(), BTreeSet::from_iter(numbers));
        let (least, greatest) = (*set.first().unwrap(), *set.last().unwrap());
        let expected = (count as u64, total, least, greatest, total as f64 / count as f64, set.len() as u64);
        assert_eq!(all.result(&acc), Ok(expected), "seed {seed}");
    }
}

#[test]
fn distinct_count_is_exact_to_1000_and_close_above() {
    let distinct = distinct_count(|n: &u64| *n);
    assert_eq!(result(distinct, (0..1_000).chain(0..1_000)), Ok(1_000));
    for count in [1_001, 1_500, 4_000, 10_000, 30_000, 200_000] {
        let estimate = result(distinct, count..2 * count).unwrap();
        assert!(estimate > 1_000 && estimate.abs_diff(count) < count / 20, "{estimate} for {count}");
    }
    // Every pair of exact set and sketch.
    for (left, right) in [(0..600, 300..900), (0..700, 500..1_200), (0..50, 20..3_000), (0..2_000, 1_000..3_000)] {
        let whole = fold(&distinct, left.start..right.end).unwrap();
        for (first, second) in [(left.clone(), right.clone()), (right, left)] {
            let mut acc = fold(&distinct, first).unwrap();
            distinct.merge(&mut acc, &fold(&distinct, second).unwrap()).unwrap();
            assert_eq!(acc, whole);
        }
    }
}

#[test]
fn accumulators_have_golden_bytes() {
    let own = |n: &i64| *n;
    assert_eq!(stored((count(), sum(own), min(own), max(own)), [-100, 2]), b"\x02\xC3\x01\x01\xD0\x9C\x01\x02");
    assert_eq!(stored(sum(|n: &u32| *n), [300]), b"\xAC\x02");
    assert_eq!(stored((sum(|n: &f64| *n), mean(|n: &f64| *n)), [1.0]), b"\0\0\0\0\0\0\xF0\x3F\0\0\0\0\0\0\xF0\x3F\x01");
    assert_eq!(stored(min(|n: &Option<u8>| *n), [Some(1), None]), b"\x01\xC0");
    // The published XXH3-64 of the single byte 0, which is the MessagePack of the number 0.
    assert_eq!(stored(distinct_count(own), [0]), [&[1][..], &0xC44B_DFF4_074E_ECDB_u64.to_le_bytes()].concat());
    let sketch = stored(distinct_count(own), 0..5_000);
    assert_eq!((sketch.len(), &sketch[..2]), (4_098, &b"\x80\x20"[..]));
    assert_eq!(xxhash_rust::xxh3::xxh3_64(&sketch), 704_679_172_512_557_463);
}

#[test]
fn running_results_equal_a_plain_loop() {
    for setup in Setup::both() {
        let mut sums = keyed(setup, |events| events.aggregate("sum", total()));
        // Subtraction shows the order of the arguments.
        let mut reduced = keyed(setup, |events| events.reduce("less", |a, b| Event { value: a.value - b.value, ..b }));
        let (mut totals, mut last) = (BTreeMap::new(), BTreeMap::<u64, Event>::new());
        let (mut expected_sums, mut expected_reduced) = (Vec::new(), Vec::new());
        for step in script(&mut Random(1), Order::Late, 300) {
            let Step::Event(event) = step else { continue };
            sums.send(Timestamp(event.at), event).unwrap();
            reduced.send(Timestamp(event.at), event).unwrap();
            *totals.entry(event.key).or_insert(0) += event.value;
            expected_sums.push((Timestamp(event.at), (event.key, totals[&event.key])));
            let value = last.get(&event.key).map_or(event.value, |previous| previous.value - event.value);
            last.insert(event.key, Event { value, ..event });
            expected_reduced.push(last[&event.key]);
        }
        sums.end_input().unwrap();
        assert_eq!(sums.timed_output().unwrap(), expected_sums);
        assert_eq!(reduced.output().unwrap(), expected_reduced);
        for key in 0..=KEYS {
            assert_eq!(sums.state::<i64>("sum", "result", &key).unwrap(), totals.get(&key).copied());
            assert_eq!(reduced.state::<Event>("less", "result", &key).unwrap(), last.get(&key).copied());
        }
    }
}

#[test]
fn an_overflowing_event_is_set_aside_and_changes_nothing() {
    for setup in Setup::both() {
        let mut harness = keyed(setup, |events| {
            events.pipeline().on_error(ErrorPolicy::DeadLetter);
            events.aggregate("both", (count(), total()))
        });
        send(&mut harness, &[(0, 5), (1, i64::MAX), (2, 1)]);
        assert_eq!(harness.output().unwrap(), [(1, (1, 5)), (1, (2, 6))]);
        let letters = harness.dead_letters().unwrap();
        assert!(matches!(&letters[..], [letter] if letter.input.contains("\"at\":1")), "{letters:?}");
    }
}
