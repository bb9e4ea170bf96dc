//! Windows and sessions.

use super::*;
use crate::plan::{AssignWindows, Window, WindowGroup, Windowing};
use crate::window_cases::{CASES, window};
use std::collections::BTreeMap;

fn windows(window: Window, aggregates: Vec<Aggregate>) -> Case {
    Case::new(Op::WindowGroup(WindowGroup { windowing: Windowing::Assigned(window), keys: vec![0], aggregates }))
}

fn bounds(start: i64, end: i64) -> Row {
    row([start * 1_000, end * 1_000, end * 1_000 - 1_000])
}

/// The windows of a row at `time`, from their definitions. `times` are those of all rows of its key.
fn windows_of(window: Window, time: i64, times: &[i64]) -> Vec<(i64, i64)> {
    let starts = |unit: i64, offset: i64| (time - 100..=time).filter(move |start| (start - offset) % unit == 0);
    let mut all: Vec<(i64, i64)> = match window {
        Window::Tumble { size, offset } => starts(size, offset).map(|start| (start, start + size)).collect(),
        Window::Hop { slide, size, offset } => starts(slide, offset).map(|start| (start, start + size)).collect(),
        Window::Cumulate { step, size, offset } => {
            starts(size, offset).flat_map(|start| (1..=size / step).map(move |n| (start, start + n * step))).collect()
        }
        Window::Session { gap } => {
            let (mut start, mut end) = (time, time + gap);
            while let Some(near) =
                times.iter().find(|t| (start - gap..start).contains(*t) || (end - gap + 1..=end).contains(*t))
            {
                (start, end) = (start.min(*near), end.max(near + gap));
            }
            vec![(start, end)]
        }
    };
    all.retain(|(_, end)| time < *end);
    all
}

fn by_window(window: Window, sent: &[(i64, Row)]) -> BTreeMap<(Value, (i64, i64)), Vec<Row>> {
    let mut groups: BTreeMap<_, Vec<Row>> = BTreeMap::new();
    for (time, row) in sent {
        let times: Vec<i64> = sent.iter().filter(|(_, other)| other[0] == row[0]).map(|(time, _)| *time).collect();
        for span in windows_of(window, *time, &times) {
            groups.entry((row[0].clone(), span)).or_default().push(row.clone());
        }
    }
    groups
}

fn expected(window: Window, calls: &[Aggregate], sent: &[(i64, Row)]) -> Vec<Row> {
    let groups = by_window(window, sent).into_iter();
    sorted(
        groups
            .map(|((key, (start, end)), rows)| [vec![key], aggregate(calls, &rows), bounds(start, end)].concat())
            .collect(),
    )
}

const WINDOWS: [Window; 7] = [
    Window::Tumble { size: 10, offset: -3 },
    Window::Hop { slide: 5, size: 20, offset: 0 },
    Window::Hop { slide: 6, size: 15, offset: 44 },
    Window::Hop { slide: 10, size: 4, offset: 1 },
    Window::Cumulate { step: 5, size: 40, offset: 7 },
    Window::Session { gap: 3 },
    Window::Session { gap: 12 },
];

#[test]
fn windows_agree_with_their_definitions() {
    let calls = unordered_calls();
    for (seed, window) in (0..).zip(WINDOWS) {
        for mode in MODES {
            let mut bench = windows(window, calls.clone()).start(mode);
            let sent = send_timed(&mut bench, seed);
            bench.watermark(10_000).unwrap();
            let output = bench.take_timed().unwrap();
            assert!(output.iter().all(|(_, time, row)| row.last() == Some(&Value::Int(time * 1_000))));
            let rows = sorted(output.into_iter().map(|(_, _, row)| row).collect());
            assert_eq!(rows, expected(window, &calls, &sent), "{window:?}, {mode:?}");
            assert_eq!((stored_rows(&mut bench), late_rows(&mut bench)), (0, 0));
        }
    }
}

#[test]
fn groups_are_the_windows_of_the_shared_cases() {
    for &(shape, times, expected) in CASES {
        let expected: Vec<Row> =
            expected.iter().map(|&(start, end, count)| [row([7, count]), bounds(start, end)].concat()).collect();
        for mode in MODES {
            let mut bench = windows(window(shape), vec![count_rows()]).start(mode);
            times.iter().for_each(|time| bench.insert(0, *time, row([7, 0])).unwrap());
            bench.end().unwrap();
            assert_eq!(inserted(&mut bench), expected, "{shape:?}, {mode:?}");
        }
    }
}

