//! Compares a split's positions with what the cluster has now: topics come and go, and retention deletes offsets.

use super::client::{self, Consumer};
use super::position::Position;
use super::topics::{KafkaOffset, KafkaTopics, Partition};
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use rdkafka::Offset;
use rdkafka::consumer::Consumer as _;
use std::collections::HashSet;
use std::ops::Range;
use std::time::Duration;

/// A checkpoint keeps the offsets of this many partitions that are no longer listed.
const MAX_ABSENT: usize = 1_000;

/// A consumer that fetches nothing yet, and the partitions of all splits as it has found them.
pub(super) struct Survey<'a> {
    topics: &'a KafkaTopics,
    pub(super) consumer: Consumer,
    pub(super) partitions: Vec<Partition>,
}

impl<'a> Survey<'a> {
    pub(super) fn new(topics: &'a KafkaTopics) -> Result<Self> {
        let consumer = topics.connect()?;
        let partitions = topics.partitions(&consumer)?;
        // Takes in the topics' ids.
        consumer.next(Duration::ZERO, &[], &mut 0)?;
        Ok(Survey { topics, consumer, partitions })
    }

    fn find(&self, position: &Position) -> Option<&Partition> {
        self.partitions.iter().find(|partition| partition.is_at(position))
    }

    /// Drops the oldest of too many positions that are no longer listed.
    pub(super) fn forget_absent(&self, positions: &mut Vec<Position>) {
        let is_absent = |position: &Position| position.count == 0 && self.find(position).is_none();
        let excess = positions.iter().filter(|position| is_absent(position)).count().saturating_sub(MAX_ABSENT);
        positions.extract_if(.., |position| is_absent(position)).take(excess).for_each(drop);
    }

    /// The offsets that each partition has; `None` if it is not listed.
    pub(super) fn ranges(&self, positions: &[Position]) -> Result<Vec<Option<Range<i64>>>> {
        let listed: Vec<Partition> = positions.iter().filter_map(|position| self.find(position)).cloned().collect();
        let ask = |place| self.topics.offsets(&self.consumer, &listed, &place, false);
        let (starts, ends) = (ask(KafkaOffset::Earliest)?, ask(KafkaOffset::Latest)?);
        let mut ranges = starts.into_iter().zip(ends).map(|(start, end)| start..end);
        Ok(positions.iter().map(|position| self.find(position).and_then(|_| ranges.next())).collect())
    }

    /// Lets the source go on without some messages if the user has allowed that, and stops it otherwise.
    pub(super) fn allow_gap(&self, cause: String) -> Result<()> {
        if self.topics.kafka.offset_reset().is_some() {
            tracing::warn!(source = %self.topics, "{cause}; the source goes on, as auto.offset.reset allows");
            return Ok(());
        }
        Err(Error::new(ErrorKind::Fatal, cause).at(self.topics.kafka.to_string()).with_remedy(
            "to go on with the messages that are left, take a savepoint and launch from it with the Kafka property \
             auto.offset.reset set to earliest",
        ))
    }

    /// As [`Survey::allow_gap`], for a partition that is absent or whose topic has been replaced.
    fn allow_deletion(&self, position: &Position) -> Result<()> {
        let cause = match self.consumer.finds_replaced(position) {
            true => format!("the topic {} was deleted and created again", quoted(&position.topic)),
            false => format!("{position} is no longer among those that the source reads"),
        };
        if !self.topics.follows_pattern() {
            return self.allow_gap(cause);
        }
        tracing::warn!(source = %self.topics, "{cause}");
        Ok(())
    }

