//! Carries calls of workers' functions between peers. Their content is up to the crate that runs the workers.

use crate::cluster::wire::{self, kind};
use bytes::Bytes;
use futures::future::BoxFuture;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId};
use keystead_net::peer::{Lane, PeerTransport};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Answers a call from another peer.
pub type Server = Box<dyn Fn(Bytes) -> BoxFuture<'static, Result<Bytes>> + Send + Sync>;

/// Both ends of such calls.
pub struct FunctionCalls {
    transport: Arc<PeerTransport>,
    /// Unset on a peer that takes none.
    pub server: OnceLock<Server>,
}

impl FunctionCalls {
    pub(crate) fn new(transport: Arc<PeerTransport>) -> Self {
        FunctionCalls { transport, server: OnceLock::new() }
    }

    /// The server's outcome.
    ///
    /// # Errors
    /// Only those of the transport.
    pub async fn call(&self, peer: NodeId, call: Bytes, deadline: Duration) -> Result<Result<Bytes>> {
        wire::decode(&self.transport.call(peer, Lane::Watch, GroupId::META, kind::FUNCTION, call, deadline).await?)
    }

    pub(crate) async fn answer(&self, call: Bytes) -> Result<Bytes> {
        let server = self.server.get().ok_or_else(|| Error::new(Code::NotReady, "this peer has no workers"))?;
        wire::encode(&server(call).await)
    }
}
