//! Creates clients, asks them for metadata, and turns their errors into ones that are retried or stop the pipeline.

use super::Kafka;
use crate::values::{printable, quoted};
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::{Mutex, MutexGuard};
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer as _, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::metadata::Metadata;
use rdkafka::producer::{DeliveryResult, ProducerContext};
use rdkafka::{ClientConfig, ClientContext};
use std::ops::Deref;
use std::time::Duration;

/// How long one request may take before the work is reported as waiting, and retried.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
const CONNECT_ATTEMPTS: u32 = 10;

/// Keeps what a client reports on the side, which says more than the error codes of its calls.
pub(super) struct Events {
    servers: String,
    seen: Mutex<Seen>,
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
}

impl Events {
    pub(super) fn new(kafka: &Kafka) -> Events {
        Events { servers: kafka.to_string(), seen: Mutex::default() }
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
            Some(Code::MessageSizeTooLarge | Code::MessageBatchTooLarge) => {
                "raise the topic's max.message.bytes and resume the pipeline"
            }
            Some(Code::InvalidTransactionTimeout) => "lower the property transaction.timeout.ms",
            Some(Code::InvalidRecord | Code::InvalidTimestamp | Code::InvalidTopic | Code::PolicyViolation) => {
                "check the topic's settings; a compacted topic takes only messages with a key"
            }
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
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        tracing::debug!(facility, message, "librdkafka");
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

impl ConsumerContext for Events {}

impl ProducerContext for Events {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if let Err((error, _)) = result {
            self.seen().undelivered.get_or_insert_with(|| error.clone());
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

/// A consumer that has reached the cluster. It never joins its group, and moves only where it is told to.
pub(super) fn connect(kafka: &Kafka, adjust: impl FnOnce(&mut ClientConfig), topic: Option<&str>) -> Result<Consumer> {
    // By default a full queue stops the fetching for a second.
    let defaults = [("group.id", "keystead"), ("fetch.queue.backoff.ms", "10"), ("fetch.wait.max.ms", "100")];
    let mut config = kafka.config(&defaults)?;
    kafka.check_allowed(crate::Allowlist::installed())?;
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
    let metadata = metadata(consumer, Some(topic))?;
    let found = metadata.topics().first();
    match found.map_or(Some(Code::UnknownTopic), |found| found.error().map(Code::from)) {
        None => Ok(found.iter().flat_map(|found| found.partitions()).map(|p| (p.id(), p.leader() >= 0)).collect()),
        Some(Code::UnknownTopicOrPartition | Code::UnknownTopic) => {
            Err(Error::new(ErrorKind::Fatal, format!("Kafka has no topic {}", quoted(topic)))
                .at(consumer.context().servers.clone())
                .with_remedy("check the name, or create the topic"))
        }
        Some(code) => {
            let action = format!("describe the topic {}", quoted(topic));
            Err(consumer.context().error(&action, &KafkaError::MetadataFetch(code)))
        }
    }
}
