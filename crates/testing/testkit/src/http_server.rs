//! An HTTP server on loopback whose answers a test scripts.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread::Builder;

/// What the server has received.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    /// Such as `GET`.
    pub method: String,
    /// The path and query, as they were sent.
    pub target: String,
    /// By their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// Empty if there is none.
    pub body: String,
}

/// The text of a response. Each header is written as `Name: value`.
pub fn http_response(status: u16, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    format!("HTTP/1.1 {status} Status\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
}

/// Starts a server for the rest of the process, and returns its URL. Each request has a thread, which sends what
/// `answer` returns and closes the connection.
pub fn serve_http(answer: impl Fn(HttpRequest) -> String + Send + Sync + 'static) -> io::Result<String> {
    let (listener, answer) = (TcpListener::bind("127.0.0.1:0")?, Arc::new(answer));
    let url = format!("http://{}", listener.local_addr()?);
    Builder::new().spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let answer = Arc::clone(&answer);
            let serve = move || read(&connection).map(|request| connection.write_all(answer(request).as_bytes()));
            drop(Builder::new().spawn(serve));
        }
    })?;
    Ok(url)
}

fn read(connection: &TcpStream) -> Option<HttpRequest> {
    let (mut input, mut head) = (BufReader::new(connection), String::new());
    while !head.ends_with("\r\n\r\n") {
        input.read_line(&mut head).ok().filter(|count| *count > 0)?;
    }
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(':'));
    let headers: BTreeMap<_, _> = headers.map(|(name, value)| (name.to_lowercase(), value.trim().to_owned())).collect();
    let mut body = vec![0; headers.get("content-length").map_or(Some(0), |length| length.parse().ok())?];
    input.read_exact(&mut body).ok()?;
    let mut words = head.split(' ').map(str::to_owned);
    Some(HttpRequest { method: words.next()?, target: words.next()?, headers, body: String::from_utf8(body).ok()? })
}
