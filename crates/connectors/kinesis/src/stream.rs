//! A stream's name, region, endpoint and keys. Keys come from here or from `AWS_*` variables, and from nowhere else.

use super::api::Api;
use aws_sdk_kinesis::config::retry::RetryConfig;
use aws_sdk_kinesis::config::timeout::TimeoutConfig;
use aws_sdk_kinesis::config::{BehaviorVersion, Credentials, Region};
use aws_sdk_kinesis::{Client, Config};
use aws_smithy_http_client::tls::Provider;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use std::fmt;
use std::time::Duration;
use url::Url;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);

/// How to reach a Kinesis stream.
#[derive(Clone)]
pub struct Kinesis {
    stream: String,
    region: Option<String>,
    endpoint: Option<String>,
    keys: Option<(String, String)>,
    token: Option<String>,
}

impl Kinesis {
    /// The stream with this name or ARN.
    pub fn new(stream: impl Into<String>) -> Self {
        Kinesis { stream: stream.into(), region: None, endpoint: None, keys: None, token: None }
    }

    /// Sets the region. Default: that of the ARN, `AWS_REGION` or `AWS_DEFAULT_REGION`.
    #[must_use]
    pub fn region(self, region: impl Into<String>) -> Self {
        Kinesis { region: Some(region.into()), ..self }
    }

    /// Uses this URL in place of the region's endpoint.
    #[must_use]
    pub fn endpoint(self, url: impl Into<String>) -> Self {
        Kinesis { endpoint: Some(url.into()), ..self }
    }

    /// Sets the keys. Default: each peer's `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`.
    #[must_use]
    pub fn keys(self, access_key_id: impl Into<String>, secret_access_key: impl Into<String>) -> Self {
        Kinesis { keys: Some((access_key_id.into(), secret_access_key.into())), ..self }
    }

    /// Sets the session token that belongs to temporary [`Kinesis::keys`].
    #[must_use]
    pub fn session_token(self, token: impl Into<String>) -> Self {
        Kinesis { token: Some(token.into()), ..self }
    }

    /// Checks the settings, without I/O and without looking at variables.
    pub fn validate(&self) -> Result<()> {
        let is_plain = |text: &str| {
            (1..=128).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
        };
        let is_endpoint = |url: Url| {
            matches!(url.scheme(), "http" | "https") && !url.authority().contains('@') && url.query().is_none()
        };
        if !is_plain(self.arn().map_or(self.stream.as_str(), |(_, name)| name)) {
            let remedy = "give its name, or an ARN like arn:aws:kinesis:eu-west-1:123456789012:stream/orders";
            Err(invalid(format!("{} cannot name a stream", quoted(&self.stream)), remedy))
        } else if self.given_region().is_some_and(|region| !is_plain(region)) {
            Err(invalid("the region is not valid", "give one like eu-west-1"))
        } else if self.endpoint.as_ref().is_some_and(|url| !Url::parse(url).is_ok_and(is_endpoint)) {
            Err(invalid("the endpoint is not a plain HTTP URL", "give one like https://host:4567"))
        } else {
            Ok(())
        }
    }

    /// The region and the name in an ARN.
    fn arn(&self) -> Option<(&str, &str)> {
        match self.stream.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "kinesis", region, _, resource] => Some((region, resource.strip_prefix("stream/")?)),
            _ => None,
        }
    }

    fn given_region(&self) -> Option<&str> {
        self.region.as_deref().or(self.arn().map(|(region, _)| region))
    }

    pub(super) fn connect(&self) -> Result<Api> {
        self.connect_with(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
            .map_err(|error| error.at(self.to_string()))
    }

    fn connect_with(&self, variable: impl Fn(&str) -> Option<String>) -> Result<Api> {
        self.validate()?;
        let region = self.given_region().map(str::to_owned);
        let region = region.or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"));
        let region =
            region.ok_or_else(|| invalid("no region is given", "name it, or set AWS_REGION for every peer"))?;
        let (list, stream) =
            (keystead_connectors::Allowlist::installed(), self.arn().map_or(self.stream.as_str(), |(_, name)| name));
        list.check_url(&format!("kinesis://{region}/{stream}"))?;
        self.endpoint.iter().try_for_each(|url| list.check_url(url))?;
        let (keys, token) = match &self.keys {
            Some(keys) => (Some(keys.clone()), self.token.clone()),
            None => {
                (variable("AWS_ACCESS_KEY_ID").zip(variable("AWS_SECRET_ACCESS_KEY")), variable("AWS_SESSION_TOKEN"))
            }
        };
        let remedy = "name the keys, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for every peer";
        let (id, secret) = keys.ok_or_else(|| invalid("no credentials are given", remedy))?;
        let secrets = [id.clone(), secret.clone()].into_iter().chain(token.clone()).collect();
        let http = aws_smithy_http_client::Builder::new().tls_provider(Provider::Rustls(CryptoMode::Ring));
        let timeouts = TimeoutConfig::builder().connect_timeout(CONNECT_TIMEOUT);
        let mut config = Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .http_client(http.build_https())
            .region(Region::new(region))
            .credentials_provider(Credentials::new(id, secret, token, None, "keystead"))
            .retry_config(RetryConfig::disabled())
            .timeout_config(timeouts.operation_attempt_timeout(ATTEMPT_TIMEOUT).build());
        config.set_endpoint_url(self.endpoint.clone());
        let (name, arn) = (self.arn().is_none(), self.arn().is_some());
        let (name, arn) = (name.then(|| self.stream.clone()), arn.then(|| self.stream.clone()));
        Ok(Api { client: Client::from_conf(config.build()), name, arn, secrets, place: self.to_string() })
    }
}

fn invalid(cause: impl Into<String>, remedy: &str) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}

impl fmt::Display for Kinesis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Kinesis stream {}", quoted(self.arn().map_or(self.stream.as_str(), |(_, name)| name)))
    }
}

impl fmt::Debug for Kinesis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_keys_or_a_region_no_client_is_made() {
        let refusal = |stream: &str| Kinesis::new(stream).connect_with(|_| None).err().expect("refused").to_string();
        assert!(refusal("orders").contains("no region"));
        assert!(refusal("arn:aws:kinesis:eu-west-1:123456789012:stream/orders").contains("no credentials"));
        assert!(refusal("a b").contains("cannot name a stream"));
    }
}
