//! Connections between processes. [`Network`] is the port: TCP in production, simulated in `chaos-tests`. Higher layers
//! define the protocols.

#![forbid(unsafe_code)]
#![deny(clippy::unwrap_used, clippy::expect_used)]
#![allow(missing_docs, reason = "most public items serve only the crates above")]

mod accept;
pub mod grpc;
mod lobby;
pub mod membership;
pub mod memory;
pub mod peer;
mod tcp;
mod tls;

pub use accept::{ACCEPT_PAUSE, next_connection};
pub use lobby::{Lobby, Seat};
pub use tcp::{TcpFrom, TcpNetwork, open_files_limit};
pub use tls::{Acceptor, ClientTls, Remote, TlsError, TlsMode, TlsNetwork, invalid_tls};

use std::io;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection's two byte streams.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin + 'static {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + 'static> Io for T {}

/// A connection.
pub type BoxIo = Box<dyn Io>;

/// Accepts connections.
#[async_trait::async_trait]
pub trait Listener: Send + 'static {
    /// The next connection, with the caller's address.
    ///
    /// # Errors
    /// Any I/O error; the listener stays usable.
    async fn accept(&mut self) -> io::Result<(BoxIo, String)>;

    /// The listening address, with the assigned port if port 0 was requested.
    fn local_addr(&self) -> String;
}

/// Makes and accepts connections.
#[async_trait::async_trait]
pub trait Network: Send + Sync + 'static {
    /// Connects to `host:port`.
    ///
    /// # Errors
    /// Any I/O error.
    async fn connect(&self, address: &str) -> io::Result<BoxIo>;

    /// Listens on `host:port`; port 0 picks a free one.
    ///
    /// # Errors
    /// Any I/O error.
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>>;

    /// All addresses of `host:port`, in any order. By default a name stands for itself.
    ///
    /// # Errors
    /// The resolver's.
    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        Ok(vec![address.to_owned()])
    }

    /// What servers apply to the connections that this network's listeners accept. By default there is no TLS.
    fn acceptor(&self) -> Acceptor {
        Acceptor::default()
    }
}
