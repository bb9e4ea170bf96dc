//! Patterns: what they match and when, their limits, and their stored form.

use crate::windows::support::*;
use keystead_stream::testing::{Capture, OperatorHarness, Setup};
use keystead_stream::*;

type Found = Vec<Vec<i64>>;

fn values(found: PatternMatch<u64, Event>) -> Found {
    found.steps.iter().map(|(_, events)| events.iter().map(|event| event.value).collect()).collect()
}

fn detector(setup: Setup, pattern: Pattern<Event>) -> OperatorHarness<Event, Found> {
    keyed(setup, |events| {
        events.pipeline().on_error(ErrorPolicy::DeadLetter);
        let (matches, timeouts) = events.detect_with_timeouts("detect", pattern);
        timeouts.map(values).sink("timeouts", Capture);
        matches.map(values)
    })
}

/// The matches in these values, which are a millisecond apart, with the values of each step.
fn matches(pattern: Pattern<Event>, values: &[i64]) -> Vec<Found> {
    let mut harness = detector(Setup::default(), pattern);
    send(&mut harness, &(0..).zip(values.iter().copied()).collect::<Vec<_>>());
    harness.end_input().unwrap();
    harness.output().unwrap()
}

fn tens(digit: i64) -> impl Fn(&Event) -> bool {
    move |event| event.value / 10 == digit
}

fn a() -> Pattern<Event> {
    Pattern::begin("a").when(tens(1))
}

#[test]
fn contiguity_and_negation_decide_what_may_lie_between() {
    let events = [10, 30, 20, 11, 21, 12, 40, 30, 22];
    let firsts = |pattern: Pattern<Event>| -> Vec<i64> {
        matches(pattern.when(tens(2)), &events).iter().map(|found| found[0][0]).collect()
    };
    assert_eq!(firsts(a().next("b")), [11]);
    assert_eq!(firsts(a().followed_by("b")), [10, 11, 12]);
    assert_eq!(firsts(a().not_next("x").when(tens(3)).followed_by("b")), [11, 12]);
    assert_eq!(firsts(a().not_followed_by("x").when(tens(3)).followed_by("b")), [11]);
}

#[test]
fn a_greedy_step_gives_events_back_and_a_reluctant_one_takes_few() {
    let any = || a().next("any").repeat(0..).consecutive();
    let events = [10, 30, 20, 21, 31];
    assert_eq!(matches(any().next("b").when(tens(2)), &events), [[vec![10], vec![30, 20], vec![21]]]);
    assert_eq!(matches(any().reluctant().next("b").when(tens(2)), &events), [[[10], [30], [20]]]);
    assert_eq!(matches(a().next("any").optional().next("b").when(tens(3)), &events), [[[10], [30]]]);
}

#[test]
fn the_skip_strategy_says_where_the_next_match_may_begin() {
    let firsts = |skip| -> Vec<i64> {
        let pattern = Pattern::begin("a").times(2).next("b").times(2).after_match(skip);
        matches(pattern, &[0, 1, 2, 3, 4, 5, 6, 7]).iter().map(|found| found[0][0]).collect()
    };
    assert_eq!(firsts(AfterMatch::SkipToNext), [0, 1, 2, 3, 4]);
    assert_eq!(firsts(AfterMatch::SkipToFirst("b".into())), [0, 2, 4]);
    assert_eq!(firsts(AfterMatch::SkipToLast("b".into())), [0, 3]);
    assert_eq!(firsts(AfterMatch::SkipPastLast), [0, 4]);
}

