//! Opens connections, and tells a refused one from a dead peer.

use super::ConnectOptions;
use crate::ClientConfig;
use crate::core::Peer;
use crate::driver::RoutingView;
use futures::future::BoxFuture;
use keystead_base::clock::Instant;
use keystead_base::config::is_loopback;
use keystead_base::error::{Code, Error, Result};
use keystead_net::grpc::{self, GrpcConfig};
use keystead_net::{BoxIo, Listener, Network, TlsError, TlsNetwork};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tonic::transport::Channel;

/// How long a failed connection attempt counts as the state of its peer.
const FAILURE_TTL: Duration = Duration::from_secs(10);

/// Opens a client's connections.
pub(crate) struct Dialer {
    network: Arc<dyn Network>,
    grpc: GrpcConfig,
    allows_remote_secrets: bool,
    routing_view: Arc<RwLock<RoutingView>>,
    /// The peers whose last connection attempt failed, and when.
    failures: Mutex<BTreeMap<Peer, Instant>>,
}

impl Dialer {
    pub(crate) fn new(
        network: Arc<dyn Network>,
        options: &ConnectOptions,
        config: &ClientConfig,
        routing_view: Arc<RwLock<RoutingView>>,
    ) -> Result<Self> {
        let network = match options.client_tls()? {
            Some(tls) => Arc::new(TlsNetwork::client(network, tls)),
            None => network,
        };
        Ok(Dialer {
            network,
            grpc: GrpcConfig { keepalive: config.keepalive, ..GrpcConfig::default() },
            allows_remote_secrets: options.allows_remote_secrets(),
            routing_view,
            failures: Mutex::default(),
        })
    }

    /// Connects to a peer.
    ///
    /// A bad certificate or an unprotected address concerns one peer, and any other can serve its requests. Such a
    /// refusal is therefore reported as `PeerUnreachable`, and is final only once every known peer has failed.
    pub(crate) fn channel<'a>(&'a self, peer: &'a Peer, has_credentials: bool) -> BoxFuture<'a, Result<Channel>> {
        Box::pin(async move {
            let opened = self.open(peer, has_credentials).await;
            let mut failures = self.failures.lock();
            let Err(error) = opened else {
                failures.remove(peer);
                return opened;
            };
            let now = Instant::now();
            failures.retain(|_, at| now < *at + FAILURE_TTL);
            failures.insert(peer.clone(), now);
            let view = self.routing_view.read();
            if super::is_refusal(&error) && view.peers.iter().any(|other| !failures.contains_key(other)) {
                return Err(Error { code: Code::PeerUnreachable, ..error });
            }
            Err(error)
        })
    }

    async fn open(&self, peer: &Peer, has_credentials: bool) -> Result<Channel> {
        if has_credentials {
            self.check_confidential(peer)?;
        }
        let network = Arc::new(Recorder { inner: self.network.clone(), refusal: OnceLock::new() });
        grpc::channel(network.clone(), peer, &self.grpc).await.map_err(|error| match network.refusal.get() {
            Some(refusal) => {
                Error::new(Code::Unauthorized, format!("TLS: {}", refusal.what)).at(&**peer).remedy(refusal.remedy)
            }
            None => error,
        })
    }

    /// Refuses a peer to which a password or token would travel over the network in plaintext.
    pub(crate) fn check_confidential(&self, peer: &Peer) -> Result<()> {
        if self.allows_remote_secrets || is_loopback(peer) {
            return Ok(());
        }
        Err(Error::new(Code::PublicAddress, "a token or password would cross the network without TLS")
            .at(&**peer)
            .remedy("use TLS with --tls-ca, or pass --allow-plaintext if the network is trusted"))
    }
}

/// Keeps the cause of a failed handshake, which tonic would reduce to text.
struct Recorder {
    inner: Arc<dyn Network>,
    refusal: OnceLock<TlsError>,
}

#[async_trait::async_trait]
impl Network for Recorder {
    async fn connect(&self, address: &str) -> io::Result<BoxIo> {
        self.inner.connect(address).await.inspect_err(|error| {
            if let Some(refusal) = TlsError::within(error) {
                self.refusal.get_or_init(|| refusal.clone());
            }
        })
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.inner.listen(address).await
    }
}
