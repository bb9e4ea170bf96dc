//! Interval joins, window joins and `co_group`.

use crate::windows::support::*;
use keystead_stream::testing::{Capture, Harness, Setup, input};
use keystead_stream::*;

type Pair = (Option<i64>, Option<i64>);
type Join = TimeJoin<u64, Event, Event>;

fn harness<Out: Data>(setup: Setup, define: impl FnOnce(Events, Events) -> Stream<Out>) -> Harness {
    let define = |p: &Pipeline| {
        p.on_error(ErrorPolicy::DeadLetter);
        let [left, right] = ["left", "right"].map(|uid| input::<Event>(p, uid).key_by(|event| event.key));
        define(left, right).sink("out", Capture);
    };
    setup.pipeline(define).expect("a valid pipeline")
}

fn feed(harness: &mut Harness, side: &str, at: i64, value: i64) {
    harness.send_to(side, Timestamp(at), Event { key: 1, at, value }).expect("an event");
}

/// The join that keeps the unmatched events of these sides, with the events' values.
fn outer(join: Join, keeps: (bool, bool)) -> Stream<Pair> {
    let joined = match keeps {
        (false, false) => join.inner("join").map(|(left, right)| (Some(left), Some(right))),
        (true, false) => join.left_outer("join").map(|(left, right)| (Some(left), right)),
        (false, true) => join.right_outer("join").map(|(left, right)| (left, Some(right))),
        (true, true) => join.full_outer("join"),
    };
    joined.map(|(left, right)| (left.map(|event| event.value), right.map(|event| event.value)))
}

fn condition(left: &Event, right: &Event) -> bool {
    (left.value + right.value) % 3 != 0
}

/// A nested loop over (time, event) pairs.
fn naive(
    [left, right]: &[Vec<(i64, Event)>; 2],
    keeps: (bool, bool),
    (lower, upper): (i64, i64),
) -> Vec<(Timestamp, Pair)> {
    let meet = |(a, left): &(i64, Event), (b, right): &(i64, Event)| {
        left.key == right.key && (lower..=upper).contains(&(b - a)) && condition(left, right)
    };
    let mut all = Vec::new();
    for l in left {
        let partners = right.iter().filter(|r| meet(l, r));
        all.extend(partners.map(|r| (Timestamp(l.0.max(r.0)), (Some(l.1.value), Some(r.1.value)))));
    }
    let alone = left.iter().filter(|l| keeps.0 && !right.iter().any(|r| meet(l, r)));
    all.extend(alone.map(|l| (Timestamp(l.0), (Some(l.1.value), None))));
    let alone = right.iter().filter(|r| keeps.1 && !left.iter().any(|l| meet(l, r)));
    all.extend(alone.map(|r| (Timestamp(r.0), (None, Some(r.1.value)))));
    sorted(all)
}

#[test]
fn joins_agree_with_a_nested_loop_and_keep_the_watermark_promise() {
    for seed in 0..72 {
        let (random, (order, setup)) = (&mut Random(seed), mode(seed));
        let (keeps, shape) = ((seed / 6 % 2 == 0, seed / 12 % 2 == 0), random.below(4));
        let (a, b) = (random.below(10), 10 + random.below(20));
        let (interval, bounds) = match shape {
            0 => (Some(Interval::around(ms(a), ms(b))), (-a, b)),
            1 => (Some(Interval::after(ms(a), ms(b))), (a, b)),
            2 => (Some(Interval::before(ms(a), ms(b))), (-b, -a)),
            _ => (None, (0, 0)),
        };
        let mut harness = harness(setup, |left, right| {
            let join = match interval {
                Some(interval) => left.interval_join(&right, interval),
                None => left.window_join(&right, Sliding::of(ms(20), ms(10))),
            };
            outer(join.matching(condition).matching(|_, _| true), keeps)
        });
        let (mut sides, mut watermark, mut late) = ([Vec::new(), Vec::new()], i64::MIN, 0);
        let (mut emitted, mut promised) = (Vec::<(Timestamp, Pair)>::new(), Timestamp::MIN);
        for step in script(random, order, 120) {
            match step {
                Step::Event(event) => {
                    let (side, end) = (random.below(2) as usize, event.at.div_euclid(10) * 10 + 10);
                    let times = if interval.is_some() { vec![event.at] } else { vec![end - 1, end + 9] };
                    for _ in 0..=random.below(5) / 4 {
                        harness.send_to(["left", "right"][side], Timestamp(event.at), event).unwrap();
                        late += times.iter().filter(|time| **time < watermark).count() as u64;
                        sides[side].extend(times.iter().filter(|time| **time >= watermark).map(|time| (*time, event)));
                    }
                }
                Step::Watermark(time) => {
                    watermark = time;
                    harness.advance_watermark(Timestamp(time)).unwrap();
                    let new = harness.take_timed("out").unwrap();
                    assert!(new.iter().all(|(time, _)| *time >= promised), "seed {seed}");
                    emitted.extend(new);
                    promised = harness.watermark("join").unwrap();
                    assert!(promised >= Timestamp(time - b), "seed {seed}");
                }
            }
        }
        harness.advance_watermark(Timestamp(watermark + 1_000)).unwrap();
        emitted.extend(harness.take_timed("out").unwrap());
        assert_eq!(sorted(emitted), naive(&sides, keeps, bounds), "seed {seed}");
        assert_eq!((harness.stored_rows("join").unwrap(), harness.late_events("join").unwrap()), (0, late));
    }
}

