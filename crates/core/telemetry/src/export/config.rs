//! The exporter's options and the `OTEL_*` variables that it honours.

use crate::Invalid;
use std::collections::BTreeMap;
use std::time::Duration;
use tonic::metadata::{MetadataKey, MetadataMap, MetadataValue};
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};

/// The share of requests that is traced unless `--trace-ratio` is given.
const DEFAULT_RATIO: f64 = 0.01;
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_METRIC_INTERVAL: Duration = Duration::from_secs(60);
/// The range of both variables above, in milliseconds.
const MILLISECONDS: std::ops::RangeInclusive<u64> = 100..=86_400_000;

type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Where and what to export. It is not `Debug`, because headers hold credentials.
pub struct Config {
    pub(super) endpoint: Endpoint,
    pub(super) headers: MetadataMap,
    pub(super) timeout: Duration,
    /// `None` if traces are not exported.
    pub(super) ratio: Option<f64>,
    /// `None` if metrics are not exported.
    pub(super) metric_interval: Option<Duration>,
    /// Resource attributes, which take precedence over the peer's own.
    pub(super) attributes: BTreeMap<String, String>,
}

impl Config {
    /// Checks the options. Returns `None` if nothing is to be exported.
    ///
    /// The endpoint is never taken from `OTEL_EXPORTER_OTLP_ENDPOINT`: hosts often set that for all their programs, and
    /// to the port of OTLP over HTTP.
    ///
    /// # Errors
    /// A value cannot be used.
    pub fn new(endpoint: Option<&str>, ratio: Option<&str>, variable: Variables<'_>) -> Result<Option<Self>, Invalid> {
        let variable = &|name: &str| variable(name).filter(|value| !value.is_empty());
        let is = |name: &str, value: &str| variable(name).is_some_and(|set| set.eq_ignore_ascii_case(value));
        let ratio = ratio.map_or(Ok(DEFAULT_RATIO), parse_ratio)?;
        let Some(endpoint) = endpoint.filter(|url| !url.is_empty() && !is("OTEL_SDK_DISABLED", "true")) else {
            return Ok(None);
        };
        let mut attributes: BTreeMap<_, _> = pairs("OTEL_RESOURCE_ATTRIBUTES", variable)?.into_iter().collect();
        attributes.extend(variable("OTEL_SERVICE_NAME").map(|name| ("service.name".to_owned(), name)));
        let timeout = milliseconds("OTEL_EXPORTER_OTLP_TIMEOUT", variable)?.unwrap_or(DEFAULT_TIMEOUT);
        let interval = milliseconds("OTEL_METRIC_EXPORT_INTERVAL", variable)?.unwrap_or(DEFAULT_METRIC_INTERVAL);
        Ok(Some(Config {
            // Pings detect a connection whose other end has vanished, which would otherwise be used for minutes.
            endpoint: parse_endpoint(endpoint, variable)?.connect_timeout(timeout).http2_keep_alive_interval(timeout),
            headers: headers(variable)?,
            timeout,
            ratio: (!is("OTEL_TRACES_EXPORTER", "none")).then_some(ratio),
            metric_interval: (!is("OTEL_METRICS_EXPORTER", "none")).then_some(interval),
            attributes,
        }))
    }
}

fn parse_ratio(text: &str) -> Result<f64, Invalid> {
    text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).ok_or_else(|| {
        let what = format!("{text:?} is not a number from 0 to 1");
        Invalid::option("trace_ratio", what, "write the share of requests to trace, as 0.01")
    })
}

fn parse_endpoint(url: &str, variable: Variables<'_>) -> Result<Endpoint, Invalid> {
    let form = "write the collector's OTLP/gRPC address as http://HOST:4317 or https://HOST:4317";
    let invalid = |what: &str| Invalid::option("otlp_endpoint", what, form);
    if url.contains('@') {
        let remedy = "pass credentials in the variable OTEL_EXPORTER_OTLP_HEADERS";
        return Err(Invalid::option("otlp_endpoint", "the URL contains credentials", remedy));
    }
    let endpoint = Endpoint::from_shared(url.to_owned()).map_err(|_| invalid("the value is not a URL"))?;
    let uri = endpoint.uri();
    let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
        return Err(invalid("the URL does not start with http:// or https://"));
    };
    if authority.host().is_empty() || (authority.port().is_none() && authority.as_str() != authority.host()) {
        return Err(invalid("the URL has no valid host and port"));
    }
    if uri.path() != "/" || uri.query().is_some() {
        return Err(invalid("the URL has a path, which only OTLP over HTTP uses"));
    }
    if scheme == "http" {
        return Ok(endpoint);
    }
    const CA: &str = "OTEL_EXPORTER_OTLP_CERTIFICATE";
    let no_roots = |what: String| Invalid::variable(CA, what, "name a PEM file with the CA of the collector");
    let tls = match variable(CA) {
        Some(path) => {
            let pem =
                std::fs::read_to_string(&path).map_err(|error| no_roots(format!("cannot read {path}: {error}")))?;
            if !pem.contains("-----BEGIN CERTIFICATE-----") {
                return Err(no_roots(format!("{path} holds no certificate")));
            }
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem))
        }
        None => ClientTlsConfig::new().with_native_roots(),
    };
    endpoint.tls_config(tls).map_err(|error| no_roots(format!("cannot set up TLS: {}", super::root_cause(&error))))
}

