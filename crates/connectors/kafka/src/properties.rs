//! A cluster's address and client properties. The Java client's names for TLS and SASL are translated to librdkafka's.

use keystead_connectors::Allowlist;
use keystead_connectors::errors::invalid;
use keystead_connectors::errors::{printable, quoted};
use keystead_stream::Result;
use rdkafka::error::KafkaError;
use rdkafka::types::RDKafkaConfRes;
use rdkafka::{ClientConfig, Offset};
use std::collections::BTreeMap;
use std::fmt;

/// The Java client's names and librdkafka's aliases, and the one name that is used here.
const RENAMED: [(&str, &str); 14] = [
    ("request.required.acks", "acks"),
    ("message.send.max.retries", "retries"),
    ("max.in.flight.requests.per.connection", "max.in.flight"),
    ("delivery.timeout.ms", "message.timeout.ms"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("compression.codec", "compression.type"),
    ("topic.auto.offset.reset", "auto.offset.reset"),
    ("ssl.truststore.location", "ssl.ca.location"),
    ("ssl.truststore.certificates", "ssl.ca.pem"),
    ("ssl.keystore.key", "ssl.key.pem"),
    ("ssl.keystore.certificate.chain", "ssl.certificate.pem"),
    ("max.request.size", "message.max.bytes"),
    ("fetch.max.wait.ms", "fetch.wait.max.ms"),
    ("sasl.mechanism", "sasl.mechanisms"),
];
/// These would run code of the user's choice on a peer, print secrets, or break the guarantees.
const REFUSED: [&str; 8] = [
    "plugin.library.paths",
    "ssl.engine.location",
    "ssl.providers",
    "sasl.kerberos.kinit.cmd",
    "debug",
    "transactional.id",
    "enable.idempotence",
    "delivery.report.only.error",
];
/// librdkafka's default of `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT_MS: f64 = 60_000.0;
/// Offered for a misspelt name.
const COMMON: [&str; 14] = [
    "group.id",
    "client.id",
    "auto.offset.reset",
    "isolation.level",
    "security.protocol",
    "sasl.mechanism",
    "sasl.jaas.config",
    "sasl.username",
    "sasl.password",
    "ssl.ca.location",
    "ssl.truststore.location",
    "compression.type",
    "linger.ms",
    "transaction.timeout.ms",
];

/// A Kafka cluster and how to connect to it.
///
/// ```
/// use keystead_kafka::Kafka;
///
/// let kafka = Kafka::new("broker-1:9093,broker-2:9093")
///     .property("security.protocol", "SASL_SSL")
///     .property("sasl.mechanism", "SCRAM-SHA-512")
///     .property("sasl.username", "shop")
///     .property("sasl.password", "secret");
/// assert!(kafka.validate().is_ok() && !format!("{kafka:?}").contains("secret"));
/// ```
#[derive(Clone)]
pub struct Kafka {
    servers: String,
    properties: BTreeMap<String, String>,
}

impl Kafka {
    /// The cluster with these bootstrap servers, separated by commas.
    pub fn new(servers: impl Into<String>) -> Self {
        Kafka { servers: servers.into(), properties: BTreeMap::new() }
    }

    /// Sets a property of librdkafka. The Java client's `sasl.jaas.config` and its PEM stores are accepted too.
    #[must_use]
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.properties.insert(name.into(), value.into());
        self
    }

    /// Checks the properties, without I/O.
    pub fn validate(&self) -> Result<()> {
        self.config(&[]).map(drop)
    }

    /// Checks the bootstrap servers, and the files and URLs in the properties.
    pub(crate) fn check_allowed(&self, list: &Allowlist) -> Result<()> {
        // librdkafka takes its alias in place of `bootstrap.servers`.
        let servers = [&self.servers].into_iter().chain(self.properties.get("metadata.broker.list"));
        for server in servers.flat_map(|servers| servers.split([',', ';', ' '])).filter(|server| !server.is_empty()) {
            let address = server.split_once("://").map_or(server, |(_, address)| address);
            // librdkafka would not read these as a URL does.
            let address = address.replace('/', "%2F").replace('?', "%3F");
            list.check_url(&format!("kafka://{address}"))?;
        }
        for (name, value) in &self.properties {
            if name.ends_with(".url") {
                list.check_url(value)?;
            } else if [".location", ".keytab", ".file"].iter().any(|end| name.ends_with(end)) && value != "probe" {
                list.check_file(value.as_ref())?;
            }
        }
        Ok(())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    /// Where `auto.offset.reset` sends a reader whose offset does not exist.
    pub(super) fn offset_reset(&self) -> Option<Offset> {
        let value = self.get("auto.offset.reset").or_else(|| self.get("topic.auto.offset.reset"))?;
        match value.trim().to_ascii_lowercase().as_str() {
            "earliest" | "smallest" | "beginning" => Some(Offset::Beginning),
            "latest" | "largest" | "end" => Some(Offset::End),
            _ => None,
        }
    }

    /// The configuration of an idempotent producer. Properties that conflict with that give way to it.
    pub(super) fn producer_config(&self, transactional_id: Option<&str>) -> Result<ClientConfig> {
        // The broker alone limits the size of a message, since its limit can be raised while the pipeline waits.
        let mut config = self.config(&[("partitioner", "murmur2_random"), ("message.max.bytes", "2097152")])?;
        config.set("enable.idempotence", "true").set("allow.auto.create.topics", "false");
        config.remove("acks").remove("queuing.strategy").remove("queue.buffering.backpressure.threshold");
        let number = |config: &ClientConfig, name| config.get(name)?.trim().parse::<f64>().ok();
        let mut timeout = f64::MAX;
        if let Some(id) = transactional_id {
            config.set("transactional.id", id);
            timeout = number(&config, "transaction.timeout.ms").unwrap_or(TRANSACTION_TIMEOUT_MS);
        }
        for (name, least, most) in [
            ("retries", 1.0, f64::MAX),
            ("max.in.flight", 1.0, 5.0),
            ("message.timeout.ms", 0.0, timeout),
            ("socket.timeout.ms", 0.0, timeout),
            // A batch is complete when it is sent, so there is nothing to wait for.
            ("linger.ms", 0.0, 100.0),
        ] {
            if let Some(value) = number(&config, name) {
                config.set(name, value.max(least).min(most).to_string());
            }
        }
        Ok(config)
    }

    /// The configuration of a client: the user's properties over these defaults.
    pub(super) fn config(&self, defaults: &[(&str, &str)]) -> Result<ClientConfig> {
        if self.servers.trim().is_empty() {
            return Err(invalid("no Kafka server is named").with_remedy("name one as HOST:PORT"));
        }
        let mut config = ClientConfig::new();
        config.set("client.id", "keystead").set("reconnect.backoff.max.ms", "1000");
        if must_find_authorities() {
            // librdkafka ignores this if `ssl.ca.pem` is set.
            config.set("ssl.ca.location", "probe");
        }
        config.extend(defaults.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        for (name, value) in &self.properties {
            config.extend(self.translate(name, value)?);
        }
        config.set("bootstrap.servers", self.servers.replace(';', ","));
        // The library's own message has the value, which may be a secret.
        match config.create_native_config() {
            Ok(_) => Ok(config),
            Err(KafkaError::ClientConfig(RDKafkaConfRes::RD_KAFKA_CONF_UNKNOWN, _, name, _)) => {
                let nearest = keystead_util::nearest(&name, COMMON);
                let listed = || "use a property from librdkafka's CONFIGURATION.md".to_owned();
                Err(invalid(format!("there is no Kafka property {}", quoted(&name)))
                    .with_remedy(nearest.map_or_else(listed, |known| format!("did you mean {known:?}?"))))
            }
            Err(KafkaError::ClientConfig(_, _, name, _)) => {
                Err(invalid(format!("the value of the Kafka property {} is not supported", quoted(&name)))
                    .with_remedy("see librdkafka's CONFIGURATION.md"))
            }
            Err(_) => Err(invalid("a Kafka property contains a zero byte")),
        }
    }

    fn translate(&self, name: &str, value: &str) -> Result<Vec<(String, String)>> {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let is = |name: &str, kind: &str| self.get(name).is_some_and(|value| value.eq_ignore_ascii_case(kind));
        Ok(match name {
            _ if REFUSED.contains(&name) => {
                return Err(invalid(format!("the Kafka property {name:?} cannot be set")).with_remedy("remove it"));
            }
            "sasl.jaas.config" => {
                let (user, password) = jaas(value, "username").zip(jaas(value, "password")).ok_or_else(|| {
                    invalid("the Kafka property \"sasl.jaas.config\" has no username and password")
                        .with_remedy("use the login module for PLAIN or SCRAM")
                })?;
                vec![pair("sasl.username", &user), pair("sasl.password", &password)]
            }
            "ssl.truststore.location" if !is("ssl.truststore.type", "PEM") => {
                return Err(invalid("only trust stores in PEM can be read").with_remedy(
                    "export the certificates with `keytool -list -rfc`, and set \"ssl.truststore.type\" to PEM",
                ));
            }
            "ssl.keystore.location" if is("ssl.keystore.type", "PEM") => {
                vec![pair("ssl.key.location", value), pair("ssl.certificate.location", value)]
            }
            "ssl.keystore.type" if value.eq_ignore_ascii_case("JKS") => {
                return Err(invalid("a key store in JKS cannot be read").with_remedy("convert it to PKCS12 or PEM"));
            }
            "ssl.truststore.type" | "ssl.keystore.type" => Vec::new(),
            "ssl.endpoint.identification.algorithm" if value.is_empty() => vec![pair(name, "none")],
            "auto.offset.reset" if value == "none" => Vec::new(),
            _ => vec![pair(RENAMED.iter().find(|(java, _)| *java == name).map_or(name, |(_, own)| own), value)],
        })
    }
}

/// Whether OpenSSL does not know where the system's authorities are. A vendored one looks only in `/usr/local/ssl`
/// and where its variables point.
fn must_find_authorities() -> bool {
    let is_vendored =
        cfg!(feature = "vendored-openssl") && matches!(option_env!("OPENSSL_NO_VENDOR"), None | Some("0"));
    is_vendored && ["SSL_CERT_FILE", "SSL_CERT_DIR"].iter().all(|name| std::env::var_os(name).is_none())
}

/// The value of `name="value"` in a JAAS configuration.
fn jaas(config: &str, name: &str) -> Option<String> {
    let mut rest = config;
    loop {
        let (before, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let quote = after.chars().next().filter(|first| matches!(first, '"' | '\''));
        let mut characters = after[quote.map_or(0, char::len_utf8)..].chars();
        let mut value = String::new();
        while let Some(character) = characters.next() {
            match character {
                '\\' => value.extend(characters.next()),
                _ if quote.map_or(character.is_whitespace() || character == ';', |quote| character == quote) => break,
                _ => value.push(character),
            }
        }
        if before.split_whitespace().next_back() == Some(name) {
            return Some(value);
        }
        rest = characters.as_str();
    }
}

/// The servers.
impl fmt::Display for Kafka {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&self.servers, 200))
    }
}

