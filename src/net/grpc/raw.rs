//! Serves two protocols on one address. A connection that starts with the preamble of a [`RawService`] goes to that
//! service, without the preamble; any other is HTTP/2.

use super::GatedIo;
use std::io;
use std::sync::Arc;
use tokio::io::AsyncReadExt;

/// Serves connections that do not speak HTTP/2.
#[async_trait::async_trait]
pub trait RawService: Send + Sync + 'static {
    /// The preamble of such connections. It must not start with `P`, the first byte of the HTTP/2 preface.
    fn opening(&self) -> &'static [u8];

    /// Serves one connection, whose preamble has been read, until it closes.
    async fn serve(&self, io: GatedIo);
}

/// Detects the protocol: returns the raw service, or `None` for HTTP/2.
///
/// # Errors
/// Any I/O error; `UnexpectedEof` if the connection closes before the protocol is known.
pub(super) async fn recognized(
    io: &mut GatedIo,
    raw: Option<Arc<dyn RawService>>,
) -> io::Result<Option<Arc<dyn RawService>>> {
    let Some(raw) = raw else { return Ok(None) };
    let opening = raw.opening();
    let (mut head, mut length) = (vec![0; opening.len()], 0);
    while length < opening.len() {
        match io.read(&mut head[length..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => length += count,
        }
        if head[..length] != opening[..length] {
            head.truncate(length);
            io.put_back(head);
            return Ok(None);
        }
    }
    Ok(Some(raw))
}
