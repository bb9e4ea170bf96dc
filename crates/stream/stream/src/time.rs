//! Points in time, in milliseconds since 1970 (UTC), and the usual spans.

use serde::{Deserialize, Serialize};
use std::ops::{Add, Sub};
use std::time::Duration;

/// One second.
pub const SECOND: Duration = Duration::from_secs(1);
/// One minute.
pub const MINUTE: Duration = Duration::from_secs(60);
/// One hour.
pub const HOUR: Duration = Duration::from_secs(3_600);
/// 24 hours.
pub const DAY: Duration = Duration::from_secs(86_400);

/// Milliseconds since 1970 (UTC). Arithmetic saturates.
///
/// It is serialized as a newtype struct named `Timestamp` around an integer. The file source recognises that name and
/// also accepts dates written as text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// The watermark before any event.
    pub const MIN: Timestamp = Timestamp(i64::MIN);
    /// The watermark at the end of bounded input.
    pub const MAX: Timestamp = Timestamp(i64::MAX);

    /// The millisecond before this one.
    #[must_use]
    #[inline]
    pub fn previous(self) -> Timestamp {
        Timestamp(self.0.saturating_sub(1))
    }
}

/// A span in whole milliseconds, saturating.
#[inline]
pub(crate) fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}

impl Add<Duration> for Timestamp {
    type Output = Timestamp;

    #[inline]
    fn add(self, span: Duration) -> Timestamp {
        Timestamp(self.0.saturating_add(millis(span)))
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Timestamp;

    #[inline]
    fn sub(self, span: Duration) -> Timestamp {
        Timestamp(self.0.saturating_sub(millis(span)))
    }
}