    /// Fails if a partition that is not listed is only hidden. A list of all topics leaves out those that the user
    /// may not describe, whereas the answer for one topic says so.
    fn confirm_absence(&self, position: &Position) -> Result<()> {
        if self.find(position).is_some() || !self.topics.is_matched(&position.topic) {
            return Ok(());
        }
        let found = client::partitions_if_any(&self.consumer, &position.topic).map_err(|error| match error.kind() {
            ErrorKind::Fatal => error.with_remedy(
                "grant the permission and resume the pipeline; if the topic has been deleted, take a savepoint and \
                 launch from it with a pattern that leaves the topic out",
            ),
            _ => error,
        })?;
        if found.is_some_and(|partitions| partitions.iter().any(|(id, _)| *id == position.partition)) {
            let cause = format!("{position} exists, but was not listed");
            return Err(Error::new(ErrorKind::Unavailable, cause).at(self.topics.kafka.to_string()));
        }
        Ok(())
    }

    /// Lets a replay go without the messages of a partition that is absent or whose topic has been replaced.
    pub(super) fn skip_round(&self, position: &mut Position) -> Result<()> {
        if position.skipped.is_some() {
            return Ok(());
        }
        self.confirm_absence(position)?;
        self.allow_deletion(position)?;
        // A broker with old metadata answers as if the topic were deleted. Only its return tells the two apart.
        position.skipped = self.topics.follows_pattern().then_some(position.offset);
        Ok(())
    }

    /// Between two rounds: moves the positions past deleted and replaced topics, and appends those of new partitions.
    pub(super) fn follow_topics(&self, positions: &mut Vec<Position>, split: u32) -> Result<()> {
        let mut replaced = HashSet::new();
        for position in positions.iter_mut().filter(|position| position.stop.is_none_or(|stop| position.end < stop)) {
            let listed = self.find(position);
            let is_deleted = listed.map_or(!position.is_absent, |_| self.consumer.finds_replaced(position));
            if is_deleted {
                if position.stop.is_some() {
                    self.confirm_absence(position)?;
                }
                self.allow_deletion(position)?;
                if let Some(stop) = position.stop {
                    (position.offset, position.end) = (stop, stop);
                } else if let Some(partition) = listed {
                    *position = self.topics.positions(&self.consumer, std::slice::from_ref(partition), true)?.remove(0);
                    replaced.insert(&partition.topic);
                }
            }
            if let Some(first) = position.skipped.take_if(|_| listed.is_some()) {
                let last = position.end - 1;
                self.allow_gap(format!(
                    "a replay has skipped the offsets {first} to {last} of {position}, which was hidden and is back"
                ))?;
                (position.offset, position.end) = (first, first);
            }
            position.is_absent = listed.is_none();
            if !position.is_absent {
                position.origin = self.consumer.context().origin(&position.topic).or(position.origin);
            }
        }
        let discovers = self.topics.end.is_none() && !self.topics.discover_every.is_zero();
        let wanted =
            self.partitions.iter().filter(|it| it.split == split && (discovers || replaced.contains(&it.topic)));
        let new: Vec<Partition> = wanted.filter(|it| !positions.iter().any(|known| it.is_at(known))).cloned().collect();
        if !new.is_empty() {
            positions.extend(self.topics.positions(&self.consumer, &new, true)?);
        }
        Ok(())
    }

    /// Between two rounds: moves the positions whose offsets their partitions do not have.
    pub(super) fn reset_offsets(&self, positions: &mut [Position]) -> Result<()> {
        let ranges = self.ranges(positions)?;
        for (position, range) in positions.iter_mut().zip(ranges).filter(|(position, _)| position.continues()) {
            let next = position.end;
            let Some(range) = range.filter(|range| next < range.start || next > range.end) else { continue };
            self.allow_gap(out_of_range(position, next, &range))?;
            let offset = if self.topics.kafka.offset_reset() == Some(Offset::End) { range.end } else { range.start };
            (position.offset, position.end) = (offset, offset);
        }
        Ok(())
    }
}

/// Why the offsets from `next` on cannot be read.
pub(super) fn out_of_range(position: &Position, next: i64, range: &Range<i64>) -> String {
    match next < range.start {
        true => format!("the offsets {next} to {} of {position} were deleted before they were read", range.start - 1),
        false => format!("{position} ends at the offset {}, but the source has reached {}", range.end, position.end),
    }
}
