//! Connections between peers: one per ordered pair of peers and lane, multiplexing many calls.
//!
//! A call (group, kind, payload, deadline) goes to a node or an address. It returns the response, the error of the
//! remote [`PeerHandler`], or a transport error that shows whether the request may have been delivered:
//! `PeerUnreachable` (not delivered), `DeadlineExceeded` and `OutcomeUnknown` (possibly delivered). Lanes are separate
//! connections, so that a snapshot never delays a heartbeat. This module never inspects payloads and never retries.
//!
//! A call's timeout is meant for a fast network. The transport adds twice the worst recent round trip to that peer.
//!
//! Frames of one lane arrive in order, but each is handled in its own task. A caller that needs ordering keeps one call
//! outstanding at a time, as the Raft adapter does for appends.

mod alarms;
mod client;
mod dial;
mod error_codec;
#[cfg(test)]
mod fuzz;
mod identity;
mod lane;
mod link;
mod pack;
mod positions;
mod probe;
mod relay;
mod round_trips;
mod server;
mod stats;
mod transport;
mod wire;

pub use alarms::FalseAlarms;
pub use error_codec::{decode_error, encode_error};
pub use identity::PeerIdentity;
pub use probe::{Probed, probe};
pub use relay::RELAY;
pub use round_trips::{MAX_ROUND_TRIP, RoundTrips};
pub use server::PeerService;
pub use stats::KindStats;
pub use transport::PeerTransport;

use super::grpc::GrpcConfig;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::{GroupId, Incarnation, NodeId};
use std::time::Duration;

/// Which connection a call takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// Votes and heartbeats: small and urgent.
    Control,
    /// Log entries.
    Append,
    /// Snapshots.
    Bulk,
    /// Requests forwarded for clients, and what tasks and jobs send.
    Request,
    /// Long polls of watches, kept separate so that they do not use up the capacity of short calls.
    Watch,
}

/// A long-running call, with a keepalive probe that detects a dead connection in the meantime.
#[derive(Clone, Debug)]
pub struct LongCall {
    /// The request type.
    pub kind: u8,
    /// The request body, in the format of its kind.
    pub payload: Bytes,
    /// The timeout for the response.
    pub deadline: Duration,
    /// A small probe request (kind and payload) sent on the same connection; any response counts as alive.
    pub sign: (u8, Bytes),
    /// The interval between probes, and the timeout of each.
    pub every: Duration,
}

/// An incoming call.
#[derive(Clone, Debug)]
pub struct IncomingFrame {
    /// The group that it concerns.
    pub group: GroupId,
    /// The request type.
    pub kind: u8,
    /// How long the caller waits; the handler's future is dropped after that.
    pub deadline: Duration,
    /// The request body, in the format of its kind.
    pub payload: Bytes,
}

/// Handles incoming calls.
#[async_trait::async_trait]
pub trait PeerHandler: Send + Sync + 'static {
    /// Handles one call. A caller without a grid (`from.grid` is `None`) may only be served bootstrap and join
    /// requests. The future is dropped at the deadline.
    ///
    /// # Errors
    /// Any; the caller receives it unchanged.
    async fn handle(&self, from: &PeerIdentity, frame: IncomingFrame) -> Result<Bytes>;
}

/// Where nodes are, according to gossip.
pub trait AddressBook: Send + Sync + 'static {
    /// The `host:port` of a node; looked up for each new connection.
    fn address_of(&self, node: NodeId) -> Option<String>;

    /// The nodes that may relay to one that cannot be reached, best first. Empty if it is dead, and by default.
    fn relays_to(&self, _node: NodeId) -> Vec<NodeId> {
        Vec::new()
    }
}

/// A connection event, used only as a hint for failure detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerEvent {
    /// The node closed an outgoing connection, as happens when its process dies.
    Broke(NodeId),
    /// A connection with the node was abandoned by either side, or could not be established.
    Lost(NodeId),
    /// A connection with this incarnation of the node was established.
    Connected(NodeId, Incarnation),
}

/// Limits and timings of the transport.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerConfig {
    /// The connections' own settings.
    pub grpc: GrpcConfig,
    /// Timeout for connecting, and then for the handshake. Default 1 s.
    pub connect_timeout: Duration,
    /// The backoff after a first failed attempt; it doubles with each further one. Default 100 ms.
    pub backoff_first: Duration,
    /// The maximum backoff. Default 1 s.
    pub backoff_max: Duration,
    /// A call that ends without a response abandons its connection if nothing has arrived on it for this long while
    /// responses were outstanding; longer after false alarms. Default 300 ms.
    pub stall_after: Duration,
    /// Maximum in-flight calls per peer and lane. Default 4096.
    pub max_outstanding: usize,
    /// Bytes queued and not yet handed to the connection, per peer and lane. Default 64 MiB.
    pub max_queued_bytes: usize,
    /// The largest payload. Default 16 MiB; must lie below the largest gRPC message.
    pub max_payload_bytes: usize,
    /// Queued frames are batched into one message up to this many bytes. Default 64 KiB.
    pub pack_bytes: usize,
    /// Calls from one peer and lane that are handled concurrently; backpressure holds further ones. Default 256.
    pub max_handlers: usize,
    /// The share of `max_handlers` for one group. Further calls are refused, so that an unresponsive partition does not
    /// starve the others. Default 128.
    pub max_handlers_per_group: usize,
    /// Addresses of unknown nodes to which connections are kept. Default 32.
    pub max_addresses: usize,
}

impl Default for PeerConfig {
    fn default() -> Self {
        PeerConfig {
            grpc: GrpcConfig::default(),
            connect_timeout: Duration::from_secs(1),
            backoff_first: Duration::from_millis(100),
            backoff_max: Duration::from_secs(1),
            stall_after: Duration::from_millis(300),
            max_outstanding: 4096,
            max_queued_bytes: 64 << 20,
            max_payload_bytes: 16 << 20,
            pack_bytes: 64 << 10,
            max_handlers: 256,
            max_handlers_per_group: 128,
            max_addresses: 32,
        }
    }
}

#[cfg(test)]
mod tests;
