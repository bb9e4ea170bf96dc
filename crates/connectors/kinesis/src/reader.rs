//! Reads all shards of a stream, parents before children, in an order that a replay repeats.
//!
//! The reader works in rounds: it fetches a page of several shards, has each page's first sequence number and length
//! committed, and only then returns the records, shard by shard.

use super::Kinesis;
use super::api::Api;
use super::position::{Checkpoint, Cursor, Position};
use super::shard::{QUIET_PAUSE, Shard, arrival};
use keystead_stream::{Error, ErrorKind, Lane, Next, Result, Timestamp};
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::time::Duration;

/// The most shards, open and closed. It keeps a checkpoint under 1 MiB.
const MAX_SHARDS: usize = 4_000;
/// The most pages in a round. Each has at most 10 MiB.
const ROUND_PAGES: usize = 16;
/// Without records, the time up to which the shards have been read is committed this often.
const COMMIT_EVERY: Duration = Duration::from_secs(300);

/// Where a new pipeline starts to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KinesisStart {
    /// At the oldest records.
    Oldest,
    /// At the records that arrive from the launch on, by the peer's clock.
    Latest,
    /// At the records that arrived at or after this time.
    Time(Timestamp),
}

/// A record that has been read.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct KinesisMessage<'a> {
    /// Its shard's id.
    pub shard: &'a str,
    /// Its sequence number.
    pub sequence_number: &'a str,
    /// Its partition key, or the empty string if it has none.
    pub partition_key: &'a str,
    /// When Kinesis received it.
    pub arrival: Option<Timestamp>,
    /// Its data.
    pub data: &'a [u8],
}

/// What to read of a stream, and how.
#[derive(Clone, Debug)]
pub struct KinesisShards {
    stream: Kinesis,
    start: KinesisStart,
    discover_every: Duration,
    idle_after: Option<Duration>,
    page_records: usize,
}

impl KinesisShards {
    /// All shards of a stream, from their oldest records.
    pub fn new(stream: Kinesis) -> Self {
        let (start, discover_every) = (KinesisStart::Oldest, Duration::from_secs(10));
        KinesisShards { stream, start, discover_every, idle_after: None, page_records: 10_000 }
    }

    /// Sets where a new pipeline starts.
    #[must_use]
    pub fn start_at(self, start: KinesisStart) -> Self {
        KinesisShards { start, ..self }
    }

    /// Sets how often the shards are listed, besides when one ends. Default: 10 seconds; at least 1.
    #[must_use]
    pub fn discover_every(self, interval: Duration) -> Self {
        KinesisShards { discover_every: interval.max(QUIET_PAUSE), ..self }
    }

    /// Lets the watermark pass a shard that has had no record for this long.
    #[must_use]
    pub fn idle_after(self, silence: Duration) -> Self {
        KinesisShards { idle_after: Some(silence), ..self }
    }

    /// Sets the most records that one request fetches, from 2 to the default of 10,000.
    #[must_use]
    pub fn page_records(self, records: usize) -> Self {
        KinesisShards { page_records: records.clamp(2, 10_000), ..self }
    }

    /// Reports a missing stream or wrong keys before a launch. Blocks.
    pub fn check(&self) -> Result<()> {
        let api = self.stream.connect()?;
        api.summary().and_then(|_| api.shards()).map(drop)
    }

    /// Opens the stream at its start or at a checkpoint. Blocks.
    pub fn open(&self, checkpoint: Option<&[u8]>) -> Result<KinesisReader> {
        let api = self.stream.connect()?;
        let (created, retention) = api.summary()?;
        let stored = checkpoint.map(Checkpoint::decode).transpose()?;
        if stored.as_ref().is_some_and(|stored| stored.created != created) {
            return Err(replaced(&api));
        }
        let mut shards: Vec<Shard> = stored.into_iter().flat_map(|stored| stored.positions).map(Shard::new).collect();
        shards.iter_mut().try_for_each(|shard| shard.reload(&api))?;
        let active = shards.iter().map(|shard| !shard.position.has_ended || !shard.records.is_empty()).collect();
        let (options, listed_at, committed_at) = (self.clone(), None, None);
        Ok(KinesisReader {
            options,
            api,
            created,
            retention,
            shards,
            active,
            lane: 0,
            taken: 0,
            listed_at,
            committed_at,
        })
    }
}

impl fmt::Display for KinesisShards {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.stream, f)
    }
}

