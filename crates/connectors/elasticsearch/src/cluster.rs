//! The hosts and credentials of a cluster, and requests to it.

use bytes::Bytes;
use keystead_connectors::blocking::{self, causes};
use keystead_connectors::errors::printable;
use keystead_connectors::store::hide;
use keystead_stream::{Error, ErrorKind, Result};
use opensearch::auth::Credentials;
use opensearch::cert::{Certificate, CertificateValidation};
use opensearch::http::Method;
use opensearch::http::headers::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use opensearch::http::transport::{SingleNodeConnectionPool, Transport, TransportBuilder};
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use url::Url;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);

/// How to reach an Elasticsearch or OpenSearch cluster.
#[derive(Clone)]
pub struct Elasticsearch {
    hosts: Vec<String>,
    login: Option<(String, String)>,
    api_key: Option<String>,
    ca_file: Option<PathBuf>,
    timeout: Duration,
}

impl Elasticsearch {
    /// A cluster with these nodes, such as `https://search:9200`. When one does not answer, the next is used.
    pub fn new(hosts: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let hosts = hosts.into_iter().map(Into::into).collect();
        Elasticsearch { hosts, login: None, api_key: None, ca_file: None, timeout: DEFAULT_TIMEOUT }
    }

    /// Logs in with a user name and a password.
    #[must_use]
    pub fn login(self, user: impl Into<String>, password: impl Into<String>) -> Self {
        Elasticsearch { login: Some((user.into(), password.into())), ..self }
    }

    /// Logs in with an Elasticsearch API key, in its encoded form.
    #[must_use]
    pub fn api_key(self, key: impl Into<String>) -> Self {
        Elasticsearch { api_key: Some(key.into()), ..self }
    }

    /// Also trusts the certificates in this PEM file, which every peer must have.
    #[must_use]
    pub fn ca_file(self, path: impl Into<PathBuf>) -> Self {
        Elasticsearch { ca_file: Some(path.into()), ..self }
    }

    /// Sets how long a request may take. Default: 60 seconds.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Elasticsearch { timeout, ..self }
    }

    /// Checks the settings, without I/O.
    pub fn validate(&self) -> Result<()> {
        if self.hosts.is_empty() || self.hosts.iter().any(|host| parse(host).is_none()) {
            let remedy = "give each host like https://search:9200, and the credentials separately";
            return Err(invalid("a host is missing, is not an HTTP URL, or has credentials or a query", remedy));
        } else if self.login.is_some() && self.api_key.is_some() {
            return Err(invalid("both a password and an API key are given", "remove one of them"));
        } else if self.timeout.is_zero() {
            return Err(invalid("the timeout of requests is zero", "set it to some seconds"));
        }
        self.authorization().map(drop)
    }

    fn authorization(&self) -> Result<Option<HeaderValue>> {
        let Some(key) = &self.api_key else { return Ok(None) };
        let mut value = HeaderValue::from_str(&format!("ApiKey {key}"))
            .map_err(|_| invalid("the API key has control characters", "give its encoded form"))?;
        value.set_sensitive(true);
        Ok(Some(value))
    }

    pub(super) fn connect(&self) -> Result<Connection> {
        self.validate()?;
        let list = keystead_connectors::Allowlist::installed();
        self.hosts.iter().try_for_each(|host| list.check_url(host))?;
        self.ca_file.iter().try_for_each(|path| list.check_file(path))?;
        let unusable = |error: String| invalid(format!("the client cannot be set up: {error}"), "check the CA file");
        let pem = self.ca_file.as_ref().map(std::fs::read).transpose().map_err(|error| unusable(error.to_string()))?;
        let transport = |url: Url| {
            let mut builder = TransportBuilder::new(SingleNodeConnectionPool::new(url)).timeout(self.timeout);
            if let Some((user, password)) = self.login.clone() {
                builder = builder.auth(Credentials::Basic(user, password));
            }
            if let Some(value) = self.authorization()? {
                builder = builder.header(AUTHORIZATION, value);
            }
            if let Some(pem) = &pem {
                let trusted = Certificate::from_pem(pem).map_err(|error| unusable(error.to_string()))?;
                builder = builder.cert_validation(CertificateValidation::Full(trusted));
            }
            builder.build().map_err(|error| unusable(error.to_string()))
        };
        let nodes = self.hosts.iter().filter_map(|host| parse(host)).map(transport).collect::<Result<_>>()?;
        let secrets = self.login.iter().map(|(_, password)| password).chain(&self.api_key).cloned().collect();
        Ok(Connection { nodes, current: AtomicUsize::new(0), secrets, timeout: self.timeout })
    }
}

