//! Serves several protocols on one address. A connection that starts with the preamble of a [`RawService`] goes to that
//! service, without the preamble; any other is HTTP/2.

use super::GatedIo;
use keystead_base::error::Error;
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

    /// Tells a caller, whose preamble has been read, why it is not served. By default the connection is just closed.
    async fn refuse(&self, _io: GatedIo, _error: Error) {}
}

/// Detects the protocol: returns the raw service, or `None` for HTTP/2.
///
/// # Errors
/// Any I/O error; `UnexpectedEof` if the connection closes before the protocol is known.
pub(super) async fn recognized(
    io: &mut GatedIo,
    mut candidates: Vec<Arc<dyn RawService>>,
) -> io::Result<Option<Arc<dyn RawService>>> {
    let mut head = Vec::new();
    // Never reads past the end of a preamble, because the rest belongs to its service.
    while let Some(shortest) = candidates.iter().min_by_key(|raw| raw.opening().len()) {
        let (length, wanted) = (head.len(), shortest.opening().len());
        if length == wanted {
            return Ok(Some(shortest.clone()));
        }
        head.resize(wanted, 0);
        match io.read(&mut head[length..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            count => head.truncate(length + count),
        }
        candidates.retain(|raw| raw.opening().starts_with(&head));
    }
    io.put_back(head);
    Ok(None)
}
