//! TLS by rustls: certificates, the configurations of peers and clients, and the reasons for failed handshakes.
//!
//! A *peer certificate* is signed by a trusted CA and lists both server and client authentication as its extended key
//! usage. Peers do not compare host names with each other, because they are often dialled by addresses that change.
//! Clients do. Timeouts and polling are left to the caller.

pub mod cert;
mod client;
mod error;
mod files;
mod peer;
mod stream;
mod verify;

pub use client::ClientTls;
pub use error::{Error, Result};
pub use peer::{Accepted, Files, PeerTls, Rejected, Reload, Service};
pub use stream::{TlsStream, buffered};

use rustls::CipherSuite;
use rustls::crypto::CryptoProvider;
use std::str::FromStr;
use std::sync::{Arc, LazyLock};

/// The first byte that a TLS client sends: the type of a handshake record.
pub const FIRST_BYTE: u8 = 0x16;

/// The ALPN name of HTTP/2, which gRPC libraries insist on.
const H2: &[u8] = b"h2";

/// Where a peer uses TLS. A running grid passes through the modes in order, one peer at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// Accepts TLS and plaintext, and dials other peers in plaintext.
    Allowed,
    /// Accepts TLS and plaintext, and dials other peers with TLS.
    Preferred,
    /// Uses only TLS, and admits only peers that have a peer certificate.
    #[default]
    Required,
}

impl Mode {
    /// The value of the option `tls_mode`.
    pub fn name(self) -> &'static str {
        match self {
            Mode::Allowed => "allowed",
            Mode::Preferred => "preferred",
            Mode::Required => "required",
        }
    }
}

impl FromStr for Mode {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        [Mode::Allowed, Mode::Preferred, Mode::Required].into_iter().find(|mode| mode.name() == text).ok_or_else(|| {
            Error::new(format!("{text:?} is not a TLS mode"), "use allowed, preferred or required")
                .at("option tls_mode")
        })
    }
}

/// ring's algorithms, with the fastest cipher first. Other crates may install another process-wide provider.
fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        // Deprecated for its lack of post-quantum key exchange, which docs/TLS.md states.
        #[allow(deprecated)]
        let mut provider = rustls::crypto::ring::default_provider();
        provider.cipher_suites.sort_by_key(|suite| suite.suite() != CipherSuite::TLS13_AES_128_GCM_SHA256);
        Arc::new(provider)
    });
    PROVIDER.clone()
}

#[cfg(test)]
mod tests;
