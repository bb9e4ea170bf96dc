//! Reads the partitions of one split, in an order that a replay repeats.
//!
//! Kafka interleaves partitions by timing. So the reader works in rounds: it gathers what has arrived, has the range
//! of offsets of each partition committed, and only then returns the messages, partition by partition.

use super::client::{Consumer, Polled};
use super::continuity::Survey;
use super::message::{Buffer, KafkaMessage};
use super::position::{self, Position};
use super::replay;
use super::topics::{KafkaTopics, Partition};
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Lane, Next, Progress, Result, Timestamp};
use rdkafka::Message;
use rdkafka::consumer::{CommitMode, Consumer as _};
use std::time::Duration;

/// A round closes at this much memory, shared among the splits, but at no less than an eighth of it.
const ROUND_BYTES: usize = 32 << 20;
/// Rounds may be milliseconds apart, which is too often for the group's offsets.
const REPORT_EVERY: Duration = Duration::from_millis(100);
/// How often the cluster is asked whether the partitions have leaders.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// One split of [`KafkaTopics`].
pub struct KafkaReader {
    topics: KafkaTopics,
    split: u32,
    consumer: Consumer,
    /// These have an element for each partition, in the order in which the partitions were found.
    positions: Vec<Position>,
    buffers: Vec<Buffer>,
    active: Vec<bool>,
    heard_at: Vec<Option<Timestamp>>,
    /// The partition that the round has reached, and the messages of it that have been returned.
    lane: usize,
    taken: usize,
    must_commit: bool,
    /// The consumer has fetched a committed round again. It has polled beyond it, so the next round needs another.
    is_replaying: bool,
    /// Whether offsets have moved since the consumer group was told, and whether the new ones are committed.
    report: Option<bool>,
    reported_at: Option<Timestamp>,
    /// When partitions were last listed, and when new ones were last taken in.
    listed_at: Option<(Timestamp, Timestamp)>,
}

impl KafkaReader {
    pub(super) fn open(topics: KafkaTopics, split: u32, checkpoint: Option<&[u8]>) -> Result<KafkaReader> {
        let mut survey = Survey::new(&topics)?;
        let mut positions = match checkpoint {
            Some(checkpoint) => position::decode(checkpoint)?,
            None => {
                topics.check_split(&survey.partitions, split)?;
                survey.partitions.retain(|partition| partition.split == split);
                topics.positions(&survey.consumer, &survey.partitions, false)?
            }
        };
        // Encoded again, so that a checkpoint which differs only in its format needs no commit.
        let stored = checkpoint.map(|_| position::encode(&positions)).transpose()?;
        survey.forget_absent(&mut positions);
        let (is_replaying, mut buffers) = (positions.iter().any(|position| position.count > 0), Vec::new());
        if is_replaying {
            buffers = replay::reload(&survey, &mut positions, topics.with_headers)?;
        } else {
            survey.follow_topics(&mut positions, split)?;
        }
        let mut reader = KafkaReader {
            consumer: survey.consumer,
            must_commit: stored != Some(position::encode(&positions)?),
            topics,
            split,
            positions,
            buffers,
            active: Vec::new(),
            heard_at: Vec::new(),
            lane: 0,
            taken: 0,
            is_replaying,
            report: None,
            reported_at: None,
            listed_at: None,
        };
        reader.begin().map(|()| reader)
    }

    /// Moves on to the next message, which [`KafkaReader::peek`] then gives. The rules of `SplitReader::next` apply.
    pub fn advance(&mut self, now: Timestamp) -> Result<Next<()>> {
        if std::mem::take(&mut self.must_commit) {
            return Ok(Next::Commit);
        }
        if self.report.take_if(|is_committed| *is_committed).is_some() {
            self.report_offsets();
            self.reported_at = Some(now);
        }
        while let Some(position) = self.positions.get_mut(self.lane) {
            // Receivers recognise what they have by its number, which must not pass to a message that they lack.
            if position.count > self.buffers[self.lane].messages.len() {
                position.count -= 1;
                return Ok(Next::Lost);
            }
            if self.taken < position.count {
                return Ok(Next::Event(()));
            }
            if position.count > 0 && self.topics.kafka.get("group.id").is_some() {
                self.report = Some(false);
            }
            (position.offset, position.count) = (position.end, 0);
            self.active[self.lane] &= !position.has_ended();
            self.buffers[self.lane] = Buffer::default();
            (self.lane, self.taken) = (self.lane + 1, 0);
        }
        let has_ended = self.topics.end.is_some() && self.positions.iter().all(Position::has_ended);
        let is_early = self.reported_at.is_some_and(|last| (last..last + REPORT_EVERY).contains(&now));
        let reports = self.report.is_some() && (has_ended || !is_early);
        if (!has_ended && self.gather(now)?) || reports {
            self.report = self.report.map(|_| reports);
            return Ok(Next::Commit);
        }
        Ok(if has_ended { Next::End } else { Next::Pending })
    }

