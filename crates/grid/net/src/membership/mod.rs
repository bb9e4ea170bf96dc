//! The gossip port: which peers appear alive, with their addresses and incarnations. Gossip is only a hint and Raft is
//! authoritative, so nothing here moves data or changes a group's membership.

mod chitchat;

pub use chitchat::{ChitchatGossip, ChitchatMembership, ChitchatOptions};

use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::{GridId, Incarnation, NodeId};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::watch;

/// A peer's gossiped state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerGossip {
    /// The peer.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Its display name.
    pub name: String,
    /// Where clients and peers reach it.
    pub address: String,
    /// Its zone, if it names one.
    pub zone: Option<String>,
    /// Its grid; `None` before it has bootstrapped or joined one.
    pub grid: Option<GridId>,
    /// Whether its disk is full, so that it cannot accept data.
    pub is_full: bool,
}

/// The peers that gossip reports as alive, including this one. The highest incarnation of a node wins.
pub type LivePeers = BTreeMap<NodeId, PeerGossip>;

/// This peer's gossip entry, addresses and seeds.
#[derive(Clone, Debug)]
pub struct GossipConfig {
    /// This peer's entry.
    pub me: PeerGossip,
    /// UDP address to listen on.
    pub listen: String,
    /// UDP address that others reach.
    pub advertise: String,
    /// Addresses to contact first.
    pub seeds: Vec<String>,
}

/// A running gossip instance.
#[async_trait::async_trait]
pub trait Gossip: Send + Sync + 'static {
    /// Subscribes to the set of live peers.
    fn live(&self) -> watch::Receiver<Arc<LivePeers>>;

    /// Announces this peer's grid id.
    async fn announce_grid(&self, grid: Option<GridId>);

    /// Announces whether this peer's disk is full.
    async fn announce_full(&self, is_full: bool);

    /// Contacts the peer at an address that cannot be discovered through the seed list.
    async fn seek(&self, address: &str);

    /// Notifies the other peers and stops.
    async fn leave(&self);
}

/// Authenticated connections that carry gossip. Sending never waits, and a message may be lost.
#[async_trait::async_trait]
pub(crate) trait Links: Send + Sync + 'static {
    /// Whether there is a link to this address.
    fn reaches(&self, to: SocketAddr) -> bool;

    /// Sends a message. A request expects an answer, and dials if there is no link.
    fn send(&self, to: SocketAddr, message: &[u8], is_request: bool);

    /// The next message, with the address to answer to. Cancel-safe.
    async fn receive(&self) -> Option<(SocketAddr, Bytes)>;

    /// Closes all links and refuses new ones.
    fn close(&self);
}

/// The use of UDP beside [`Links`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Datagrams {
    /// Exchanges start by UDP; those that arrive on a link are answered.
    SendAndReceive,
    /// Exchanges start on links; those that arrive by UDP are answered.
    Receive,
    /// The peer's UDP port is not opened.
    Off,
}

/// Starts gossip: chitchat in production and, over simulated datagrams, in `chaos-tests`.
#[async_trait::async_trait]
pub trait Membership: Send + Sync + 'static {
    /// Starts to gossip.
    ///
    /// # Errors
    /// When the address cannot be listened on.
    async fn start(&self, config: GossipConfig) -> Result<Arc<dyn Gossip>>;
}