#[test]
fn an_event_without_a_partner_comes_when_its_interval_has_passed() {
    let mut harness = harness(Setup::default(), |left, right| {
        outer(left.interval_join(&right, Interval::around(ms(2), ms(30))), (true, false))
    });
    feed(&mut harness, "left", 100, 1);
    harness.advance_watermark(Timestamp(130)).unwrap();
    assert_eq!(harness.take::<Pair>("out").unwrap(), []);
    assert_eq!(harness.watermark("join").unwrap(), Timestamp(100));
    assert_eq!(harness.state("join", "rows", &1_u64).unwrap(), Some([1, 0]));
    harness.advance_watermark(Timestamp(131)).unwrap();
    assert_eq!(harness.take_timed::<Pair>("out").unwrap(), [(Timestamp(100), (Some(1), None))]);
}

#[test]
fn a_large_fan_out_takes_many_small_steps() {
    let mut harness = harness(Setup::default(), |left, right| {
        let wide = left.unkeyed().map(|event| (event.value, "x".repeat(10_000))).key_by(|_| 1_u64);
        wide.window_join(&right, Tumbling::of(ms(10))).left_outer("join")
    });
    // Distinct events and copies of one, in a window with a partner and in one without.
    for value in (0..150).chain([0; 150]) {
        feed(&mut harness, "left", 1, value);
        feed(&mut harness, "left", 11, value);
    }
    feed(&mut harness, "right", 2, 7);
    harness.end_input().unwrap();
    let joined = harness.take::<((i64, String), Option<Event>)>("out").unwrap();
    let joined = sorted(joined.into_iter().map(|((value, _), right)| (value, right.is_some())).collect());
    assert_eq!(joined, sorted((0..150).chain([0; 150]).flat_map(|value| [(value, false), (value, true)]).collect()));
    assert!(harness.largest_step("join").unwrap() < 400_000);
    assert_eq!(harness.stored_rows("join").unwrap(), 0);
}

#[test]
fn a_failing_pair_is_a_dead_letter_and_the_others_are_emitted() {
    let mut harness = harness(Setup::default(), |left, right| {
        let join = left.window_join(&right, Tumbling::of(ms(10)));
        outer(join.matching(|left, right| right.value / left.value > 0), (false, false))
    });
    (0..3).for_each(|value| feed(&mut harness, "left", 1, value));
    feed(&mut harness, "right", 2, 6);
    assert_eq!(sorted(harness.take::<Pair>("out").unwrap()), [(Some(1), Some(6)), (Some(2), Some(6))]);
    let inputs: Vec<_> = harness.dead_letters().unwrap().into_iter().map(|letter| letter.input).collect();
    assert_eq!(inputs, [r#"[{"key":1,"at":1,"value":0},{"key":1,"at":2,"value":6}]"#]);
}

#[test]
fn co_group_gets_both_sides_of_each_session() {
    let mut harness = harness(Setup::default(), |left, right| {
        left.co_group("both", &right, Sessions::with_gap(ms(10)), |_, window, left, right| {
            let values = |events: Vec<Event>| events.iter().map(|event| event.value).collect::<Vec<_>>();
            Ok([(window.start.0, values(left), values(right))])
        })
    });
    for (side, at) in [("left", 0), ("left", 16), ("right", 8), ("right", 50)] {
        feed(&mut harness, side, at, at);
    }
    harness.end_input().unwrap();
    let groups = harness.take::<(i64, Vec<i64>, Vec<i64>)>("out").unwrap();
    assert_eq!(groups, [(0, vec![0, 16], vec![8]), (50, vec![], vec![50])]);
}

#[test]
fn rows_have_golden_bytes() {
    let mut harness = harness(Setup::default(), |left, right| {
        let [left, right] = [left, right].map(|side| side.unkeyed().map(|event| event.value).key_by(|_| 1_u64));
        left.window_join(&right, Tumbling::of(ms(10))).inner("join")
    });
    feed(&mut harness, "left", 11, 5);
    feed(&mut harness, "right", 12, 6);
    feed(&mut harness, "right", 13, 6);
    let rows = harness.state_rows("join", "rows").unwrap();
    let rows: Vec<_> = rows.iter().map(|(_, sub, value)| format!("{sub:x?} {value:x?}").replace(", ", " ")).collect();
    assert_eq!(
        rows,
        [
            "[0 80 0 0 0 0 0 0 13 2 13 84 b6 e7 45 41 af] [0 1 0 92 a 5]",
            "[1 80 0 0 0 0 0 0 13 71 4d af 14 1f 6b 24 55] [0 2 1 92 a 6]"
        ]
    );
}

#[test]
fn wrong_joins_are_refused() {
    let text = refusal(|events| events.interval_join(&events, Interval::after(ms(5), ms(4))).inner("join"));
    assert_eq!(text, "the interval is empty (stage join); swap its bounds");
    let text = refusal(|events| events.window_join(&events, Sessions::with_gap(ms(5))).inner("join"));
    assert!(text.ends_with("or co_group"), "{text}");
    let text = refusal(|events| {
        let timeless = events.pipeline().source("numbers", Generator::new(Some(1), |n| n)).key_by(|n| *n);
        events.window_join(&timeless, Tumbling::of(ms(5))).inner("join")
    });
    assert!(text.starts_with("a join needs event time"), "{text}");
}
