//! Sends a request: redirects, retries, the limit of the response, and errors without secrets.

use crate::pause::{Pause, SLICE, keep_waiting, retry_after};
use crate::{Endpoint, Method, fatal, urls};
use bytes::Bytes;
use keystead_connectors::blocking::{causes, runtime};
use keystead_connectors::errors::printable;
use keystead_connectors::store::hide;
use keystead_stream::{Error, ErrorKind, Result};
use reqwest::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue, LOCATION};
use std::sync::OnceLock;
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;
use url::Url;

const MAX_REDIRECTS: usize = 5;
/// What is read of a body that only explains its status.
const EXPLANATION_BYTES: usize = 16 << 10;
pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");

pub(crate) struct Request<'a> {
    pub method: Method,
    pub url: Url,
    /// The endpoint's headers replace these.
    pub headers: HeaderMap,
    pub body: Option<Bytes>,
    /// The most bytes of a successful response; `None` if only its status matters.
    pub limit: Option<usize>,
    /// Whether the caller has a meaning for a status, besides those of success.
    pub expects: &'a dyn Fn(u16) -> bool,
    /// A longer `Retry-After` is reported at once, and waited for by the next call.
    pub patience: Duration,
}

pub(crate) struct Response {
    pub status: u16,
    headers: HeaderMap,
    /// If it exceeds the request's limit, it is incomplete.
    pub body: Vec<u8>,
}

pub(crate) struct Client {
    pub endpoint: Endpoint,
    connections: OnceLock<reqwest::Client>,
    pause: Pause,
}

impl Client {
    pub(crate) fn new(endpoint: Endpoint) -> Client {
        Client { endpoint, connections: OnceLock::new(), pause: Pause::default() }
    }

    pub(crate) fn connections(&self) -> Result<&reqwest::Client> {
        match self.connections.get() {
            Some(connections) => Ok(connections),
            None => self.endpoint.connect().map(|connections| self.connections.get_or_init(|| connections)),
        }
    }

    pub(crate) fn is_success(&self, status: u16) -> bool {
        self.endpoint.success_codes.contains(&status)
    }

    /// The first response that is not a redirect and is not to be retried.
    pub(crate) fn send(&self, request: &Request<'_>) -> Result<Response> {
        urls::check_allowed(&request.url)?;
        let Endpoint { mut retries, mut backoff, max_retry_after, ref retry_codes, .. } = self.endpoint;
        let is_final = |status| self.is_success(status) || (request.expects)(status) || !retry_codes.contains(&status);
        self.pause.wait(Duration::ZERO)?;
        loop {
            let (error, asked) = match self.follow(request) {
                Ok(response) if is_final(response.status) => return Ok(response),
                Ok(response) => {
                    let asked = retry_after(&response.headers).map(|asked| asked.min(max_retry_after));
                    let what = match asked {
                        Some(asked) => format!("is given a pause of {} s", asked.as_secs()),
                        None => "cannot take the request at the moment".to_owned(),
                    };
                    (self.error(ErrorKind::Unavailable, &what, &response), asked.unwrap_or_default())
                }
                Err(error) if error.kind() == ErrorKind::Unavailable => (error, Duration::ZERO),
                Err(error) => return Err(error),
            };
            self.pause.extend(asked);
            if retries == 0 || asked > request.patience {
                return Err(error);
            }
            retries -= 1;
            self.pause.wait(backoff.next_delay())?;
        }
    }

    fn follow(&self, request: &Request<'_>) -> Result<Response> {
        let (mut url, mut headers) = (request.url.clone(), self.endpoint.headers()?);
        for _ in 0..=MAX_REDIRECTS {
            let response = self.exchange(request, &url, headers.clone())?;
            // The other redirects turn a request into a GET, whose success says nothing about the body.
            let is_same_request =
                matches!((response.status, request.method), (307 | 308, _) | (301..=303, Method::Get));
            let is_final = !is_same_request || self.is_success(response.status) || (request.expects)(response.status);
            let Some(location) = response.headers.get(LOCATION).filter(|_| !is_final) else { return Ok(response) };
            url = urls::redirect(&url, &String::from_utf8_lossy(location.as_bytes()))?;
            if url.origin() != request.url.origin() {
                let kept = |name| headers.get(&name).cloned().map(|value| (name, value));
                headers = [ACCEPT, CONTENT_TYPE].into_iter().filter_map(kept).collect();
            }
        }
        Err(fatal(format!("the server redirects more than {MAX_REDIRECTS} times"), "use the final URL"))
    }

    fn exchange(&self, request: &Request<'_>, url: &Url, headers: HeaderMap) -> Result<Response> {
        let method = match request.method {
            Method::Get => reqwest::Method::GET,
            Method::Post => reqwest::Method::POST,
            Method::Put => reqwest::Method::PUT,
        };
        let mut builder = self.connections()?.request(method, url.clone());
        if let Some(body) = &request.body {
            builder = builder.header(CONTENT_TYPE, JSON).body(body.clone());
        }
        let received = Box::pin(receive(builder.headers(request.headers.clone()).headers(headers), request.limit));
        let (reply, answer) = sync_channel(1);
        let task = runtime()?.spawn(async move { drop(reply.send(received.await)) });
        loop {
            match answer.recv_timeout(SLICE) {
                Ok(received) => return received.map_err(|error| self.failure(error)),
                Err(RecvTimeoutError::Timeout) => keep_waiting().inspect_err(|_| task.abort())?,
                Err(RecvTimeoutError::Disconnected) => return Err(fatal("the client has failed", "check the URL")),
            }
        }
    }

    fn failure(&self, error: reqwest::Error) -> Error {
        let (is_unsent, text) = (error.is_builder(), causes(&error.without_url()));
        let shown = self.quote(&text);
        if is_unsent {
            fatal(format!("the request cannot be formed: {shown}"), "check the URL")
        } else if text.contains("invalid peer certificate") {
            fatal(format!("the server's certificate is not trusted: {shown}"), "name its CA file, and check the host")
        } else {
            Error::new(ErrorKind::Unavailable, format!("the server is not available: {shown}"))
        }
    }

    /// The error for a status that no row has caused.
    pub(crate) fn refusal(&self, response: &Response) -> Error {
        let (what, remedy) = match response.status {
            401 | 403 | 407 => ("denies access", "check the credentials and their permissions"),
            300..=399 => ("redirects the request in a way that cannot be followed", "use the final URL"),
            _ => ("refuses the request", "check the URL, the method and the headers"),
        };
        self.error(ErrorKind::Fatal, what, response).with_remedy(remedy)
    }

    pub(crate) fn error(&self, kind: ErrorKind, what: &str, Response { status, body, .. }: &Response) -> Error {
        let text = self.quote(&String::from_utf8_lossy(&body[..body.len().min(EXPLANATION_BYTES)]));
        let colon = if text.is_empty() { "" } else { ": " };
        Error::new(kind, format!("the server {what} (status {status}){colon}{text}"))
    }

    /// The other side's text for a message.
    pub(crate) fn quote(&self, text: &str) -> String {
        printable(&hide(text, &self.endpoint.secrets()), 300)
    }
}

async fn receive(request: reqwest::RequestBuilder, limit: Option<usize>) -> reqwest::Result<Response> {
    let (mut response, mut body) = (request.send().await?, Vec::new());
    while body.len() <= limit.unwrap_or(EXPLANATION_BYTES) {
        match response.chunk().await {
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Err(error) if limit.is_some() => return Err(error),
            _ => break,
        }
    }
    Ok(Response { status: response.status().as_u16(), headers: std::mem::take(response.headers_mut()), body })
}
