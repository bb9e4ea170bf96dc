//! Reads the partitions of one split, in an order that a replay repeats.
//!
//! Kafka interleaves partitions by timing. So the reader works in rounds: it gathers what has arrived, has the range
//! of offsets of each partition committed, and only then returns the messages, partition by partition.

use super::client::{Consumer, TIMEOUT};
use super::message::{Buffer, KafkaMessage};
use super::position::{self, Position};
use super::topics::{KafkaOffset, KafkaTopics, Partition};
use crate::values::quoted;
use keystead_stream::{Error, ErrorKind, Lane, Next, Progress, Result, Timestamp};
use rdkafka::consumer::{CommitMode, Consumer as _};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::BorrowedMessage;
use rdkafka::{Message, Offset, TopicPartitionList};
use std::time::Duration;

/// A round closes at this much memory, shared among the splits, but at no less than an eighth of it.
const ROUND_BYTES: usize = 32 << 20;
/// How often the cluster is asked whether the partitions have leaders.
const CHECK_EVERY: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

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
    /// Whether offsets have moved since the consumer group was told, and whether the new ones are committed.
    report: Option<bool>,
    /// When partitions were last listed, and when new ones were last taken in.
    listed_at: Option<(Timestamp, Timestamp)>,
}

impl KafkaReader {
    pub(super) fn open(topics: KafkaTopics, split: u32, checkpoint: Option<&[u8]>) -> Result<KafkaReader> {
        let consumer = topics.connect()?;
        let mut partitions = topics.partitions(&consumer)?;
        let positions = match checkpoint {
            Some(checkpoint) => position::decode(checkpoint)?,
            None => {
                topics.check_split(&partitions, split)?;
                partitions.retain(|partition| partition.split == split);
                topics.positions(&consumer, &partitions, false)?
            }
        };
        let exists = |at: &&Position| partitions.iter().any(|p| p.topic == at.topic && p.id == at.partition);
        if let Some(gone) = positions.iter().find(|position| !exists(position)) {
            let cause = format!("{} is no longer among those that the source reads", place(gone));
            return Err(Error::new(ErrorKind::Fatal, cause).with_remedy("restore the topic, or launch a new pipeline"));
        }
        let mut reader = KafkaReader {
            topics,
            split,
            consumer,
            positions: Vec::new(),
            buffers: Vec::new(),
            active: Vec::new(),
            heard_at: Vec::new(),
            lane: 0,
            taken: 0,
            must_commit: checkpoint.is_none(),
            report: None,
            listed_at: None,
        };
        reader.add(positions);
        if reader.positions.iter().any(|position| position.count > 0) {
            reader.reload()?;
            // That consumer has polled beyond the round, which must not count as read.
            reader.consumer = reader.topics.connect()?;
        }
        reader.assign(|position| Some(position.end).filter(|end| position.stop.is_none_or(|stop| *end < stop)))?;
        Ok(reader)
    }

