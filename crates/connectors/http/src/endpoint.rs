//! The settings of requests that sinks and lookups share.

use crate::{fatal, invalid, urls};
use base64::prelude::{BASE64_STANDARD, Engine};
use keystead_connectors::Allowlist;
use keystead_connectors::blocking::causes;
use keystead_connectors::errors::quoted;
use keystead_connectors::https::http_client;
use keystead_stream::Result;
use keystead_util::Backoff;
use reqwest::header::{CONTENT_LENGTH, HOST, HeaderMap, HeaderName, HeaderValue, TRANSFER_ENCODING};
use reqwest::{Certificate, Identity};
use std::collections::BTreeSet;
use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;
use url::Url;

const MAX_WAIT: Duration = Duration::from_secs(3_600);
const MAX_PEM_BYTES: u64 = 4 << 20;
/// A segment of a path with this many bytes may be a token.
const TOKEN_BYTES: usize = 16;

/// The method of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Method {
    /// Only for lookups.
    Get,
    /// `POST`.
    Post,
    /// `PUT`.
    Put,
}

/// A URL and how to request it. It is shown as the URL's scheme, host and port.
#[derive(Clone)]
#[must_use]
pub struct Endpoint {
    pub(crate) url: String,
    pub(crate) method: Option<Method>,
    headers: Vec<(String, String)>,
    password: Option<String>,
    ca_files: Vec<PathBuf>,
    identity: Option<(PathBuf, PathBuf)>,
    timeout: Duration,
    pub(crate) success_codes: BTreeSet<u16>,
    pub(crate) retry_codes: BTreeSet<u16>,
    pub(crate) retries: u32,
    pub(crate) backoff: Backoff,
    pub(crate) max_retry_after: Duration,
}

impl Endpoint {
    /// An `http://` or `https://` URL, without a user or password.
    pub fn new(url: impl Into<String>) -> Self {
        Endpoint {
            url: url.into(),
            method: None,
            headers: Vec::new(),
            password: None,
            ca_files: Vec::new(),
            identity: None,
            timeout: Duration::from_secs(30),
            success_codes: (200..300).collect(),
            // 409 says that a request with the same idempotency key is still in progress.
            retry_codes: [408, 409, 425, 429, 500, 502, 503, 504].into_iter().chain(506..600).collect(),
            retries: 3,
            backoff: Backoff::new(Duration::from_secs(1), Duration::from_secs(1)),
            max_retry_after: Duration::from_secs(60),
        }
    }

    /// Sets the method. Default: `POST` for a sink, `GET` for a lookup.
    pub fn method(self, method: Method) -> Self {
        Endpoint { method: Some(method), ..self }
    }

    /// Sets a header. Its value is treated as a secret.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Uses basic authentication.
    pub fn login(self, user: &str, password: &str) -> Self {
        let value = format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")));
        Endpoint { password: Some(password.to_owned()), ..self }.header("Authorization", value)
    }

