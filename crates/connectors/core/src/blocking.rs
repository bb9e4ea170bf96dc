//! Runs asynchronous clients for blocking callers, on a small runtime that they share.

use keystead_stream::{Error, ErrorKind, Result};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// The shared runtime.
pub fn runtime() -> Result<&'static Runtime> {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    let built = Builder::new_multi_thread().worker_threads(2).thread_name("keystead-store").enable_all().build();
    let built = built.map_err(|error| Error::new(ErrorKind::Unavailable, format!("no thread can start: {error}")))?;
    if let Err(second) = RUNTIME.set(built) {
        second.shutdown_background();
    }
    runtime()
}

/// Waits for a request to `system`, such as "the store", and gives it up after the timeout.
pub fn wait<T: Send + 'static>(
    system: &str,
    timeout: Duration,
    request: impl Future<Output = T> + Send + 'static,
) -> Result<T> {
    let (reply, answer) = mpsc::sync_channel(1);
    let task = runtime()?.spawn(async move { drop(reply.send(request.await)) });
    answer.recv_timeout(timeout).map_err(|error| match error {
        mpsc::RecvTimeoutError::Disconnected => {
            Error::new(ErrorKind::Invalid, format!("{system}'s client cannot form the request"))
                .with_remedy("correct the URL's options")
        }
        mpsc::RecvTimeoutError::Timeout => {
            task.abort();
            Error::new(ErrorKind::Unavailable, format!("{system} does not answer"))
        }
    })
}

/// Sleeps before a retry: 100 ms after attempt 0, doubling up to 3.2 s.
pub fn back_off(attempt: usize) {
    std::thread::sleep(Duration::from_millis(100 << attempt.min(5)));
}

/// An error with all its causes, on one line.
pub fn causes(error: &(dyn std::error::Error + 'static)) -> String {
    let mut texts: Vec<String> =
        std::iter::successors(Some(error), |it| it.source()).map(|it| it.to_string()).collect();
    texts.dedup();
    texts.join(": ")
}