/// Without the values of the properties, which may be secrets.
impl fmt::Debug for Kafka {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kafka").field("servers", &self.servers).field("properties", &self.properties.keys()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(feature = "vendored-openssl")]
    fn a_vendored_openssl_looks_for_the_systems_authorities_unless_others_are_named() {
        const EXPECTED: &str = "KEYSTEAD_TEST_CA_LOCATION";
        let location = |kafka: Kafka| kafka.config(&[]).unwrap().get("ssl.ca.location").unwrap_or("none").to_owned();
        if let Ok(expected) = std::env::var(EXPECTED) {
            assert_eq!(location(Kafka::new("127.0.0.1:1")), expected);
            assert_eq!(location(Kafka::new("127.0.0.1:1").property("ssl.ca.location", "own.pem")), "own.pem");
            return;
        }
        // The environment decides, so each case has a process of its own.
        let usual = if matches!(option_env!("OPENSSL_NO_VENDOR"), None | Some("0")) { "probe" } else { "none" };
        for (variable, expected) in [(None, usual), (Some("SSL_CERT_FILE"), "none"), (Some("SSL_CERT_DIR"), "none")] {
            let mut test = std::process::Command::new(std::env::current_exe().unwrap());
            test.arg("a_vendored_openssl").env_remove("SSL_CERT_FILE").env_remove("SSL_CERT_DIR");
            let output = test.envs(variable.map(|name| (name, "own"))).env(EXPECTED, expected).output().unwrap();
            let said = String::from_utf8_lossy(&output.stdout);
            assert!(said.contains("ok. 1 passed"), "{variable:?}: {said}");
        }
    }

    #[test]
    fn java_properties_are_translated_and_wrong_ones_refused_without_their_values() {
        let with = |name: &str, value: &str| Kafka::new("127.0.0.1:1").property(name, value).config(&[]);
        let login = r#"a.PlainLoginModule required password='x username="y\'' username = shop;"#;
        let config = with("sasl.jaas.config", login).unwrap();
        assert_eq!((config.get("sasl.username"), config.get("sasl.password")), (Some("shop"), Some("x username=\"y'")));
        for (name, said) in [
            ("sasl.pasword", "did you mean \"sasl.password\"?"),
            ("linger.ms", "is not supported"),
            ("plugin.library.paths", "cannot be set"),
            ("ssl.truststore.location", "PEM"),
            ("sasl.jaas.config", "no username"),
        ] {
            let error = with(name, "hunter2").unwrap_err().to_string();
            assert!(error.contains(said) && !error.contains("hunter2"), "{error}");
        }
    }
}
