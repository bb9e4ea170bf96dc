//! Windows that follow the calendar of a time zone.

use super::assigner::{WindowAssigner, domain_text};
use super::zone::{DAY, Zone};
use super::{EndTrigger, Window};
use crate::engine::TimeDomain;
use crate::error::{Error, ErrorKind, Result};
use crate::time::Timestamp;
use chrono::{Datelike, NaiveDate};

/// The days after which the Gregorian calendar repeats.
const CYCLE: i64 = 146_097;

/// Days, weeks, months, quarters or years in a time zone. A day has 23 or 25 hours if the clocks change by an hour.
///
/// A zone is a region such as `Europe/Berlin`, or an offset such as `+05:30`. An unknown one refuses the pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CalendarWindows {
    unit: &'static str,
    length: Length,
    /// The error is the unknown name.
    zone: std::result::Result<Zone, String>,
    domain: TimeDomain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Length {
    Days(i64),
    Months(u32),
}

impl CalendarWindows {
    /// Windows from one local midnight to the next.
    pub fn days(zone: &str) -> Self {
        Self::new("days", Length::Days(1), zone)
    }

    /// Weeks that start on Monday.
    pub fn weeks(zone: &str) -> Self {
        Self::new("weeks", Length::Days(7), zone)
    }

    /// Windows that start on the first day of each month.
    pub fn months(zone: &str) -> Self {
        Self::new("months", Length::Months(1), zone)
    }

    /// Windows that start in January, April, July and October.
    pub fn quarters(zone: &str) -> Self {
        Self::new("quarters", Length::Months(3), zone)
    }

    /// Windows that start on January 1.
    pub fn years(zone: &str) -> Self {
        Self::new("years", Length::Months(12), zone)
    }

    /// Uses the time at which an event is processed instead of its event time.
    #[must_use]
    pub fn processing_time(self) -> Self {
        CalendarWindows { domain: TimeDomain::Processing, ..self }
    }

    fn new(unit: &'static str, length: Length, zone: &str) -> Self {
        let zone = Zone::named(zone).ok_or_else(|| zone.to_owned());
        CalendarWindows { unit, length, zone, domain: TimeDomain::Event }
    }
}

impl Length {
    /// The first days of the period that contains a day, and of the next one. Day 0 is Thursday, 1970-01-01.
    fn around(self, day: i64) -> [i64; 2] {
        match self {
            Length::Days(days) => [0, days].map(|more| day - (day + 3).rem_euclid(days) + more),
            Length::Months(months) => {
                let date = NaiveDate::default() + chrono::Days::new(day.rem_euclid(CYCLE).cast_unsigned());
                let first = date - chrono::Days::new(date.day0().into()) - chrono::Months::new(date.month0() % months);
                [first, first + chrono::Months::new(months)].map(|bound| day + (bound - date).num_days())
            }
        }
    }
}

impl<T> WindowAssigner<T> for CalendarWindows {
    type Trigger = EndTrigger;

    fn assign(&self, _: &T, time: Timestamp, windows: &mut Vec<Window>) {
        let Ok(zone) = self.zone else { return };
        let window = |days: [i64; 2]| Window::of(days.map(|day| zone.first_from(day.saturating_mul(DAY))).into());
        let days = self.length.around(zone.local(time.0).div_euclid(DAY));
        // Clocks that go back across midnight do not reopen the day before.
        windows.push(match window(days) {
            own if time < own.end => own,
            _ => window(self.length.around(days[1])),
        });
    }

    fn trigger(&self) -> EndTrigger {
        EndTrigger
    }

    fn domain(&self) -> Option<TimeDomain> {
        Some(self.domain)
    }

    fn check(&self) -> Result<()> {
        let Err(name) = &self.zone else { return Ok(()) };
        Err(Error::new(ErrorKind::Invalid, format!("there is no time zone '{name}'"))
            .with_remedy("use a name such as Europe/Berlin, or an offset such as +05:30"))
    }

    fn describe(&self) -> String {
        let zone = self.zone.as_ref().map_or_else(String::clone, Zone::to_string);
        format!("calendar {} in {zone}{}", self.unit, domain_text(self.domain))
    }
}
