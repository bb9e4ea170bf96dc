//! What a Kafka source reads: its topics, the partitions of each split, and where they start and end.

use super::client::{self, Consumer, TIMEOUT};
use super::position::Position;
use super::{Kafka, KafkaReader};
use keystead_connectors::errors::invalid;
use keystead_connectors::errors::{listed, quoted};
use keystead_stream::{Error, ErrorKind, Result, Timestamp};
use rdkafka::consumer::Consumer as _;
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// A place in each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KafkaOffset {
    /// The oldest message.
    Earliest,
    /// The end, when the source starts.
    Latest,
    /// The first message with this timestamp or a later one.
    Time(Timestamp),
    /// The offset committed by the group in the property `group.id`. Without one, `auto.offset.reset` decides.
    Group,
    /// An offset for each partition. Others start at their oldest message, or end at their current end.
    Specific(BTreeMap<i32, i64>),
}

type Matches = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// The topics that a source reads, and how.
#[derive(Clone)]
pub struct KafkaTopics {
    pub(super) kafka: Kafka,
    /// The topics, or what describes `matches`.
    names: Vec<String>,
    matches: Option<Matches>,
    start: KafkaOffset,
    /// Where a group without an offset starts, unless `auto.offset.reset` is set.
    group_default: Option<Offset>,
    pub(super) end: Option<KafkaOffset>,
    pub(super) splits: u32,
    pub(super) discover_every: Duration,
    pub(super) idle_after: Option<Duration>,
    pub(super) with_headers: bool,
}

impl KafkaTopics {
    /// These topics, from their oldest messages on and without end.
    pub fn new(kafka: Kafka, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        KafkaTopics {
            kafka,
            names: topics.into_iter().map(Into::into).collect(),
            matches: None,
            start: KafkaOffset::Earliest,
            group_default: None,
            end: None,
            splits: 1,
            discover_every: Duration::from_secs(10),
            idle_after: None,
            with_headers: false,
        }
    }

    /// All topics whose names pass a test, also those that are created later. `label` is for the printed plan.
    pub fn matching(kafka: Kafka, label: &str, matches: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        KafkaTopics { matches: Some(Arc::new(matches)), ..KafkaTopics::new(kafka, [label]) }
    }

    /// Sets where a new pipeline starts. Partitions that appear later are read from their oldest message.
    #[must_use]
    pub fn start_at(self, start: KafkaOffset) -> Self {
        KafkaTopics { start, ..self }
    }

    /// Lets a group without offsets start at the oldest messages. Unlike `auto.offset.reset`, it allows no gap later.
    #[doc(hidden)]
    #[must_use]
    pub fn new_group_at_earliest(self) -> Self {
        KafkaTopics { group_default: Some(Offset::Beginning), ..self }
    }

    /// Makes the source bounded: it ends before this place.
    #[must_use]
    pub fn end_at(self, end: KafkaOffset) -> Self {
        KafkaTopics { end: Some(end), ..self }
    }

    /// Divides the partitions among this many readers, each of which must get at least one. Default: 1.
    #[must_use]
    pub fn splits(self, splits: u32) -> Self {
        KafkaTopics { splits, ..self }
    }

    /// Sets how often new partitions and topics are looked for; zero for never. Default: 10 seconds.
    #[must_use]
    pub fn discover_every(self, interval: Duration) -> Self {
        KafkaTopics { discover_every: interval, ..self }
    }

    /// Lets the watermark pass a partition that has had no message for this long.
    #[must_use]
    pub fn idle_after(self, silence: Duration) -> Self {
        KafkaTopics { idle_after: Some(silence), ..self }
    }

    /// Also reads the headers of messages.
    #[must_use]
    pub fn with_headers(self) -> Self {
        KafkaTopics { with_headers: true, ..self }
    }

    /// Opens a split at its start or at a checkpoint. Blocks.
    pub fn open(&self, split: u32, checkpoint: Option<&[u8]>) -> Result<KafkaReader> {
        KafkaReader::open(self.clone(), split, checkpoint)
    }

    /// Contacts the cluster from this machine, to report a wrong password or a missing topic before a launch. Blocks.
    pub fn check(&self) -> Result<()> {
        let consumer = self.connect()?;
        let partitions = self.partitions(&consumer)?;
        (0..self.splits).try_for_each(|split| self.check_split(&partitions, split))?;
        self.offsets(&consumer, &partitions, &self.start, false).map(drop)
    }

    pub(super) fn connect(&self) -> Result<Consumer> {
        let topic = self.names.first().filter(|_| self.matches.is_none());
        let adjust = |config: &mut ClientConfig| {
            client::report_topic_ids(config);
            // Asking for a deleted topic of a pattern must not create it.
            if self.matches.is_some() {
                config.set("allow.auto.create.topics", "false");
            }
        };
        client::connect(&self.kafka, adjust, topic.map(String::as_str), self.splits)
    }

    /// Whether there is a pattern, and it covers this topic.
    pub(super) fn is_matched(&self, topic: &str) -> bool {
        self.matches.as_ref().is_some_and(|matches| !topic.starts_with("__") && matches(topic))
    }

    /// Whether topics are expected to come and go.
    pub(super) fn follows_pattern(&self) -> bool {
        self.matches.is_some() && self.end.is_none()
    }

