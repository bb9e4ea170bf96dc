//! A peer's certificate, key and CAs: the configurations built from them, and their reload.

use super::cert::{Description, describe_der};
use super::error::{explain, explained};
use super::verify::{PeerVerifier, has_peer_usage};
use super::{Error, H2, Result, TlsStream, buffered, files, provider};
use parking_lot::{Mutex, RwLock};
use rustls::client::Resumption;
use rustls::pki_types::{ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// A peer's PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// Its certificate, followed by any intermediate CAs.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    /// One or more CAs.
    pub ca: PathBuf,
}

/// What a listener serves, which decides the ALPN negotiation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// gRPC and the protocols between peers.
    Grpc,
    /// HTTP/1.1, Redis or Postgres.
    Other,
}

/// The server's side of a completed handshake.
pub struct Accepted<IO> {
    /// The connection.
    pub stream: TlsStream<IO>,
    /// Whether the client presented a peer certificate.
    pub peer_certificate: bool,
    /// Whether the client chose HTTP/2 by ALPN.
    pub is_http2: bool,
}

/// The server's side of a failed handshake.
pub struct Rejected<IO> {
    /// The cause; see [`Error::within`].
    pub error: io::Error,
    /// The connection. Closing it with unread data resets it, which can discard the alert that tells the client why.
    pub io: BufReader<IO>,
}

/// The outcome of [`PeerTls::reload`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reload {
    /// There is nothing new to report.
    Unchanged,
    /// New handshakes use the new files.
    Replaced,
    /// The new files are unusable, and the previous ones stay in use.
    Failed(Error),
}

/// The bytes of the three files.
#[derive(Clone, PartialEq, Eq)]
struct Contents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    ca: Vec<u8>,
}

impl Contents {
    fn read(paths: &Files) -> Result<Self> {
        let (certificate, key) = (files::read(&paths.certificate)?, files::read(&paths.key)?);
        Ok(Contents { certificate, key, ca: files::read(&paths.ca)? })
    }
}

struct Loaded {
    contents: Contents,
    description: Description,
    grpc: Arc<ServerConfig>,
    other: Arc<ServerConfig>,
    dial: Arc<ClientConfig>,
}

impl Loaded {
    fn new(paths: &Files, contents: Contents) -> Result<Self> {
        let in_certificate = |error: Error| error.at(paths.certificate.display());
        let invalid = |error: rustls::Error| in_certificate(explain(&error, "the certificate"));
        let roots = Arc::new(files::roots(&contents.ca).map_err(|error| error.at(paths.ca.display()))?);
        let chain = files::certificates(&contents.certificate).map_err(in_certificate)?;
        let description = describe_der(&chain[0]).map_err(in_certificate)?;
        let verifier = PeerVerifier::new(roots.clone());
        verifier.verify(&chain[0], &chain[1..], UnixTime::now()).map_err(invalid)?;
        let key = files::certified_key(chain, &contents.key).map_err(|error| error.at(paths.key.display()))?;
        let key = Arc::new(SingleCertAndKey::from(key));

        // Clients share the port with peers and need no certificate. One that is presented must be valid.
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider()).allow_unauthenticated().build();
        let clients = clients.map_err(|error| invalid(rustls::Error::General(error.to_string())))?;
        let mut other = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(invalid)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(key.clone());
        // A resumed session would skip the check of a certificate that has expired since.
        other.session_storage = Arc::new(NoServerSessionStorage {});
        other.send_tls13_tickets = 0;
        other.ignore_client_order = true;
        let mut grpc = other.clone();
        grpc.alpn_protocols = vec![H2.to_vec()];

        let mut dial = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(invalid)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(key);
        dial.resumption = Resumption::disabled();
        Ok(Loaded { contents, description, grpc: Arc::new(grpc), other: Arc::new(other), dial: Arc::new(dial) })
    }
}

/// What [`PeerTls::reload`] remembers between calls.
#[derive(Default)]
struct Polling {
    previous: Option<Result<Contents>>,
    reported: Option<Error>,
}

/// A peer's side of TLS, as a server and towards other peers.
pub struct PeerTls {
    files: Files,
    loaded: RwLock<Arc<Loaded>>,
    polling: Mutex<Polling>,
}

// `parking_lot`'s locks would take these auto traits away from a public type.
impl std::panic::UnwindSafe for PeerTls {}
impl std::panic::RefUnwindSafe for PeerTls {}

impl PeerTls {
    /// Reads the files. Blocks.
    ///
    /// # Errors
    /// If a file is unreadable, the key does not match, or the certificate is not a current peer certificate of a CA.
    pub fn load(files: Files) -> Result<Self> {
        let loaded = Loaded::new(&files, Contents::read(&files)?)?;
        Ok(PeerTls { files, loaded: RwLock::new(Arc::new(loaded)), polling: Mutex::default() })
    }

    fn loaded(&self) -> Arc<Loaded> {
        self.loaded.read().clone()
    }

    /// The certificate in use.
    pub fn certificate(&self) -> Description {
        self.loaded().description.clone()
    }

    /// Reads the files again; call it periodically. Blocks.
    ///
    /// It compares contents, so a swapped symbolic link counts as a change. A change is acted on when two calls in a
    /// row see it, which skips files that are being written. A failure is reported once and retried at every call.
    pub fn reload(&self) -> Reload {
        let mut polling = self.polling.lock();
        let read = Contents::read(&self.files);
        if read.as_ref().is_ok_and(|contents| *contents == self.loaded().contents) {
            *polling = Polling::default();
            return Reload::Unchanged;
        }
        if polling.previous.replace(read.clone()).as_ref() != Some(&read) {
            return Reload::Unchanged;
        }
        match read.and_then(|contents| Loaded::new(&self.files, contents)) {
            Ok(loaded) => {
                *self.loaded.write() = Arc::new(loaded);
                *polling = Polling::default();
                Reload::Replaced
            }
            Err(error) if polling.reported.as_ref() == Some(&error) => Reload::Unchanged,
            Err(error) => {
                polling.reported = Some(error.clone());
                Reload::Failed(error)
            }
        }
    }

    /// Performs the server's handshake on a [`buffered`] connection.
    ///
    /// # Errors
    /// If the handshake fails.
    pub async fn accept<IO>(
        &self,
        io: BufReader<IO>,
        service: Service,
    ) -> std::result::Result<Accepted<IO>, Rejected<IO>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let config = match service {
            Service::Grpc => self.loaded().grpc.clone(),
            Service::Other => self.loaded().other.clone(),
        };
        let accepting = Box::pin(TlsAcceptor::from(config).accept(io).into_fallible());
        let stream = accepting.await.map_err(|(error, io)| Rejected { error: explained(error), io })?;
        let session = stream.get_ref().1;
        let peer_certificate = session.peer_certificates().and_then(<[_]>::first).is_some_and(has_peer_usage);
        let is_http2 = session.alpn_protocol() == Some(H2);
        Ok(Accepted { stream: TlsStream::new(stream), peer_certificate, is_http2 })
    }

    /// Performs the handshake with another peer. If that refuses this peer's certificate, the first read fails.
    ///
    /// # Errors
    /// An I/O error; see [`Error::within`].
    pub async fn connect<IO>(&self, io: IO) -> io::Result<TlsStream<IO>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        // The name is not verified, and an IP address is not sent as SNI.
        let name = ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED));
        let connecting = TlsConnector::from(self.loaded().dial.clone()).connect(name, buffered(io));
        Box::pin(connecting).await.map(TlsStream::new).map_err(explained)
    }
}
