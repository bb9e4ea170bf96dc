//! `OVER`, and sorting by time.

use super::*;
use crate::plan::{Frame, Over};

fn over(frame: Frame, by_arrival: bool, aggregates: Vec<Aggregate>) -> Case {
    Case::new(Op::Over(Over { keys: vec![0], by_arrival, frame, aggregates }))
}

const FRAMES: [Frame; 6] = [
    Frame::Rows(None),
    Frame::Rows(Some(0)),
    Frame::Rows(Some(70)),
    Frame::Range(None),
    Frame::Range(Some(0)),
    Frame::Range(Some(9)),
];

/// The output for rows in the order in which they count. With `sees_peers`, a range includes later rows of its time.
fn expected(frame: Frame, calls: &[Aggregate], ordered: &[(i64, Row)], sees_peers: bool) -> Vec<Row> {
    let mut output = Vec::new();
    for key in [0, 1].map(Value::Int) {
        let rows: Vec<&(i64, Row)> = ordered.iter().filter(|(_, row)| row[0] == key).collect();
        for (at, (time, row)) in rows.iter().enumerate() {
            let framed = rows.iter().enumerate().filter(|(other, (other_time, _))| match frame {
                Frame::Rows(count) => *other <= at && count.is_none_or(|count| (at - other) as u64 <= count),
                Frame::Range(range) => {
                    (*other <= at || sees_peers && other_time == time)
                        && range.is_none_or(|range| time - other_time <= range)
                }
            });
            output.push([row.clone(), aggregate(calls, framed.map(|(_, (_, row))| row))].concat());
        }
    }
    sorted(output)
}

#[test]
fn frames_agree_with_their_definitions() {
    let mut calls = unordered_calls();
    calls.extend(["first_value", "last_value", "array_agg"].map(call));
    for (seed, frame) in (0..).zip(FRAMES) {
        for mode in MODES {
            let mut bench = over(frame, false, calls.clone()).start(mode);
            let mut sent = send_timed(&mut bench, seed);
            sent.sort_by_key(|(time, _)| *time);
            bench.watermark(10_000).unwrap();
            assert_eq!(sorted(inserted(&mut bench)), expected(frame, &calls, &sent, true), "{frame:?}, {mode:?}");
            assert_eq!(stored_rows(&mut bench) == 0, matches!(frame, Frame::Range(Some(_))), "{frame:?}");
        }
    }
}

#[test]
fn frames_by_arrival_follow_the_clock() {
    let calls = unordered_calls();
    for (seed, frame) in (0..).zip(FRAMES) {
        for mode in MODES {
            let (mut bench, mut rng) = (over(frame, true, calls.clone()).start(mode), StdRng::seed_from_u64(seed));
            let sent: Vec<(i64, Row)> =
                (0..100).map(|at| (at / 4 * 3 + at / 50 * 20, random_row(&mut rng, 5))).collect();
            for (now, row) in &sent {
                set_time(&mut bench, *now);
                bench.insert(0, 0, row.clone()).unwrap();
            }
            assert_eq!(sorted(inserted(&mut bench)), expected(frame, &calls, &sent, false), "{frame:?}, {mode:?}");
            set_time(&mut bench, 10_000);
            assert_eq!(stored_rows(&mut bench) == 0, matches!(frame, Frame::Range(Some(_))), "{frame:?}");
        }
    }
}

#[test]
fn lag_and_row_number_tell_rows_of_one_time_apart() {
    let number = Aggregate { arguments: Vec::new(), ..call("row_number") };
    let calls = vec![call("lag"), call("sum"), Aggregate { arguments: vec![1, 2, 3], ..call("lag") }, number];
    for mode in MODES {
        let mut bench = Case { width: 4, ..over(Frame::Range(None), false, calls.clone()) }.start(mode);
        for (time, value) in [(9, 30), (5, 10), (5, 20)] {
            bench.insert(0, time, row([7, value, 2, -1])).unwrap();
        }
        bench.end().unwrap();
        let output: Vec<Row> = inserted(&mut bench).into_iter().map(|row| row[4..].to_vec()).collect();
        assert_eq!(
            output,
            [[vec![Value::Null], row([30, -1, 1])].concat(), row([10, 30, -1, 2]), row([20, 60, 10, 3])]
        );
    }
}

#[test]
fn many_rows_of_one_time_enter_and_leave_in_pieces() {
    let mut bench = over(Frame::Range(Some(5)), false, vec![count_rows(), call("max")]).start(Mode::Cold);
    (0..3_000).for_each(|value| bench.insert(0, 1, row([7, value])).unwrap());
    bench.insert(0, 7, row([7, -1])).unwrap();
    bench.end().unwrap();
    let expected = (0..3_000).map(|value| row([7, value, 3_000, 2_999])).chain([row([7, -1, 1, -1])]);
    assert_eq!(inserted(&mut bench), expected.collect::<Vec<_>>());
    assert_eq!(stored_rows(&mut bench), 0);
}

