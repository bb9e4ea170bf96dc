//! Ends commands with unbounded output when their reader goes away (`| head`).

use crate::error::Result;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::sync::Notify;

/// Completes when standard output is a pipe whose reader has gone, also while nothing is written.
pub(crate) async fn output_closed() {
    // Unchecked, because the checked form would make standard output non-blocking.
    if let Ok(stdout) = io::stdout().as_fd().try_clone_to_owned().and_then(pipe::Sender::from_owned_fd_unchecked)
        && stdout.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    // A file cannot be polled, and never closes.
    std::future::pending().await
}

/// Notices a closed output, by polling or by a failed write: polling does not report every kind of output.
#[derive(Default)]
pub(crate) struct Pipe {
    broken: Notify,
}

impl Pipe {
    /// Wraps the writer that the command prints to.
    pub(crate) fn writer<'a>(&'a self, out: &'a mut (dyn Write + Send)) -> Writer<'a> {
        Writer { out, broken: &self.broken }
    }

    /// Runs a command until it ends or its output closes, which is not a failure.
    pub(crate) async fn while_open(&self, command: impl Future<Output = Result<()>>) -> Result<()> {
        tokio::select! {
            biased;
            () = self.broken.notified() => Ok(()),
            () = output_closed() => Ok(()),
            ended = command => ended,
        }
    }
}

/// A writer that reports a broken pipe to its [`Pipe`].
pub(crate) struct Writer<'a> {
    out: &'a mut (dyn Write + Send),
    broken: &'a Notify,
}

impl Writer<'_> {
    fn report(&self, error: &io::Error) {
        if error.kind() == ErrorKind::BrokenPipe {
            self.broken.notify_one();
        }
    }
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes).inspect_err(|error| self.report(error))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush().inspect_err(|error| self.report(error))
    }
}
