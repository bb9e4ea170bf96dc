//! An established TLS connection.

use super::Error;
use super::error::explained;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};

/// rustls reads 4 KiB at a time, which would take five system calls for a full record.
const READ_BUFFER: usize = 64 << 10;

/// Adds the read buffer that belongs below TLS. It also lets a server peek at the first byte.
pub fn buffered<IO: AsyncRead>(io: IO) -> BufReader<IO> {
    BufReader::with_capacity(READ_BUFFER, io)
}

type Observer = Box<dyn FnOnce(&Error) + Send + Sync>;

/// A TLS connection whose failures carry an [`Error`]. Written data may stay buffered until it is flushed.
pub struct TlsStream<IO> {
    inner: tokio_rustls::TlsStream<BufReader<IO>>,
    on_failure: Option<Observer>,
}

impl<IO> TlsStream<IO> {
    pub(super) fn new(inner: impl Into<tokio_rustls::TlsStream<BufReader<IO>>>) -> Self {
        TlsStream { inner: inner.into(), on_failure: None }
    }

    /// Reports the first TLS failure of a read. In TLS 1.3 a client learns only then that its certificate was refused.
    #[must_use]
    pub fn on_failure(mut self, observer: impl FnOnce(&Error) + Send + Sync + 'static) -> Self {
        self.on_failure = Some(Box::new(observer));
        self
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncRead for TlsStream<IO> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        Poll::Ready(match ready!(Pin::new(&mut this.inner).poll_read(context, buffer)) {
            Ok(()) => Ok(()),
            // Many clients close without close_notify. All protocols here are framed, so they detect a truncation.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            Err(error) => {
                let error = explained(error);
                if let (Some(failure), Some(observer)) = (Error::within(&error), this.on_failure.take()) {
                    observer(failure);
                }
                Err(error)
            }
        })
    }
}

impl<IO: AsyncRead + AsyncWrite + Unpin> AsyncWrite for TlsStream<IO> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().inner).poll_write_vectored(context, slices)
    }

    /// A header and its payload then share a record.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().inner).poll_shutdown(context)
    }
}