#[test]
fn a_bounded_frame_takes_late_rows_that_keep_its_order() {
    for (frame, sums) in
        [(Frame::Rows(None), &[1][..]), (Frame::Rows(Some(5)), &[1, 5]), (Frame::Range(Some(50)), &[1, 5])]
    {
        let mut bench = over(frame, false, vec![call("sum")]).start(Mode::Restoring);
        bench.insert(0, 10, row([7, 1])).unwrap();
        bench.watermark(20).unwrap();
        bench.insert(0, 10, row([7, 2])).unwrap();
        bench.insert(0, 11, row([7, 4])).unwrap();
        bench.end().unwrap();
        assert_eq!(inserted(&mut bench).iter().filter_map(|row| row[2].as_int()).collect::<Vec<_>>(), sums);
        assert_eq!(late_rows(&mut bench), 3 - sums.len() as u64);
    }
}

#[test]
fn a_partition_expires_only_once_no_row_waits() {
    let mut bench =
        Case { ttl_ms: Some(1_000), ..over(Frame::Rows(Some(9)), false, vec![call("sum")]) }.start(Mode::Restoring);
    bench.insert(0, 10, row([7, 1])).unwrap();
    set_time(&mut bench, 5_000);
    bench.watermark(10).unwrap();
    assert_eq!(inserted(&mut bench), [row([7, 1, 1])]);
    set_time(&mut bench, 10_000);
    assert_eq!(stored_rows(&mut bench), 0);
}

#[test]
fn rows_are_sorted_by_time_and_then_by_columns() {
    for mode in MODES {
        let mut bench = Case::new(Op::SortByTime(by_value(true))).start(mode);
        let mut sent = send_timed(&mut bench, 3);
        sent.sort_by(|(a, first), (b, second)| a.cmp(b).then(second[1].cmp(&first[1])));
        bench.watermark(10_000).unwrap();
        bench.insert(0, sent[sent.len() - 1].0, row([0, 0])).unwrap();
        let output: Vec<(i64, Row)> =
            bench.take_timed().unwrap().into_iter().map(|(_, time, row)| (time, row)).collect();
        assert_eq!(output, sent);
        assert_eq!((stored_rows(&mut bench), late_rows(&mut bench)), (1, 1));
    }
}

#[test]
fn updating_input_is_refused() {
    assert_eq!(
        over(Frame::Rows(None), false, Vec::new()).updating().refusal(),
        "OVER over updating input is not supported"
    );
    assert!(Case::new(Op::SortByTime(Vec::new())).updating().refusal().starts_with("ORDER BY"));
}

#[test]
fn a_row_that_changes_a_large_sorted_partition_is_emitted_in_pieces() {
    let calls = vec![(Aggregate { arguments: Vec::new(), ..call("row_number") }, None)];
    let over = crate::plan::SortedOver { keys: vec![0], order: by_value(false), calls, limit: None };
    for mode in [Mode::Batched, Mode::Cold] {
        let mut bench = Case::new(Op::SortedOver(over.clone())).updating().start(mode);
        (0..400).for_each(|_| bench.insert(0, 0, row([0, 5])).unwrap());
        let mut changes = bench.take().unwrap();
        bench.send(0, Kind::Delete, 0, row([0, 5])).unwrap();
        bench.insert(0, 0, row([0, 1])).unwrap();
        bench.end().unwrap();
        changes.extend(bench.take().unwrap());
        let expected = Vec::from_iter((1..=400).map(|number| row([0, if number == 1 { 1 } else { 5 }, number])));
        assert_eq!(crate::dataflow::testing::apply(changes), expected, "{mode:?}");
    }
}

#[test]
fn rows_far_out_of_order_are_stored_and_deleted_once() {
    let (frame, calls) = (Frame::Range(Some(200)), vec![count_rows(), call("sum")]);
    for (mode, disorder) in MODES.into_iter().flat_map(|mode| [(mode, 110), (mode, 300)]) {
        let (mut bench, mut rng) = (over(frame, false, calls.clone()).start(mode), StdRng::seed_from_u64(2));
        let mut sent = Vec::new();
        for clock in (0..900).map(|at| at + at / 300 * 1_000) {
            // The first rows come in order, so a buffer has committed rows when it changes its form.
            let time = clock - if clock % 1_300 < 200 { 0 } else { rng.random_range(0..disorder) };
            sent.push((time, row([0, clock])));
            bench.watermark(clock - disorder).unwrap();
            bench.insert(0, time, row([0, clock])).unwrap();
            if clock % 70 == 0 {
                stored_rows(&mut bench);
            }
        }
        sent.sort_by_key(|(time, _)| *time);
        bench.watermark(10_000).unwrap();
        assert_eq!(sorted(inserted(&mut bench)), expected(frame, &calls, &sent, true), "{mode:?}");
        assert_eq!(stored_rows(&mut bench), 0);
    }
}

#[test]
fn a_buffer_that_changes_its_form_keeps_the_removals_of_that_step() {
    let (frame, calls) = (Frame::Range(Some(200)), vec![count_rows(), call("sum")]);
    // One timer removes three rows, and then searches more rows of equal time than the compact form allows.
    let sent = Vec::from_iter((0..60).map(|at| (at.min(3), row([0, at]))));
    for mode in MODES {
        let mut bench = over(frame, false, calls.clone()).start(mode);
        sent.iter().for_each(|(time, row)| bench.insert(0, *time, row.clone()).unwrap());
        assert!(stored_rows(&mut bench) >= sent.len());
        bench.watermark(10_000).unwrap();
        assert_eq!(sorted(inserted(&mut bench)), expected(frame, &calls, &sent, true), "{mode:?}");
        assert_eq!(stored_rows(&mut bench), 0);
    }
}
