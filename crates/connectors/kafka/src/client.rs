//! Creates clients, asks them for metadata, and turns their errors into ones that are retried or stop the pipeline.

use super::Kafka;
use super::position::{self, Origin, Position};
use super::refusals;
use keystead_connectors::errors::{printable, quoted};
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::{Mutex, MutexGuard};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::metadata::Metadata;
use rdkafka::producer::{DeliveryResult, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};
use std::collections::HashMap;
use std::ops::Deref;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64;

/// How long one request may take before the work is reported as waiting, and retried.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_ATTEMPTS: u32 = 10;
/// The id of every topic on a broker that has no ids.
const NO_TOPIC_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";

/// Keeps what a client reports on the side, which says more than the error codes of its calls.
pub(super) struct Events {
    servers: String,
    seen: Mutex<Seen>,
    origins: Mutex<HashMap<String, Origin>>,
    log_lines: AtomicU64,
}

#[derive(Default)]
pub(super) struct Seen {
    /// The last problem with a connection.
    reason: String,
    /// The cluster has rejected the credentials, or this client its certificate.
    is_refused: bool,
    pub(super) is_down: bool,
    /// Why the first message that failed was not delivered.
    pub(super) undelivered: Option<KafkaError>,
    /// The indexes of the messages in requests that were refused for their content.
    pub(super) refused: Vec<(usize, KafkaError)>,
}

impl Seen {
    /// Notes that a batch's message was not delivered.
    pub(super) fn fail(&mut self, index: usize, error: &KafkaError) {
        self.undelivered.get_or_insert_with(|| error.clone());
        if refusals::is_about_content(error) {
            self.refused.push((index, error.clone()));
        }
    }
}

impl Events {
    pub(super) fn new(kafka: &Kafka) -> Events {
        Events { servers: kafka.to_string(), seen: Mutex::default(), origins: Mutex::default(), log_lines: 0.into() }
    }

    /// Which topic of this name the messages that have been polled last are from. See [`report_topic_ids`].
    pub(super) fn origin(&self, topic: &str) -> Option<Origin> {
        self.origins.lock().get(topic).copied()
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock()
    }

    /// The error of a pipeline for that of a call. `action` completes "Kafka cannot ...".
    pub(super) fn error(&self, action: &str, error: &KafkaError) -> Error {
        let seen = self.seen();
        let (code, detail) = match error {
            KafkaError::Transaction(error) => (Some(error.code()), error.string()),
            _ => (error.rdkafka_error_code(), error.to_string()),
        };
        let remedy = match code {
            _ if seen.is_refused => "check the user, the password and the certificates",
            _ if matches!(error, KafkaError::ClientCreation(_)) => "correct the Kafka properties",
            Some(
                Code::TopicAuthorizationFailed
                | Code::GroupAuthorizationFailed
                | Code::ClusterAuthorizationFailed
                | Code::TransactionalIdAuthorizationFailed,
            ) => "grant the permission and resume the pipeline",
            _ if refusals::is_about_content(error) => refusals::REMEDY,
            Some(Code::InvalidTransactionTimeout) => "lower the property transaction.timeout.ms",
            Some(Code::InvalidTopic | Code::PolicyViolation) => "check the topic's settings",
            Some(Code::BadCompression | Code::BadMessage | Code::NotImplemented | Code::UnsupportedFeature) => {
                "check the broker's version and the topic's compression"
            }
            _ => "",
        };
        let reason = if seen.reason.is_empty() { String::new() } else { format!("; last seen: {}", seen.reason) };
        let kind = if remedy.is_empty() { ErrorKind::Unavailable } else { ErrorKind::Fatal };
        let cause = format!("Kafka cannot {action}: {}{reason}", printable(&detail, 300));
        Error::new(kind, cause).at(self.servers.clone()).with_remedy(remedy)
    }
}