fn parse(host: &str) -> Option<Url> {
    let url = Url::parse(host).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    (url.username().is_empty() && url.password().is_none() && url.query().is_none()).then_some(url)
}

pub(super) fn invalid(cause: impl Into<String>, remedy: &str) -> Error {
    Error::new(ErrorKind::Invalid, cause).with_remedy(remedy)
}

impl fmt::Display for Elasticsearch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |host: &String| parse(host).map_or("...".to_owned(), |url| url.origin().ascii_serialization());
        f.write_str(&self.hosts.iter().map(shown).collect::<Vec<_>>().join(", "))
    }
}

impl fmt::Debug for Elasticsearch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Elasticsearch({self})")
    }
}

/// What a request sends.
pub(super) enum Body {
    None,
    Json(Bytes),
    JsonLines(Bytes),
}

pub(super) struct Connection {
    nodes: Vec<Transport>,
    /// Counts the failures; modulo the number of nodes, it is the node in use.
    current: AtomicUsize,
    secrets: Vec<String>,
    timeout: Duration,
}

impl Connection {
    /// As [`Connection::ask`], and moves on to the next node if this one fails.
    pub(super) fn send(&self, path: &'static str, body: Body) -> Result<(u16, Bytes)> {
        let current = self.current.load(Ordering::Relaxed);
        let answer = self.ask(path, body);
        if !answer.as_ref().is_ok_and(|(status, _)| *status < 500) {
            self.current.store(current.wrapping_add(1), Ordering::Relaxed);
        }
        answer
    }

    /// The status and body of a node's answer to a `POST`, or to a `GET` if there is nothing to send.
    pub(super) fn ask(&self, path: &'static str, body: Body) -> Result<(u16, Bytes)> {
        let node = self.nodes[self.current.load(Ordering::Relaxed) % self.nodes.len()].clone();
        let request = Box::pin(async move {
            let (method, content_type, body) = match body {
                Body::None => (Method::Get, "application/json", None),
                Body::Json(json) => (Method::Post, "application/json", Some(json)),
                Body::JsonLines(lines) => (Method::Post, "application/x-ndjson", Some(lines)),
            };
            let headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static(content_type))]);
            let response = node.send(method, path, headers, None::<&()>, body, None).await?;
            Ok::<_, opensearch::Error>((response.status_code().as_u16(), response.bytes().await?))
        });
        blocking::wait("the cluster", self.timeout.saturating_mul(2), request).and_then(|answer| {
            answer.map_err(|error| {
                let text = self.quote(&causes(&error));
                if text.contains("certificate verify failed") {
                    let cause = format!("the cluster's certificate is not trusted: {text}");
                    return Error::new(ErrorKind::Fatal, cause).with_remedy("name its CA file");
                }
                Error::new(ErrorKind::Unavailable, format!("the cluster is not available: {text}"))
            })
        })
    }

    pub(super) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The error for a request that was not successful as a whole.
    pub(super) fn refusal(&self, status: u16, body: &[u8]) -> Error {
        let (kind, what, remedy) = match status {
            401 | 403 => (ErrorKind::Fatal, "denies access", "check the credentials and their permissions"),
            429 => (ErrorKind::Unavailable, "is overloaded", ""),
            408 | 500.. => (ErrorKind::Unavailable, "is not available", ""),
            _ => (ErrorKind::Fatal, "refuses the request", "check the hosts"),
        };
        let text = self.quote(&String::from_utf8_lossy(&body[..body.len().min(4_096)]));
        Error::new(kind, format!("the cluster {what} (status {status}): {text}")).with_remedy(remedy)
    }

    /// The other side's text for a message.
    pub(super) fn quote(&self, text: &str) -> String {
        printable(&hide(text, &self.secrets), 600)
    }
}
