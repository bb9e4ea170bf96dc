//! Windows by example: merging, processing time, counts, limits and the stored form.

use crate::windows::support::*;
use keystead_stream::testing::{OperatorHarness, Setup};
use keystead_stream::*;

/// Takes the output as (start, end, value).
pub fn fired<V: Data>(harness: &mut OperatorHarness<Event, Windowed<u64, V>>) -> Vec<(i64, i64, V)> {
    harness.output().unwrap().into_iter().map(|window| (window.start.0, window.end.0, window.value)).collect()
}

#[test]
fn a_late_event_bridges_two_sessions_that_have_fired() {
    for setup in Setup::both() {
        let mut harness = keyed(setup, |events| {
            events.window(Sessions::with_gap(ms(10))).allowed_lateness(ms(100)).aggregate("w", Values)
        });
        send(&mut harness, &[(20, 2), (0, 1)]);
        harness.advance_watermark(Timestamp(30)).unwrap();
        assert_eq!(fired(&mut harness), [(0, 10, vec![1]), (20, 30, vec![2])]);
        send(&mut harness, &[(10, 3)]);
        assert_eq!(fired(&mut harness), [(0, 30, vec![1, 2, 3])]);
        harness.advance_watermark(Timestamp(130)).unwrap();
        assert_eq!((fired(&mut harness), harness.stored_rows("w").unwrap()), (vec![], 0));
    }
}

#[test]
fn processing_time_windows_follow_the_clock_and_ignore_event_times() {
    fn run(assigner: impl WindowAssigner<Event> + Copy) -> [Vec<Vec<(i64, i64, i64)>>; 2] {
        Setup::both().map(|setup| {
            let mut harness = keyed(setup, |events| events.window(assigner).aggregate("w", total()));
            let base = (harness.now().0 / 100 + 1) * 100;
            harness.advance_watermark(Timestamp(i64::MAX - 1)).unwrap();
            let mut outputs = Vec::new();
            for (now, value) in [(1, 1), (9, 10), (10, 100), (25, 1_000)] {
                harness.set_time(Timestamp(base + now)).unwrap();
                send(&mut harness, &[(i64::MIN, value)]);
                outputs.push(fired(&mut harness));
            }
            harness.end_input().unwrap();
            outputs.push(fired(&mut harness));
            assert_eq!((harness.stored_rows("w").unwrap(), harness.late_events("w").unwrap()), (0, 0));
            outputs.iter_mut().flatten().for_each(|window| *window = (window.0 - base, window.1 - base, window.2));
            outputs.split_off(2)
        })
    }
    let twice = |outputs: [&[(i64, i64, i64)]; 3]| [(); 2].map(|()| outputs.map(<[_]>::to_vec).to_vec());
    assert_eq!(
        run(Tumbling::of(ms(10)).processing_time()),
        twice([&[(0, 10, 11)], &[(10, 20, 100)], &[(20, 30, 1_000)]])
    );
    assert_eq!(
        run(Sliding::of(ms(20), ms(10)).processing_time()),
        twice([&[(-10, 10, 11)], &[(0, 20, 111)], &[(10, 30, 1_100), (20, 40, 1_000)]])
    );
    assert_eq!(run(Sessions::with_gap(ms(10)).processing_time()), twice([&[], &[(1, 20, 111)], &[(25, 35, 1_000)]]));
}

#[test]
fn count_windows_fire_when_complete_and_then_store_nothing() {
    for setup in Setup::both() {
        let mut harness = keyed(setup, |events| {
            events.window(CountWindows::of(2)).aggregate("w", mean(|event: &Event| event.value)).map(|it| it.value)
        });
        send(&mut harness, &[(1, 3), (2, 5), (3, 7), (4, 4)]);
        assert_eq!(harness.timed_output().unwrap(), [(Timestamp(2), 4.0), (Timestamp(4), 5.5)]);
        assert_eq!(harness.stored_rows("w").unwrap(), 0);
        send(&mut harness, &[(5, 2)]);
        harness.end_input().unwrap();
        assert_eq!(harness.output().unwrap(), [0.0; 0]);
        let open = OpenWindow { start: Timestamp::MIN, end: Timestamp::MAX, value: 2.0 };
        assert_eq!(harness.state("w", "windows", &1_u64).unwrap(), Some(vec![open]));
    }
}

