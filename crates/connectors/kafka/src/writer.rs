//! Writes batches to a topic, each in one transaction that also stores the batch's number.
//!
//! Every partition of a sink has a transactional id, and a consumer group of that name whose offset is the number of
//! the next batch. A writer first takes the id over, which fences any other writer and settles its transaction, and
//! then reads that number. So of two peers that publish one batch, either the later sees it, or the earlier fails.

use super::client::{self, Consumer, Detached, Events, Seen, TIMEOUT};
use super::refusals::{self, TopicRules};
use super::{Kafka, KafkaRecord};
use keystead_connectors::errors::quoted;
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use parking_lot::Mutex;
use rdkafka::consumer::{Consumer as _, ConsumerGroupMetadata};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{Offset, TopicPartitionList};
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, mpsc};
use std::time::Duration;

const POLL: Duration = Duration::from_millis(1);
/// A size of requests at which each message is sent alone, so that the broker's answer is about it.
const ONE_MESSAGE: usize = 1;

/// Indexes of a batch's messages, each with its reason.
type Refused = Vec<(usize, Error)>;

/// What a failure may do to a sink's output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Delivery {
    /// A `read_committed` consumer sees every message once.
    #[default]
    ExactlyOnce,
    /// No transactions; the last batch may be written again.
    AtLeastOnce,
}

/// Writes the batches of a sink to one topic.
pub struct KafkaWriter {
    kafka: Kafka,
    topic: String,
    delivery: Delivery,
    prefix: String,
    is_fixed: bool,
    /// By transactional id.
    sessions: Mutex<HashMap<String, Arc<Mutex<Option<Last>>>>>,
}

/// What the last attempt has left.
enum Last {
    Written(Session),
    /// With the batch's number and length.
    Refused((u64, usize), Refused),
}

enum Diagnosis {
    Refused(Refused),
    RetryWith { request_bytes: usize },
}

struct Session {
    producer: Arc<Detached<BaseProducer<Events>>>,
    /// With transactions: the group that holds the number.
    group: Option<Arc<ConsumerGroupMetadata>>,
    /// The number of the first batch that the topic does not have.
    next: u64,
    partitions: usize,
    /// Replaces the property `batch.size`.
    request_bytes: Option<usize>,
}

impl Session {
    /// Makes a transactional call with a deadline of our own: after a broker's restart, librdkafka can wait for ever
    /// despite its timeout. Such a call's thread is left behind, and the next session fences its producer.
    fn call(&self, call: impl FnOnce(&BaseProducer<Events>) -> KafkaResult<()> + Send + 'static) -> KafkaResult<()> {
        let (producer, (report, outcome)) = (self.producer.clone(), mpsc::channel());
        let thread = std::thread::Builder::new().name("kafka-transaction".to_owned());
        thread.spawn(move || drop(report.send(call(&producer)))).map_err(|_| KafkaError::Global(Code::Fail))?;
        outcome.recv_timeout(TIMEOUT * 3 / 2).unwrap_or(Err(KafkaError::Global(Code::OperationTimedOut)))
    }
}

// `parking_lot`'s locks would take these auto traits away from a public type.
impl std::panic::UnwindSafe for KafkaWriter {}
impl std::panic::RefUnwindSafe for KafkaWriter {}

impl KafkaWriter {
    /// Writes to this topic, exactly once.
    pub fn new(kafka: Kafka, topic: impl Into<String>) -> Self {
        let (topic, delivery, prefix) = (topic.into(), Delivery::ExactlyOnce, "keystead".to_owned());
        KafkaWriter { kafka, topic, delivery, prefix, is_fixed: false, sessions: Mutex::default() }
    }

    /// Sets the guarantee.
    #[must_use]
    pub fn delivery(self, delivery: Delivery) -> Self {
        KafkaWriter { delivery, ..self }
    }

    /// Sets how the transactional ids and consumer groups start, for access control. Default: `keystead`.
    #[must_use]
    pub fn transactional_id_prefix(self, prefix: impl Into<String>) -> Self {
        KafkaWriter { prefix: prefix.into(), ..self }
    }

    /// Sends all that one partition of the grid writes to one partition of the topic, whatever the keys.
    #[must_use]
    pub fn fixed_partitions(self) -> Self {
        KafkaWriter { is_fixed: true, ..self }
    }

