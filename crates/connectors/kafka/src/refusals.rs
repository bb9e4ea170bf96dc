//! Tells from a topic's settings which messages it refuses. A broker refuses a whole request, and names none.

use super::client::{Detached, Events, TIMEOUT};
use super::{Kafka, KafkaRecord};
use keystead_connectors::blocking;
use rdkafka::admin::{AdminClient, AdminOptions, ResourceSpecifier};
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use std::collections::HashMap;

pub(super) const REMEDY: &str = "change the topic's settings and resume the pipeline, or launch it from a savepoint with \
                                 the error policy dead-letter";
/// The least that the framing adds to a message that is sent alone.
const FRAMING_BYTES: usize = 68;
/// How far the broker's clock may be from this peer's.
const CLOCK_MARGIN_MS: i64 = 300_000;

pub(super) fn is_about_size(error: &KafkaError) -> bool {
    matches!(error, KafkaError::MessageProduction(Code::MessageSizeTooLarge | Code::MessageBatchTooLarge))
}

pub(super) fn is_about_content(error: &KafkaError) -> bool {
    is_about_size(error) || matches!(error, KafkaError::MessageProduction(Code::InvalidRecord | Code::InvalidTimestamp))
}

pub(super) struct TopicRules {
    /// Empty if the user may not read them.
    settings: HashMap<String, String>,
    is_compressed: bool,
    now_ms: i64,
}

impl TopicRules {
    /// Asks the cluster. Blocks.
    pub(super) fn of(kafka: &Kafka, topic: &str) -> TopicRules {
        let config = kafka.producer_config(None).ok();
        let describe = || {
            let admin: AdminClient<Events> = config.as_ref()?.create_with_context(Events::new(kafka)).ok()?;
            let (admin, topic) = (Detached::new(admin), topic.to_owned());
            let request = async move {
                let options = AdminOptions::new().request_timeout(Some(TIMEOUT));
                admin.describe_configs(&[ResourceSpecifier::Topic(&topic)], &options).await.ok()?.pop()?.ok()
            };
            let entries = blocking::wait("Kafka", TIMEOUT, request).ok()??.entries;
            Some(entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?))).collect())
        };
        let compression = config.as_ref().and_then(|config| config.get("compression.type"));
        TopicRules {
            settings: describe().unwrap_or_default(),
            is_compressed: compression.is_some_and(|name| name != "none"),
            now_ms: rdkafka::util::current_time_millis(),
        }
    }

    /// The limit of a request to one partition.
    pub(super) fn max_bytes(&self) -> Option<usize> {
        self.settings.get("max.message.bytes")?.parse().ok()
    }

    /// Why the broker has answered with this error, if this message is certain to cause it.
    pub(super) fn explain(&self, error: &KafkaError, record: &KafkaRecord) -> Option<String> {
        match error.rdkafka_error_code()? {
            Code::InvalidRecord if record.key.is_none() && self.settings.get("cleanup.policy")?.contains("compact") => {
                Some("the message has no key, and the topic is compacted".to_owned())
            }
            Code::InvalidTimestamp => {
                // The client replaces 0 with the current time.
                let time = record.timestamp.filter(|time| *time > 0)?;
                let name = format!("message.timestamp.{}.max.ms", if time < self.now_ms { "before" } else { "after" });
                let most: i64 = self.settings.get(&name)?.parse().ok()?;
                ((time - self.now_ms).abs() - CLOCK_MARGIN_MS > most)
                    .then(|| format!("the message's timestamp {time} is beyond the topic's {name} of {most}"))
            }
            _ if is_about_size(error) && !self.is_compressed => {
                let length = |part: &Option<Vec<u8>>| part.as_ref().map_or(0, Vec::len);
                let headers: usize = record.headers.iter().map(|(name, value)| name.len() + length(value)).sum();
                let bytes = FRAMING_BYTES + length(&record.key) + length(&record.value) + headers;
                let most = self.max_bytes().filter(|most| bytes > *most)?;
                Some(format!(
                    "the message is too large: it has {bytes} bytes, and the topic's max.message.bytes is {most}"
                ))
            }
            _ => None,
        }
    }
}
