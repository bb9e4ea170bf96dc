//! The server's side of a new connection: detects TLS, performs the handshake and tells who is calling.

use super::gossip::{Dialled, GossipLinks};
use super::state::State;
use super::{TlsError, TlsMode};
use crate::BoxIo;
use crate::grpc::RawService;
use keystead_base::clock;
use keystead_base::error::{Code, Error};
use keystead_security::tls::{FIRST_BYTE, Rejected, Service, buffered, cert};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// Timeout for the first byte, and then for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// After a failed handshake, the client's data is discarded for this long, so that the alert reaches it.
const LINGER: Duration = Duration::from_secs(1);
/// The most bytes discarded in that time.
const LINGER_BYTES: u64 = 64 << 10;

/// The other end of an accepted connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Remote {
    /// Its `ip:port`.
    pub address: String,
    /// Whether the connection uses TLS.
    pub tls: bool,
    /// Whether it presented a valid peer certificate.
    pub peer_certificate: bool,
}

impl Remote {
    /// The other end of a plaintext connection.
    pub fn plaintext(address: impl Into<String>) -> Self {
        Remote { address: address.into(), tls: false, peer_certificate: false }
    }
}

/// An accepted connection.
pub(crate) struct Connection {
    pub(crate) io: BoxIo,
    pub(crate) remote: Remote,
    /// Whether the client chose HTTP/2 in the handshake.
    pub(crate) is_http2: bool,
}

impl Connection {
    fn plaintext(io: BoxIo, address: String) -> Self {
        Connection { io, remote: Remote::plaintext(address), is_http2: false }
    }
}

/// Applies a peer's TLS mode to accepted connections. The default has no TLS and passes them through.
///
/// Its calls wait for the client, so they belong in the connection's task and not in an accept loop. Writes to a
/// connection that it returns must be flushed.
#[derive(Clone, Default)]
pub struct Acceptor {
    tls: Option<(Arc<State>, Arc<GossipLinks>)>,
}

impl Acceptor {
    pub(super) fn new(state: Arc<State>, gossip: Arc<GossipLinks>) -> Self {
        Acceptor { tls: Some((state, gossip)) }
    }

    fn state(&self) -> Option<&State> {
        self.tls.as_ref().map(|(state, _)| &**state)
    }

    /// The gossip service for a caller. In every mode it needs a peer certificate.
    pub(crate) fn gossip(&self, remote: &Remote) -> Option<Arc<dyn RawService>> {
        let (_, links) = self.tls.as_ref().filter(|_| remote.peer_certificate)?;
        Some(Arc::new(Dialled { links: links.clone(), from: remote.address.parse().ok()? }))
    }

    /// Whether the peer has a certificate.
    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Whether plaintext connections must be refused. Each protocol does so with an error of its own.
    pub fn requires_tls(&self) -> bool {
        self.state().is_some_and(|state| state.mode == TlsMode::Required)
    }

    /// The hosts that the peer's certificate names; they may start with `*.`.
    pub fn hosts(&self) -> Vec<String> {
        self.state().map(|state| state.certificates.certificate().hosts).unwrap_or_default()
    }

    /// When the peer's certificate expires, in seconds since 1970.
    pub fn expires_at(&self) -> Option<u64> {
        self.state().map(|state| state.certificates.certificate().not_after.max(0).cast_unsigned())
    }

    /// Seconds since the peer's certificate became valid, and until it expires; the latter is negative afterwards.
    pub fn certificate_age_and_time_left(&self) -> Option<(i64, i64)> {
        let (certificate, now) = (self.state()?.certificates.certificate(), cert::now());
        Some((now - certificate.not_before, certificate.not_after - now))
    }

    /// Failed handshakes in either direction, and connections that were refused for lack of TLS or a certificate.
    pub fn failures(&self) -> u64 {
        self.state().map_or(0, |state| state.failures.load(Relaxed))
    }

    /// Performs the handshake if the client starts one. A plaintext connection is returned in every mode.
    ///
    /// # Errors
    /// If the handshake fails or times out. The cause has been logged.
    pub async fn accept(&self, io: BoxIo, address: String) -> io::Result<(BoxIo, Remote)> {
        let connection = self.accept_for(Service::Other, io, address).await?;
        Ok((connection.io, connection.remote))
    }

