//! Top-N and deduplication.

use super::*;
use crate::dataflow::testing::apply;
use crate::plan::{Rank, RankOrder};

fn rank(order: RankOrder, range: (u64, u64), with_number: bool) -> Rank {
    Rank { keys: vec![0], order, range, with_number, window: None }
}

/// The rows in range of each key by descending value; of equal rows the earlier is first.
fn expected(rank: &Rank, table: &[Row]) -> Vec<Row> {
    let mut output = Vec::new();
    for key in [0, 1].map(Value::Int) {
        let mut rows: Vec<&Row> = table.iter().filter(|row| row[0] == key).collect();
        rows.sort_by(|a, b| b[1].cmp(&a[1]));
        for (number, row) in (1..=rank.range.1).zip(rows).filter(|(number, _)| *number >= rank.range.0) {
            output.push(row.iter().cloned().chain(rank.with_number.then_some(Value::Int(number as i64))).collect());
        }
    }
    sorted(output)
}

#[test]
fn rankings_follow_inserts_and_retractions() {
    let shapes = [((1, 1), false), ((1, 1), true), ((1, 3), true), ((1, 4), false), ((3, 5), false), ((60, 70), true)];
    for (seed, (range, with_number)) in (0..).zip(shapes) {
        let rank = rank(RankOrder::Columns(by_value(true)), range, with_number);
        for (mode, is_updating) in MODES.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
            let mut bench = Case { is_updating, ..Case::new(Op::Rank(rank.clone())) }.start(mode);
            let (mut rng, mut table, mut changes) = (StdRng::seed_from_u64(seed), Vec::new(), Vec::new());
            for round in 0..25 {
                let inserts = if !is_updating {
                    10
                } else if round < 12 {
                    9
                } else {
                    0
                };
                (0..20).for_each(|_| change(&mut bench, &mut rng, &mut table, [4, 200][seed as usize % 2], inserts));
                changes.extend(bench.take().unwrap());
                assert_eq!(apply(changes.clone()), expected(&rank, &table), "{rank:?}, {mode:?}, {is_updating}");
            }
            if is_updating {
                table.into_iter().for_each(|row| bench.send(0, Kind::Delete, 0, row).unwrap());
                assert_eq!(stored_rows(&mut bench), 0);
            } else {
                assert!(stored_rows(&mut bench) <= 2 * (1 + range.1 as usize), "only the best rows are kept");
            }
        }
    }
}

#[test]
fn of_equal_rows_the_earlier_stays() {
    for (last, mode) in [1, 2].into_iter().flat_map(|last| MODES.map(|mode| (last, mode))) {
        let rank = rank(RankOrder::Columns(by_value(true)), (1, last), true);
        let mut bench = Case { width: 3, ..Case::new(Op::Rank(rank.clone())) }.start(mode);
        let table = [row([0, 5, 9]), row([0, 5, 1]), row([0, 5, 4])];
        table.iter().for_each(|row| bench.insert(0, 0, row.clone()).unwrap());
        assert_eq!(apply(bench.take().unwrap()), expected(&rank, &table));
    }
}

#[test]
fn a_row_that_stays_in_range_is_updated_by_its_unique_key() {
    let case = Case::new(Op::Rank(rank(RankOrder::Columns(by_value(true)), (1, 2), false))).updating();
    let mut bench = Case { width: 3, unique_key: Some(vec![0, 2]), ..case }.start(Mode::Restoring);
    [row([0, 5, 1]), row([0, 6, 2])].into_iter().for_each(|row| bench.insert(0, 0, row).unwrap());
    bench.take().unwrap();
    let update = [(Kind::UpdateBefore, row([0, 5, 1])), (Kind::UpdateAfter, row([0, 7, 1]))];
    update.iter().for_each(|(kind, row)| bench.send(0, *kind, 0, row.clone()).unwrap());
    assert_eq!(bench.take().unwrap(), update);
    bench.insert(0, 0, row([0, 9, 3])).unwrap();
    assert_eq!(bench.take().unwrap(), [(Kind::Delete, row([0, 6, 2])), (Kind::Insert, row([0, 9, 3]))]);
}

