//! `GROUP BY` without a window.

use super::*;
use crate::dataflow::testing::apply;
use crate::plan::Group;

fn group(aggregates: Vec<Aggregate>) -> Case {
    Case::new(Op::Group(Group { keys: vec![0], aggregates }))
}

#[test]
fn groups_follow_inserts_and_retractions() {
    let mut calls = unordered_calls();
    calls.extend(["first_value", "last_value", "array_agg"].map(call));
    for (seed, mode, is_updating) in (0..4).flat_map(|seed| MODES.map(|mode| (seed, mode, seed > 0))) {
        let mut bench = Case { is_updating, ..group(calls.clone()) }.start(mode);
        let (mut rng, mut table, mut changes) = (StdRng::seed_from_u64(seed), Vec::new(), Vec::new());
        // The table grows beyond a page of rows per key, then shrinks to nothing.
        for round in 0..30 {
            let inserts = if !is_updating {
                10
            } else if round < 12 {
                9
            } else {
                0
            };
            (0..30).for_each(|_| change(&mut bench, &mut rng, &mut table, [100, 3][seed as usize % 2], inserts));
            changes.extend(bench.take().unwrap());
            let expected = [0, 1].map(Value::Int).into_iter().filter_map(|key| {
                let rows: Vec<Row> = table.iter().filter(|row| row[0] == key).cloned().collect();
                (!rows.is_empty()).then(|| [vec![key], aggregate(&calls, &rows)].concat())
            });
            assert_eq!(apply(changes.clone()), expected.collect::<Vec<_>>(), "seed {seed}, {mode:?}, round {round}");
        }
        if is_updating {
            table.into_iter().for_each(|row| bench.send(0, Kind::Delete, 0, row).unwrap());
            assert_eq!(stored_rows(&mut bench), 0);
        }
    }
}

#[test]
fn a_step_emits_one_change_per_key_and_none_for_an_equal_result() {
    let mut bench = group(vec![call("max")]).start(Mode::Batched);
    (0..100).for_each(|value| bench.insert(0, 0, row([7, value])).unwrap());
    assert_eq!(bench.take().unwrap(), [(Kind::Insert, row([7, 99]))]);
    bench.insert(0, 0, row([7, 5])).unwrap();
    assert_eq!(bench.take().unwrap(), []);
    (100..200).for_each(|value| bench.insert(0, 0, row([7, value])).unwrap());
    assert_eq!(bench.take().unwrap(), [(Kind::UpdateBefore, row([7, 99])), (Kind::UpdateAfter, row([7, 199]))]);
}

#[test]
fn distinct_calls_with_filters_share_one_set() {
    let filtered = Aggregate { filter: Some(2), ..distinct("count") };
    for mode in MODES {
        let mut bench = Case { width: 3, ..group(vec![distinct("count"), filtered.clone()]) }.start(mode);
        for (value, passes) in
            [(1, Value::Bool(false)), (1, Value::Bool(true)), (1, Value::Bool(true)), (2, Value::Null)]
        {
            bench.insert(0, 0, vec![Value::Int(7), Value::Int(value), passes]).unwrap();
        }
        assert_eq!(apply(bench.take().unwrap()), [row([7, 2, 1])]);
        assert_eq!(stored_rows(&mut bench), 3, "the header and two values");
    }
}

#[test]
fn an_overflow_is_an_error() {
    let mut bench = group(vec![call("sum")]).start(Mode::Restoring);
    bench.insert(0, 0, row([7, i64::MAX])).unwrap();
    let error = bench.insert(0, 0, row([7, 1])).and_then(|()| bench.take().map(drop)).unwrap_err();
    assert_eq!((error.cause(), error.is_about_one_event()), ("SUM overflows BIGINT", true));
}

#[test]
fn retractions_of_unknown_rows_leave_nothing_behind() {
    let mut bench = group(vec![call("min")]).updating().start(Mode::Restoring);
    bench.send(0, Kind::Delete, 0, row([7, 1])).unwrap();
    bench.insert(0, 0, row([7, 2])).unwrap();
    bench.send(0, Kind::Delete, 0, row([7, 3])).unwrap();
    assert_eq!(bench.take().unwrap(), [(Kind::Insert, row([7, 2])), (Kind::Delete, row([7, 2]))]);
    assert_eq!(stored_rows(&mut bench), 0);
}

