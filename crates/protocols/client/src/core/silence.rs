//! Detects silent streams: replies are due but none arrive.
//!
//! Tracks sends and replies per stream and schedules the next check. A peer that is merely slow is not silent, because
//! it still delivers occasional replies.

use super::LaneKey;
use keystead_base::clock::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// A stream is silent after this long without a reply.
pub(super) const SILENT: Duration = Duration::from_millis(300);
/// The minimum interval between checks of a silent stream; the interval grows with the silence.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(100);

struct Due {
    replies: usize,
    /// When the last reply arrived, or when the first outstanding request was sent.
    since: Instant,
    /// When the stream is next checked.
    poll: Instant,
}

/// The streams on which replies are due.
#[derive(Default)]
pub(super) struct Silences(BTreeMap<LaneKey, Due>);

impl Silences {
    /// A request was sent.
    pub(super) fn sent(&mut self, lane: &LaneKey, now: Instant) {
        match self.0.get_mut(lane) {
            Some(due) => due.replies += 1,
            None => drop(self.0.insert(lane.clone(), Due { replies: 1, since: now, poll: now + SILENT })),
        }
    }

    /// A reply is no longer expected: it arrived, or the attempt was abandoned.
    pub(super) fn ended(&mut self, lane: &LaneKey) {
        if let Some(due) = self.0.get_mut(lane) {
            due.replies -= 1;
            if due.replies == 0 {
                self.0.remove(lane);
            }
        }
    }

    /// A reply arrived.
    pub(super) fn record_reply(&mut self, lane: &LaneKey, now: Instant) {
        if let Some(due) = self.0.get_mut(lane) {
            (due.since, due.poll) = (now, now + SILENT);
        }
    }

    /// Whether no reply has arrived for [`SILENT`].
    pub(super) fn is_silent(&self, lane: &LaneKey, now: Instant) -> bool {
        self.0.get(lane).is_some_and(|due| now >= due.since + SILENT)
    }

    /// Whether no reply has arrived since `then`.
    pub(super) fn has_been_silent_since(&self, lane: &LaneKey, then: Instant) -> bool {
        self.0.get(lane).is_some_and(|due| due.since <= then)
    }

    /// When the next check is due.
    pub(super) fn next(&self) -> Option<Instant> {
        self.0.values().map(|due| due.poll).min()
    }

    /// Returns the silent streams that are due for a check, and schedules their next one.
    pub(super) fn poll(&mut self, now: Instant) -> Vec<LaneKey> {
        if self.next().is_none_or(|at| now < at) {
            return Vec::new();
        }
        let mut silent = Vec::new();
        for (lane, due) in self.0.iter_mut().filter(|(_, due)| now >= due.poll) {
            let silence = now.saturating_duration_since(due.since);
            due.poll = now + (silence / 3).max(MIN_POLL_INTERVAL);
            silent.push(lane.clone());
        }
        silent
    }
}