    /// The partitions of all splits.
    pub(super) fn partitions(&self, consumer: &Consumer) -> Result<Vec<Partition>> {
        let mut names = self.names.clone();
        if self.matches.is_some() {
            let all = client::metadata(consumer, None)?;
            let all = all.topics().iter().map(|topic| topic.name());
            names = all.filter(|name| self.is_matched(name)).map(str::to_owned).collect();
        }
        names.sort_unstable();
        names.dedup();
        let mut partitions = Vec::new();
        for topic in names {
            let found = match self.matches {
                // It may have been deleted since it was listed.
                Some(_) => client::partitions_if_any(consumer, &topic)?.unwrap_or_default(),
                None => client::partitions(consumer, &topic)?,
            };
            for (id, has_leader) in found {
                let split = (xxh3_64(topic.as_bytes()) % 1_024 + id as u64) % u64::from(self.splits.max(1));
                partitions.push(Partition { topic: topic.clone(), id, split: split as u32, has_leader });
            }
        }
        Ok(partitions)
    }

    /// A split without a partition would hold the watermark back for ever.
    pub(super) fn check_split(&self, partitions: &[Partition], split: u32) -> Result<()> {
        if self.splits > 1 && partitions.iter().all(|partition| partition.split != split) {
            let cause =
                format!("{} partitions leave one of {} splits with nothing to read", partitions.len(), self.splits);
            return Err(invalid(cause).with_remedy("use fewer splits (in SQL, 'scan.parallelism')"));
        }
        Ok(())
    }

    /// The first positions of partitions: at the source's start, or at their oldest message if they are new.
    pub(super) fn positions(
        &self,
        consumer: &Consumer,
        partitions: &[Partition],
        are_new: bool,
    ) -> Result<Vec<Position>> {
        let starts =
            self.offsets(consumer, partitions, if are_new { &KafkaOffset::Earliest } else { &self.start }, false)?;
        let stops = self.end.as_ref().map(|end| self.offsets(consumer, partitions, end, true)).transpose()?;
        let position = |(at, partition): (usize, &Partition)| Position {
            topic: partition.topic.clone(),
            partition: partition.id,
            offset: starts[at],
            end: starts[at],
            stop: stops.as_ref().map(|stops| stops[at]),
            origin: consumer.context().origin(&partition.topic),
            ..Position::default()
        };
        Ok(partitions.iter().enumerate().map(position).collect())
    }

    pub(super) fn offsets(
        &self,
        consumer: &Consumer,
        partitions: &[Partition],
        place: &KafkaOffset,
        is_end: bool,
    ) -> Result<Vec<i64>> {
        let ask = |offset| query(consumer, partitions, offset);
        let (found, otherwise) = match place {
            KafkaOffset::Earliest => (ask(Some(Offset::Beginning))?, None),
            KafkaOffset::Latest => (ask(Some(Offset::End))?, None),
            KafkaOffset::Time(time) => (ask(Some(Offset::Offset(time.0.max(0))))?, Some(Offset::End)),
            KafkaOffset::Specific(offsets) => {
                if let Some(id) = offsets.keys().find(|id| self.splits == 1 && partitions.iter().all(|p| p.id != **id))
                {
                    return Err(invalid(format!("an offset is given for the partition {id}, which does not exist")));
                }
                let given = partitions.iter().map(|partition| offsets.get(&partition.id).copied()).collect();
                (given, Some(if is_end { Offset::End } else { Offset::Beginning }))
            }
            KafkaOffset::Group if self.kafka.get("group.id").is_none() => {
                return Err(invalid("a group's offsets are wanted, but there is no property \"group.id\""));
            }
            KafkaOffset::Group => (ask(None)?, self.kafka.offset_reset().or(self.group_default)),
        };
        let others = otherwise.filter(|_| found.contains(&None)).map(|offset| ask(Some(offset))).transpose()?;
        let offset = |(at, partition): (usize, &Partition)| {
            found[at].or_else(|| others.as_ref()?[at]).ok_or_else(|| {
                let cause =
                    format!("there is no offset for the partition {} of {}", partition.id, quoted(&partition.topic));
                match place {
                    KafkaOffset::Group => invalid(cause).with_remedy("set \"auto.offset.reset\" to earliest or latest"),
                    _ => Error::new(ErrorKind::Unavailable, cause),
                }
            })
        };
        partitions.iter().enumerate().map(offset).collect()
    }
}

#[derive(Clone)]
pub(super) struct Partition {
    pub(super) topic: String,
    pub(super) id: i32,
    pub(super) split: u32,
    pub(super) has_leader: bool,
}

impl Partition {
    pub(super) fn is_at(&self, position: &Position) -> bool {
        self.id == position.partition && self.topic == position.topic
    }
}

/// For each partition, the offset at an end or a timestamp, or with `None` the one that the group has committed.
fn query(consumer: &Consumer, partitions: &[Partition], wanted: Option<Offset>) -> Result<Vec<Option<i64>>> {
    if partitions.is_empty() {
        return Ok(Vec::new());
    }
    let ask = || {
        let mut list = TopicPartitionList::new();
        for partition in partitions {
            list.add_partition_offset(&partition.topic, partition.id, wanted.unwrap_or(Offset::Invalid))?;
        }
        let list = match wanted {
            Some(_) => consumer.offsets_for_times(list, TIMEOUT)?,
            None => consumer.committed_offsets(list, TIMEOUT)?,
        };
        let offset = |partition: &Partition| {
            let Some(found) = list.find_partition(&partition.topic, partition.id) else { return Ok(None) };
            found.error().map(|()| found.offset().to_raw().filter(|offset| *offset >= 0))
        };
        partitions.iter().map(offset).collect::<Result<Vec<_>, _>>()
    };
    ask().map_err(|error| consumer.context().error("look offsets up", &error))
}

/// A line for the printed plan.
impl fmt::Display for KafkaTopics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.matches.is_some() { "topics matching" } else { "topic" };
        write!(f, "Kafka {what} {} at {}", listed(&self.names), self.kafka)
    }
}

impl fmt::Debug for KafkaTopics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
