//! A level of backoff that outlives one request.

use crate::clock::Instant;
use std::time::Duration;

/// A number of doublings that outlives one request and decays by one at a time.
#[derive(Clone, Copy, Debug, Default)]
pub struct BackoffLevel {
    level: u32,
    set_at: Option<Instant>,
}

impl BackoffLevel {
    pub fn set(&mut self, level: u32, now: Instant) {
        *self = BackoffLevel { level, set_at: Some(now) };
    }

    /// The level at `now`, where each level lasts for `lasts(level)` before it drops to the next.
    pub fn get(&self, now: Instant, lasts: impl Fn(u32) -> Duration) -> u32 {
        let mut age = self.set_at.map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        let mut level = self.level;
        while level > 0 && age >= lasts(level) {
            age -= lasts(level);
            level -= 1;
        }
        level
    }
}
