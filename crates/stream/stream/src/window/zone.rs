//! Converts between instants and the times on a zone's clocks. Both are milliseconds since 1970.

use chrono::{DateTime, Offset, TimeZone};
use chrono_tz::Tz;
use std::fmt;

/// No offset is as large as this, and no zone changes its offset twice within two days.
pub(super) const DAY: i64 = 86_400_000;
/// About 9,000 years. Offsets are constant beyond it.
const MAX_TIME: i64 = 1 << 48;

/// A region of the IANA database, or a fixed offset from UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Zone(Rules);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rules {
    /// Minutes ahead of UTC.
    Fixed(i32),
    Region(Tz),
}

impl Zone {
    /// The zone whose clocks show the instant.
    pub const UTC: Zone = Zone::fixed(0);

    /// The zone that is always this many minutes ahead of UTC, which must be less than a day.
    pub const fn fixed(minutes: i32) -> Zone {
        Zone(Rules::Fixed(minutes))
    }

    /// Reads `Europe/Berlin`, or an offset such as `+8`, `+0830` or `-08:30`, also behind `GMT` or `UTC`.
    pub fn named(name: &str) -> Option<Zone> {
        if ["UTC", "GMT", "Etc/UTC", "Etc/GMT", "Z"].contains(&name) {
            return Some(Zone::UTC);
        }
        minutes(name).map(Rules::Fixed).or_else(|| name.parse().ok().map(Rules::Region)).map(Zone)
    }

    /// How far the clocks are ahead of UTC at an instant.
    #[inline]
    pub fn offset(self, instant: i64) -> i64 {
        match self.0 {
            Rules::Fixed(minutes) => i64::from(minutes) * 60_000,
            Rules::Region(region) => region_offset(region, instant),
        }
    }

    /// What the clocks show at an instant.
    #[inline]
    pub fn local(self, instant: i64) -> i64 {
        instant.saturating_add(self.offset(instant))
    }

    /// The earlier and the later instant at which the clocks show a time. They differ if the clocks repeat it. A time
    /// that they skip is read with the offset from before the change.
    pub fn instants(self, local: i64) -> [i64; 2] {
        let [before, after] = [-DAY, DAY].map(|by| local.saturating_sub(self.offset(local.saturating_add(by))));
        if before == after || self.local(after) != local {
            return [before; 2];
        }
        [if self.local(before) == local { before } else { after }, after]
    }

    /// The first instant at which the clocks show this time or a later one.
    pub fn first_from(self, local: i64) -> i64 {
        let [instant, _] = self.instants(local);
        if self.local(instant) == local { instant } else { self.change_before(instant) }
    }

    /// The last instant at which the clocks show an earlier time. A window with this end is complete then.
    #[inline]
    pub fn last_before(self, end: i64) -> i64 {
        let local = end.saturating_sub(1);
        if let Rules::Fixed(_) = self.0 {
            return local.saturating_sub(self.offset(0));
        }
        let [_, instant] = self.instants(local);
        if self.local(instant) == local { instant } else { self.change_before(instant) - 1 }
    }

    /// The earliest time that the clocks show after an instant.
    pub fn earliest_after(self, instant: i64) -> i64 {
        let (next, tomorrow) = (instant.saturating_add(1), instant.saturating_add(1 + DAY));
        match self.offset(tomorrow) < self.offset(next) {
            true => self.local(next).min(self.local(self.change_before(tomorrow))),
            false => self.local(next),
        }
    }

    /// The first instant of the past day that has this instant's offset.
    fn change_before(self, instant: i64) -> i64 {
        let (offset, mut old, mut new) = (self.offset(instant), instant.saturating_sub(DAY), instant);
        while new - old > 1 {
            let middle = old.midpoint(new);
            *(if self.offset(middle) == offset { &mut new } else { &mut old }) = middle;
        }
        new.max(i64::MIN + 1)
    }
}

fn region_offset(region: Tz, instant: i64) -> i64 {
    let time = DateTime::from_timestamp_millis(instant.clamp(-MAX_TIME, MAX_TIME)).unwrap_or_default();
    i64::from(region.offset_from_utc_datetime(&time.naive_utc()).fix().local_minus_utc()) * 1_000
}

fn minutes(name: &str) -> Option<i32> {
    let signed = name.strip_prefix("GMT").or_else(|| name.strip_prefix("UTC")).unwrap_or(name);
    let digits = signed.strip_prefix(['+', '-']).filter(|digits| !digits.contains(['+', '-']))?;
    let (hours, minutes) = match digits.split_once(':') {
        Some(parts) => parts,
        None if digits.len() > 2 => digits.split_at_checked(digits.len() - 2)?,
        None => (digits, "0"),
    };
    let (hours, minutes): (i32, i32) = (hours.parse().ok()?, minutes.parse().ok()?);
    let sign = if signed.starts_with('-') { -1 } else { 1 };
    (hours < 24 && minutes < 60).then(|| sign * (hours * 60 + minutes))
}

/// A name that [`Zone::named`] reads.
impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Rules::Fixed(0) => f.write_str("UTC"),
            Rules::Fixed(ahead) => {
                write!(f, "{}{:02}:{:02}", if ahead < 0 { '-' } else { '+' }, ahead.abs() / 60, ahead.abs() % 60)
            }
            Rules::Region(region) => f.write_str(region.name()),
        }
    }
}