    /// Contacts the cluster from this machine, to report a wrong password, property or topic before a launch. Blocks.
    pub fn check(&self) -> Result<()> {
        client::partitions(&client::connect(&self.kafka, |_| {}, Some(&self.topic), 1)?, &self.topic)?;
        let session = self.session(&format!("{}-check", self.prefix), None)?;
        // Only the broker knows its limit. Another error may mean no more than that the user may not have this id.
        if self.delivery == Delivery::ExactlyOnce
            && self.kafka.get("transaction.timeout.ms").is_some()
            && let Err(error) = session.call(|producer| producer.init_transactions(TIMEOUT))
            && matches!(&error, KafkaError::Transaction(error) if error.code() == Code::InvalidTransactionTimeout)
        {
            return Err(session.producer.context().error("start transactions", &error));
        }
        Ok(())
    }

    /// Writes a batch, unless the topic has it. The rules of `Sink::publish` apply.
    pub fn publish(&self, id: &BatchId, records: &[KafkaRecord]) -> Result<()> {
        match self.attempt(id, records, false)?.into_iter().next() {
            None => Ok(()),
            Some((_, reason)) => Err(reason),
        }
    }

    /// The messages that the topic refuses. If there are none, the batch has been written. The rules of
    /// `Sink::find_refused` apply.
    pub fn find_refused(&self, id: &BatchId, records: &[KafkaRecord]) -> Result<Vec<(usize, Error)>> {
        self.attempt(id, records, true)
    }

    /// Writes a batch, or returns messages that keep it from being written.
    fn attempt(&self, id: &BatchId, records: &[KafkaRecord], recalls: bool) -> Result<Refused> {
        let name = format!("{}-{}-{}-{:016x}-{}", self.prefix, id.pipeline, id.sink, id.launch, id.partition);
        let slot = Arc::clone(self.sessions.lock().entry(name.clone()).or_default());
        let mut slot = slot.lock();
        let batch = (id.number, records.len());
        let mut session = match slot.take() {
            Some(Last::Refused(of, refused)) if recalls && of == batch => return Ok(refused),
            // After a gap in the numbers another peer has had the id.
            Some(Last::Written(session)) if session.next >= id.number => session,
            _ => self.open(&name, None)?,
        };
        while session.next <= id.number {
            let Err(error) = self.write(&session, id, records) else {
                session.next = id.number + 1;
                break;
            };
            match self.diagnose(&session, error, records)? {
                Diagnosis::Refused(refused) => {
                    *slot = Some(Last::Refused(batch, refused.clone()));
                    return Ok(refused);
                }
                Diagnosis::RetryWith { request_bytes } => session = self.open(&name, Some(request_bytes))?,
            }
        }
        *slot = Some(Last::Written(session));
        Ok(Vec::new())
    }

    /// Finds the messages that have made a write fail. Any other cause is the error.
    fn diagnose(&self, session: &Session, error: KafkaError, records: &[KafkaRecord]) -> Result<Diagnosis> {
        // The reports that are waiting say why.
        session.producer.poll(50 * POLL);
        let (events, action) = (session.producer.context(), format!("write to {}", quoted(&self.topic)));
        let suspects = std::mem::take(&mut events.seen().refused);
        let Some((_, error)) = suspects.first() else {
            let undelivered = events.seen().undelivered.take();
            return Err(events.error(&action, &undelivered.unwrap_or(error)));
        };
        let rules = TopicRules::of(&self.kafka, &self.topic);
        let explained = |(at, record)| {
            let cause = format!("Kafka cannot {action}: {}", rules.explain(error, record)?);
            Some((at, Error::new(ErrorKind::Fatal, cause).at(self.kafka.to_string()).with_remedy(refusals::REMEDY)))
        };
        let refused: Refused = records.iter().enumerate().filter_map(explained).collect();
        Ok(match (session.request_bytes, rules.max_bytes()) {
            _ if !refused.is_empty() => Diagnosis::Refused(refused),
            (Some(ONE_MESSAGE), _) => {
                Diagnosis::Refused(suspects.iter().map(|(at, error)| (*at, events.error(&action, error))).collect())
            }
            // The limit is on a request, and unlike the Java client, librdkafka does not split one.
            (None, Some(most)) if refusals::is_about_size(error) => {
                Diagnosis::RetryWith { request_bytes: (most / 2).max(ONE_MESSAGE) }
            }
            _ => Diagnosis::RetryWith { request_bytes: ONE_MESSAGE },
        })
    }

    /// A session that has not taken its id over.
    fn session(&self, name: &str, request_bytes: Option<usize>) -> Result<Session> {
        let mut config = self.kafka.producer_config((self.delivery == Delivery::ExactlyOnce).then_some(name))?;
        if let Some(bytes) = request_bytes {
            config.set("batch.size", bytes.to_string());
        }
        let created = config.create_with_context(Events::new(&self.kafka));
        let producer = Detached::new(created.map_err(|error| Events::new(&self.kafka).error("be used", &error))?);
        Ok(Session { producer: Arc::new(producer), group: None, next: 0, partitions: 1, request_bytes })
    }