#[test]
fn a_global_window_needs_no_event_time_and_fires_at_the_end_of_the_input() {
    let mut harness = Setup::restoring()
        .pipeline(|pipeline| {
            let numbers = pipeline.source("numbers", Generator::new(Some(10), |index: u64| index));
            let sums = numbers.key_by(|n| n % 2).window(Global).reduce("w", |a, b| a + b);
            sums.map(|window| (window.key, window.value)).sink("out", ToMap::new("sums"));
        })
        .unwrap();
    harness.run_to_end().unwrap();
    assert_eq!(harness.map::<u64, u64>("sums").unwrap(), [(0, 20), (1, 25)].into());
}

#[test]
fn results_are_on_time_for_a_longer_window() {
    for setup in Setup::both() {
        let mut harness = keyed(setup.partitions(4), |events| {
            let short = events.window(Tumbling::of(ms(10))).aggregate("short", total());
            short
                .key_by(|_| 0_u64)
                .window(Tumbling::of(ms(20)))
                .aggregate("long", max(|it: &Windowed<u64, i64>| it.value))
        });
        for at in 0..40 {
            harness.advance_watermark(Timestamp(at)).unwrap();
            send(&mut harness, &[(at, at)]);
        }
        harness.end_input().unwrap();
        assert_eq!(fired(&mut harness), [(0, 20, 145), (20, 40, 345)]);
    }
}

#[test]
fn a_large_window_is_purged_in_small_steps_before_it_is_used_again() {
    for setup in Setup::both() {
        let mut harness = keyed(setup, |events| {
            events
                .window(CountWindows::of(1_000))
                .process("w", |_, _, events| Ok([events.iter().map(|event| event.value).collect::<Vec<_>>()]))
        });
        send(&mut harness, &Vec::from_iter((0..2_000).map(|value| (0, value))));
        assert_eq!(harness.output().unwrap(), [Vec::from_iter(0..1_000), Vec::from_iter(1_000..2_000)]);
        assert_eq!(harness.stored_rows("w").unwrap(), 0);
        // The deletes of all its rows take 46,000 bytes.
        assert!(setup != Setup::restoring() || harness.largest_step("w").unwrap() < 12_000);
    }
}

#[test]
fn a_whole_window_has_a_size_limit() {
    let define = |texts: Stream<String>| texts.key_by(|_| ()).window(Global).process("w", |_, _, all| Ok([all.len()]));
    let mut harness = Setup::restoring().operator(define).unwrap();
    let text = "x".repeat(1_000_000);
    (0..67).for_each(|_| harness.send(Timestamp(0), text.clone()).unwrap());
    assert_eq!(harness.send(Timestamp(0), text).unwrap_err().kind(), ErrorKind::TooLarge);
}

#[test]
fn a_firing_that_fails_is_set_aside_and_later_windows_still_fire() {
    fn run(setup: Setup, policy: ErrorPolicy, shares_panes: bool) -> OperatorHarness<Event, i64> {
        let mut harness = keyed(setup, |events| {
            events.pipeline().on_error(policy);
            let windows = events.window(Sliding::of(ms(30), ms(10)));
            let sums = match shares_panes {
                true => windows.aggregate("w", total()),
                false => windows.trigger(EndTrigger).aggregate("w", total()),
            };
            sums.map(|window| if window.end.0 == 20 { panic!("poison") } else { window.end.0 })
        });
        send(&mut harness, &[(5, 1)]);
        harness
    }
    for (setup, shares_panes) in Setup::both().into_iter().flat_map(|setup| [(setup, true), (setup, false)]) {
        let mut harness = run(setup, ErrorPolicy::DeadLetter, shares_panes);
        harness.advance_watermark(Timestamp(30)).unwrap();
        assert_eq!((harness.output().unwrap(), harness.stored_rows("w").unwrap()), (vec![10, 30], 0));
        let letters = harness.dead_letters().unwrap();
        assert!(matches!(&letters[..], [it] if it.input == "the window from -10 to 20 of the key 1"), "{letters:?}");

        let stopped = run(setup, ErrorPolicy::Stop, shares_panes).advance_watermark(Timestamp(30));
        assert_eq!(stopped.unwrap_err().kind(), ErrorKind::Panicked);
    }
}

/// Sessions whose gap is each event's value.
struct OwnGap;

impl WindowAssigner<Event> for OwnGap {
    type Trigger = EndTrigger;

    fn assign(&self, event: &Event, time: Timestamp, windows: &mut Vec<Window>) {
        windows.push(Window { start: time, end: time + ms(event.value) });
    }

