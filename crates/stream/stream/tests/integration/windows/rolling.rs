//! Rolling aggregates against a plain loop, and their stored form.

use crate::windows::support::*;
use keystead_stream::testing::{Capture, Harness, Setup};
use keystead_stream::*;

/// The values of a key's events in the `span` buckets that end with the bucket of `at`, oldest bucket first.
fn covered(events: &[Event], key: u64, at: i64, width: i64, span: i64) -> Vec<i64> {
    let age = |event: &Event| at.div_euclid(width) - event.at.div_euclid(width);
    let mut inside: Vec<_> =
        events.iter().filter(|event| event.key == key && (0..span).contains(&age(event))).collect();
    inside.sort_by_key(|event| -age(event));
    inside.iter().map(|event| event.value).collect()
}

/// A bucket width and two spans in buckets; the long ones need several rows.
fn shape(random: &mut Random) -> (i64, [i64; 2]) {
    (1 + random.below(4), [1 + random.below(5), [1, 7, 16, 17, 40, 168][random.below(6) as usize]])
}

fn define(events: &Events, width: i64, spans: [i64; 2]) -> Stream<Vec<Vec<i64>>> {
    let spans = spans.map(|span| ms(span * width));
    let (results, late) = events.rolling_with_late("r", spans, ms(width), Values, |_, results| results.to_vec());
    late.sink("late", Capture);
    results
}

fn without_watermarks<Out: Data>(setup: Setup, define: impl FnOnce(Events) -> Stream<Out>) -> Harness {
    let harness = setup.pipeline(|pipeline| {
        let events = pipeline.push::<Event>("in").event_time(|event| Timestamp(event.at), NoWatermarks);
        define(events.key_by(|event| event.key)).sink("out", Capture);
    });
    harness.unwrap()
}

#[test]
fn with_watermarks_results_equal_a_plain_loop() {
    let (mut late_events, mut pages) = (0, 0);
    for seed in 0..90 {
        let ((order, setup), mut random) = (mode(seed), Random(seed));
        let (width, spans) = shape(&mut random);
        let longest = spans[0].max(spans[1]);
        let mut harness = keyed(setup, |events| define(&events, width, spans));
        let (mut taken, mut late, mut expected, mut watermark) = (Vec::new(), Vec::new(), Vec::new(), i64::MIN);
        for step in script(&mut random, order, 250) {
            match step {
                Step::Event(event) => {
                    harness.send(Timestamp(event.at), event).unwrap();
                    if event.at.div_euclid(width) < watermark.div_euclid(width) {
                        late.push(event);
                    } else {
                        taken.push(event);
                        expected.push(spans.map(|span| covered(&taken, event.key, event.at, width, span)).to_vec());
                    }
                }
                Step::Watermark(time) => {
                    watermark = time;
                    harness.advance_watermark(Timestamp(time)).unwrap();
                    let key = random.below(KEYS as i64) as u64;
                    let newest = taken.iter().filter(|event| event.key == key).map(|event| event.at).max();
                    let newest = newest.filter(|at| at.div_euclid(width) + longest > watermark.div_euclid(width));
                    let shown = newest.map(|at| spans.map(|span| covered(&taken, key, at, width, span)).to_vec());
                    assert_eq!(harness.state("r", "buckets", &key).unwrap(), shown, "seed {seed}");
                }
            }
        }
        assert_eq!(harness.output().unwrap(), expected, "seed {seed}");
        assert_eq!(harness.take::<Event>("late").unwrap(), late, "seed {seed}");
        assert_eq!(harness.late_events("r").unwrap(), late.len() as u64);
        assert!(order == Order::Late || late.is_empty());
        late_events += late.len();
        pages += harness.state_rows("r", "buckets").unwrap().iter().filter(|(_, sub, _)| !sub.is_empty()).count();
        harness.advance_watermark(Timestamp(1_000_000)).unwrap();
        assert_eq!(harness.stored_rows("r").unwrap(), 0, "seed {seed}");
    }
    assert!(late_events > 100 && pages > 20, "{late_events} late events, {pages} pages");
}

#[test]
fn without_watermarks_a_result_is_exact_or_the_event_is_late() {
    let (mut late_events, mut behind) = (0, 0);
    for seed in 0..90 {
        let ((order, setup), mut random) = (mode(seed), Random(seed));
        let (width, spans) = shape(&mut random);
        let mut harness = without_watermarks(setup, |events| define(&events, width, spans));
        let steps = script(&mut random, order, 250);
        let events = steps.iter().filter_map(|step| if let Step::Event(event) = step { Some(*event) } else { None });
        events.clone().for_each(|event| harness.push("in", event).unwrap());
        let late = harness.take::<Event>("late").unwrap();
        let (mut taken, mut expected) = (Vec::<Event>::new(), Vec::new());
        for event in events {
            let newest = taken.iter().filter(|other| other.key == event.key).map(|other| other.at).max();
            let lag = newest.map_or(0, |at| at.div_euclid(width) - event.at.div_euclid(width));
            if late.contains(&event) {
                assert!(lag > 1, "seed {seed}: {event:?} is late");
            } else {
                taken.push(event);
                expected.push(spans.map(|span| covered(&taken, event.key, event.at, width, span)).to_vec());
                behind += usize::from(lag > 1);
            }
        }
        assert_eq!(harness.take::<Vec<Vec<i64>>>("out").unwrap(), expected, "seed {seed}");
        assert_eq!(harness.late_events("r").unwrap(), late.len() as u64);
        let rows_per_key = 2 + spans[0].max(spans[1]) as usize / 16;
        assert!(harness.stored_rows("r").unwrap() <= KEYS as usize * rows_per_key, "seed {seed}");
        late_events += late.len();
    }
    assert!(late_events > 100 && behind > 100, "{late_events} late events, {behind} accepted behind newer ones");
}

