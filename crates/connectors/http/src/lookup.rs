//! Asks a server for the JSON that belongs to a key.

use crate::client::{Client, JSON, Request};
use crate::template::{Fields, Template};
use crate::{Endpoint, Method, invalid, urls};
use keystead_stream::{Error, ErrorKind, Result};
use reqwest::header::{ACCEPT, HeaderMap};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

const NO_CONTENT: u16 = 204;
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Looks keys up with one request each. A key is anything that serializes as a JSON object.
///
/// A placeholder such as `{{id}}` in the URL's path or query takes that field of the key. A `GET` without placeholders
/// has all fields as query parameters. A `POST` or `PUT` has the key as its body, unless there is a template.
#[must_use]
pub struct HttpLookup {
    client: Client,
    url: Result<Template>,
    body: Result<Option<Template>>,
    missing_codes: BTreeSet<u16>,
    max_response_bytes: usize,
}

impl HttpLookup {
    /// Looks keys up at this endpoint.
    pub fn new(endpoint: Endpoint) -> Self {
        HttpLookup {
            url: Template::of_url(&endpoint.url),
            client: Client::new(endpoint),
            body: Ok(None),
            missing_codes: BTreeSet::new(),
            max_response_bytes: 1 << 20,
        }
    }

    /// Sets the body of a `POST` or `PUT`: JSON with placeholders as values, such as `{"user": {"id": {{id}}}}`.
    pub fn body_template(self, template: &str) -> Self {
        HttpLookup { body: Template::of_json(template).map(Some), ..self }
    }

    /// Sets the statuses that mean "no match" besides 204, such as 404. Default: none, since a wrong URL gives 404 too.
    pub fn missing_codes(self, codes: impl IntoIterator<Item = u16>) -> Self {
        HttpLookup { missing_codes: codes.into_iter().collect(), ..self }
    }

    /// Sets the most bytes in a response, up to 64 MiB. Default: 1 MiB.
    pub fn max_response_bytes(self, bytes: usize) -> Self {
        HttpLookup { max_response_bytes: bytes, ..self }
    }

    /// The fields that the URL and the template of the body name.
    pub fn placeholders(&self) -> impl Iterator<Item = &str> {
        self.url.iter().chain(self.body.iter().flatten()).flat_map(Template::names)
    }

    /// Whether requests have all fields of a key, and not only the placeholders.
    pub fn sends_whole_key(&self) -> bool {
        if self.method() == Method::Get { self.placeholders().next().is_none() } else { matches!(self.body, Ok(None)) }
    }

    /// Checks the settings, without I/O.
    pub fn validate(&self) -> Result<()> {
        self.templates().and_then(|_| self.client.endpoint.validate())
    }

    /// Checks the settings, the allowlist and the certificate files before a launch. It sends nothing.
    pub fn check(&self) -> Result<()> {
        urls::check_allowed(&urls::parse(&self.templates()?.0.example("x"))?)?;
        self.client.connections().map(drop)
    }

    /// The response for a key, or `None` if the server has no match. A key with a `null` has none. Blocks.
    ///
    /// Do not call it in `map` or `filter`, which must be deterministic: use [`HttpLookup::join`].
    pub fn find<V: DeserializeOwned>(&self, key: &impl Serialize) -> Result<Option<V>> {
        let find = || {
            let Some(body) = self.fetch(&serde_json::to_string(key)?)? else { return Ok(None) };
            serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body)).map_err(|error| {
                let cause = format!("the response is not the expected JSON: {}", self.quote(&error.to_string()));
                Error::new(ErrorKind::BadInput, cause).with_remedy("check the URL and the type of the result")
            })
        };
        find().map_err(|error| error.at(self.to_string()))
    }

    /// A part of a response for a message: shortened, and without the endpoint's secrets.
    pub fn quote(&self, text: &str) -> String {
        self.client.quote(text)
    }

    fn method(&self) -> Method {
        self.client.endpoint.method.unwrap_or(Method::Get)
    }

    /// Those of the URL and the body, if the lookup's own settings are valid.
    fn templates(&self) -> Result<(&Template, Option<&Template>)> {
        let (url, body) = (self.url.as_ref().map_err(Error::clone)?, self.body.as_ref().map_err(Error::clone)?);
        let mut answers = self.missing_codes.iter().chain(&self.client.endpoint.success_codes);
        if let Some(status) = answers.find(|status| matches!(status, 401 | 407 | 408 | 429 | 500..)) {
            let cause = format!("the status {status} is a failure, and cannot count as an answer to a lookup");
            return Err(invalid(cause, "list only statuses that are about the key, such as 404"));
        } else if body.is_some() && self.method() == Method::Get {
            return Err(invalid("a GET has no body", "use POST or PUT, or remove the template"));
        } else if self.max_response_bytes > MAX_RESPONSE_BYTES {
            return Err(invalid("the limit of a response exceeds 64 MiB", "lower it"));
        }
        Ok((url, body.as_ref()))
    }

    fn fetch(&self, key: &str) -> Result<Option<Vec<u8>>> {
        let ((url, body), method) = (self.templates()?, self.method());
        let fields: Fields<'_> = serde_json::from_str(key)
            .map_err(|_| invalid("a lookup's key is not a JSON object", "use a struct or a map"))?;
        if fields.values().any(|value| value.get() == "null") {
            return Ok(None);
        }
        let body = match body {
            Some(template) => Some(template.json(&fields)?),
            None => (method != Method::Get).then(|| key.to_owned()),
        };
        let response = self.client.send(&Request {
            method,
            url: url.url(&fields, method == Method::Get && self.sends_whole_key())?,
            headers: HeaderMap::from_iter([(ACCEPT, JSON)]),
            body: body.map(Into::into),
            limit: Some(self.max_response_bytes),
            expects: &|status| self.missing_codes.contains(&status),
            // An error makes the stage repeat its step's earlier lookups, which would use up a quota again.
            patience: Duration::MAX,
        })?;
        let refuse = |remedy| self.client.error(ErrorKind::Failed, "refuses the key", &response).with_remedy(remedy);
        match (response.status, self.client.is_success(response.status)) {
            (status, _) if self.missing_codes.contains(&status) => Ok(None),
            (NO_CONTENT, true) => Ok(None),
            (_, true) if response.body.len() > self.max_response_bytes => {
                let cause = format!("the response has more than {} bytes", self.max_response_bytes);
                let remedy = "raise 'http.source.lookup.response.max-size' (in Rust, max_response_bytes)";
                Err(Error::new(ErrorKind::TooLarge, cause).with_remedy(remedy))
            }
            (_, true) => Ok(Some(response.body)),
            (404 | 410, _) => Err(refuse(
                "if that means no match, add it to 'http.source.lookup.ignored-response-codes' (in Rust, missing_codes)",
            )),
            (400 | 413 | 414 | 422, _) => Err(refuse("correct the request, or filter such keys out")),
            _ => Err(self.client.refusal(&response)),
        }
    }
}

impl fmt::Display for HttpLookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lookup at {}", self.client.endpoint)
    }
}
