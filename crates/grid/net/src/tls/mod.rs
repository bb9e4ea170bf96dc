//! TLS on top of the network port. [`TlsNetwork`] dials, [`Acceptor`] accepts, and `gossip` carries gossip between
//! peers that have authenticated each other. `docs/TLS.md` describes the modes.

mod acceptor;
mod gossip;
mod network;
mod state;

pub use acceptor::{Acceptor, Remote};
pub use keystead_security::tls::{ClientTls, Error as TlsError, Mode as TlsMode};
pub use network::TlsNetwork;

use keystead_base::error::{Code, Error};

/// The error for an unusable certificate, key or TLS option.
pub fn invalid_tls(error: TlsError) -> Error {
    Error::new(Code::InvalidConfig, error.what).at(error.place).remedy(error.remedy)
}
