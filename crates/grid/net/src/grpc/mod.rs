//! gRPC over the [`Network`](crate::Network) port: one listening address for clients and peers, and client
//! channels through a connector.
//!
//! The server takes tonic services and an optional [`RawService`], and does not depend on specific services. All HTTP/2
//! tasks are spawned by [`keystead_base::clock::spawn`], and all connection I/O passes through a [`GatedIo`], so that a node
//! paused in the simulator neither responds nor sends.

mod admission;
mod channel;
mod drain;
mod gated;
mod raw;
mod server;

pub use admission::CODE_METADATA;
pub use channel::channel;
pub use drain::Drain;
pub use gated::GatedIo;
pub use raw::RawService;
pub use server::{Services, serve, serve_until_drained, serve_with};
pub use tonic::service::Routes;

use keystead_base::clock;
use std::future::Future;
use std::time::Duration;

/// Limits and timings of gRPC connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrpcConfig {
    /// HTTP/2 flow-control window of one stream. Default 4 MiB: the protocol's 64 KiB throttles
    /// batches.
    pub stream_window_bytes: u32,
    /// HTTP/2 flow-control window of one connection. Default 8 MiB.
    pub connection_window_bytes: u32,
    /// The largest message sent or accepted; each service and client must be built with this limit. Default 32 MiB.
    pub max_message_bytes: usize,
    /// Concurrent streams that a client may open on one connection. Default 1024.
    pub max_streams: u32,
    /// Maximum concurrent connections; beyond it, only those of the [`RawService`] are served. Default 4096.
    pub max_connections: usize,
    /// Connections beyond `max_connections` reserved for the [`RawService`], so that clients cannot lock out peers.
    /// Further ones are closed immediately. Default 256.
    pub reserved_connections: usize,
    /// Timeout for a connection's first request. Default 10 s; 1 s for connections beyond `max_connections`.
    pub first_call: Duration,
    /// Idle time before an HTTP/2 keepalive ping; `None` (used by the simulator) disables pings. Default 10 s.
    pub keepalive: Option<Duration>,
    /// How long a connection attempt may take. Default 1 s.
    pub connect_timeout: Duration,
    /// Grace period for in-flight requests at shutdown. Default 2 s. A peer waits up to 10 s longer for a unary call.
    pub shutdown_grace: Duration,
}

impl Default for GrpcConfig {
    fn default() -> Self {
        GrpcConfig {
            stream_window_bytes: 4 << 20,
            connection_window_bytes: 8 << 20,
            max_message_bytes: 32 << 20,
            max_streams: 1024,
            max_connections: 4096,
            reserved_connections: 256,
            first_call: Duration::from_secs(10),
            keepalive: Some(Duration::from_secs(10)),
            connect_timeout: Duration::from_secs(1),
            shutdown_grace: Duration::from_secs(2),
        }
    }
}

/// Spawns HTTP/2 tasks behind the node's gate.
#[derive(Clone, Copy, Debug)]
struct NodeExecutor;

impl<F> hyper::rt::Executor<F> for NodeExecutor
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, future: F) {
        drop(clock::spawn(future));
    }
}

#[cfg(test)]
mod tests;
