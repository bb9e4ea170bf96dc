//! The console under `keystead dev`: its address and routes over plain HTTP, and its pages in headless Chromium.

#![allow(clippy::disallowed_methods)]

use keystead_testkit::require;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const KEYSTEAD: &str = env!("CARGO_BIN_EXE_keystead");
/// Generous timeout for one step.
const TIMEOUT: Duration = Duration::from_secs(90);
const JSON: (&str, &str) = ("Content-Type", "application/json");

/// `keystead dev`, stopped on drop.
struct Dev {
    child: Child,
    /// The console's `host:port`.
    console: String,
    /// The peers' addresses, separated by commas.
    #[cfg_attr(not(feature = "sql"), allow(dead_code))]
    endpoints: String,
    _directory: tempfile::TempDir,
}

impl Drop for Dev {
    fn drop(&mut self) {
        // The end of its input stops it, after it has removed its files.
        drop(self.child.stdin.take());
        let _ = self.child.wait();
    }
}

impl Dev {
    fn start() -> Dev {
        let directory = tempfile::tempdir().expect("a directory");
        let mut command = Command::new(KEYSTEAD);
        command.args(["dev", "--json"]).env("TMPDIR", directory.path());
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("starts");
        let mut statuses = BufReader::new(child.stdout.take().expect("its output")).lines();
        let first: Value = serde_json::from_str(&statuses.next().expect("a status").expect("a line")).expect("JSON");
        std::thread::spawn(move || statuses.map_while(Result::ok).count());
        let console = first["console"].as_str().and_then(|url| url.strip_prefix("http://")).expect("a URL").to_owned();
        let peers = first["peers"].as_array().expect("peers").iter();
        let endpoints = peers.filter_map(|peer| peer["address"].as_str()).collect::<Vec<_>>().join(",");
        Dev { child, console, endpoints, _directory: directory }
    }

    /// Sends a request without a body. Returns the status and the body.
    fn request(&self, method: &str, path: &str, headers: &[(&str, &str)]) -> (u16, String) {
        let mut request = format!("{method} {path} HTTP/1.0\r\nContent-Length: 0\r\n");
        let host = headers.iter().all(|(name, _)| *name != "Host").then_some(("Host", self.console.as_str()));
        for (name, value) in headers.iter().chain(&host) {
            request += &format!("{name}: {value}\r\n");
        }
        let mut connection = TcpStream::connect(&self.console).expect("connects");
        connection.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        connection.write_all(format!("{request}\r\n").as_bytes()).expect("sent");
        let mut response = String::new();
        connection.read_to_string(&mut response).expect("a response");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        (head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status"), body.to_owned())
    }

    fn post(&self, path: &str) -> u16 {
        self.request("POST", &format!("/api/v1/dev/peers{path}"), &[JSON]).0
    }

    /// Repeats a `GET` below `/api/v1` until its answer satisfies `holds`.
    fn until(&self, path: &str, holds: impl Fn(u16, &Value) -> bool) {
        let begin = Instant::now();
        loop {
            let (status, body) = self.request("GET", &format!("/api/v1{path}"), &[]);
            if holds(status, &serde_json::from_str(&body).expect("JSON")) {
                return;
            }
            assert!(begin.elapsed() < TIMEOUT, "{path}: {status} {body}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

#[test]
fn the_address_of_dev_outlives_every_peer_and_guards_its_routes() {
    let dev = Dev::start();
    let mugs = "/pipelines/sample/state/entry?state=totals&key=mug";
    dev.until(mugs, |_, entry| entry["value"]["orders"].as_u64() > Some(0));

    let kill = "/api/v1/dev/peers/n1/kill";
    assert_eq!(dev.request("POST", kill, &[JSON, ("Origin", "http://example.invalid")]).0, 403);
    assert_eq!(dev.request("POST", kill, &[("Content-Type", "text/plain")]).0, 415);
    assert!(dev.request("POST", kill, &[JSON, ("Host", "example.invalid")]).1.contains("example.invalid"));
    assert_eq!(dev.request("GET", kill, &[]).0, 404);
    assert_eq!((dev.post("/n9/kill"), dev.post("/n1/start")), (409, 409), "n1 has survived all that");

    dev.until("/session", |_, session| session["peer"] == "n1");
    assert_eq!(dev.post("/n1/kill"), 200);
    assert!(dev.request("GET", "/api/v1/session", &[]).1.contains(r#""peer":"n2""#));
    assert_eq!((dev.post("/n2/kill"), dev.post("/n3/kill")), (200, 200));
    assert_eq!((dev.request("GET", "/api/v1/session", &[]).0, dev.request("GET", "/", &[]).0), (503, 200));
    assert_eq!(["/n1/start", "/n2/start", "/n3/start"].map(|path| dev.post(path)), [200; 3]);
    dev.until(mugs, |status, _| status == 200);
}

#[cfg(feature = "sql")]
#[test]
fn a_newcomer_uses_the_console_in_a_browser() {
    let python = std::env::var("KEYSTEAD_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let runs = |program: &str, arguments: &[&str]| {
        Command::new(program).args(arguments).output().is_ok_and(|run| run.status.success())
    };
    let named = std::env::var("KEYSTEAD_CHROMIUM").ok();
    let usual = ["chromium", "chromium-browser", "google-chrome"].into_iter().map(str::to_owned);
    let chromium = named.or_else(|| usual.into_iter().find(|name| runs(name, &["--version"])));
    if !require("chromium", chromium.is_some()) || !require("playwright", runs(&python, &["-c", "import playwright"])) {
        return;
    }
    let chromium = chromium.expect("required");
    let dev = Dev::start();
    let mut script = Command::new(python);
    script.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/integration/web/browser/tour.py"));
    script.args([&chromium, KEYSTEAD, &format!("http://{}", dev.console), &dev.endpoints]);
    let run = script.env("PYTHONDONTWRITEBYTECODE", "1").output().expect("starts");
    let (out, errors) = (String::from_utf8_lossy(&run.stdout), String::from_utf8_lossy(&run.stderr));
    assert!(run.status.success(), "{out}{errors}");
}
