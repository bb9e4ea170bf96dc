//! Sends requests to a registry, and tells the failures that are retried from those that stop the pipeline.

use super::MAX_SCHEMA_BYTES;
use crate::errors::{fatal, invalid, shown};
use keystead_connectors::Allowlist;
use keystead_connectors::blocking::{causes, wait};
use keystead_connectors::https::http_client;
use keystead_stream::{Error, ErrorKind, Result};
use parking_lot::Mutex;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::{Certificate, Client, Identity, RequestBuilder, Url, redirect};
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Leaves room for a schema's escapes.
const MAX_ANSWER_BYTES: usize = 2 * MAX_SCHEMA_BYTES;

#[derive(Clone)]
pub(super) enum Credentials {
    Basic(String, String),
    Bearer(String),
}

#[derive(Clone, Default)]
pub(super) struct Server {
    urls: Vec<Url>,
    pub(super) credentials: Option<Credentials>,
    pub(super) authorities: Option<PathBuf>,
    pub(super) identity: Option<PathBuf>,
    /// The client that last got an answer, and the index of that URL.
    pub(super) client: Arc<Mutex<Option<(Client, usize)>>>,
}

pub(super) struct Answer {
    pub(super) status: u16,
    body: Vec<u8>,
    address: String,
}

/// A URL without its user and password.
fn address(url: &Url) -> String {
    url.origin().ascii_serialization() + url.path().trim_end_matches('/')
}

pub(super) fn unavailable(why: String) -> Error {
    Error::new(ErrorKind::Unavailable, format!("the schema registry is not available: {why}"))
        .with_remedy("check its URL, and that it is running")
}

impl Server {
    pub(super) fn new(urls: &str) -> Result<Server> {
        // An `@` in the path means that a part of a password was taken for the host.
        let is_plain = |url: &Url| url.query().is_none() && url.fragment().is_none() && !url.path().contains('@');
        let parse = |url: &str| {
            Url::parse(url.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https") && is_plain(url))
        };
        let urls = urls.split(',').map(parse).collect::<Option<_>>();
        let urls = urls
            .ok_or_else(|| invalid("the schema registry's URL is not valid", "write it like https://registry:8081"))?;
        Ok(Server { urls, ..Server::default() })
    }

    pub(super) fn addresses(&self) -> Vec<String> {
        self.urls.iter().map(address).collect()
    }

    fn connect(&self) -> Result<Client> {
        // A redirect could lead outside the allowlist.
        let mut builder = http_client().redirect(redirect::Policy::none());
        if let Some(path) = &self.authorities {
            let authorities = pem(path, |pem| Certificate::from_pem_bundle(pem).ok().filter(|all| !all.is_empty()))?;
            builder = builder.tls_certs_only(authorities);
        }
        if let Some(path) = &self.identity {
            builder = builder.identity(pem(path, |pem| Identity::from_pem(pem).ok())?);
        }
        builder.build().map_err(failure)
    }

    /// A GET, or with a body a POST, to the first of the URLs that is available.
    pub(super) fn request(&self, path: &[&str], query: Option<&str>, body: Option<String>) -> Result<Answer> {
        self.addresses().iter().try_for_each(|address| Allowlist::installed().check_url(address))?;
        // After a failure there is none, so that renewed certificates are read.
        let last = self.client.lock().take();
        let (client, first) = last.map_or_else(|| self.connect().map(|client| (client, 0)), Ok)?;
        let mut at = first;
        loop {
            let (mut url, address) = (self.urls[at].clone(), address(&self.urls[at]));
            if let Ok(mut segments) = url.path_segments_mut() {
                segments.pop_if_empty().extend(path);
            }
            url.set_query(query);
            let request = match &body {
                Some(body) => client.post(url).header(CONTENT_TYPE, MEDIA_TYPE).body(body.clone()),
                None => client.get(url),
            };
            let request = match &self.credentials {
                Some(Credentials::Basic(user, password)) => request.basic_auth(user, Some(password)),
                Some(Credentials::Bearer(token)) => request.bearer_auth(token),
                None => request,
            };
            match wait("the schema registry", TIMEOUT, send(request)).flatten() {
                Ok((status, body)) => {
                    *self.client.lock() = Some((client, at));
                    return Ok(Answer { status, body, address });
                }
                Err(error) => {
                    at = (at + 1) % self.urls.len();
                    if at == first || error.kind() != ErrorKind::Unavailable {
                        return Err(error.at(address));
                    }
                }
            }
        }
    }
}

async fn send(request: RequestBuilder) -> Result<(u16, Vec<u8>)> {
    let mut response =
        request.header(ACCEPT, format!("{MEDIA_TYPE}, application/json")).send().await.map_err(failure)?;
    let (status, mut body) = (response.status().as_u16(), Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(failure)? {
        if body.len() + chunk.len() > MAX_ANSWER_BYTES {
            let cause = format!("the schema registry's answer has more than {} MiB", MAX_ANSWER_BYTES >> 20);
            return Err(fatal(cause, "check its URL"));
        }
        body.extend_from_slice(&chunk);
    }
    if matches!(status, 408 | 429 | 500..) { Err(unavailable(said(status, &body))) } else { Ok((status, body)) }
}

fn failure(error: reqwest::Error) -> Error {
    let (is_ours, why) = (error.is_builder(), shown(causes(&error.without_url())));
    if is_ours || why.to_ascii_lowercase().contains("certificate") {
        return fatal(format!("the schema registry cannot be used: {why}"), "correct the certificates or the token");
    }
    unavailable(why)
}

/// The status and the registry's message. One about credentials may repeat them.
fn said(status: u16, body: &[u8]) -> String {
    let body: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    match body["message"].as_str().filter(|_| !matches!(status, 401 | 403)) {
        Some(message) => format!("status {status}, {}", shown(message)),
        None => format!("status {status}"),
    }
}

fn pem<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Option<T>) -> Result<T> {
    parse(&crate::local::read(path)?).ok_or_else(|| {
        fatal("the file does not have the expected certificates or key", "convert it to PEM, without a password")
            .at(shown(path.display()))
    })
}

impl Answer {
    /// `action` completes "the schema registry cannot ...".
    pub(super) fn read<T: DeserializeOwned>(&self, action: &str) -> Result<T> {
        if self.status != 200 {
            return Err(self.refusal(action));
        }
        let foreign = || unavailable("the answer is not that of a registry".to_owned()).at(&self.address);
        serde_json::from_slice(&self.body).map_err(|_| foreign())
    }

    pub(super) fn refusal(&self, action: &str) -> Error {
        let remedy = match self.status {
            401 | 403 => "check the credentials and their permissions",
            404 => "check the URL and the subject, or register the schema",
            409 => "make the schema compatible with the subject's, or use another subject",
            422 => "correct the schema",
            _ => "check the URL; redirects are not followed",
        };
        fatal(format!("the schema registry cannot {action}: {}", said(self.status, &self.body)), remedy)
            .at(&self.address)
    }
}
