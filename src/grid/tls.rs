//! TLS for an embedded peer.

use super::GridBuilder;
use crate::error::{Code, Error, Result};
use keystead_net::invalid_tls;
use keystead_net::{TlsMode, TlsNetwork};
use keystead_node::Ports;
use keystead_security::tls::{Files, PeerTls};
use std::path::PathBuf;
use std::sync::Arc;

/// The builder's TLS settings.
#[derive(Default)]
pub(super) struct Setup {
    files: Option<Files>,
    mode: Option<TlsMode>,
}

impl Setup {
    /// Whether every connection is encrypted, which allows addresses that are open to the network.
    pub(super) fn is_required(&self) -> bool {
        self.files.is_some() && self.mode.unwrap_or_default() == TlsMode::Required
    }

    /// Loads the files, and puts TLS into the ports for the network and for gossip.
    pub(super) fn install(&self, mut ports: Ports) -> Result<Ports> {
        match (&self.files, self.mode) {
            (None, None) => {}
            (None, Some(_)) => {
                let error = Error::new(Code::InvalidConfig, "a TLS mode needs a certificate").at("option tls_mode");
                return Err(error.remedy("also set tls_cert, tls_key and tls_ca"));
            }
            (Some(files), mode) => {
                let certificates = PeerTls::load(files.clone()).map_err(invalid_tls)?;
                let (network, membership) = TlsNetwork::peer(ports.network, certificates, mode.unwrap_or_default());
                (ports.network, ports.membership) = (Arc::new(network), Arc::new(membership));
            }
        }
        Ok(ports)
    }
}

impl GridBuilder {
    /// Uses TLS on every listener and between peers. The arguments are PEM files: this peer's certificate, its key, and
    /// the CAs that sign the peers' certificates. Changed files are reloaded. Gossip then runs over TLS, in place of
    /// the membership of [`GridBuilder::ports`].
    #[must_use]
    pub fn tls(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>, ca: impl Into<PathBuf>) -> Self {
        self.tls.files = Some(Files { certificate: certificate.into(), key: key.into(), ca: ca.into() });
        self
    }

    /// Where TLS is used. The default is [`TlsMode::Required`]; the other modes move a running grid to TLS.
    #[must_use]
    pub fn tls_mode(mut self, mode: TlsMode) -> Self {
        self.tls.mode = Some(mode);
        self
    }
}