#[test]
fn nothing_is_dropped_while_the_watermark_has_not_started() {
    let mut harness = keyed(Setup::restoring(), |events| events.rolling("r", ms(20), ms(10), total()));
    send(&mut harness, &[(0, 1), (5_000, 10), (9_000, 100), (10, 1_000)]);
    assert_eq!(harness.output().unwrap(), [(1, 1), (1, 10), (1, 100), (1, 1_001)]);
}

#[test]
fn the_end_of_the_input_leaves_the_state_to_query() {
    let mut harness = keyed(Setup::restoring(), |events| events.rolling("week", 7 * DAY, DAY, total()));
    let day = 86_400_000;
    send(&mut harness, &[(-1, 1), (0, 10), (6 * day - 1, 100), (6 * day, 1_000)]);
    harness.end_input().unwrap();
    assert_eq!(harness.output().unwrap(), [(1, 1), (1, 11), (1, 111), (1, 1_110)]);
    assert_eq!(harness.state::<i64>("week", "buckets", &1_u64).unwrap(), Some(1_110));
    assert_eq!(harness.state::<i64>("week", "buckets", &2_u64).unwrap(), None);
}

#[test]
fn a_week_of_daily_sums_is_one_small_row_and_no_timer() {
    let mut harness = without_watermarks(Setup::restoring(), |events| events.rolling("r", 7 * DAY, DAY, total()));
    for day in 0..30 {
        harness.push("in", Event { key: 1, at: 1_600_000_000_000 + day * 86_400_000, value: 20_000 }).unwrap();
    }
    assert_eq!(harness.stored_rows("r").unwrap(), 1);
    assert_eq!(harness.state_rows("r", "buckets").unwrap()[0].2.len(), 30);
}

#[test]
fn rows_have_golden_bytes() {
    let rows = |harness: &mut Harness| -> Vec<_> {
        harness.state_rows("r", "buckets").unwrap().into_iter().map(|(_, sub, value)| (sub, value)).collect()
    };
    let mut harness = without_watermarks(Setup::restoring(), |events| events.rolling("r", ms(200), ms(10), total()));
    for (at, value) in [(-300, 9), (-15, 1), (-1, -1), (30, 100)] {
        harness.push("in", Event { key: 1, at, value }).unwrap();
    }
    // No pages; bucket -2; -30 was dropped; a run of two; three buckets skipped and a run of one.
    assert_eq!(rows(&mut harness), [(vec![], b"\x00\x03\x1C\x01\x02\x01\x30\xC8\x01".to_vec())]);

    let mut harness = without_watermarks(Setup::restoring(), |events| events.rolling("r", ms(17), ms(1), count()));
    (0..34).for_each(|at| harness.push("in", Event { key: 1, at, value: 0 }).unwrap());
    // Page 0 was dropped. Page 1 has the buckets 16 to 31, and the head row 32 and 33.
    let page = [&b"\x20\x0F"[..], &[1; 16]].concat();
    assert_eq!(rows(&mut harness), [(vec![], b"\x01\x01\x40\x11\x01\x01\x01".to_vec()), (vec![0, 0, 0, 1], page)]);
}

#[test]
fn wrong_definitions_and_times_are_refused() {
    let refused = |span, bucket| refusal(|events| events.rolling("r", span, bucket, count()));
    assert!(refused(90 * MINUTE, HOUR).contains("the span 90min is not a whole number of buckets of 1h (stage r)"));
    assert!(refused(MINUTE, HOUR).contains("not a whole number"));
    assert!(refused(DAY, SECOND).contains("86400 buckets of 1s; the limit is 10000"));
    assert!(refused(DAY, ms(0)).contains("the bucket cannot be 0ns"));
    assert!(refused(std::time::Duration::MAX, DAY).contains("1,000 years"));
    assert!(refusal(|events| events.rolling_with("r", [], DAY, count(), |_, _| ())).contains("1 to 16 spans"));

    let pipeline = Pipeline::new();
    pipeline.push::<Event>("in").key_by(|event| event.key).rolling("r", DAY, HOUR, count());
    assert!(pipeline.plan().unwrap_err().cause().contains("needs event time"));

    for at in [i64::MIN, i64::MAX, 1_700_000_000_000_000_000] {
        let mut harness = keyed(Setup::restoring(), |events| events.rolling("r", DAY, HOUR, count()));
        let error = harness.send(Timestamp(at), Event { key: 1, at, value: 0 }).unwrap_err();
        assert_eq!(error.remedy(), "give event times in milliseconds");
    }
}