    /// The message `ahead` places after the next one, as long as it is in the same partition and round.
    pub fn peek(&self, ahead: usize) -> Option<KafkaMessage<'_>> {
        let position = self.positions.get(self.lane)?;
        self.buffers[self.lane].get(self.taken + ahead, &position.topic, position.partition)
    }

    /// Moves past messages that [`KafkaReader::peek`] has given.
    pub fn consume(&mut self, count: usize) {
        self.taken += count;
    }

    /// The checkpoint after `ahead` more messages.
    pub fn checkpoint(&self, ahead: usize) -> Result<Vec<u8>> {
        let mut positions = self.positions.clone();
        if let Some(position) = positions.get_mut(self.lane) {
            position.offset = self.peek(ahead).map_or(position.end, |next| next.offset);
            position.count = position.count.saturating_sub(self.taken + ahead);
        }
        position::encode(&positions)
    }

    /// The topic, partition and offset of a message that [`KafkaReader::peek`] gives.
    pub fn location(&self, ahead: usize) -> String {
        let place =
            |at: KafkaMessage<'_>| format!("topic {}, partition {}, offset {}", at.topic, at.partition, at.offset);
        self.peek(ahead).map(place).unwrap_or_default()
    }

    /// The partition of the current messages.
    pub fn lane(&self) -> Lane<'_> {
        Lane { index: self.lane, active: &self.active }
    }

    /// The sum of the offsets that a bounded source has reached, and of those at which it ends.
    pub fn progress(&self) -> Option<Progress> {
        self.positions.iter().try_fold(Progress::default(), |sum, position| {
            let (done, total) = (position.offset.min(position.stop?).unsigned_abs(), position.stop?.unsigned_abs());
            Some(Progress { done: sum.done.saturating_add(done), total: sum.total.saturating_add(total) })
        })
    }

    /// Gives every position a lane, and has a new consumer fetch what follows them.
    fn begin(&mut self) -> Result<()> {
        self.active.extend(self.positions[self.active.len()..].iter().map(|it| !it.has_ended() && !it.is_absent));
        self.buffers.resize_with(self.positions.len(), Buffer::default);
        self.heard_at.resize(self.positions.len(), None);
        let fetched = self.positions.iter().filter(|position| !self.is_replaying && position.continues());
        self.consumer.fetch(fetched.map(|position| (position, position.end)))
    }

    /// Drops the round that is being gathered, and goes on from what the cluster has now.
    fn reconnect(&mut self, is_out_of_range: bool) -> Result<()> {
        self.positions.iter_mut().for_each(|position| (position.end, position.count) = (position.offset, 0));
        self.buffers.clear();
        let (survey, before) = (Survey::new(&self.topics)?, self.positions.clone());
        survey.follow_topics(&mut self.positions, self.split)?;
        if is_out_of_range {
            survey.reset_offsets(&mut self.positions)?;
            if self.positions == before {
                survey
                    .allow_gap("a partition was cut back behind the offset that the source had reached".to_owned())?;
            }
        }
        (self.consumer, self.is_replaying) = (survey.consumer, false);
        self.begin()
    }

    /// The group's offsets are for monitoring, so a failure is ignored.
    fn report_offsets(&self) {
        let offsets = self.positions.iter().filter(|it| !it.is_absent).map(|it| (it, it.offset));
        let _ = self.consumer.commit(&position::list(offsets), CommitMode::Async);
    }

    /// Starts a round with the messages that have arrived. Returns whether the checkpoint has changed.
    fn gather(&mut self, now: Timestamp) -> Result<bool> {
        self.lane = 0;
        if self.is_replaying || self.finds_other_partitions(now)? {
            return self.reconnect(false).map(|()| true);
        }
        let limit =
            super::client::buffer_bytes(self.topics.splits, ROUND_BYTES / self.topics.splits.clamp(1, 8) as usize);
        let (mut bytes, mut lane) = (0, 0);
        let (mut has_changed, mut is_out_of_range) = (false, false);
        while bytes < limit {
            let polled = self.consumer.next(Duration::ZERO, &self.positions, &mut lane)?;
            is_out_of_range = matches!(polled, Polled::OutOfRange);
            let Polled::Message(message) = polled else { break };
            let position = &mut self.positions[lane];
            if message.offset() < position.end || position.stop.is_some_and(|stop| position.end >= stop) {
                continue;
            }
            position.end = (message.offset() + 1).min(position.stop.unwrap_or(i64::MAX));
            if message.offset() < position.end {
                position.count += 1;
                bytes += self.buffers[lane].push(&message, self.topics.with_headers);
            }
            if position.stop == Some(position.end) {
                self.consumer.stop_fetching(position);
            }
            has_changed = true;
        }
        let is_replaced = |it: &Position| !it.is_absent && !it.has_ended() && self.consumer.finds_replaced(it);
        if is_out_of_range || self.positions.iter().any(is_replaced) {
            return self.reconnect(is_out_of_range).map(|()| true);
        }
        if !has_changed {
            // The markers of transactions take offsets too. Retention may remove them, and a bounded source ends there.
            let fetched = self.consumer.fetched(&self.positions);
            for (position, fetched) in self.positions.iter_mut().zip(fetched) {
                has_changed |= fetched > position.end && !position.has_ended();
                position.end = position.end.max(fetched.min(position.stop.unwrap_or(i64::MAX)));
            }
        }
        for (at, position) in self.positions.iter().enumerate() {
            let heard_at = self.heard_at[at].filter(|_| position.count == 0).unwrap_or(now);
            // While there is a backlog, a partition may only be waiting for its turn.
            let may_idle = bytes < limit || !self.active[at];
            let is_idle =
                may_idle && position.count == 0 && self.topics.idle_after.is_some_and(|idle| now >= heard_at + idle);
            (self.heard_at[at], self.active[at]) =
                (Some(heard_at), !is_idle && !position.has_ended() && !position.is_absent);
        }
        Ok(has_changed)
    }

    /// Checks the cluster when that is due. Returns whether partitions have come or gone.
    fn finds_other_partitions(&mut self, now: Timestamp) -> Result<bool> {
        let every = Some(self.topics.discover_every).filter(|every| !every.is_zero() && self.topics.end.is_none());
        let is_due = |since: Timestamp, interval| now < since || now >= since + interval;
        if self
            .listed_at
            .is_some_and(|(listed_at, _)| !is_due(listed_at, every.unwrap_or(CHECK_EVERY).min(CHECK_EVERY)))
        {
            return Ok(false);
        }
        let discovered_at =
            self.listed_at.map(|(_, at)| at).filter(|at| !every.is_some_and(|every| is_due(*at, every)));
        self.listed_at = Some((now, discovered_at.unwrap_or(now)));
        let mut partitions = self.topics.partitions(&self.consumer)?;
        partitions.retain(|partition| partition.split == self.split);
        if let Some(Partition { topic, id, .. }) = partitions.iter().find(|partition| !partition.has_leader) {
            let cause = format!("the partition {id} of {} has no leader", quoted(topic));
            return Err(Error::new(ErrorKind::Unavailable, cause).at(self.topics.kafka.to_string()));
        }
        let is_listed = |position: &Position| partitions.iter().any(|partition| partition.is_at(position));
        let is_new = |partition: &Partition| !self.positions.iter().any(|position| partition.is_at(position));
        Ok(self.positions.iter().any(|position| !position.has_ended() && position.is_absent == is_listed(position))
            || (every.is_some() && discovered_at.is_none() && partitions.iter().any(is_new)))
    }
}
