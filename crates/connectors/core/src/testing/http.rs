//! HTTP for tests: requests to a server, and a scripted server for the faults that a real one does not show on demand.

use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

/// The JSON that `curl` gets with these arguments; `null` for any other answer.
pub fn curl(arguments: &[&str]) -> Value {
    let output = std::process::Command::new("curl").args(["-sS", "--noproxy", "*"]).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// Starts a server that answers a request's head and body with a status and JSON, and returns its URL. A JSON
/// string is sent as its text.
pub fn scripted(mut answer: impl FnMut(&str, &str) -> (u16, Value) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let Some((head, body)) = request(&connection) else { continue };
            let (status, body) = answer(&head, &body);
            let body = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
            let headers =
                format!("Connection: close\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
            drop(write!(connection, "HTTP/1.1 {status} Status\r\n{headers}\r\n\r\n{body}"));
        }
    });
    url
}

fn request(connection: &TcpStream) -> Option<(String, String)> {
    let (mut input, mut head, mut body) = (BufReader::new(connection), String::new(), String::new());
    while !head.ends_with("\r\n\r\n") {
        input.read_line(&mut head).ok().filter(|count| *count > 0)?;
    }
    let length = head.lines().find_map(|line| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok());
    input.take(length.unwrap_or(0)).read_to_string(&mut body).ok()?;
    Some((head, body))
}