#[test]
fn an_idle_group_expires_and_its_set_is_deleted_in_pieces() {
    for mode in [Mode::Batched, Mode::Cold] {
        let mut bench = Case { ttl_ms: Some(10_000), ..group(vec![distinct("count")]) }.start(mode);
        set_time(&mut bench, 1_000);
        (0..20_000).for_each(|value| bench.insert(0, 0, row([7, value])).unwrap());
        bench.insert(0, 0, row([8, 0])).unwrap();
        set_time(&mut bench, 10_999);
        bench.take().unwrap();
        bench.insert(0, 0, row([8, 0])).unwrap();
        assert_eq!(bench.take().unwrap(), [(Kind::UpdateBefore, row([8, 1])), (Kind::UpdateAfter, row([8, 1]))]);

        set_time(&mut bench, 11_000);
        bench.insert(0, 0, row([7, 19_999])).unwrap();
        assert_eq!(bench.take().unwrap(), [(Kind::Insert, row([7, 1]))]);
        (11_001..11_020).for_each(|now| set_time(&mut bench, now));
        assert_eq!(bench.harness.state_rows("op", "rows").unwrap().len(), 2, "the new generation is spared");
        set_time(&mut bench, 30_000);
        assert_eq!((bench.take().unwrap(), stored_rows(&mut bench)), (Vec::new(), 0));
        assert!(bench.harness.largest_step("op").unwrap() < 256 << 10);
    }
}

#[test]
fn distinct_rows_with_a_time_to_live_are_not_updated() {
    let mut bench = Case { ttl_ms: Some(10_000), ..group(Vec::new()) }.start(Mode::Batched);
    set_time(&mut bench, 1_000);
    bench.insert(0, 0, row([7, 0])).unwrap();
    assert_eq!(bench.take().unwrap(), [(Kind::Insert, row([7]))]);
    bench.insert(0, 0, row([7, 1])).unwrap();
    assert_eq!(bench.take().unwrap(), []);
}

#[test]
fn a_sweep_over_many_keys_continues_in_later_steps() {
    let mut bench = Case { ttl_ms: Some(1_000), ..group(vec![count_rows()]) }.start(Mode::Batched);
    (0..5_000).for_each(|key| bench.insert(0, 0, row([key, 0])).unwrap());
    set_time(&mut bench, 5_000);
    assert!((1..5_000).contains(&stored_rows(&mut bench)));
    (5_001..5_004).for_each(|now| set_time(&mut bench, now));
    assert_eq!(stored_rows(&mut bench), 0);
}

#[test]
fn percentiles_follow_inserts_and_retractions() {
    let shares = [0.5, 0.0, 1.0, 0.875];
    let all = Aggregate { arguments: vec![1, 2, 3], ..call("percentile") };
    let case = Case { width: 4, ..group(vec![all.clone(), Aggregate { distinct: true, ..all }]) }.updating();
    let expected = |table: &[(i32, i64)]| {
        let copies = table.iter().flat_map(|(value, frequency)| (0..*frequency).map(|_| f64::from(*value)));
        let values: Vec<f64> = copies.collect();
        let at = |share: f64| {
            let position = share * (values.len() - 1) as f64;
            let (low, high) = (values[position as usize], values[position.ceil() as usize]);
            Value::Float(low + (high - low) * position.fract())
        };
        if values.is_empty() { Value::Null } else { Value::List(shares.map(at).to_vec()) }
    };
    for (mode, spread) in MODES.into_iter().flat_map(|mode| [(mode, 3), (mode, 200)]) {
        let (mut bench, mut rng, mut table, mut changes) =
            (case.start(mode), StdRng::seed_from_u64(51), Vec::new(), Vec::new());
        for step in 0.. {
            let (kind, (value, frequency)) = if step < 150 && (table.len() < 2 || rng.random_ratio(5, 6)) {
                table.push((rng.random_range(-spread..spread), rng.random_range(-1..5)));
                (Kind::Insert, table[table.len() - 1])
            } else {
                (Kind::Delete, table.swap_remove(rng.random_range(0..table.len())))
            };
            let argument = Value::List(shares.map(Value::Float).to_vec());
            bench
                .send(0, kind, 0, vec![Value::Int(0), Value::Float(value.into()), argument, Value::Int(frequency)])
                .unwrap();
            if table.is_empty() {
                break;
            }
            if rng.random_ratio(1, 5) {
                changes.extend(bench.take().unwrap());
                table.sort_unstable();
                let mut distinct = table.clone();
                distinct.dedup();
                assert_eq!(
                    apply(changes.clone()),
                    [[Value::Int(0), expected(&table), expected(&distinct)]],
                    "{mode:?}"
                );
            }
        }
        assert_eq!(stored_rows(&mut bench), 0);
    }
}