impl ClientContext for Events {
    fn log(&self, level: RDKafkaLogLevel, facility: &str, message: &str) {
        self.log_lines.fetch_add(1, Ordering::Relaxed);
        if let Some((topic, id)) = new_topic_id(message) {
            let origin = Origin { servers: xxh3_64(self.servers.as_bytes()) as u32, topic_id: xxh3_64(id.as_bytes()) };
            self.origins.lock().insert(topic.to_owned(), origin);
        } else if !matches!(level, RDKafkaLogLevel::Debug) {
            tracing::debug!(facility, message, "librdkafka");
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let mut seen = self.seen();
        match error.rdkafka_error_code() {
            Some(Code::AllBrokersDown) => seen.is_down = true,
            _ if seen.is_refused => {}
            code => {
                // A broker that stops in the middle of a handshake gives the same codes.
                seen.is_refused = match code {
                    Some(Code::Authentication) => !reason.contains("Disconnected") && !reason.contains("Local: "),
                    _ => reason.contains("certificate verify failed"),
                };
                seen.reason = printable(reason, 400);
            }
        }
    }
}

/// Has a consumer log the ids of its topics. The safe bindings have no call for them, and when a topic is created again
/// librdkafka goes on at the old offset without an error. It queues the line before any message of the new topic.
pub(super) fn report_topic_ids(config: &mut ClientConfig) {
    config.set("debug", "metadata").set_log_level(RDKafkaLogLevel::Debug);
}

/// Reads `Topic NAME changed id from OLD to NEW`.
fn new_topic_id(line: &str) -> Option<(&str, &str)> {
    let (start, ids) = line.split_once(" changed id from ")?;
    Some((start.rsplit_once(' ')?.1, ids.split_once(" to ")?.1)).filter(|(_, id)| *id != NO_TOPIC_ID)
}

impl ConsumerContext for Events {}

impl ProducerContext for Events {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, index: usize) {
        if let Err((error, _)) = result {
            self.seen().fail(index, error);
        }
    }
}

/// A client that is closed on a thread of its own, because closing waits for the cluster.
pub(super) struct Detached<T: Send + 'static>(Vec<T>);

impl<T: Send + 'static> Detached<T> {
    pub(super) fn new(client: T) -> Self {
        Detached(vec![client])
    }
}

impl<T: Send + 'static> Deref for Detached<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0[0]
    }
}

impl<T: Send + 'static> Drop for Detached<T> {
    fn drop(&mut self) {
        let client = self.0.pop();
        // If no thread can be started, the client is closed here.
        let _ = std::thread::Builder::new().name("kafka-close".to_owned()).spawn(move || drop(client));
    }
}

pub(super) type Consumer = Detached<BaseConsumer<Events>>;

/// What a poll has given.
pub(super) enum Polled<'a> {
    Message(BorrowedMessage<'a>),
    /// A partition does not have the offset that is fetched.
    OutOfRange,
    Nothing,
}

impl Consumer {
    /// The next message of one of these partitions, with its index in `lane`. Skips errors that the client recovers from.
    pub(super) fn next(&self, wait: Duration, positions: &[Position], lane: &mut usize) -> Result<Polled<'_>> {
        loop {
            let lines = self.context().log_lines.load(Ordering::Relaxed);
            let error = match self.poll(wait) {
                // A poll that does not wait also ends at a line of the log.
                None if wait.is_zero() && self.context().log_lines.load(Ordering::Relaxed) != lines => continue,
                None => return Ok(Polled::Nothing),
                Some(Ok(message)) => {
                    let is_its = |at: &Position| at.partition == message.partition() && at.topic == message.topic();
                    if !positions.get(*lane).is_some_and(is_its) {
                        let Some(found) = positions.iter().position(is_its) else { continue };
                        *lane = found;
                    }
                    return Ok(Polled::Message(message));
                }
                Some(Err(error)) => error,
            };
            let converted = self.context().error("be read", &error);
            match error.rdkafka_error_code() {
                Some(Code::AutoOffsetReset | Code::OffsetOutOfRange) => return Ok(Polled::OutOfRange),
                // The group is needed only for monitoring.
                Some(Code::GroupAuthorizationFailed) => {}
                Some(Code::BrokerTransportFailure | Code::Resolve | Code::OperationTimedOut)
                    if converted.kind() == ErrorKind::Unavailable => {}
                _ => return Err(converted),
            }
        }
    }

    /// Fetches these partitions from these offsets on, and no others.
    pub(super) fn fetch<'a>(&self, offsets: impl IntoIterator<Item = (&'a Position, i64)>) -> Result<()> {
        self.assign(&position::list(offsets)).map_err(|error| self.context().error("be read", &error))
    }

    pub(super) fn stop_fetching(&self, position: &Position) {
        // This only saves work: messages that arrive all the same are dropped.
        let _ = self.incremental_unassign(&position::list([(position, 0)]));
    }

    /// For each partition, the offset up to which everything has been polled; negative if that is not known.
    pub(super) fn fetched(&self, positions: &[Position]) -> Vec<i64> {
        let list = self.position().unwrap_or_default();
        let fetched = |position: &Position| list.find_partition(&position.topic, position.partition)?.offset().to_raw();
        positions.iter().map(|position| fetched(position).unwrap_or(-1)).collect()
    }

    /// Whether the partition's topic has been deleted and created again.
    pub(super) fn finds_replaced(&self, position: &Position) -> bool {
        position.is_replaced(self.context().origin(&position.topic))
    }
}