fn replaced(api: &Api) -> Error {
    let error = Error::new(ErrorKind::Fatal, "the stream has been deleted and created again");
    error.at(&api.place).with_remedy("launch a new pipeline")
}

/// The reader of [`KinesisShards`].
pub struct KinesisReader {
    options: KinesisShards,
    api: Api,
    created: i64,
    retention: Duration,
    /// In the order in which they were found.
    shards: Vec<Shard>,
    active: Vec<bool>,
    /// The shard that the round has reached, and the records of it that have been returned.
    lane: usize,
    taken: usize,
    listed_at: Option<Timestamp>,
    committed_at: Option<Timestamp>,
}

impl KinesisReader {
    /// Moves on to the next record, which [`KinesisReader::peek`] then gives. The rules of `SplitReader::next` apply.
    pub fn advance(&mut self, now: Timestamp) -> Result<Next<()>> {
        while let Some(shard) = self.shards.get_mut(self.lane) {
            if self.taken < shard.records.len() {
                return Ok(Next::Event(()));
            }
            shard.position = shard.position_after(self.taken);
            shard.records = Vec::new();
            self.active[self.lane] &= !shard.position.has_ended;
            (self.lane, self.taken) = (self.lane + 1, 0);
        }
        // A new reader commits where it starts before it fetches anything.
        let has_changed = if self.shards.is_empty() { self.discover(now)? } else { self.gather(now)? };
        self.lane = 0;
        if has_changed || is_due(*self.committed_at.get_or_insert(now), COMMIT_EVERY, now) {
            self.committed_at = Some(now);
            return Ok(Next::Commit);
        }
        Ok(Next::Pending)
    }