    fn trigger(&self) -> EndTrigger {
        EndTrigger
    }

    fn merges(&self) -> bool {
        true
    }
}

#[test]
fn users_can_write_merging_windows() {
    let mut harness = keyed(Setup::restoring(), |events| events.window(OwnGap).aggregate("w", Values));
    send(&mut harness, &[(30, 3), (10, 1), (20, 2), (50, 4), (5, 40), (6, 5)]);
    harness.advance_watermark(Timestamp(54)).unwrap();
    assert_eq!(fired(&mut harness), [(5, 45, vec![1, 2, 3, 40, 5]), (50, 54, vec![4])]);
    let error = harness.send(Timestamp(60), Event { key: 1, at: 60, value: 0 }).unwrap_err();
    assert_eq!(error.cause(), "an event was assigned to the empty window from 60 to 60");
}

#[test]
fn rows_have_golden_bytes() {
    fn rows<Out: Data>(define: impl FnOnce(Events) -> Stream<Out>) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut harness = keyed(Setup::restoring(), define);
        send(&mut harness, &[(-1, 3), (5, 4)]);
        harness.advance_watermark(Timestamp(0)).unwrap();
        harness.state_rows("w", "windows").unwrap().into_iter().map(|(_, sub, value)| (sub, value)).collect()
    }
    let golden =
        |rows: &[(&[u8], &[u8])]| Vec::from_iter(rows.iter().map(|(sub, value)| (sub.to_vec(), value.to_vec())));
    assert_eq!(
        rows(|events| events.window(Tumbling::of(ms(10))).aggregate("w", total())),
        golden(&[(b"\x01\x00\x0A", b"\x01\x00\x14\xC0\x01\x08")])
    );
    assert_eq!(
        rows(|events| events.window(Sliding::of(ms(20), ms(10))).aggregate("w", total())),
        golden(&[(b"", b"\x00\x01\x00\x01\x06\x08"), (b"\xFF\xFF\xFF\xFF\xFF", b"\x01")])
    );
    assert_eq!(
        rows(|events| events.window(Sessions::with_gap(ms(10))).process("w", |_, _, _| Ok([()]))),
        golden(&[
            (b"\x00", b"\x01\x10"),
            (b"\x01\x01\x10", b"\x01\x00\x1E\xC0\x01\x22\x01\x0A\x02"),
            (b"\x02\x01\x0A\0\0\0\0", b"\x83\xA3key\x01\xA2at\xFF\xA5value\x03"),
            (b"\x02\x01\x0A\0\0\0\x01", b"\x83\xA3key\x01\xA2at\x05\xA5value\x04"),
        ])
    );
}

#[test]
fn wrong_definitions_are_refused() {
    fn refused(assigner: impl WindowAssigner<Event>) -> String {
        refusal(|events| events.window(assigner).aggregate("w", count()))
    }
    assert!(refused(Tumbling::of(ms(0))).contains("a window's size cannot be 0ns (stage w)"));
    assert!(refused(Tumbling::of(std::time::Duration::from_micros(1_500))).contains("whole number of milliseconds"));
    assert!(refused(Tumbling::of(HOUR).offset(HOUR)).contains("the offset 1h is not less than 1h"));
    assert!(refused(Sliding::of(HOUR, ms(0))).contains("slide cannot be"));
    assert!(refused(Sliding::of(DAY, SECOND)).contains("86400 windows; the limit is 10000"));
    assert!(refused(Sessions::with_gap(ms(0))).contains("gap cannot be"));
    assert!(refused(CountWindows::of(0)).contains("every 0 events"));
    let lateness = refusal(|events| events.window(Global).allowed_lateness(HOUR).aggregate("w", count()));
    assert!(lateness.contains("only windows in event time"));

    let without_time = |define: fn(Events) -> Stream<Windowed<u64, u64>>| {
        let pipeline = Pipeline::new();
        define(pipeline.push::<Event>("in").key_by(|event| event.key));
        pipeline.plan().is_ok()
    };
    assert!(!without_time(|events| events.window(Tumbling::of(DAY)).aggregate("w", count())));
    assert!(!without_time(|it| it.window(Global).trigger(IntervalTrigger::event_time(DAY)).aggregate("w", count())));
    assert!(without_time(|events| events.window(Tumbling::of(DAY).processing_time()).aggregate("w", count())));
}
