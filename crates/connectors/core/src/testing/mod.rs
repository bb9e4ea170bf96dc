//! Helpers for the tests that run connectors against real servers: `eval "$(.ci/servers start kafka postgres)"`.
#![allow(clippy::disallowed_methods, clippy::unwrap_used, reason = "only tests use it")]

pub mod http;

use keystead_stream::{BatchId, Next, Result, SplitReader, Timestamp};
use std::time::{Duration, Instant, SystemTime};

/// A name that no earlier run has used.
pub fn unique(name: &str) -> String {
    format!("{name}_{}", SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros())
}

pub fn now() -> Timestamp {
    Timestamp(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64)
}

pub fn batch(pipeline: &str, number: u64) -> BatchId {
    BatchId { pipeline: pipeline.to_owned(), launch: 7, sink: "out".to_owned(), partition: 0, number }
}

/// The next item that is not `Pending`.
pub fn next<T>(reader: &mut dyn SplitReader<T>) -> Result<Next<T>> {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match reader.next(now())? {
            Next::Pending => assert!(Instant::now() < deadline, "the source has nothing"),
            item => return Ok(item),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// At most `limit` events, and fewer at the end.
pub fn take<T>(reader: &mut dyn SplitReader<T>, limit: usize) -> Result<Vec<T>> {
    let mut events = Vec::new();
    while events.len() < limit {
        match next(reader)? {
            Next::Event(event) => events.push(event),
            Next::Bad { error, .. } => return Err(error),
            Next::End => break,
            _ => {}
        }
    }
    Ok(events)
}

/// Repeats work while it fails as the runtime would retry it.
pub fn retried<T>(work: impl Fn() -> Result<T>) -> T {
    let deadline = Instant::now() + Duration::from_secs(90);
    loop {
        match work() {
            Ok(done) => return done,
            Err(error) => {
                assert!(
                    error.kind() == keystead_stream::ErrorKind::Unavailable && Instant::now() < deadline,
                    "{error}"
                );
            }
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Publishes a batch as the policy `DeadLetter` does, and returns the events that were refused.
pub fn publish_rest<T: Clone>(sink: &impl keystead_stream::Sink<T>, id: &BatchId, mut events: Vec<T>) -> Vec<T> {
    let mut letters = Vec::new();
    loop {
        let timed = || events.iter().map(|event| (Timestamp(0), event.clone())).collect();
        let mut refused = retried(|| match sink.publish(id, timed()) {
            Err(error) if error.kind() != keystead_stream::ErrorKind::Unavailable => {
                sink.find_refused(id, timed()).inspect(|refused| assert!(!refused.is_empty(), "{error}"))
            }
            published => published.map(|()| Vec::new()),
        });
        if refused.is_empty() {
            return letters;
        }
        refused.sort_by_key(|(at, _)| *at);
        letters.extend(refused.iter().enumerate().map(|(removed, (at, _))| events.remove(at - removed)));
    }
}

pub fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(work)
}

/// The address of a port that was ours a moment ago and has no server.
pub fn closed_port() -> String {
    std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}
