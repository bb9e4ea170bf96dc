//! Time zones, and the windows that follow their calendars.

use crate::windows::kinds::fired;
use crate::windows::support::*;
use keystead_stream::engine::windows::Zone;
use keystead_stream::testing::Setup;
use keystead_stream::*;

/// A time in UTC.
fn at(text: &str) -> i64 {
    chrono::NaiveDateTime::parse_from_str(text, "%F %R").unwrap().and_utc().timestamp_millis()
}

#[test]
fn a_short_day_fires_at_local_midnight() {
    let (start, end) = (at("2025-03-29 23:00"), at("2025-03-30 22:00"));
    for setup in Setup::both() {
        let mut harness =
            keyed(setup, |events| events.window(CalendarWindows::days("Europe/Berlin")).aggregate("w", total()));
        send(&mut harness, &[(start, 1), (end - 1, 10), (end, 100)]);
        harness.advance_watermark(Timestamp(end - 2)).unwrap();
        assert_eq!(fired::<i64>(&mut harness), []);
        harness.advance_watermark(Timestamp(end)).unwrap();
        assert_eq!(fired(&mut harness), [(start, end, 11)]);
    }
}

#[test]
fn windows_have_the_bounds_of_the_calendar() {
    for (assigner, start, end) in [
        (CalendarWindows::days("Europe/Berlin"), "2025-10-25 22:00", "2025-10-26 23:00"),
        // Midnight is skipped, is repeated, and is followed by the day before.
        (CalendarWindows::days("America/Havana"), "2025-03-09 05:00", "2025-03-10 04:00"),
        (CalendarWindows::days("America/Havana"), "2025-11-02 04:00", "2025-11-03 05:00"),
        (CalendarWindows::days("America/St_Johns"), "2010-11-07 02:30", "2010-11-08 03:30"),
        // The next day is skipped.
        (CalendarWindows::days("Pacific/Apia"), "2011-12-29 10:00", "2011-12-30 10:00"),
        (CalendarWindows::weeks("Australia/Lord_Howe"), "2025-03-30 13:00", "2025-04-06 13:30"),
        (CalendarWindows::months("+05:45"), "1968-01-31 18:15", "1968-02-29 18:15"),
        (CalendarWindows::quarters("America/New_York"), "2025-10-01 04:00", "2026-01-01 05:00"),
        (CalendarWindows::years("UTC"), "2400-01-01 00:00", "2401-01-01 00:00"),
    ] {
        let (start, end, mut windows) = (at(start), at(end), Vec::new());
        for time in [start, start + 600_000, end - 1] {
            assigner.assign(&(), Timestamp(time), &mut windows);
        }
        assert_eq!(windows, [Window { start: Timestamp(start), end: Timestamp(end) }; 3], "{assigner:?}");
    }
    let error = WindowAssigner::<()>::check(&CalendarWindows::days("Berlin")).unwrap_err();
    assert_eq!(error.cause(), "there is no time zone 'Berlin'");
}

#[test]
fn conversions_agree_with_a_search_through_the_instants() {
    const STEP: i64 = 900_000;
    for (name, change) in [
        ("Europe/Berlin", "2025-03-30 01:00"),
        ("Europe/Berlin", "2025-10-26 01:00"),
        ("Australia/Lord_Howe", "2025-04-05 15:00"),
        ("Pacific/Apia", "2011-12-30 10:00"),
        ("GMT-03:30", "1969-12-31 23:00"),
    ] {
        let (zone, change) = (Zone::named(name).unwrap(), at(change));
        let around = |steps: i64| (-steps..steps).map(move |step| change + step * STEP);
        let clocks: Vec<_> = around(200).map(|instant| (instant, zone.local(instant))).collect();
        for time in around(100) {
            assert_eq!(zone.first_from(time), clocks.iter().find(|it| it.1 >= time).unwrap().0);
            assert_eq!(zone.last_before(time), clocks.iter().rfind(|it| it.1 < time).unwrap().0 + STEP - 1);
            let later = clocks.iter().filter(|it| it.0 >= time).map(|it| it.1);
            assert_eq!(Some(zone.earliest_after(time - 1)), later.min());
        }
        assert_eq!(Zone::named(&zone.to_string()), Some(zone));
    }
}