    fn open(&self, name: &str, request_bytes: Option<usize>) -> Result<Session> {
        // With this isolation level, offsets that are part of an open transaction are waited for.
        let adjust = |config: &mut rdkafka::ClientConfig| {
            config.set("group.id", name).set("isolation.level", "read_committed");
        };
        let consumer = client::connect(&self.kafka, adjust, Some(&self.topic), 1)?;
        let partitions = client::partitions(&consumer, &self.topic)?.len();
        let mut session = Session { partitions, ..self.session(name, request_bytes)? };
        if self.delivery == Delivery::ExactlyOnce {
            let failed = |error| consumer.context().error("start transactions", &error);
            session.call(|producer| producer.init_transactions(TIMEOUT)).map_err(failed)?;
            session.next = self.committed(&consumer).map_err(failed)?;
            let no_group = || Error::new(ErrorKind::Unavailable, "the Kafka client has no consumer group");
            session.group = Some(Arc::new(consumer.group_metadata().ok_or_else(no_group)?));
        }
        Ok(session)
    }

    fn marker(&self, offset: Offset) -> KafkaResult<TopicPartitionList> {
        let mut list = TopicPartitionList::new();
        list.add_partition_offset(&self.topic, 0, offset).map(|()| list)
    }

    fn committed(&self, consumer: &Consumer) -> KafkaResult<u64> {
        let list = consumer.committed_offsets(self.marker(Offset::Invalid)?, TIMEOUT)?;
        let found = list.find_partition(&self.topic, 0).ok_or(KafkaError::OffsetFetch(Code::UnknownPartition))?;
        found.error().map(|()| found.offset().to_raw().map_or(0, |offset| offset.max(0).cast_unsigned()))
    }

    fn write(&self, session: &Session, id: &BatchId, records: &[KafkaRecord]) -> KafkaResult<()> {
        let producer = &**session.producer;
        // What happened while this partition had nothing to write is over.
        producer.poll(POLL);
        *producer.context().seen() = Seen::default();
        if session.group.is_some() {
            producer.begin_transaction()?;
        }
        let partition = self.is_fixed.then(|| (id.partition as usize % session.partitions.max(1)) as i32);
        for (index, record) in records.iter().enumerate() {
            let header = |headers: OwnedHeaders, (key, value): &(String, Option<Vec<u8>>)| {
                headers.insert(Header { key, value: value.as_ref() })
            };
            let mut message = BaseRecord {
                topic: &self.topic,
                partition,
                payload: record.value.as_ref(),
                key: record.key.as_ref(),
                timestamp: record.timestamp,
                headers: (!record.headers.is_empty()).then(|| record.headers.iter().fold(OwnedHeaders::new(), header)),
                delivery_opaque: index,
            };
            let mut is_alone = false;
            while let Err((mut error, returned)) = producer.send(message) {
                let full = KafkaError::MessageProduction(Code::QueueFull);
                if std::mem::replace(&mut is_alone, true) && error == full {
                    error = KafkaError::MessageProduction(Code::MessageSizeTooLarge);
                }
                if error != full {
                    producer.context().seen().fail(index, &error);
                    return Err(error);
                }
                message = returned;
                await_delivery(producer)?;
            }
        }
        if let Some(group) = session.group.clone() {
            let marker = self.marker(Offset::Offset((id.number + 1).cast_signed()))?;
            session.call(move |producer| producer.send_offsets_to_transaction(&marker, &group, TIMEOUT))?;
        }
        await_delivery(producer)?;
        if session.group.is_some() { session.call(|producer| producer.commit_transaction(TIMEOUT)) } else { Ok(()) }
    }
}

/// Waits for the outcome of every message. The client's own `flush` looks only every 100 ms.
fn await_delivery(producer: &BaseProducer<Events>) -> KafkaResult<()> {
    for _ in 0..3 * TIMEOUT.as_millis() / POLL.as_millis() {
        let is_done = producer.flush(Duration::ZERO).is_ok();
        let seen = producer.context().seen();
        match &seen.undelivered {
            Some(error) => return Err(error.clone()),
            None if is_done => return Ok(()),
            None if seen.is_down => return Err(KafkaError::Flush(Code::AllBrokersDown)),
            None => drop(seen),
        }
        producer.poll(POLL);
    }
    Err(KafkaError::Flush(Code::OperationTimedOut))
}

/// A line for the printed plan.
impl fmt::Display for KafkaWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how = if self.delivery == Delivery::ExactlyOnce { "exactly" } else { "at least" };
        write!(f, "Kafka topic {} at {}, {how} once", quoted(&self.topic), self.kafka)
    }
}

impl fmt::Debug for KafkaWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
