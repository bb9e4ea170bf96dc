//! Writes batches of encoded rows as requests, and finds the rows that the server refuses.

use crate::client::{Client, Request, Response};
use crate::endpoint::header_name;
use crate::progress::{Progress, digest};
use crate::{Endpoint, Method, invalid, urls};
use keystead_stream::{BatchId, Error, ErrorKind, Result};
use parking_lot::Mutex;
use reqwest::header::HeaderMap;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

const TOO_LARGE: u16 = 413;
/// The pipeline reports a longer `Retry-After` while it lasts.
const PATIENCE: Duration = Duration::from_secs(5);

/// Writes the batches of a sink to a URL, in order, with an idempotency key on each request.
#[must_use]
pub struct HttpWriter {
    client: Client,
    pub(crate) is_single: bool,
    max_rows: usize,
    max_bytes: usize,
    key_header: String,
    refused_codes: BTreeSet<u16>,
    /// By partition. Without it, a server that takes only some requests in a row would never get the last.
    unfinished: Mutex<HashMap<u32, Progress>>,
}

impl HttpWriter {
    /// Sends rows, which must be JSON values, as JSON arrays.
    pub fn new(endpoint: Endpoint) -> Self {
        HttpWriter {
            client: Client::new(endpoint),
            is_single: false,
            max_rows: 500,
            max_bytes: 1 << 20,
            key_header: "Idempotency-Key".to_owned(),
            refused_codes: [400, TOO_LARGE, 422].into(),
            unfinished: Mutex::default(),
        }
    }

    /// Sends each row as the body of its own request. If it is not JSON, set the header `Content-Type`.
    pub fn single(self) -> Self {
        HttpWriter { is_single: true, ..self }
    }

    /// Sets the most rows in a request. Default: 500.
    pub fn max_rows(self, rows: usize) -> Self {
        HttpWriter { max_rows: rows, ..self }
    }

    /// Sets the most bytes in a body; a larger row is sent alone. Default: 1 MiB.
    pub fn max_bytes(self, bytes: usize) -> Self {
        HttpWriter { max_bytes: bytes, ..self }
    }

    /// Names the header with the idempotency key. Default: `Idempotency-Key`.
    pub fn key_header(self, name: impl Into<String>) -> Self {
        HttpWriter { key_header: name.into(), ..self }
    }

    /// Sets the statuses by which the server takes nothing of a request because of a row. Default: 400, 413 and 422.
    pub fn refused_codes(self, codes: impl IntoIterator<Item = u16>) -> Self {
        HttpWriter { refused_codes: codes.into_iter().collect(), ..self }
    }

    /// Checks the settings, without I/O.
    pub fn validate(&self) -> Result<()> {
        let endpoint = &self.client.endpoint;
        if endpoint.url.contains("{{") {
            return Err(invalid("a sink's URL cannot have placeholders", "send the values in the rows"));
        } else if endpoint.method == Some(Method::Get) {
            return Err(invalid("a sink cannot use GET", "use POST or PUT"));
        } else if endpoint.headers()?.contains_key(header_name(&self.key_header)?) {
            return Err(invalid("the header of the idempotency key has a fixed value", "remove that header"));
        }
        urls::parse(&endpoint.url).and_then(|_| endpoint.validate())
    }

    /// Checks the settings, the allowlist and the certificate files before a launch. It sends nothing.
    pub fn check(&self) -> Result<()> {
        self.validate()?;
        urls::check_allowed(&urls::parse(&self.client.endpoint.url)?)?;
        self.client.connections().map(drop)
    }

    /// Writes a batch, up to the first request that fails. The next call with that batch continues there. Blocks.
    pub fn publish(&self, id: &BatchId, rows: &[&[u8]]) -> Result<()> {
        self.write(id, rows, false)?.into_iter().next().map_or(Ok(()), |(_, reason)| Err(reason))?;
        self.unfinished.lock().remove(&id.partition);
        Ok(())
    }

    /// The rows that the server refuses; the others are written. The rules of `Sink::find_refused` apply.
    pub fn find_refused(&self, id: &BatchId, rows: &[&[u8]]) -> Result<Vec<(usize, Error)>> {
        self.write(id, rows, true)
    }

    fn write(&self, id: &BatchId, rows: &[&[u8]], searches: bool) -> Result<Vec<(usize, Error)>> {
        self.validate()?;
        let digests: Vec<_> = rows.iter().map(|row| digest(&[row])).collect();
        let earlier = self.unfinished.lock().remove(&id.partition);
        let resumed = earlier.and_then(|earlier| earlier.resume(id, &digests));
        let mut progress = resumed.unwrap_or_else(|| Progress::new(id, digests, self.requests(rows)));
        let sent = self.send_pending(&mut progress, rows, searches);
        let refused = progress.refused.iter().map(|(at, why)| (*at, why.clone().at(self.to_string()))).collect();
        self.unfinished.lock().insert(id.partition, progress);
        sent.map(|()| refused).map_err(|error| error.at(self.to_string()))
    }

    /// The keys depend on this division, so it must not change between releases.
    fn requests(&self, rows: &[&[u8]]) -> VecDeque<Range<usize>> {
        let (mut requests, mut start) = (VecDeque::new(), 0);
        while start < rows.len() {
            let mut bytes = 1;
            let fitting = rows[start..].iter().take(if self.is_single { 1 } else { self.max_rows }).take_while(|row| {
                bytes += row.len() + 1;
                bytes <= self.max_bytes
            });
            let end = start + fitting.count().max(1);
            requests.push_back(start..end);
            start = end;
        }
        requests
    }

    /// With `searches`, a refused request is halved down to the rows at fault.
    fn send_pending(&self, progress: &mut Progress, rows: &[&[u8]], searches: bool) -> Result<()> {
        while let Some(rows) = progress.pending.front().map(|next| &rows[next.clone()]) {
            let joined = rows.join(&b',');
            let body = if self.is_single { joined } else { [b"[", &joined[..], b"]"].concat() };
            let content = digest(&[&body]);
            let response = self.send(&progress.key(&content), body)?;
            let is_refused = self.refused_codes.contains(&response.status);
            if self.client.is_success(response.status) {
                progress.accept(content);
            } else if rows.len() > 1 && (response.status == TOO_LARGE || is_refused && searches) {
                progress.halve();
            } else if is_refused {
                let remedy = "correct the server and resume the pipeline, or launch it from a savepoint with the error \
                              policy dead-letter";
                let reason = self.client.error(ErrorKind::Fatal, "refuses a row", &response).with_remedy(remedy);
                if !searches {
                    return Err(reason);
                }
                progress.refuse(reason);
            } else {
                return Err(self.client.refusal(&response));
            }
        }
        Ok(())
    }

    fn send(&self, key: &str, body: Vec<u8>) -> Result<Response> {
        self.client.send(&Request {
            method: self.client.endpoint.method.unwrap_or(Method::Post),
            url: urls::parse(&self.client.endpoint.url)?,
            headers: HeaderMap::from_iter([(header_name(&self.key_header)?, key.parse()?)]),
            body: Some(body.into()),
            limit: None,
            expects: &|status| self.refused_codes.contains(&status),
            patience: PATIENCE,
        })
    }
}

impl fmt::Display for HttpWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "requests to {}", self.client.endpoint)
    }
}
