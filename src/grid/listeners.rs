//! The listeners for other systems' protocols: Postgres and Redis.

use super::{Grid, GridBuilder};
use crate::config::{Listeners, Protocol};
use crate::error::{Error, Result};
use keystead_net::{Listener, Network};

impl GridBuilder {
    /// Serves SQL over the Postgres wire protocol at this address; port 0 picks a free one. An address that is open to
    /// the network needs [`GridBuilder::tls`] or [`insecure`](crate::config::NodeConfig::insecure).
    #[must_use]
    pub fn postgres(self, address: &str) -> Self {
        self.listener(Protocol::Postgres, address)
    }

    /// Serves the Redis protocol at this address; port 0 picks a free one. An address that is open to the network needs
    /// [`GridBuilder::tls`] or [`insecure`](crate::config::NodeConfig::insecure).
    #[must_use]
    pub fn redis(self, address: &str) -> Self {
        self.listener(Protocol::Redis, address)
    }
}

impl Grid {
    /// The address of the Postgres wire protocol, if enabled.
    pub fn postgres_address(&self) -> Option<&str> {
        self.listeners.get(&Protocol::Postgres).map(String::as_str)
    }

    /// The address of the Redis protocol, if enabled.
    pub fn redis_address(&self) -> Option<&str> {
        self.listeners.get(&Protocol::Redis).map(String::as_str)
    }

    /// The bound address of each protocol that is enabled.
    pub(crate) fn listeners(&self) -> &Listeners {
        &self.listeners
    }

    /// Serves a protocol in the background until `stop_listeners` is cancelled.
    pub(super) fn serve(&mut self, protocol: Protocol, listener: Box<dyn Listener>) {
        self.listeners.insert(protocol, listener.local_addr());
        match protocol {
            Protocol::Postgres => self.sql.serve_postgres(listener, self.stop_listeners.clone()),

            Protocol::Redis => keystead_node::redis::serve(self.node.clone(), listener, self.stop_listeners.clone()),
        }
    }
}

/// Binds every address. This precedes the start of the node, so that a port in use leaves nothing to undo.
pub(super) async fn bind(network: &dyn Network, listeners: &Listeners) -> Result<Vec<(Protocol, Box<dyn Listener>)>> {
    let mut bound = Vec::new();
    for (protocol, address) in listeners {
        let refused =
            |error| Error::cannot_listen("TCP", &error).at(format!("option {}, {address}", protocol.option()));
        bound.push((*protocol, network.listen(address).await.map_err(refused)?));
    }
    Ok(bound)
}
