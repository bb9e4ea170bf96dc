//! Waits that end with their pipeline, and the pause that a server asks for with `Retry-After`.
#![allow(clippy::disallowed_methods, reason = "a real server is never part of a simulation")]

use keystead_stream::Result;
use keystead_stream::engine::Cancellation;
use parking_lot::Mutex;
use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};
use std::time::{Duration, Instant, SystemTime};

/// How often a wait calls [`keep_waiting`].
pub(crate) const SLICE: Duration = Duration::from_millis(200);

/// Tells the watchdog of operators that the thread is not stuck. Fails if its work has been cancelled.
pub(crate) fn keep_waiting() -> Result<()> {
    Cancellation::current().note_wait();
    Cancellation::check()
}

/// The time before which a client sends nothing, from any partition.
#[derive(Default)]
pub(crate) struct Pause(Mutex<Option<Instant>>);

impl Pause {
    pub(crate) fn extend(&self, length: Duration) {
        let mut end = self.0.lock();
        *end = (*end).max(Some(Instant::now() + length));
    }

    /// Waits for its end, and at least this long.
    pub(crate) fn wait(&self, least: Duration) -> Result<()> {
        let earliest = Instant::now() + least;
        loop {
            keep_waiting()?;
            let end = self.0.lock().map_or(earliest, |end| end.max(earliest));
            match end.saturating_duration_since(Instant::now()) {
                Duration::ZERO => return Ok(()),
                rest => std::thread::sleep(rest.min(SLICE)),
            }
        }
    }
}

/// The pause that a response asks for. A date is compared with the server's own clock, if the response shows that.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| headers.get(name)?.to_str().ok();
    let date = |name| httpdate::parse_http_date(text(name)?).ok();
    let seconds = text(RETRY_AFTER)?;
    if !seconds.is_empty() && seconds.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some(seconds.parse().map_or(Duration::MAX, Duration::from_secs));
    }
    date(RETRY_AFTER)?.duration_since(date(DATE).unwrap_or_else(SystemTime::now)).ok()
}
