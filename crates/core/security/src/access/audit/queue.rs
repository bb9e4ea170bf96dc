//! The events that wait to be written. Repeated refusals are counted instead of queued, so that a flood can neither
//! fill the queue nor rotate other events away quickly.

use super::{AuditEvent, Outcome};
use serde::Serialize;
use std::collections::BTreeMap;
use time::OffsetDateTime;

pub(super) const MAX_QUEUED: usize = 4_096;
/// Refusals are summarised over this time.
pub(super) const WINDOW_MS: u64 = 60_000;
/// The different refusals that are written in one window. Further ones are only counted.
pub(super) const MAX_REFUSALS: usize = 512;
/// Texts from callers are cut to this length.
const MAX_FIELD_CHARS: usize = 256;

pub(super) struct Line {
    time_ms: u64,
    event: AuditEvent,
    /// For a summary: the events that it stands for.
    count: Option<u64>,
}

impl Line {
    pub(super) fn to_json(&self) -> String {
        #[derive(Serialize)]
        struct Json<'a> {
            time: String,
            #[serde(flatten)]
            event: &'a AuditEvent,
            #[serde(skip_serializing_if = "Option::is_none")]
            count: Option<u64>,
        }
        let json = Json { time: rfc_3339(self.time_ms), event: &self.event, count: self.count };
        serde_json::to_string(&json).unwrap_or_default() + "\n"
    }
}

fn rfc_3339(unix_ms: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp((unix_ms / 1_000) as i64).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let (hour, minute, second) = time.to_hms();
    format!("{}T{hour:02}:{minute:02}:{second:02}.{:03}Z", time.date(), unix_ms % 1_000)
}

#[derive(Default)]
pub(super) struct Queue {
    lines: Vec<Line>,
    window_began_ms: u64,
    /// The refusals of this window, without their ports, and how often each was repeated.
    repeats: BTreeMap<AuditEvent, u64>,
    omitted_refusals: u64,
    /// Events that found the queue full.
    lost: u64,
    pub(super) is_closed: bool,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Returns whether the event was queued rather than counted.
    pub(super) fn push(&mut self, mut event: AuditEvent, now_ms: u64) -> bool {
        let texts =
            [&mut event.action, &mut event.resource].into_iter().chain(&mut event.user).chain(&mut event.reason);
        for text in texts {
            text.truncate(text.char_indices().nth(MAX_FIELD_CHARS).map_or(text.len(), |(at, _)| at));
        }
        if event.outcome == Outcome::Refused && !self.is_new_refusal(&event, now_ms) {
            return false;
        }
        if self.lines.len() >= MAX_QUEUED {
            self.lost += 1;
            return false;
        }
        self.lines.push(Line { time_ms: now_ms, event, count: None });
        true
    }

    fn is_new_refusal(&mut self, event: &AuditEvent, now_ms: u64) -> bool {
        if self.repeats.is_empty() {
            self.window_began_ms = now_ms;
        }
        let host = event.address.rsplit_once(':').map_or(&*event.address, |(host, _)| host);
        let key = AuditEvent { address: host.to_owned(), ..event.clone() };
        if let Some(repeats) = self.repeats.get_mut(&key) {
            *repeats += 1;
        } else if self.repeats.len() >= MAX_REFUSALS {
            self.omitted_refusals += 1;
        } else {
            self.repeats.insert(key, 0);
            return true;
        }
        false
    }

    /// The queued lines, and the summaries that are due.
    pub(super) fn take(&mut self, now_ms: u64, with_open_summaries: bool) -> Vec<Line> {
        let mut lines = std::mem::take(&mut self.lines);
        let mut summaries = vec![(omitted(Outcome::Failed, "the queue was full"), std::mem::take(&mut self.lost))];
        // The clock may also have jumped back.
        if with_open_summaries || now_ms.abs_diff(self.window_began_ms) >= WINDOW_MS {
            summaries.extend(std::mem::take(&mut self.repeats));
            let count = std::mem::take(&mut self.omitted_refusals);
            summaries.push((omitted(Outcome::Refused, "too many different refusals"), count));
        }
        let summaries = summaries.into_iter().filter(|(_, count)| *count > 0);
        lines.extend(summaries.map(|(event, count)| Line { time_ms: now_ms, event, count: Some(count) }));
        lines
    }
}

fn omitted(outcome: Outcome, reason: &str) -> AuditEvent {
    AuditEvent {
        user: None,
        token: None,
        address: String::new(),
        protocol: "",
        action: "audit.omit".to_owned(),
        resource: String::new(),
        outcome,
        reason: Some(reason.to_owned()),
    }
}