/// A row or retraction behind the watermark counts in exactly those of its windows that are still open.
#[test]
fn late_changes_count_in_the_windows_that_are_open() {
    let calls = unordered_calls();
    for (seed, window) in (0..).zip(&WINDOWS[..5]) {
        for mode in MODES {
            let mut bench = windows(*window, calls.clone()).updating().start(mode);
            let (mut rng, mut table, mut late) = (StdRng::seed_from_u64(seed), Vec::<(i64, Row)>::new(), 0);
            let mut watermark = -1_000;
            for round in 0..60 {
                for _ in 0..5 {
                    let (kind, (time, row)) = if !table.is_empty() && rng.random_ratio(1, 3) {
                        (Kind::Delete, table.remove(rng.random_range(table.len().saturating_sub(12)..table.len())))
                    } else {
                        table.push((round * 2 + rng.random_range(-25..10), random_row(&mut rng, 4)));
                        (Kind::Insert, table[table.len() - 1].clone())
                    };
                    let last_end = windows_of(*window, time, &[]).into_iter().map(|(_, end)| end).max();
                    late += u64::from(last_end.is_some_and(|end| end - 1 <= watermark));
                    bench.send(0, kind, time, row).unwrap();
                }
                let closing = (watermark + 1) * 1_000..=round * 2_000;
                let mut due = expected(*window, &calls, &table);
                due.retain(|row| closing.contains(&row[row.len() - 1].as_int().unwrap()));
                watermark = round * 2;
                bench.watermark(watermark).unwrap();
                assert_eq!(sorted(inserted(&mut bench)), due, "{window:?}, {mode:?}, round {round}");
            }
            bench.end().unwrap();
            assert_eq!((stored_rows(&mut bench), late_rows(&mut bench)), (0, late), "{window:?}");
        }
    }
}

#[test]
fn a_late_row_joins_an_open_session_but_begins_no_closed_one() {
    for mode in MODES {
        let mut bench = windows(Window::Session { gap: 10 }, vec![count_rows()]).start(mode);
        bench.insert(0, 100, row([7, 0])).unwrap();
        bench.watermark(105).unwrap();
        [90, 79, 96].into_iter().for_each(|time| bench.insert(0, time, row([7, 0])).unwrap());
        bench.watermark(108).unwrap();
        assert_eq!(inserted(&mut bench), Vec::<Row>::new());
        bench.watermark(109).unwrap();
        assert_eq!(inserted(&mut bench), [[row([7, 3]), bounds(90, 110)].concat()]);
        assert_eq!((stored_rows(&mut bench), late_rows(&mut bench)), (0, 1));
    }
}

#[test]
fn rows_are_emitted_with_their_sessions() {
    let window = Window::Session { gap: 4 };
    for mode in MODES {
        let mut bench = Case::new(Op::AssignWindows(AssignWindows { window, keys: vec![0] })).start(mode);
        let mut sent = send_timed(&mut bench, 1);
        // One session takes several pieces.
        for value in 0..if mode == Mode::Restoring { 0 } else { 1_000 } {
            sent.push((5_000, row([1, value])));
            bench.insert(0, 5_000, row([1, value])).unwrap();
        }
        bench.end().unwrap();
        let expected = by_window(window, &sent)
            .into_iter()
            .flat_map(|((_, (start, end)), rows)| rows.into_iter().map(move |row| [row, bounds(start, end)].concat()));
        assert_eq!(sorted(inserted(&mut bench)), sorted(expected.collect()));
        assert_eq!(stored_rows(&mut bench), 0);
    }
}

#[test]
fn attached_windows_are_told_apart_by_start_and_end() {
    let group =
        WindowGroup { windowing: Windowing::Attached(2, 3), keys: vec![0], aggregates: vec![distinct("array_agg")] };
    for mode in MODES {
        let mut bench = Case { width: 4, ..Case::new(Op::WindowGroup(group.clone())) }.start(mode);
        for (value, start, end) in [(3, 0, 20), (9, 5, 10), (1, 0, 10), (3, 0, 20), (2, 0, 20)] {
            bench.insert(0, end - 1, row([7, value, start * 1_000, end * 1_000])).unwrap();
        }
        bench.watermark(9).unwrap();
        bench.insert(0, 9, row([7, 4, 0, 10_000])).unwrap();
        bench.end().unwrap();
        let expected = [(row([1]), 0, 10), (row([9]), 5, 10), (row([3, 2]), 0, 20)]
            .map(|(values, start, end)| [vec![Value::Int(7), Value::List(values)], bounds(start, end)].concat());
        assert_eq!(inserted(&mut bench), expected);
        assert_eq!((stored_rows(&mut bench), late_rows(&mut bench)), (0, 1));
    }
}

#[test]
fn large_sets_are_deleted_in_pieces() {
    let mut bench =
        windows(Window::Cumulate { step: 1, size: 5, offset: 0 }, vec![distinct("count")]).start(Mode::Batched);
    (0..20_000).for_each(|value| bench.insert(0, value / 4_000, row([7, value % 15_000])).unwrap());
    bench.watermark(100).unwrap();
    let counts: Row = inserted(&mut bench).into_iter().map(|row| row[1].clone()).collect();
    assert_eq!(counts, row([4_000, 8_000, 12_000, 15_000, 15_000]));
    assert!(bench.harness.largest_step("op").unwrap() < 256 << 10);
    (1..10).for_each(|now| set_time(&mut bench, now));
    assert_eq!(stored_rows(&mut bench), 0);
}

#[test]
fn what_cannot_be_computed_is_refused() {
    let tumble = Window::Tumble { size: 10, offset: 0 };
    let refusal = windows(Window::Session { gap: 1 }, Vec::new()).updating().refusal();
    assert_eq!(refusal, "SESSION over updating input is not supported");
    assert!(windows(tumble, vec![call("last_value")]).updating().refusal().starts_with("LAST_VALUE in a window"));
    assert!(windows(tumble, vec![call("median")]).refusal().contains("MEDIAN"));
    assert!(windows(Window::Hop { slide: 0, size: 1, offset: 0 }, Vec::new()).refusal().contains("0 ms"));
    assert!(windows(Window::Cumulate { step: 2, size: 5, offset: 0 }, Vec::new()).refusal().contains("multiple"));
}
