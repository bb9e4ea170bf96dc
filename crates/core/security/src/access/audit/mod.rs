//! The audit log: one JSON object per line. Requests only add to a bounded queue, which a thread writes out.

mod file;
mod queue;
#[cfg(test)]
mod tests;

use file::RotatingFile;
use parking_lot::{Condvar, Mutex};
use queue::Queue;
use serde::Serialize;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// A file is rotated at this size.
const MAX_FILE_BYTES: u64 = 16 << 20;
/// How often the thread looks for summaries that are due.
const TICK: Duration = Duration::from_secs(1);

/// How an action ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It was done.
    Ok,
    /// It was allowed, but ended with an error.
    Failed,
    /// It was not allowed.
    Refused,
}

/// A line of the audit log, without its time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct AuditEvent {
    /// The user, if known.
    pub user: Option<String>,
    /// The id of the token that was used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The caller's address.
    pub address: String,
    /// The protocol that it used.
    pub protocol: &'static str,
    /// What it did or tried.
    pub action: String,
    /// What it acted on.
    pub resource: String,
    /// How that ended.
    pub outcome: Outcome,
    /// Why it failed or was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

struct Shared {
    unix_ms: Box<dyn Fn() -> u64 + Send + Sync>,
    queue: Mutex<Queue>,
    wake: Condvar,
    /// Held from taking lines until they are written, which keeps them in order.
    file: Mutex<RotatingFile>,
}

/// An audit log. Its file and thread are created at the first event.
pub struct AuditLog {
    shared: Arc<Shared>,
    started: OnceLock<()>,
}

impl AuditLog {
    /// A log at this path, with the clock that dates its lines.
    pub fn new(path: PathBuf, unix_ms: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let file = Mutex::new(RotatingFile::new(path, MAX_FILE_BYTES));
        let shared = Shared { unix_ms: Box::new(unix_ms), queue: Mutex::default(), wake: Condvar::new(), file };
        AuditLog { shared: Arc::new(shared), started: OnceLock::new() }
    }

    /// Creates the file now, to learn whether it can be written. Blocks.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn check(&self) -> io::Result<()> {
        self.shared.file.lock().open().map(drop)
    }

    /// Queues an event. Never waits for the disk.
    pub fn record(&self, event: AuditEvent) {
        self.started.get_or_init(|| {
            let shared = self.shared.clone();
            if let Err(error) =
                std::thread::Builder::new().name("keystead-audit".to_owned()).spawn(move || shared.work())
            {
                tracing::error!(%error, "could not start the audit log's thread");
            }
        });
        let now_ms = (self.shared.unix_ms)();
        if self.shared.queue.lock().push(event, now_ms) {
            self.shared.wake.notify_one();
        }
    }

    /// Whether an event has been recorded.
    pub fn is_used(&self) -> bool {
        self.started.get().is_some()
    }

    /// Writes all queued events and open summaries. Blocks.
    pub fn flush(&self) {
        self.shared.write(true);
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        self.shared.queue.lock().is_closed = true;
        self.shared.wake.notify_one();
    }
}

impl Shared {
    fn work(&self) {
        loop {
            let idle = |queue: &mut Queue| queue.is_empty() && !queue.is_closed;
            let mut queue = self.queue.lock();
            self.wake.wait_while_for(&mut queue, idle, TICK);
            let is_closed = queue.is_closed;
            drop(queue);
            self.write(is_closed);
            if is_closed {
                return;
            }
        }
    }

    fn write(&self, with_open_summaries: bool) {
        let mut file = self.file.lock();
        let now_ms = (self.unix_ms)();
        let lines = self.queue.lock().take(now_ms, with_open_summaries);
        if lines.is_empty() {
            return;
        }
        let text: String = lines.iter().map(queue::Line::to_json).collect();
        if let Err(error) = file.append(text.as_bytes()) {
            // The peer's own log keeps what the file could not.
            tracing::error!(%error, events = %text.trim_end(), "could not write the audit log");
        }
    }
}
