//! The network port with TLS on outgoing connections.

use super::gossip::GossipLinks;
use super::state::State;
use super::{Acceptor, ClientTls, TlsError, TlsMode};
use crate::membership::{ChitchatMembership, Datagrams};
use crate::{BoxIo, Listener, Network};
use keystead_security::tls::PeerTls;
use std::io;
use std::sync::Arc;

/// Adds TLS to the connections that another [`Network`] makes. Listeners are unchanged: see [`Network::acceptor`].
pub struct TlsNetwork {
    inner: Arc<dyn Network>,
    side: Side,
    acceptor: Acceptor,
}

enum Side {
    Client(ClientTls),
    Peer(Arc<State>),
}

impl TlsNetwork {
    /// The network of a gRPC client, which verifies each peer's host name.
    pub fn client(inner: Arc<dyn Network>, tls: ClientTls) -> Self {
        TlsNetwork { inner, side: Side::Client(tls), acceptor: Acceptor::default() }
    }

    /// The network of a peer, and the gossip that runs over it.
    pub fn peer(inner: Arc<dyn Network>, certificates: PeerTls, mode: TlsMode) -> (Self, ChitchatMembership) {
        let state = State::start(certificates, mode);
        let dialer =
            TlsNetwork { inner: inner.clone(), side: Side::Peer(state.clone()), acceptor: Acceptor::default() };
        let links = GossipLinks::new(Arc::new(dialer));
        let datagrams = match mode {
            TlsMode::Allowed => Datagrams::SendAndReceive,
            TlsMode::Preferred => Datagrams::Receive,
            _ => Datagrams::Off,
        };
        let acceptor = Acceptor::new(state.clone(), links.clone());
        (TlsNetwork { inner, side: Side::Peer(state), acceptor }, ChitchatMembership::over_links(links, datagrams))
    }
}

#[async_trait::async_trait]
impl Network for TlsNetwork {
    async fn connect(&self, address: &str) -> io::Result<BoxIo> {
        let io = self.inner.connect(address).await?;
        match &self.side {
            Side::Client(tls) => Ok(Box::new(tls.connect(io, address).await?)),
            Side::Peer(state) if state.mode == TlsMode::Allowed => Ok(io),
            Side::Peer(state) => {
                let (recorder, to) = (state.clone(), address.to_owned());
                let record = move |failure: &TlsError| recorder.failed(&to, &failure.what, failure.remedy);
                match state.certificates.connect(io).await {
                    Ok(stream) => Ok(Box::new(stream.on_failure(record))),
                    Err(error) => {
                        if let Some(failure) = TlsError::within(&error) {
                            record(failure);
                        }
                        Err(error)
                    }
                }
            }
        }
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.inner.listen(address).await
    }

    async fn resolve(&self, address: &str) -> io::Result<Vec<String>> {
        self.inner.resolve(address).await
    }

    fn acceptor(&self) -> Acceptor {
        self.acceptor.clone()
    }
}
