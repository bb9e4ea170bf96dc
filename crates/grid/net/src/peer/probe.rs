//! Asks the peer at an address for its identity and protocol version, whichever version that is.
//!
//! The handshake has the same format in all versions, and a peer accepts a caller whose range of versions includes its
//! own. A probe offers every version, reads the answer and closes the connection. It names no real node and no grid,
//! so the peer records nothing about the prober.

use super::PeerIdentity;
use super::error_codec::decode_error;
use super::wire::{OPENING, halves};
use crate::grpc::GatedIo;
use crate::{Network, TlsError};
use grid_proto::keystead::peer::v1::{Greeting, ToCallee, ToCaller, to_callee, to_caller};
use keystead_base::error::{Code, Error, Result};
use std::io;

/// The peer that has answered a probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probed {
    pub identity: PeerIdentity,
    pub protocol_version: u32,
}

/// Probes an address. The caller limits the time.
///
/// # Errors
/// `Unauthorized` if the two sides' TLS settings do not fit; `PeerUnreachable` if no peer answers; the peer's own error
/// if it refuses for another reason.
pub async fn probe(network: &dyn Network, address: &str) -> Result<Probed> {
    let greeting =
        Greeting { name: "probe".to_owned(), protocol_min: 1, protocol_max: u32::MAX, ..Greeting::default() };
    let answer = exchange(network, address, greeting).await;
    let answer = answer.map_err(|error| match TlsError::within(&error) {
        Some(failure) => Error::new(Code::Unauthorized, &failure.what),
        None => Error::new(Code::PeerUnreachable, format!("no handshake: {error}")),
    })?;
    match answer.content {
        Some(to_caller::Content::Greeting(greeting)) => {
            Ok(Probed { identity: PeerIdentity::of(&greeting)?, protocol_version: greeting.protocol_max })
        }
        Some(to_caller::Content::Refused(error)) => Err(match decode_error(&error) {
            // A peer refuses with this code only for the lack of a peer certificate.
            error if error.code == Code::PeerUnreachable => Error::new(Code::Unauthorized, error.what),
            error => error,
        }),
        _ => Err(Error::new(Code::ProtocolMismatch, "the peer sent no handshake")),
    }
}

/// Sends a greeting on a new connection, and returns the first message that comes back.
pub(super) async fn exchange(network: &dyn Network, address: &str, greeting: Greeting) -> io::Result<ToCaller> {
    let io = GatedIo::new(network.connect(address).await?);
    let (mut inbound, mut outbound) = halves::<ToCaller>(io, OPENING);
    outbound.send(&ToCallee { content: Some(to_callee::Content::Greeting(greeting)) }).await?;
    let answer = inbound.read().await.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))?;
    outbound.close().await;
    Ok(answer)
}