    /// Moves on to the next message, which [`KafkaReader::peek`] then gives. The rules of `SplitReader::next` apply.
    pub fn advance(&mut self, now: Timestamp) -> Result<Next<()>> {
        if std::mem::take(&mut self.must_commit) {
            return Ok(Next::Commit);
        }
        if self.report.take_if(|is_committed| *is_committed).is_some() {
            self.report_offsets();
        }
        while let Some(position) = self.positions.get_mut(self.lane) {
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
        if (!has_ended && self.gather(now)?) || self.report.is_some() {
            self.report = self.report.map(|_| true);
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

    fn add(&mut self, positions: Vec<Position>) {
        self.active.extend(positions.iter().map(|position| !position.has_ended()));
        self.positions.extend(positions);
        self.buffers.resize_with(self.positions.len(), Buffer::default);
        self.heard_at.resize(self.positions.len(), None);
    }

    fn list(&self, offset: impl Fn(&Position) -> Option<i64>) -> TopicPartitionList {
        let mut list = TopicPartitionList::new();
        for (position, offset) in self.positions.iter().filter_map(|position| Some((position, offset(position)?))) {
            // Only a negative offset is refused.
            let _ = list.add_partition_offset(&position.topic, position.partition, Offset::Offset(offset));
        }
        list
    }

    /// Fetches the partitions for which there is an offset, from there on.
    fn assign(&self, offset: impl Fn(&Position) -> Option<i64>) -> Result<()> {
        self.consumer.assign(&self.list(offset)).map_err(|error| self.consumer.context().error("be read", &error))
    }

    fn stop_fetching(&self, position: &Position) {
        let mut list = TopicPartitionList::new();
        list.add_partition(&position.topic, position.partition);
        // This only saves work: messages that arrive all the same are dropped.
        let _ = self.consumer.incremental_unassign(&list);
    }

    /// The group's offsets are for monitoring, so a failure is ignored.
    fn report_offsets(&self) {
        let _ = self.consumer.commit(&self.list(|position| Some(position.offset)), CommitMode::Async);
    }

    /// Starts a round with the messages that have arrived. Returns whether the checkpoint has changed.
    fn gather(&mut self, now: Timestamp) -> Result<bool> {
        let mut has_changed = self.discover(now)?;
        let (mut bytes, limit, mut lane) = (0, ROUND_BYTES / self.topics.splits.clamp(1, 8) as usize, 0);
        while bytes < limit
            && let Some(polled) = self.consumer.poll(Duration::ZERO)
        {
            let Some(message) = self.accept(polled, &mut lane)? else { continue };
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
                self.stop_fetching(&self.positions[lane]);
            }
            has_changed = true;
        }
        if !has_changed {
            // The markers of transactions take offsets too. Retention may remove them, and a bounded source ends there.
            let fetched = self.fetched();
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
            (self.heard_at[at], self.active[at]) = (Some(heard_at), !is_idle && !position.has_ended());
        }
        self.lane = 0;
        Ok(has_changed)
    }

    /// Fetches the messages of a committed round again.
    fn reload(&mut self) -> Result<()> {
        self.assign(|position| (position.count > 0).then_some(position.offset))?;
        let mut missing: Vec<bool> = self.positions.iter().map(|position| position.count > 0).collect();
        let (mut left, mut silence, mut lane) = (missing.iter().filter(|is| **is).count(), Duration::ZERO, 0);
        while left > 0 {
            let Some(polled) = self.consumer.poll(POLL) else {
                silence += POLL;
                let fetched = self.fetched();
                if let Some(at) = (0..missing.len()).find(|at| missing[*at] && fetched[*at] >= self.positions[*at].end)
                {
                    return Err(compacted(&self.positions[at]));
                } else if silence > TIMEOUT {
                    let timeout = KafkaError::MessageConsumption(Code::OperationTimedOut);
                    return Err(self.consumer.context().error("be read", &timeout));
                }
                continue;
            };
            let Some(message) = self.accept(polled, &mut lane)?.filter(|_| missing[lane]) else { continue };
            let (position, buffer) = (&self.positions[lane], &mut self.buffers[lane]);
            if message.offset() >= position.end {
                return Err(compacted(position));
            }
            buffer.push(&message, self.topics.with_headers);
            silence = Duration::ZERO;
            if buffer.messages.len() == position.count {
                (missing[lane], left) = (false, left - 1);
                self.stop_fetching(position);
            }
        }
        Ok(())
    }

    /// For each partition, the offset up to which everything has been polled; negative if that is not known.
    fn fetched(&self) -> Vec<i64> {
        let list = self.consumer.position().unwrap_or_default();
        let fetched = |position: &Position| list.find_partition(&position.topic, position.partition)?.offset().to_raw();
        self.positions.iter().map(|position| fetched(position).unwrap_or(-1)).collect()
    }

    /// The message of a poll, with its partition in `lane`. Errors that the client recovers from give `None`.
    fn accept<'a>(
        &self,
        polled: Result<BorrowedMessage<'a>, KafkaError>,
        lane: &mut usize,
    ) -> Result<Option<BorrowedMessage<'a>>> {
        let error = match polled {
            Ok(message) => {
                let is_its = |at: &Position| at.partition == message.partition() && at.topic == message.topic();
                if !self.positions.get(*lane).is_some_and(is_its) {
                    let Some(found) = self.positions.iter().position(is_its) else { return Ok(None) };
                    *lane = found;
                }
                return Ok(Some(message));
            }
            Err(error) => error,
        };
        let converted = self.consumer.context().error("be read", &error);
        match error.rdkafka_error_code() {
            Some(Code::AutoOffsetReset | Code::OffsetOutOfRange) => Err(self.out_of_range()?),
            // The group is needed only for monitoring.
            Some(Code::GroupAuthorizationFailed) => Ok(None),
            Some(Code::BrokerTransportFailure | Code::Resolve | Code::OperationTimedOut)
                if converted.kind() == ErrorKind::Unavailable =>
            {
                Ok(None)
            }
            _ => Err(converted),
        }
    }

    /// Says which offsets the cluster does not have.
    fn out_of_range(&self) -> Result<Error> {
        let partition =
            |at: &Position| Partition { topic: at.topic.clone(), id: at.partition, split: 0, has_leader: true };
        let partitions: Vec<Partition> = self.positions.iter().map(partition).collect();
        let oldest = self.topics.offsets(&self.consumer, &partitions, &KafkaOffset::Earliest, false)?;
        let lost = self
            .positions
            .iter()
            .zip(oldest)
            .find(|(position, oldest)| !position.has_ended() && position.offset < *oldest);
        let cause = match lost {
            Some((position, oldest)) => format!(
                "the offsets {} to {} of {} were deleted before they were read",
                position.offset,
                oldest - 1,
                place(position)
            ),
            None => "a partition ends before the offset that the source has reached".to_owned(),
        };
        let remedy = "launch a new pipeline from an offset that exists, and give the topic a longer retention";
        Ok(Error::new(ErrorKind::Fatal, cause).at(self.topics.kafka.to_string()).with_remedy(remedy))
    }

    /// Checks the cluster when that is due, and takes in new partitions. Returns whether there are any.
    fn discover(&mut self, now: Timestamp) -> Result<bool> {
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
        partitions
            .retain(|new| self.positions.iter().all(|known| known.partition != new.id || known.topic != new.topic));
        if every.is_none() || discovered_at.is_some() || partitions.is_empty() {
            return Ok(false);
        }
        self.add(self.topics.positions(&self.consumer, &partitions, true)?);
        self.assign(|position| Some(position.end)).map(|()| true)
    }
}

fn place(position: &Position) -> String {
    format!("the partition {} of {}", position.partition, quoted(&position.topic))
}

fn compacted(position: &Position) -> Error {
    let Position { offset, end, .. } = position;
    let cause =
        format!("messages between the offsets {offset} and {end} of {} vanished while being read", place(position));
    Error::new(ErrorKind::Fatal, cause)
        .with_remedy("launch a new pipeline; on a compacted topic, set min.compaction.lag.ms above the source's lag")
}
