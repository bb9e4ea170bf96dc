//! Limits on the spans and times of windows and buckets. Within them, no arithmetic on times can overflow.

use crate::error::{Error, ErrorKind, Result};
use crate::time::{DAY, Timestamp, millis};
use std::time::Duration;

const MAX_SPAN: Duration = Duration::from_secs(1_000 * 366 * DAY.as_secs());
/// About nine million years. Nanoseconds that are mistaken for milliseconds lie beyond it.
const MAX_TIME: u64 = 1 << 58;

/// A span in milliseconds. `what` names it in the error.
pub(crate) fn check_span(what: &str, span: Duration) -> Result<i64> {
    if span.is_zero() || span > MAX_SPAN || !span.subsec_nanos().is_multiple_of(1_000_000) {
        let error = Error::new(ErrorKind::Invalid, format!("{what} cannot be {span:?}"));
        return Err(error.with_remedy("use a whole number of milliseconds, from 1 ms to 1,000 years"));
    }
    Ok(millis(span))
}

/// An event's time in milliseconds.
#[inline]
pub(crate) fn check_time(time: Timestamp) -> Result<i64> {
    if time.0.unsigned_abs() < MAX_TIME { Ok(time.0) } else { Err(out_of_range(time)) }
}

#[cold]
fn out_of_range(time: Timestamp) -> Error {
    Error::failed(format!("the event time {} is more than nine million years from 1970", time.0))
        .with_remedy("give event times in milliseconds")
}

/// A span in its largest whole unit, such as `7d` or `90s`.
pub(crate) fn span_text(span: Duration) -> String {
    let length = millis(span);
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let (size, unit) = units.into_iter().find(|(size, _)| length % size == 0).unwrap_or((1, "ms"));
    format!("{}{unit}", length / size)
}