#[test]
fn matches_and_timeouts_come_as_soon_as_they_are_certain() {
    let mut harness = detector(Setup::default(), a().repeat(1..).followed_by("b").when(tens(2)).within(ms(10)));
    send(&mut harness, &[(9, 20), (0, 10), (12, 11), (22, 21)]);
    harness.advance_watermark(Timestamp(9)).unwrap();
    assert_eq!((harness.output().unwrap().len(), harness.state("detect", "matches", &1_u64).unwrap()), (0, Some(1)));
    harness.advance_watermark(Timestamp(10)).unwrap();
    assert_eq!(harness.timed_output().unwrap(), [(Timestamp(9), vec![vec![10], vec![20]])]);
    harness.advance_watermark(Timestamp(22)).unwrap();
    assert_eq!(harness.take_timed::<Found>("timeouts").unwrap(), [(Timestamp(21), vec![vec![11]])]);
    send(&mut harness, &[(21, 12)]);
    assert_eq!(harness.late_events("detect").unwrap(), 1);
}

#[test]
fn processing_time_follows_arrival_and_the_clock() {
    let mut harness =
        detector(Setup::default(), a().not_followed_by("b").when(tens(2)).within(ms(10)).processing_time());
    send(&mut harness, &[(9, 10), (0, 20), (5, 11)]);
    for (now, value) in [(8, 12), (9, 13)] {
        harness.set_time(Timestamp(now)).unwrap();
        send(&mut harness, &[(0, value)]);
    }
    assert_eq!(harness.output().unwrap().len(), 0);
    harness.set_time(Timestamp(10)).unwrap();
    assert_eq!(harness.output().unwrap(), [[[11]]]);
    harness.end_input().unwrap();
    assert_eq!(
        (harness.output().unwrap(), harness.stored_rows("detect").unwrap()),
        (vec![vec![vec![12]], vec![vec![13]]], 0)
    );
}

#[test]
fn many_matches_of_one_event_take_many_small_steps() {
    let mut harness = keyed(Setup::default(), |events| {
        let wide = events.unkeyed().map(|event| (event.value, "x".repeat(5_000))).key_by(|_| 1_u64);
        wide.detect("detect", Pattern::begin("a").followed_by("b").when(|(value, _): &(i64, String)| *value < 0))
    });
    send(&mut harness, &(0..150).chain([-1]).map(|value| (0, value)).collect::<Vec<_>>());
    harness.end_input().unwrap();
    assert!(harness.output().unwrap().iter().map(|found| found.events("a")[0].0).eq(0..150));
    assert!(harness.largest_step("detect").unwrap() < 400_000);
}

#[test]
fn a_long_streak_is_one_partial_match_if_matches_do_not_overlap() {
    let pattern = a().repeat(3..).next("b").when(tens(2)).after_match(AfterMatch::SkipPastLast);
    let mut harness = detector(Setup::batched(), pattern);
    send(&mut harness, &(0..11_000).map(|at| (at, 10)).chain([(11_000, 20)]).collect::<Vec<_>>());
    harness.end_input().unwrap();
    assert_eq!(harness.output().unwrap(), [[vec![10; 11_000], vec![20]]]);
    assert_eq!(harness.stored_rows("detect").unwrap(), 0);
}

#[test]
fn too_many_partial_matches_are_an_error_after_which_the_key_goes_on() {
    let loops = (0..7).fold(a(), |pattern, at| pattern.next(&at.to_string()).repeat(0..).when_matched(|_, _| true));
    let mut harness = detector(Setup::batched(), loops.next("b").when(tens(2)));
    send(&mut harness, &(0..14).map(|at| (at, if at == 0 { 10 } else { 30 })).collect::<Vec<_>>());
    send(&mut harness, &[(20, 11), (21, 20)]);
    harness.end_input().unwrap();
    assert_eq!(harness.output().unwrap(), [[[11], [20]]]);
    let letters = harness.dead_letters().unwrap();
    assert!(letters.len() == 1 && letters[0].error.contains("the limits are 10000, 100000"), "{letters:?}");
}

