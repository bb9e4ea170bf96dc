//! `cert`, `user` and `token`.

pub(crate) mod cert;
pub(crate) mod token;
pub(crate) mod user;

use crate::cli::render::output;
use std::io::Write;

type Out<'a> = &'a mut (dyn Write + Send);

/// Tells the user something that is not a result.
fn remark(text: &str) {
    drop(output::line(&mut std::io::stderr(), text));
}

/// Unix milliseconds as `2026-12-26 06:30 UTC`.
fn date(unix_ms: u64) -> String {
    let (days, minutes) = (unix_ms / 86_400_000, unix_ms / 60_000 % 1440);
    let is_leap = |year: u64| year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    // The calendar repeats every 400 years, which bounds the loop.
    let (mut year, mut month, mut day) = (1970 + days / 146_097 * 400, 1, days % 146_097);
    loop {
        let length = match month {
            2 => 28 + u64::from(is_leap(year)),
            4 | 6 | 9 | 11 => 30,
            _ => 31,
        };
        if day < length {
            return format!("{year}-{month:02}-{:02} {:02}:{:02} UTC", day + 1, minutes / 60, minutes % 60);
        }
        day -= length;
        (year, month) = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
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
    }
}