    /// The record `ahead` places after the next one, as long as it is in the same shard and round.
    pub fn peek(&self, ahead: usize) -> Option<KinesisMessage<'_>> {
        let shard = self.shards.get(self.lane)?;
        shard.records.get(self.taken + ahead).map(|record| KinesisMessage {
            shard: &shard.position.shard,
            sequence_number: record.sequence_number(),
            partition_key: record.partition_key().unwrap_or_default(),
            arrival: arrival(record),
            data: record.data().as_ref(),
        })
    }

    /// Moves past records that [`KinesisReader::peek`] has given.
    pub fn consume(&mut self, count: usize) {
        self.taken += count;
    }

    /// The checkpoint after `ahead` more records.
    pub fn checkpoint(&self, ahead: usize) -> Result<Vec<u8>> {
        let kept = self.shards.iter().enumerate().filter(|(_, shard)| !shard.is_gone);
        let positions =
            kept.map(|(at, shard)| shard.position_after(if at == self.lane { self.taken + ahead } else { 0 }));
        Checkpoint { created: self.created, positions: positions.collect() }.encode()
    }

    /// The shard and sequence number of a record that [`KinesisReader::peek`] gives.
    pub fn location(&self, ahead: usize) -> String {
        let place = |at: KinesisMessage<'_>| {
            format!(
                "{}, {}, sequence number {}",
                self.api.place,
                at.shard.escape_debug(),
                at.sequence_number.escape_debug()
            )
        };
        self.peek(ahead).map(place).unwrap_or_default()
    }

    /// The shard of the current records.
    pub fn lane(&self) -> Lane<'_> {
        Lane { index: self.lane, active: &self.active }
    }

    /// Starts a round, once the last one has been returned. Returns whether it must be committed.
    fn gather(&mut self, now: Timestamp) -> Result<bool> {
        let mut has_changed = false;
        if self.listed_at.is_none_or(|at| is_due(at, self.options.discover_every, now)) {
            has_changed = self.discover(now)?;
        }
        let due = self.due(now);
        let oldest = Timestamp(now.0.saturating_sub(self.retention.as_millis() as i64));
        let (api, limit) = (&self.api, self.options.page_records);
        let fetches =
            due.iter().map(|at| self.shards[*at].next_fetch(api, oldest, limit)).collect::<Result<Vec<_>>>()?;
        if fetches.is_empty() {
            return Ok(has_changed);
        }
        let mut has_ended = false;
        for (at, page) in due.into_iter().zip(api.fetch(fetches)?) {
            let shard = &mut self.shards[at];
            match page {
                Ok(page) => shard.accept(api, page, now)?,
                Err(failure) => {
                    shard.postpone(api, &failure, now)?;
                    continue;
                }
            }
            let is_quiet = shard.records.is_empty() && shard.is_caught_up;
            let heard_at = *shard.heard_at.insert(shard.heard_at.filter(|_| is_quiet).unwrap_or(now));
            self.active[at] = !is_quiet || self.options.idle_after.is_none_or(|idle| now < heard_at + idle);
            has_ended |= shard.position.has_ended;
            has_changed |= !shard.records.is_empty();
        }
        if has_ended {
            // The children must hold the watermark back before their parent stops doing so.
            self.discover(now)?;
        }
        Ok(has_changed || has_ended)
    }

    /// The shards to fetch now: of those whose parents have been read, the ones that have waited longest.
    fn due(&mut self, now: Timestamp) -> Vec<usize> {
        let unread = self.shards.iter().map(|shard| &shard.position).filter(|position| !position.has_ended);
        let unread: HashSet<&str> = unread.map(|position| position.shard.as_str()).collect();
        let is_ready = |shard: &Shard| {
            !shard.position.has_ended
                && shard.fetched_at.is_none_or(|at| is_due(at, shard.pause, now))
                && !shard.position.parents.iter().any(|parent| unread.contains(parent.as_str()))
        };
        let mut due: Vec<usize> = (0..self.shards.len()).filter(|at| is_ready(&self.shards[*at])).collect();
        due.sort_by_key(|at| self.shards[*at].fetched_at);
        due.truncate(ROUND_PAGES);
        for &at in &due {
            let position = &self.shards[at].position;
            if matches!(position.cursor, Cursor::Oldest | Cursor::Time(_)) {
                // A child's records arrived after all those of its parents.
                let parents = self.shards.iter().filter(|shard| position.parents.contains(&shard.position.shard));
                let read_until = parents.map(|it| it.position.read_until).fold(position.read_until, Timestamp::max);
                self.shards[at].position.read_until = read_until;
            }
        }
        due
    }

    /// Lists the shards and takes in the new ones. Returns whether there are any.
    fn discover(&mut self, now: Timestamp) -> Result<bool> {
        let (created, retention) = self.api.summary()?;
        if created != self.created {
            return Err(replaced(&self.api));
        }
        self.retention = retention;
        let listed = self.api.shards()?;
        if listed.len() > MAX_SHARDS {
            let cause = format!("the stream has more than {MAX_SHARDS} open and closed shards");
            return Err(Error::new(ErrorKind::Fatal, cause).at(&self.api.place).with_remedy("use several streams"));
        }
        let closed = listed.iter().map(|shard| {
            (shard.shard_id(), shard.sequence_number_range().is_some_and(|it| it.ending_sequence_number().is_some()))
        });
        let mut closed: HashMap<&str, bool> = closed.collect();
        let known = self.shards.len();
        let (cursor, read_until) = match self.options.start {
            _ if known > 0 => (self.cursor_of_children(), self.oldest_read()),
            KinesisStart::Oldest => (Cursor::Oldest, now),
            KinesisStart::Latest => (Cursor::Time(now.0), now),
            KinesisStart::Time(time) => (Cursor::Time(time.0), now),
        };
        for shard in &mut self.shards {
            match closed.remove(shard.position.shard.as_str()) {
                Some(is_closed) => shard.is_closed = is_closed,
                None if shard.position.has_ended => shard.is_gone = shard.records.is_empty(),
                None => return Err(shard.expired(&self.api)),
            }
        }
        for found in &listed {
            let Some(is_closed) = closed.remove(found.shard_id()) else { continue };
            let parents = found.parent_shard_id().into_iter().chain(found.adjacent_parent_shard_id());
            let (shard, parents) = (found.shard_id().to_owned(), parents.map(str::to_owned).collect());
            let position = Position { shard, parents, cursor: cursor.clone(), count: 0, has_ended: false, read_until };
            self.shards.push(Shard { is_closed, ..Shard::new(position) });
        }
        self.active.resize(self.shards.len(), true);
        self.listed_at = Some(now);
        Ok(self.shards.len() > known)
    }

    /// A shard that appears after the launch is read whole, unless the source starts at a time that may follow it.
    fn cursor_of_children(&self) -> Cursor {
        if let KinesisStart::Time(time) = self.options.start { Cursor::Time(time.0) } else { Cursor::Oldest }
    }

    fn oldest_read(&self) -> Timestamp {
        self.shards.iter().map(|shard| shard.position.read_until).min().unwrap_or(Timestamp::MIN)
    }
}

/// Whether an interval has passed, or the clock has been set back.
fn is_due(since: Timestamp, interval: Duration, now: Timestamp) -> bool {
    now < since || now >= since + interval
}