    /// Also trusts the certificates in this PEM file, which every peer must have.
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.ca_files.push(path.into());
        self
    }

    /// Presents a client certificate. Both are PEM files, which every peer must have.
    pub fn identity(self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Endpoint { identity: Some((certificate.into(), key.into())), ..self }
    }

    /// Sets how long a request may take, with its whole response. Default: 30 seconds.
    pub fn timeout(self, timeout: Duration) -> Self {
        Endpoint { timeout, ..self }
    }

    /// Sets the statuses of success. Default: 200 to 299.
    pub fn success_codes(self, codes: impl IntoIterator<Item = u16>) -> Self {
        Endpoint { success_codes: codes.into_iter().collect(), ..self }
    }

    /// Sets the statuses after which a request is repeated. Default: 408, 409, 425, 429, and 5xx except 501 and 505.
    pub fn retry_codes(self, codes: impl IntoIterator<Item = u16>) -> Self {
        Endpoint { retry_codes: codes.into_iter().collect(), ..self }
    }

    /// Sets how often a request is repeated before the pipeline reports that it waits. Default: 3 times.
    pub fn retries(self, retries: u32) -> Self {
        Endpoint { retries, ..self }
    }

    /// Sets the first pause before a repeat, which doubles up to the longest. Default: 1 second for both.
    pub fn backoff(self, first: Duration, longest: Duration) -> Self {
        Endpoint { backoff: Backoff::new(first, longest), ..self }
    }

    /// Sets the longest pause that a `Retry-After` header can cause. Default: 1 minute.
    pub fn max_retry_after(self, longest: Duration) -> Self {
        Endpoint { max_retry_after: longest, ..self }
    }

    /// Checks everything but the URL.
    pub(crate) fn validate(&self) -> Result<()> {
        let waits = [self.timeout, self.max_retry_after, self.backoff.delay(u32::MAX)];
        if self.timeout.is_zero() || waits.iter().any(|wait| *wait > MAX_WAIT) {
            return Err(invalid("the timeout is zero, or it or a pause exceeds an hour", "set it to some seconds"));
        } else if self.success_codes.is_empty() {
            return Err(invalid("no status counts as a success", "allow at least one, such as 200"));
        }
        self.headers().map(drop)
    }

    pub(crate) fn headers(&self) -> Result<HeaderMap> {
        let mut headers = HeaderMap::new();
        for (name, value) in &self.headers {
            let refuse = |what: &str| invalid(format!("the header {} {what}", quoted(name)), "correct or remove it");
            let mut value = HeaderValue::from_str(value).map_err(|_| refuse("has a control character"))?;
            value.set_sensitive(true);
            headers.try_insert(header_name(name)?, value).map_err(|_| refuse("is one too many"))?;
        }
        Ok(headers)
    }

    /// What must be taken out of a server's text, which may repeat the request.
    pub(crate) fn secrets(&self) -> Vec<String> {
        let is_public = |name: &str| ["accept", "content-type"].iter().any(|it| it.eq_ignore_ascii_case(name));
        let values = self.headers.iter().filter(|(name, _)| !is_public(name)).map(|(_, value)| value.as_str());
        let (path, query) = self.url.split_once('?').unwrap_or((&self.url, ""));
        let tokens = path.split('/').skip(3).filter(|segment| segment.len() >= TOKEN_BYTES);
        let parameters = query.split('&').map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
        let parts = values.clone().flat_map(|value| value.split([' ', ';', '=']));
        let all = values.chain(parts).chain(tokens).chain(parameters).chain(self.password.as_deref());
        let decoded = |text| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned();
        all.flat_map(|text| [text.to_owned(), decoded(text), text.replace('/', "\\/")]).collect()
    }

    /// Reads the certificates. The client leaves redirects to its caller.
    pub(crate) fn connect(&self) -> Result<reqwest::Client> {
        self.validate()?;
        let mut builder = http_client()
            .redirect(reqwest::redirect::Policy::none())
            .user_agent(concat!("keystead/", env!("CARGO_PKG_VERSION")))
            .timeout(self.timeout);
        for path in &self.ca_files {
            let trusted = Certificate::from_pem_bundle(&read_pem(path)?).ok().filter(|all| !all.is_empty());
            let trusted = trusted.ok_or_else(|| unusable(path, "it has no certificate"))?;
            builder = builder.tls_certs_merge(trusted);
        }
        if let Some((certificate, key)) = &self.identity {
            let identity = Identity::from_pem(&[read_pem(certificate)?, read_pem(key)?].join(&b'\n'));
            builder = builder.identity(identity.map_err(|_| unusable(key, "it or its certificate is not valid"))?);
        }
        builder.build().map_err(|error| {
            fatal(format!("the client cannot be set up: {}", causes(&error)), "check the certificates")
        })
    }
}

pub(crate) fn header_name(name: &str) -> Result<HeaderName> {
    // Another host would get past the allowlist, and another length would make a part of the body a request.
    let parsed = HeaderName::try_from(name).ok().filter(|it| ![HOST, CONTENT_LENGTH, TRANSFER_ENCODING].contains(it));
    parsed.ok_or_else(|| invalid(format!("the header {} cannot be set", quoted(name)), "correct or remove it"))
}

fn read_pem(path: &Path) -> Result<Vec<u8>> {
    Allowlist::installed().check_file(path)?;
    let mut pem = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(MAX_PEM_BYTES).read_to_end(&mut pem));
    read.map(|_| pem).map_err(|error| unusable(path, &error.to_string()))
}

fn unusable(path: &Path, why: &str) -> keystead_stream::Error {
    fatal(format!("the file {path:?} cannot be used: {why}"), "give every peer that file, as PEM without encryption")
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Url::parse(&self.url).map_or("...".to_owned(), |url| urls::origin(&url)))
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Endpoint({self})")
    }
}
