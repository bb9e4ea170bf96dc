//! TLS for gRPC clients.

use super::cert::{describe_der, format_time};
use super::error::{RENEW, explain, explained};
use super::{Error, H2, Result, TlsStream, buffered, files, provider};
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

/// The CAs that a client trusts, and optionally its own certificate. Host names are verified.
#[derive(Clone)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

impl ClientTls {
    /// Reads PEM files. Without `ca`, the system's roots are trusted. `identity` is a certificate and its key.
    ///
    /// # Errors
    /// If a file is unreadable or malformed, the key does not match, or a certificate has expired.
    pub fn from_files(ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Self> {
        let roots = match ca {
            Some(path) => files::roots(&files::read(path)?).map_err(|error| error.at(path.display()))?,
            None => system_roots()?,
        };
        let builder = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| explain(&error, "the certificate"))?
            .with_root_certificates(roots);
        let mut config = match identity {
            Some((certificate, key)) => {
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(read_identity(certificate, key)?)))
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![H2.to_vec()];
        config.resumption = Resumption::disabled();
        Ok(ClientTls { config: Arc::new(config) })
    }

    /// Performs the handshake with the gRPC server at `host:port`.
    ///
    /// # Errors
    /// An I/O error; see [`Error::within`].
    pub async fn connect<IO>(&self, io: IO, address: &str) -> io::Result<TlsStream<IO>>
    where
        IO: AsyncRead + AsyncWrite + Unpin,
    {
        let connecting = TlsConnector::from(self.config.clone()).connect(server_name(address)?, buffered(io));
        let mut stream = Box::pin(connecting).await.map_err(explained)?;
        if self.config.client_auth_cert_resolver.has_certs() && stream.get_ref().1.alpn_protocol() == Some(H2) {
            // The server's verdict on the certificate follows the handshake: an alert, or its HTTP/2 settings.
            stream.fill_buf().await.map_err(explained)?;
        }
        Ok(TlsStream::new(stream))
    }
}

fn read_identity(certificate: &Path, key: &Path) -> Result<CertifiedKey> {
    let in_certificate = |error: Error| error.at(certificate.display());
    let chain = files::certificates(&files::read(certificate)?).map_err(in_certificate)?;
    let leaf = describe_der(&chain[0]).map_err(in_certificate)?;
    if leaf.has_expired() {
        let what = format!("the certificate expired at {}", format_time(leaf.not_after));
        return Err(in_certificate(Error::new(what, RENEW)));
    }
    files::certified_key(chain, &files::read(key)?).map_err(|error| error.at(key.display()))
}

fn system_roots() -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() {
        return Err(Error::new("this system has no root certificates", "name the grid's CA with --tls-ca"));
    }
    Ok(roots)
}

/// The host of `host:port`, without the brackets and zone of an IPv6 address.
fn server_name(address: &str) -> Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let host = host.split_once('%').map_or(host, |(host, _)| host);
    ServerName::try_from(host.to_owned()).map_err(|_| {
        Error::new(format!("no certificate can name the host {host:?}"), "connect by a DNS name or an IP address")
    })
}
