//! The client's settings.

use keystead_base::types::{AckLevel, ReadLevel};
use std::time::Duration;

/// The client's settings and bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    /// The time limit for a request, including retries, unless the call sets one. Default 10 s.
    pub deadline: Duration,
    /// The time limit for a typed scatter, including retries. Default 60 s.
    pub scatter_deadline: Duration,
    /// The read level, unless the call sets one. Default linearizable.
    pub read: ReadLevel,
    /// The acknowledgement level of writes, unless the call sets one. Default majority-fsync.
    pub ack: AckLevel,
    /// The time limit for reaching a first peer. Default 5 s.
    pub connect_deadline: Duration,
    /// The timeout of a first attempt; it doubles after each attempt that times out. If the stream delivers no reply at
    /// all in that time, it is considered broken. With over 100 requests in flight, an attempt does not time out
    /// while others succeed after long waits. Default 3 s.
    pub attempt_timeout: Duration,
    /// The initial retry backoff; doubles up to the maximum. Default 10 ms.
    pub backoff_min: Duration,
    /// The maximum retry backoff. Default 300 ms.
    pub backoff_max: Duration,
    /// The maximum number of requests in flight; further callers wait. Default 4096.
    pub max_outstanding: usize,
    /// The maximum number of requests per message. Default 256.
    pub max_batch_requests: usize,
    /// Bytes at which a message is sent without waiting for more. Default 64 KiB.
    pub max_batch_bytes: usize,
    /// The maximum request size in bytes. The client rejects larger requests, because a peer would close the stream.
    /// Default 4 MiB.
    pub max_request_bytes: usize,
    /// How long a message waits for more requests. Default 0: only requests that are already queued are batched.
    pub linger: Duration,
    /// Whether a write to a map that does not exist creates it, with utf8 keys and the value's
    /// codec. Default no.
    pub create_maps: bool,
    /// The maximum size of a message from a peer. Default 64 MiB.
    pub max_message_bytes: usize,
    /// The HTTP/2 keepalive interval; `None`, which the simulator uses, disables pings. Default 2 s.
    pub keepalive: Option<Duration>,
}

impl Default for ClientConfig {
    fn default() -> Self {
        ClientConfig {
            deadline: Duration::from_secs(10),
            scatter_deadline: Duration::from_secs(60),
            read: ReadLevel::Linearizable,
            ack: AckLevel::MajorityFsync,
            connect_deadline: Duration::from_secs(5),
            attempt_timeout: Duration::from_secs(3),
            backoff_min: Duration::from_millis(10),
            backoff_max: Duration::from_millis(300),
            max_outstanding: 4096,
            max_batch_requests: 256,
            max_batch_bytes: 64 << 10,
            max_request_bytes: 4 << 20,
            linger: Duration::ZERO,
            create_maps: false,
            max_message_bytes: 64 << 20,
            keepalive: Some(Duration::from_secs(2)),
        }
    }
}
