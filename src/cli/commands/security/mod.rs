//! `cert`, `user` and `token`.

pub(crate) mod cert;
pub(crate) mod token;
pub(crate) mod user;

use crate::cli::render::output;
use chrono::{DateTime, Datelike, NaiveDate};
use std::io::Write;

type Out<'a> = &'a mut (dyn Write + Send);

/// Tells the user something that is not a result.
fn remark(text: &str) {
    drop(output::line(&mut std::io::stderr(), text));
}

/// Unix milliseconds as `2026-12-26 06:30 UTC`.
fn date(unix_ms: u64) -> String {
    match i64::try_from(unix_ms).ok().and_then(DateTime::from_timestamp_millis) {
        Some(time) => format!("{}-{} UTC", time.year(), time.format("%m-%d %H:%M")),
        None => format!("after the year {}", NaiveDate::MAX.year()),
    }
}

#[cfg(test)]
mod tests {
    use super::date;

    #[test]
    fn dates_follow_the_calendar() {
        assert_eq!(date(0), "1970-01-01 00:00 UTC");
        assert_eq!(date(951_868_799_000), "2000-02-29 23:59 UTC");
        assert_eq!(date(4_107_542_400_000), "2100-03-01 00:00 UTC");
        assert_eq!(date(253_402_300_799_000), "9999-12-31 23:59 UTC");
        assert_eq!(date(253_402_300_800_000), "10000-01-01 00:00 UTC");
        assert_eq!(date(u64::MAX), "after the year 262142");
    }
}
