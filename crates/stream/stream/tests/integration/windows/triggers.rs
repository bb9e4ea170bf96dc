//! Early firing, purging, and triggers that users write.

use crate::windows::kinds::fired;
use crate::windows::support::*;
use keystead_stream::testing::{OperatorHarness, Setup};
use keystead_stream::*;

type Sums = OperatorHarness<Event, Windowed<u64, i64>>;

fn sums(setup: Setup, assigner: impl WindowAssigner<Event>, trigger: impl Trigger<Event>) -> Sums {
    keyed(setup, |events| events.window(assigner).trigger(trigger).aggregate("w", total()))
}

/// Advances the watermark and takes the results.
fn values_at(harness: &mut Sums, watermark: i64) -> Vec<i64> {
    harness.advance_watermark(Timestamp(watermark)).unwrap();
    harness.output().unwrap().iter().map(|window| window.value).collect()
}

#[test]
fn an_interval_in_event_time_fires_early_and_once_at_the_end() {
    for setup in Setup::both() {
        let mut harness = sums(setup, Tumbling::of(ms(40)), IntervalTrigger::event_time(ms(10)));
        send(&mut harness, &[(-38, 1)]);
        assert_eq!(values_at(&mut harness, -31), [0; 0]);
        assert_eq!(values_at(&mut harness, -30), [1]);
        send(&mut harness, &[(-25, 10)]);
        assert_eq!(values_at(&mut harness, -1), [11, 11]);
        send(&mut harness, &[(-1, 100)]);
        assert_eq!(values_at(&mut harness, 0), [111]);
        assert_eq!(harness.stored_rows("w").unwrap(), 0);
    }
}

#[test]
fn an_interval_in_processing_time_stops_at_the_end_of_an_event_time_window() {
    for setup in Setup::both() {
        let mut harness = keyed(setup, |events| {
            let windows = events.window(Tumbling::of(ms(40))).allowed_lateness(ms(10));
            windows.trigger(IntervalTrigger::processing_time(SECOND)).aggregate("w", total())
        });
        send(&mut harness, &[(0, 1)]);
        harness.advance_time(SECOND).unwrap();
        send(&mut harness, &[(1, 10)]);
        assert_eq!(values_at(&mut harness, 40), [1, 11]);
        harness.advance_time(MINUTE).unwrap();
        send(&mut harness, &[(2, 100)]);
        harness.advance_time(MINUTE).unwrap();
        assert_eq!(values_at(&mut harness, 50), [111]);
        assert_eq!(harness.stored_rows("w").unwrap(), 0);
    }
}

#[test]
fn repeating_timers_end_with_the_input() {
    let every = IntervalTrigger::event_time(ms(10));
    let global = sums(Setup::restoring(), Global, every);
    let by_clock = sums(Setup::restoring(), Tumbling::of(DAY).processing_time(), every);
    for mut harness in [global, by_clock] {
        send(&mut harness, &[(0, 1)]);
        assert_eq!(values_at(&mut harness, 20), [1, 1]);
        assert_eq!(values_at(&mut harness, i64::MAX), [1, 1], "the pending early firing, and the end");
    }
}

#[test]
fn a_count_replaces_the_firing_at_the_end_unless_both_are_paired() {
    fn run(trigger: impl Trigger<Event>) -> Vec<i64> {
        let mut harness = sums(Setup::restoring(), Tumbling::of(ms(10)), trigger);
        send(&mut harness, &[(0, 1), (1, 2), (2, 4), (3, 8), (4, 16), (10, 32), (11, 64)]);
        let values = values_at(&mut harness, 20);
        assert_eq!(harness.stored_rows("w").unwrap(), 0);
        values
    }
    assert_eq!(run(CountTrigger::of(2)), [3, 15, 96]);
    assert_eq!(run((CountTrigger::of(2), EndTrigger)), [3, 15, 96, 31, 96]);
    // The second window is empty at its end, and emits nothing then.
    assert_eq!(run(PurgingTrigger::of((CountTrigger::of(2), EndTrigger))), [3, 12, 96, 16]);
}

#[test]
fn merging_sessions_merge_the_state_of_their_triggers() {
    for setup in Setup::both() {
        let mut harness = sums(setup, Sessions::with_gap(ms(10)), CountTrigger::of(3));
        send(&mut harness, &[(0, 1), (18, 10), (9, 100)]);
        assert_eq!(fired(&mut harness), [(0, 28, 111)]);

        let mut harness = sums(setup, Sessions::with_gap(ms(10)), IntervalTrigger::event_time(ms(8)));
        send(&mut harness, &[(0, 1), (18, 10), (9, 100)]);
        assert_eq!(values_at(&mut harness, 8), [111]);
        assert_eq!(values_at(&mut harness, 28), [111; 3], "at 16, 24 and 28");
        assert_eq!(harness.stored_rows("w").unwrap(), 0);
    }
}

/// Sets a timer for the time in each event's value and deletes it for the negated one. The value 0 purges.
struct Scripted;

impl Trigger<Event> for Scripted {
    type State = ();

    fn on_event(&self, (): &mut (), event: &Event, cx: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        match event.value {
            0 => return Ok(TriggerAction::Purge),
            1.. => cx.set_timer(TimeDomain::Event, Timestamp(event.value)),
            _ => cx.delete_timer(TimeDomain::Event, Timestamp(-event.value)),
        }
        Ok(TriggerAction::Continue)
    }

    fn on_timer(&self, (): &mut (), _: TimeDomain, _: &mut TriggerContext<'_>) -> Result<TriggerAction> {
        Ok(TriggerAction::Fire)
    }

    fn merge(&self, (): &mut (), (): ()) {}
}

#[test]
fn a_custom_trigger_cannot_disturb_the_expiry_of_its_window() {
    for setup in Setup::both() {
        let mut harness = sums(setup, Tumbling::of(ms(100)), Scripted);
        send(&mut harness, &[(0, 10), (0, 0), (0, 20), (0, 20), (0, 30), (0, -30), (0, 100), (0, -100), (0, 500)]);
        assert_eq!(values_at(&mut harness, 100), [540, 540], "at 10 and 20, without the purged event");
        assert_eq!(harness.stored_rows("w").unwrap(), 0);
    }
}

#[test]
fn a_trigger_has_a_limited_number_of_timers() {
    let mut harness = sums(Setup::restoring(), Global, Scripted);
    send(&mut harness, &Vec::from_iter((1..=64).map(|value| (0, value))));
    assert_eq!(harness.send(Timestamp(0), Event { key: 1, at: 0, value: 65 }).unwrap_err().kind(), ErrorKind::TooLarge);
}