#[test]
fn an_event_whose_condition_fails_is_set_aside() {
    let pattern = a().next("b").when_matched(|event, matched| match event.value {
        0 => panic!("zero"),
        1 => matched.last("c").is_some(),
        value => matched.first("a").is_some_and(|first| value == 2 * first.value),
    });
    let mut harness = detector(Setup::default(), pattern);
    send(&mut harness, &[(0, 10), (0, 0), (0, 1), (0, 20)]);
    harness.end_input().unwrap();
    assert_eq!(harness.output().unwrap(), [[[10], [20]]]);
    let errors: Vec<_> = harness.dead_letters().unwrap().into_iter().map(|letter| letter.error).collect();
    assert!(errors.len() == 2 && errors[0].contains("zero") && errors[1].contains("no step \"c\""), "{errors:?}");
}

#[test]
fn rows_have_golden_bytes() {
    let mut harness = keyed(Setup::default(), |events| {
        let pattern = Pattern::begin("a").next("b").repeat(1..).when(|value| *value > 5).next("c").when(|_| false);
        events.unkeyed().map(|event| event.value).key_by(|_| 1_u64).detect("detect", pattern)
    });
    send(&mut harness, &[(1, 5), (2, 6), (9, 7)]);
    harness.advance_watermark(Timestamp(3)).unwrap();
    let rows = ["matches", "events"].map(|state| harness.state_rows("detect", state).unwrap()).concat();
    let rows: Vec<_> = rows.iter().map(|(_, sub, value)| format!("{sub:x?} {value:x?}").replace(", ", " ")).collect();
    let expected = [
        "[] [3 1 0 0 2 0 2 1 6 2 0 0 1 1 0 1 0 4 1 2 1 0 1 1]",
        "[0 80 0 0 0 0 0 0 9 0 0 0 0 0 0 0 2] [7]",
        "[1 0 0 0 0 0 0 0 0] [5]",
        "[1 0 0 0 0 0 0 0 1] [6]",
    ];
    assert_eq!(rows, expected);
}

#[test]
fn wrong_patterns_are_refused() {
    for (pattern, cause) in [
        (a().optional(), "can match no events"),
        (a().next("a"), "two steps named \"a\""),
        (a().times(0), "allows no event"),
        (a().not_followed_by("b").next("c").optional(), "would wait forever"),
        (a().optional().not_next("b").next("c"), "no event before it"),
        (a().not_next("b").times(2), "has a quantifier"),
        (a().within(ms(0)), "time limit of a pattern cannot be"),
        (a().after_match(AfterMatch::SkipToLast("b".into())), "no step \"b\""),
        (a().not_next("b").after_match(AfterMatch::SkipToLast("b".into())), "takes no events"),
        ((0..64).fold(a(), |pattern, at| pattern.next(&at.to_string())), "the limit is 64"),
    ] {
        let text = refusal(|events| events.detect("detect", pattern));
        assert!(text.contains(cause), "{text}");
    }
}

/// The pattern and the payments of `examples/card_fraud.rs`.
#[test]
fn card_testing_is_found() {
    let pattern = Pattern::<Event>::begin("tests")
        .when(|payment| payment.value < 200)
        .repeat(2..)
        .followed_by("theft")
        .when_matched(|payment, matched| payment.value > 100 * matched.events("tests").map(|it| it.value).sum::<i64>())
        .within(10 * MINUTE)
        .after_match(AfterMatch::SkipPastLast);
    let mut harness = detector(Setup::default(), pattern);
    let payments = [(1, 0, 100), (2, 0, 150), (1, 1, 120), (1, 3, 99), (1, 2, 2_500), (2, 4, 95_000), (1, 5, 89_900)];
    for (key, minute, value) in payments.into_iter().chain([(3, 10, 100), (3, 11, 100), (3, 40, 70_000)]) {
        harness.send(Timestamp(minute * 60_000), Event { key, at: minute, value }).unwrap();
    }
    harness.end_input().unwrap();
    assert_eq!(harness.output().unwrap(), [[vec![100, 120, 99], vec![89_900]]]);
    assert_eq!(harness.take::<Found>("timeouts").unwrap(), [[vec![150]], [vec![100, 100]], [vec![100]]]);
}
