//! A blocking HTTP client that sends exactly what it is told, and checks each answer against `openapi.json`.

use super::schema;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub const TIMEOUT: Duration = Duration::from_secs(90);

/// Polls until there is a result.
pub fn until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let started = keystead::clock::Instant::now();
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(started.elapsed() < TIMEOUT, "never: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Percent-encodes a query parameter.
pub fn escaped(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

#[derive(Clone)]
pub struct Http {
    pub address: String,
    headers: Vec<(String, String)>,
    /// The ids of the operations that have succeeded.
    pub succeeded: Arc<Mutex<BTreeSet<String>>>,
}

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    headers: Vec<(String, String)>,
    pub body: String,
}

impl Answer {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(each, _)| each == name).map(|(_, value)| value.as_str())
    }

    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// The JSON of a success.
    #[track_caller]
    pub fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        self.json()
    }

    /// Asserts an error with this status, whose text has these words.
    #[track_caller]
    pub fn fails(&self, status: u16, words: &str) {
        assert!(self.status == status && self.body.contains(words), "expected {status} with {words:?}: {self:?}");
    }

    pub fn lines(&self) -> Vec<Value> {
        self.body.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
    }
}

/// An answer whose body is read piece by piece.
pub struct Open {
    pub head: Answer,
    reader: BufReader<TcpStream>,
}

impl Open {
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.reader.read_line(&mut line).expect("a line");
        line.trim_end().to_owned()
    }

    /// The next chunk; `None` after the last.
    pub fn chunk(&mut self) -> Option<String> {
        let mut bytes = vec![0; usize::from_str_radix(&self.line(), 16).expect("a chunk's size")];
        self.reader.read_exact(&mut bytes).expect("a chunk");
        self.line();
        Some(String::from_utf8(bytes).expect("text")).filter(|chunk| !chunk.is_empty())
    }

    fn finish(mut self) -> Answer {
        let mut body = String::new();
        if self.head.header("transfer-encoding") == Some("chunked") {
            body.extend(std::iter::from_fn(|| self.chunk()));
        } else {
            let length = self.head.header("content-length").map_or(0, |text| text.parse().expect("a length"));
            let mut bytes = Vec::new();
            self.reader.by_ref().take(length).read_to_end(&mut bytes).expect("the body");
            body = String::from_utf8_lossy(&bytes).into_owned();
        }
        Answer { body, ..self.head }
    }
}

impl Http {
    pub fn new(address: &str) -> Self {
        let client = Http { address: address.to_owned(), headers: Vec::new(), succeeded: Arc::default() };
        client.with("host", address).with("content-type", "application/json").with("connection", "close")
    }

    /// A client that sets this header; an empty value leaves the header out.
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.retain(|(each, _)| each != name);
        client.headers.extend((!value.is_empty()).then(|| (name.to_owned(), value.to_owned())));
        client
    }

    pub fn bearer(&self, token: &str) -> Self {
        self.with("authorization", &format!("Bearer {token}"))
    }

    /// Sends a request and reads the head of its answer. A path without a leading slash is below `/api/v1`.
    pub fn open(&self, method: &str, path: &str, body: &str) -> Open {
        let mut stream = TcpStream::connect(&self.address).expect("connects");
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        let headers: String = self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let request =
            format!("{method} {} HTTP/1.1\r\n{headers}content-length: {}\r\n\r\n{body}", full(path), body.len());
        // The peer may answer and close before it has read a body that it refuses.
        drop(stream.write_all(request.as_bytes()));
        let head = Answer { status: 0, headers: Vec::new(), body: String::new() };
        let mut open = Open { head, reader: BufReader::new(stream) };
        open.head.status = open.line().split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        while let Some((name, value)) = open.line().split_once(": ") {
            open.head.headers.push((name.to_ascii_lowercase(), value.to_owned()));
        }
        open
    }

    pub fn send(&self, method: &str, path: &str, body: &str) -> Answer {
        let answer = self.open(method, path, body).finish();
        if let Some(id) = schema::check(method, &full(path), &answer).filter(|_| answer.status < 300) {
            self.succeeded.lock().expect("a lock").insert(id);
        }
        answer
    }

    pub fn get(&self, path: &str) -> Answer {
        self.send("GET", path, "")
    }

    pub fn delete(&self, path: &str) -> Answer {
        self.send("DELETE", path, "")
    }

    pub fn post(&self, path: &str, body: Value) -> Answer {
        self.send("POST", path, &body.to_string())
    }

    pub fn put(&self, path: &str, body: Value) -> Answer {
        self.send("PUT", path, &body.to_string())
    }
}

fn full(path: &str) -> String {
    if path.starts_with('/') { path.to_owned() } else { format!("/api/v1/{path}") }
}