    /// Performs the handshake, for a protocol that has negotiated TLS in plaintext.
    ///
    /// # Errors
    /// As [`Acceptor::accept`]; `Unsupported` without a certificate.
    pub async fn handshake(&self, io: BoxIo, address: String) -> io::Result<(BoxIo, Remote)> {
        let state = self.state().ok_or(io::ErrorKind::Unsupported)?;
        let connection = handshake(state, Service::Other, buffered(io), address).await?;
        Ok((connection.io, connection.remote))
    }

    /// As [`Acceptor::accept`], on the port of gRPC and the peers.
    pub(crate) async fn accept_grpc(&self, io: BoxIo, address: String) -> io::Result<Connection> {
        self.accept_for(Service::Grpc, io, address).await
    }

    async fn accept_for(&self, service: Service, io: BoxIo, address: String) -> io::Result<Connection> {
        let Some(state) = self.state() else { return Ok(Connection::plaintext(io, address)) };
        let mut io = buffered(io);
        let is_tls = match clock::timeout(HANDSHAKE_TIMEOUT, io.fill_buf()).await {
            Ok(head) => *head?.first().ok_or(io::ErrorKind::UnexpectedEof)? == FIRST_BYTE,
            Err(clock::Elapsed) if self.requires_tls() => return Err(io::ErrorKind::TimedOut.into()),
            // A TLS client starts at once, but a pooled plaintext connection may stay idle.
            Err(clock::Elapsed) => false,
        };
        if is_tls {
            handshake(state, service, io, address).await
        } else {
            Ok(Connection::plaintext(Box::new(io), address))
        }
    }

    /// The error for a gRPC client that the mode does not admit.
    pub(crate) fn refuse_client(&self, remote: &Remote) -> Option<Error> {
        const REMEDY: &str = "connect with TLS: give the client the grid's CA, as with --tls-ca";
        let state = self.state().filter(|_| self.requires_tls() && !remote.tls)?;
        state.refused(&remote.address, "the client does not use TLS", REMEDY);
        Some(Error::new(Code::Unauthorized, "this peer requires TLS").remedy(REMEDY))
    }

    /// The error for a caller of the peer protocol that the mode does not admit. Its code tells the caller's router
    /// that nothing was delivered.
    pub(crate) fn refuse_peer(&self, remote: &Remote) -> Option<Error> {
        const REMEDY: &str =
            "start the other peer with --tls-cert, --tls-key and --tls-ca, in mode preferred or required";
        let state = self.state().filter(|_| self.requires_tls() && !remote.peer_certificate)?;
        let cause = if remote.tls { "the caller has no peer certificate" } else { "the calling peer does not use TLS" };
        state.refused(&remote.address, cause, REMEDY);
        let what = "the peer requires TLS with a peer certificate (--tls-cert, --tls-key and --tls-ca)";
        Some(Error::new(Code::PeerUnreachable, what))
    }
}

async fn handshake(state: &State, service: Service, io: BufReader<BoxIo>, address: String) -> io::Result<Connection> {
    match clock::timeout(HANDSHAKE_TIMEOUT, Box::pin(state.certificates.accept(io, service))).await {
        Ok(Ok(accepted)) => Ok(Connection {
            io: Box::new(accepted.stream),
            remote: Remote { address, tls: true, peer_certificate: accepted.peer_certificate },
            is_http2: accepted.is_http2,
        }),
        Ok(Err(Rejected { error, mut io })) => {
            match TlsError::within(&error) {
                Some(failure) => state.refused(&address, &failure.what, failure.remedy),
                None => tracing::debug!(%error, from = address, "a connection closed during its TLS handshake"),
            }
            let linger = async {
                io.shutdown().await?;
                tokio::io::copy_buf(&mut io.take(LINGER_BYTES), &mut tokio::io::sink()).await
            };
            drop(clock::timeout(LINGER, linger).await);
            Err(error)
        }
        Err(clock::Elapsed) => {
            state.refused(&address, "the TLS handshake timed out", "check the client and the network");
            Err(io::ErrorKind::TimedOut.into())
        }
    }
}