#[test]
fn deduplication_keeps_the_first_or_last_row() {
    let orders = [
        (RankOrder::FirstByArrival, 0),
        (RankOrder::FirstByTime, 1),
        (RankOrder::LastByTime, 4),
        (RankOrder::LastByArrival, 5),
    ];
    for (order, kept) in orders {
        for mode in MODES {
            let mut bench = Case::new(Op::Rank(rank(order.clone(), (1, 1), true))).start(mode);
            (0..)
                .zip([20, 10, 10, 30, 30, 25])
                .for_each(|(value, time)| bench.insert(0, time, row([7, value])).unwrap());
            bench.end().unwrap();
            let changes = bench.take().unwrap();
            assert!(kept > 1 || changes.len() == 1, "the first row is never retracted");
            assert_eq!(apply(changes), [row([7, kept, 1])], "{order:?}, {mode:?}");
        }
    }
}

#[test]
fn the_first_row_by_time_waits_for_the_watermark_and_is_remembered_until_it_expires() {
    let case = Case::new(Op::Rank(rank(RankOrder::FirstByTime, (1, 1), false)));
    let mut bench = Case { ttl_ms: Some(1_000), ..case }.start(Mode::Restoring);
    bench.insert(0, 10, row([7, 1])).unwrap();
    bench.watermark(9).unwrap();
    bench.insert(0, 8, row([7, 2])).unwrap();
    set_time(&mut bench, 5_000);
    assert_eq!((inserted(&mut bench), late_rows(&mut bench)), (Vec::new(), 1));
    bench.watermark(10).unwrap();
    bench.insert(0, 11, row([7, 3])).unwrap();
    set_time(&mut bench, 10_000);
    bench.insert(0, 12, row([7, 4])).unwrap();
    bench.end().unwrap();
    assert_eq!(inserted(&mut bench), [row([7, 1]), row([7, 4])]);
}

#[test]
fn a_window_is_ranked_when_it_closes() {
    let rank = Rank { window: Some((2, 3)), ..rank(RankOrder::Columns(by_value(true)), (2, 600), true) };
    for (mode, is_updating) in [(Mode::Restoring, false), (Mode::Batched, true), (Mode::Cold, false)] {
        let mut bench = Case { width: 4, is_updating, ..Case::new(Op::Rank(rank.clone())) }.start(mode);
        let rows = if mode == Mode::Restoring { 20 } else { 700 };
        let first: Vec<Row> = (0..rows).map(|at| row([0, at * 37 % 301 / 2, 0, 10_000])).collect();
        let second = [row([0, 1, 0, 20_000]), row([0, 2, 0, 20_000])];
        second.iter().chain(&first).for_each(|row| bench.insert(0, 9, row.clone()).unwrap());
        assert_eq!(inserted(&mut bench), Vec::<Row>::new());
        bench.watermark(9).unwrap();
        assert_eq!(sorted(inserted(&mut bench)), expected(&rank, &first));
        bench.insert(0, 9, first[0].clone()).unwrap();
        bench.end().unwrap();
        assert_eq!(inserted(&mut bench), expected(&rank, &second));
        assert_eq!((stored_rows(&mut bench), late_rows(&mut bench)), (0, 1));
    }
}

#[test]
fn what_cannot_be_ranked_is_refused() {
    let case = |order, range| Case::new(Op::Rank(rank(order, range, true)));
    assert!(case(RankOrder::LastByTime, (1, 1)).updating().refusal().contains("updating input"));
    assert!(case(RankOrder::LastByTime, (1, 2)).refusal().contains("more than one row"));
    assert!(case(RankOrder::Columns(by_value(true)), (1, 10_001)).refusal().contains("10000 rows"));
    assert!(case(RankOrder::Columns(by_value(true)), (1, 10_000)).build().is_ok());
}

#[test]
fn the_last_row_by_time_is_retracted_with_its_own_time() {
    let mut bench = Case::new(Op::Rank(rank(RankOrder::LastByTime, (1, 1), false))).start(Mode::Restoring);
    [10, 20].into_iter().for_each(|time| bench.insert(0, time, row([7, time])).unwrap());
    let update = [(Kind::UpdateBefore, 10, row([7, 10])), (Kind::UpdateAfter, 20, row([7, 20]))];
    assert_eq!(bench.take_timed().unwrap()[1..], update);
}
