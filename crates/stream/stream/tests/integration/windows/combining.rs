//! Combining before the exchange gives the results of the plain stages.

use crate::windows::support::*;
use keystead_stream::testing::Setup;
use keystead_stream::*;

#[test]
fn combined_windows_equal_plain_ones() {
    let mut late = 0;
    for seed in 0..36 {
        let ((order, setup), mut random) = (mode(seed), Random(seed));
        let slide = 3 + random.below(20);
        let sliding = Sliding::of(ms([slide, 3 * slide, 25][random.below(3) as usize]), ms(slide)).offset(ms(2));
        let mut plain = keyed(setup, |events| events.window(sliding).aggregate("w", (count(), total())));
        let mut combined =
            keyed(setup.partitions(3), |events| events.window(sliding).aggregate_combined("w", (count(), total())));
        for step in script(&mut random, order, 150).into_iter().chain([Step::Watermark(i64::MAX)]) {
            for harness in [&mut plain, &mut combined] {
                match step {
                    Step::Event(event) => harness.send(Timestamp(event.at), event).unwrap(),
                    Step::Watermark(time) => harness.advance_watermark(Timestamp(time)).unwrap(),
                }
            }
        }
        assert_eq!(sorted(combined.output().unwrap()), sorted(plain.output().unwrap()), "seed {seed}");
        assert_eq!(combined.late_events("w:combine").unwrap(), plain.late_events("w").unwrap(), "seed {seed}");
        late += plain.late_events("w").unwrap();
    }
    assert!(late > 20, "{late} late events");
}

#[test]
fn a_hot_key_gets_one_record_per_partition_and_step() {
    let mut harness = keyed(Setup::batched().partitions(4), |events| events.aggregate_combined("sum", total()));
    send(&mut harness, &Vec::from_iter((1..=200).map(|value| (0, value))));
    let results = harness.output().unwrap();
    assert_eq!((results.len(), results.last()), (4, Some(&(1, 20_100))));
    assert_eq!(harness.state::<i64>("sum", "result", &1_u64).unwrap(), Some(20_100));
}

#[test]
fn sessions_and_other_triggers_cannot_be_combined() {
    let sessions = refusal(|events| events.window(Sessions::with_gap(HOUR)).aggregate_combined("w", count()));
    let counted =
        refusal(|it| it.window(Tumbling::of(DAY)).trigger(CountTrigger::of(2)).aggregate_combined("w", count()));
    assert!(sessions.contains("can be combined") && counted.contains("can be combined"));
}