/// librdkafka's default.
const QUEUE_BYTES: usize = 64 << 20;

/// The size of a buffer that each of a source's splits has. Together they take a sixty-fourth of a memory limit.
pub(super) fn buffer_bytes(splits: u32, most: usize) -> usize {
    keystead_util::PROCESS_MEMORY.share(64 * u64::from(splits.max(1)), most).max(1 << 20)
}

/// A consumer that has reached the cluster. It never joins its group, and moves only where it is told to.
/// `consumers` share the memory of a source.
pub(super) fn connect(
    kafka: &Kafka,
    adjust: impl FnOnce(&mut ClientConfig),
    topic: Option<&str>,
    consumers: u32,
) -> Result<Consumer> {
    let queued_kib = (buffer_bytes(consumers, QUEUE_BYTES) >> 10).to_string();
    let defaults = [
        ("group.id", "keystead"),
        // By default a full queue stops the fetching for a second.
        ("fetch.queue.backoff.ms", "10"),
        ("fetch.wait.max.ms", "100"),
        // It also bounds a fetch.
        ("queued.max.messages.kbytes", &queued_kib),
    ];
    let mut config = kafka.config(&defaults)?;
    kafka.check_allowed(keystead_connectors::Allowlist::installed())?;
    config.set("enable.auto.commit", "false").set("enable.auto.offset.store", "false");
    config.set("auto.offset.reset", "error").set("enable.partition.eof", "false");
    adjust(&mut config);
    let created = config.create_with_context(Events::new(kafka));
    let consumer: Consumer = Detached::new(created.map_err(|error| Events::new(kafka).error("be used", &error))?);
    let mut attempt = 1;
    while let Err(error) = consumer.fetch_metadata(topic, Duration::from_millis(250) * attempt) {
        // The reasons arrive as events.
        while consumer.poll(Duration::from_millis(10)).is_some() {}
        let seen = consumer.context().seen();
        let is_hopeless = seen.is_refused || (seen.is_down && attempt > 1);
        drop(seen);
        if is_hopeless || attempt == CONNECT_ATTEMPTS {
            return Err(consumer.context().error("be reached", &error));
        }
        attempt += 1;
    }
    *consumer.context().seen() = Seen::default();
    Ok(consumer)
}

/// The metadata of one topic, or of all.
pub(super) fn metadata(consumer: &Consumer, topic: Option<&str>) -> Result<Metadata> {
    consumer.fetch_metadata(topic, TIMEOUT).map_err(|error| consumer.context().error("be reached", &error))
}

/// A topic's partitions, and whether each has a leader.
pub(super) fn partitions(consumer: &Consumer, topic: &str) -> Result<Vec<(i32, bool)>> {
    partitions_if_any(consumer, topic)?.ok_or_else(|| {
        Error::new(ErrorKind::Fatal, format!("Kafka has no topic {}", quoted(topic)))
            .at(consumer.context().servers.clone())
            .with_remedy("check the name, or create the topic")
    })
}

/// As [`partitions`], with `None` if there is no such topic.
pub(super) fn partitions_if_any(consumer: &Consumer, topic: &str) -> Result<Option<Vec<(i32, bool)>>> {
    let metadata = metadata(consumer, Some(topic))?;
    let found = metadata.topics().first();
    match found.map_or(Some(Code::UnknownTopic), |found| found.error().map(Code::from)) {
        None => Ok(found.map(|found| found.partitions().iter().map(|p| (p.id(), p.leader() >= 0)).collect())),
        Some(Code::UnknownTopicOrPartition | Code::UnknownTopic) => Ok(None),
        Some(code) => {
            let action = format!("describe the topic {}", quoted(topic));
            Err(consumer.context().error(&action, &KafkaError::MetadataFetch(code)))
        }
    }
}
