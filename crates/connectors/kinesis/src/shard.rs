//! One shard that is being read: its page of the current round, and the check that no record has expired unread.
//!
//! Kinesis silently moves an expired position on to the oldest record that it has. So a shard keeps the time up to
//! which it has been read. Once that is older than the retention, it goes on only if the record that it read last
//! still exists.

use super::api::{Api, Failure, Fetch, RETRIES};
use super::position::{Cursor, Position};
use aws_sdk_kinesis::operation::get_records::GetRecordsOutput;
use aws_sdk_kinesis::types::Record;
use keystead_connectors::blocking;
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use std::time::Duration;

/// Kinesis allows five reads of a shard in a second, for all consumers together.
const BUSY_PAUSE: Duration = Duration::from_millis(250);
pub(super) const QUIET_PAUSE: Duration = Duration::from_secs(1);
/// A shard that is throttled for this long is reported.
const THROTTLED_FOR: Duration = Duration::from_secs(60);

pub(super) struct Shard {
    /// While there are `records`, its cursor and count are out of date: see [`Shard::position_after`].
    pub position: Position,
    pub records: Vec<Record>,
    pub iterator: Option<String>,
    /// The sequence number that the iterator must give first. That record has been returned before.
    pub proof: Option<String>,
    /// Whether it was listed as closed.
    pub is_closed: bool,
    /// Whether it has been read to its end and is no longer listed.
    pub is_gone: bool,
    pub is_caught_up: bool,
    pub fetched_at: Option<Timestamp>,
    pub pause: Duration,
    pub heard_at: Option<Timestamp>,
    pub throttled_since: Option<Timestamp>,
}

pub(super) fn arrival(record: &Record) -> Option<Timestamp> {
    record.approximate_arrival_timestamp()?.to_millis().ok().map(Timestamp)
}

impl Shard {
    pub fn new(position: Position) -> Shard {
        Shard {
            position,
            records: Vec::new(),
            iterator: None,
            proof: None,
            is_closed: false,
            is_gone: false,
            is_caught_up: false,
            fetched_at: None,
            pause: Duration::ZERO,
            heard_at: None,
            throttled_since: None,
        }
    }

    /// The position when this many records of the round have been returned.
    pub fn position_after(&self, taken: usize) -> Position {
        let cursor = match (self.records.get(taken), self.records.last()) {
            (Some(next), _) => Cursor::At(next.sequence_number().to_owned()),
            (None, Some(last)) => Cursor::After(last.sequence_number().to_owned()),
            (None, None) => self.position.cursor.clone(),
        };
        Position { cursor, count: self.records.len().saturating_sub(taken), ..self.position.clone() }
    }

    /// Fetches the records of a committed round again.
    pub fn reload(&mut self, api: &Api) -> Result<()> {
        let (mut iterator, mut attempt) = (None::<String>, 0);
        while self.records.len() < self.position.count {
            let Position { shard, cursor, count, .. } = self.position.clone();
            let fetch = Fetch { shard, iterator: iterator.clone(), cursor, limit: count - self.records.len() };
            let page = match api.fetch(vec![fetch])?.remove(0) {
                Ok(page) => page,
                Err(failure) if failure.is_throttle() && attempt < 2 * RETRIES => {
                    blocking::back_off(attempt);
                    attempt += 1;
                    continue;
                }
                Err(failure) => return Err(self.explain(api, &failure)),
            };
            let is_last = page.next_shard_iterator.is_none() || (page.records.is_empty() && is_caught_up(&page));
            iterator = page.next_shard_iterator;
            self.records.extend(page.records);
            let has_moved = !self.records.is_empty() && self.position_after(0).cursor != self.position.cursor;
            if has_moved || (is_last && self.records.len() < count) {
                return Err(self.expired(api));
            }
        }
        self.records.truncate(self.position.count);
        Ok(())
    }

    /// The request for the next page. Records that arrived before `oldest` may have expired.
    pub fn next_fetch(&mut self, api: &Api, oldest: Timestamp, limit: usize) -> Result<Fetch> {
        if self.position.read_until < oldest && self.proof.is_none() {
            let Cursor::After(last) = &self.position.cursor else { return Err(self.expired(api)) };
            (self.proof, self.iterator) = (Some(last.clone()), None);
        }
        let cursor = self.proof.clone().map_or_else(|| self.position.cursor.clone(), Cursor::At);
        Ok(Fetch { shard: self.position.shard.clone(), iterator: self.iterator.clone(), cursor, limit })
    }

    /// Makes a page this shard's part of the round.
    pub fn accept(&mut self, api: &Api, mut page: GetRecordsOutput, now: Timestamp) -> Result<()> {
        let is_empty = page.records.is_empty();
        self.is_caught_up = is_caught_up(&page);
        let has_ended = page.next_shard_iterator.is_none() || (self.is_closed && is_empty && self.is_caught_up);
        if let Some(proof) = &self.proof {
            match page.records.first() {
                Some(first) if first.sequence_number() == proof => {
                    page.records.remove(0);
                    self.proof = None;
                }
                None if !has_ended && !self.is_caught_up => {}
                _ => return Err(self.expired(api)),
            }
        }
        if let Some(last) = page.records.last() {
            self.position.read_until = arrival(last).unwrap_or(now);
        } else if let Some(behind) = page.millis_behind_latest.filter(|_| !has_ended && self.proof.is_none()) {
            self.position.read_until = Timestamp(now.0.saturating_sub(behind)).max(self.position.read_until);
        }
        self.pause = if is_empty && self.is_caught_up { QUIET_PAUSE } else { BUSY_PAUSE };
        (self.fetched_at, self.throttled_since, self.position.has_ended) = (Some(now), None, has_ended);
        (self.records, self.iterator) = (page.records, page.next_shard_iterator);
        Ok(())
    }

    /// Leaves the shard out of this round if the failure concerns only this shard and passes.
    pub fn postpone(&mut self, api: &Api, failure: &Failure, now: Timestamp) -> Result<()> {
        let has_expired = failure.code == "ExpiredIteratorException" && self.iterator.take().is_some();
        if !has_expired && (!failure.is_throttle() || now >= *self.throttled_since.get_or_insert(now) + THROTTLED_FOR) {
            return Err(self.explain(api, failure));
        }
        (self.fetched_at, self.pause) = (Some(now), QUIET_PAUSE);
        Ok(())
    }

    /// The stream was found a moment ago, so what is missing is the shard.
    fn explain(&self, api: &Api, failure: &Failure) -> Error {
        if failure.code == "ResourceNotFoundException" { self.expired(api) } else { api.explain(failure) }
    }

    pub fn expired(&self, api: &Api) -> Error {
        let shard = quoted(&self.position.shard);
        let cause = format!("the position in the shard {shard} has expired, so records may have been deleted unread");
        let remedy = "launch a new pipeline from a position that exists, and give the stream a longer retention";
        Error::new(ErrorKind::Fatal, cause).at(&api.place).with_remedy(remedy)
    }
}

fn is_caught_up(page: &GetRecordsOutput) -> bool {
    page.millis_behind_latest.is_none_or(|behind| behind == 0)
}