fn milliseconds(name: &str, variable: Variables<'_>) -> Result<Option<Duration>, Invalid> {
    let Some(text) = variable(name) else { return Ok(None) };
    let value = text.trim().parse().ok().filter(|value| MILLISECONDS.contains(value)).ok_or_else(|| {
        let what = format!("{text:?} is not a number from {} to {}", MILLISECONDS.start(), MILLISECONDS.end());
        Invalid::variable(name, what, "write milliseconds without a unit, as 10000")
    })?;
    Ok(Some(Duration::from_millis(value)))
}

fn headers(variable: Variables<'_>) -> Result<MetadataMap, Invalid> {
    const NAME: &str = "OTEL_EXPORTER_OTLP_HEADERS";
    let mut headers = MetadataMap::new();
    for (index, (key, value)) in pairs(NAME, variable)?.into_iter().enumerate() {
        let (Ok(key), Ok(mut value)) = (MetadataKey::from_bytes(key.as_bytes()), MetadataValue::try_from(value)) else {
            let what = format!("entry {} is not a valid header", index + 1);
            return Err(Invalid::variable(NAME, what, "use printable ASCII, and no spaces in names"));
        };
        value.set_sensitive(true);
        headers.append(key, value);
    }
    Ok(headers)
}

/// Reads `key=value,key=value`, with percent-encoded values.
fn pairs(name: &str, variable: Variables<'_>) -> Result<Vec<(String, String)>, Invalid> {
    let text = variable(name).unwrap_or_default();
    let pair = |(index, entry): (usize, &str)| {
        let split = entry.split_once('=').filter(|(key, _)| !key.trim().is_empty());
        split.and_then(|(key, value)| Some((key.trim().to_owned(), percent_decoded(value.trim())?))).ok_or_else(|| {
            let remedy = "write KEY=VALUE,KEY=VALUE, with %2C for a comma and %25 for a percent sign";
            Invalid::variable(name, format!("entry {} is not KEY=VALUE", index + 1), remedy)
        })
    };
    text.split(',').filter(|entry| !entry.trim().is_empty()).enumerate().map(pair).collect()
}

fn percent_decoded(text: &str) -> Option<String> {
    String::from_utf8(keystead_util::percent_decoded_setting(text)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: Option<&str> = Some("http://127.0.0.1:4317");

    fn read(url: Option<&str>, ratio: Option<&str>, set: &[(&str, &str)]) -> Result<Option<Config>, Invalid> {
        Config::new(url, ratio, &|name| set.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn only_the_option_turns_export_on() {
        let ambient = [("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:4317"), ("OTEL_RESOURCE_ATTRIBUTES", "bad")];
        assert!(read(None, Some("1"), &ambient).expect("valid").is_none());
        assert!(read(URL, None, &[("OTEL_SDK_DISABLED", "TRUE")]).expect("valid").is_none());
        let config = read(URL, None, &[]).expect("valid").expect("on");
        assert_eq!((config.ratio, config.metric_interval), (Some(0.01), Some(Duration::from_secs(60))));
    }

    #[test]
    fn the_standard_variables_apply() {
        let set = [
            ("OTEL_RESOURCE_ATTRIBUTES", "service.name=a, team = b%2Cc=d,"),
            ("OTEL_SERVICE_NAME", "orders"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "Authorization=Bearer%20abc"),
            ("OTEL_METRIC_EXPORT_INTERVAL", "500"),
            ("OTEL_TRACES_EXPORTER", "none"),
        ];
        let config = read(Some("http://[::1]:4317/"), None, &set).expect("valid").expect("on");
        assert_eq!((&*config.attributes["service.name"], &*config.attributes["team"]), ("orders", "b,c=d"));
        assert_eq!(config.headers.get("authorization").expect("set"), "Bearer abc");
        assert_eq!((config.ratio, config.metric_interval), (None, Some(Duration::from_millis(500))));
    }

    #[test]
    fn a_bad_value_is_named_and_secrets_are_not_quoted() {
        let refused = |outcome: Result<_, Invalid>, place: &str| {
            let Err(invalid) = outcome else { panic!("{place} was accepted") };
            assert!(invalid.place.ends_with(place) && !invalid.what.contains("secret"), "{invalid:?}");
        };
        for url in ["localhost:4317", "ftp://h", "http://u:secret@h", "http://h/v1/secret", "http://h:99999", "a b"] {
            refused(read(Some(url), None, &[]), "otlp_endpoint");
        }
        for ratio in ["1.5", "-0.1", "NaN", "1%", ""] {
            refused(read(None, Some(ratio), &[]), "trace_ratio");
        }
        for set in [
            ("OTEL_EXPORTER_OTLP_HEADERS", "secret"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "a b=secret"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "a=secret%0A"),
            ("OTEL_RESOURCE_ATTRIBUTES", "a=%é"),
            ("OTEL_METRIC_EXPORT_INTERVAL", "0"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "Cargo.toml"),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "no/such/file"),
        ] {
            refused(read(Some("https://127.0.0.1:4317"), None, &[set]), set.0);
        }
    }
}
