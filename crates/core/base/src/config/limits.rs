//! A node's limits and their defaults: the `[limits]` table of the configuration file.

use crate::error::{Code, Error, Result};
use serde::{Deserialize, Serialize};

/// A node's limits. Each can be set in the `[limits]` table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// The longest key or affinity, in bytes. Default and maximum 64 KiB.
    pub max_key_bytes: usize,
    /// The longest value, in bytes. Default 512 KiB, at most 768 KiB: with its key, of which every
    /// byte may have to be escaped, it must fit into one log entry of 1 MiB.
    pub max_value_bytes: usize,
    /// The longest task payload, in bytes. Default 512 KiB.
    pub max_payload_bytes: usize,
    /// Total bytes of keys and values in a multi-entry write, which becomes one log entry. Default and maximum 960 KiB.
    pub max_write_bytes: usize,
    /// Maximum keys or entries per request. Default 4096.
    pub max_keys_per_request: usize,
    /// Maximum entries per scan page, and per step of clearing a map. Default 4096.
    pub max_page_entries: usize,
    /// Bytes of keys and values at which a page of a scan is full. Default 1 MiB.
    pub max_page_bytes: usize,
    /// The largest accepted gRPC message, in bytes. Default 16 MiB.
    pub max_message_bytes: usize,
    /// Requests in flight per client stream; backpressure holds further ones. Default 4096.
    pub stream_in_flight: usize,
    /// Maximum replies per message of a client stream. Default 256.
    pub stream_reply_batch: usize,
    /// Bytes at which a message of replies is full. Default 1 MiB.
    pub stream_reply_bytes: usize,
    /// The largest response to one request, in bytes; a larger one becomes an error. Default 32 MiB.
    pub max_answer_bytes: usize,
    /// Deadline of a request that specifies none, in milliseconds. Default 10 s.
    pub default_deadline_ms: u32,
    /// The longest deadline that a request may specify, in milliseconds. Default 60 s.
    pub max_deadline_ms: u32,
    /// Longest time that a scatter may take, in milliseconds. Default 10 min.
    pub max_scatter_deadline_ms: u32,
    /// Longest time that a background task may take, in milliseconds. Default a day.
    pub max_job_time_ms: u64,
    /// History of changes that is kept per partition for watches, in bytes. Default 64 MiB. Applies while the
    /// partition is watched and for 10 minutes afterwards. Otherwise it keeps its last 2 s of changes, or an equal
    /// share of 8 MiB (of 1/32 of `feed_bytes_per_node`, if that is more), whichever is longer.
    pub feed_bytes_per_partition: usize,
    /// Change history of all partitions on a peer, in bytes; the largest histories are trimmed first. Default 256 MiB;
    /// with a memory limit, at most a sixteenth of that limit.
    pub feed_bytes_per_node: usize,
    /// Watches that a peer serves concurrently. Default 1024.
    pub max_watches: usize,
    /// Bytes of events at which a watch message is full; at most half of `max_message_bytes`. Default 1 MiB.
    pub watch_message_bytes: usize,
    /// Maximum interval between a watch's progress notifications, in milliseconds. Default 2 s.
    pub watch_progress_ms: u32,
    /// Pull requests from other peers' watches that a peer serves concurrently. Default 1024.
    pub max_watch_pulls: usize,
    /// Bytes of keys and values that a replicated map may hold; every peer has a copy. Default 64 MiB.
    pub replicated_map_bytes: usize,
    /// Bytes of RAM for a peer's copies of all replicated maps. Default 512 MiB; with a memory limit, at most a quarter
    /// of that limit. A copy that does not fit is dropped.
    pub replicated_bytes_per_node: usize,
    /// Concurrent client streams (`Exchange`) over all connections; further ones are refused. Default 4096.
    pub max_streams: usize,
    /// Unary calls in flight over all connections; further ones are refused. Default 8192.
    pub max_calls: usize,
    /// Streams and calls that one connection may have open; advertised to the client through HTTP/2. Default 1024.
    pub max_streams_per_connection: u32,
    /// Client connections; further ones are refused, or replace one that has not logged in. Peer connections have a
    /// separate reserve. Default 4096, and at most half of the process's file descriptor limit.
    pub max_connections: usize,
    /// A client that reads no replies for this long loses its stream, in milliseconds. Default 30 s.
    pub slow_client_ms: u32,
    /// Time without writes after which a partition's replicas are parked, in milliseconds. Parked replicas send no
    /// heartbeats and use no CPU time. Default 5 s; 0 disables parking.
    pub park_after_ms: u64,
    /// How long after a quorum's acknowledgement a leader serves reads without confirming its leadership, in
    /// milliseconds. Default and maximum 400, since the voters' lease is 500 ms. 0 confirms every read, which is
    /// required on machines that can be frozen together with all their clocks.
    pub read_lease_ms: u64,
    /// Concurrent partition moves in the whole grid, not counting partitions that have lost their quorum. Default 64.
    pub moves_per_grid: usize,
    /// Concurrent partition moves to or from one peer; sixteen times as many when re-creating lost replicas. Default 3:
    /// each move briefly delays its clients, and more concurrency is hardly faster.
    pub moves_per_node: usize,
    /// How long membership must be stable before moves start, in milliseconds, so that peers started together cause
    /// only one plan. Default 250.
    pub move_settle_ms: u64,
    /// How long a peer may be unreachable before its replicas are re-created elsewhere, in milliseconds. Default 60 s.
    pub move_replace_after_ms: u64,
    /// How long a move waits for a new replica that is down or does not answer the partition's leader, in
    /// milliseconds. Default 10 s.
    pub move_abandon_after_ms: u64,
    /// Guaranteed snapshot transfer rate per peer in bytes per second, sent plus received, regardless of client
    /// latency. Default 2 MiB; lost replicas are re-created faster.
    pub copy_bytes_min: u64,
    /// Maximum snapshot transfer rate per peer in bytes per second; with 0, only client latency limits it. Default 0.
    pub copy_bytes_max: u64,
}

/// The part of a 1 MiB log entry that is available for keys and values.
const MAX_WRITE: usize = (1 << 20) - (64 << 10);

impl Default for Limits {
    fn default() -> Self {
        Limits {
            max_key_bytes: 64 << 10,
            max_value_bytes: 512 << 10,
            max_payload_bytes: 512 << 10,
            max_write_bytes: MAX_WRITE,
            max_keys_per_request: 4096,
            max_page_entries: 4096,
            max_page_bytes: 1 << 20,
            max_message_bytes: 16 << 20,
            stream_in_flight: 4096,
            stream_reply_batch: 256,
            stream_reply_bytes: 1 << 20,
            max_answer_bytes: 32 << 20,
            default_deadline_ms: 10_000,
            max_deadline_ms: 60_000,
            max_scatter_deadline_ms: 600_000,
            max_job_time_ms: 86_400_000,
            feed_bytes_per_partition: 64 << 20,
            feed_bytes_per_node: 256 << 20,
            max_watches: 1024,
            watch_message_bytes: 1 << 20,
            watch_progress_ms: 2_000,
            max_watch_pulls: 1024,
            replicated_map_bytes: 64 << 20,
            replicated_bytes_per_node: 512 << 20,
            max_streams: 4096,
            max_calls: 8192,
            max_streams_per_connection: 1024,
            max_connections: 4096,
            slow_client_ms: 30_000,
            park_after_ms: 5_000,
            read_lease_ms: 400,
            moves_per_grid: 64,
            moves_per_node: 3,
            move_settle_ms: 250,
            move_replace_after_ms: 60_000,
            move_abandon_after_ms: 10_000,
            copy_bytes_min: 2 << 20,
            copy_bytes_max: 0,
        }
    }
}

impl Limits {
    /// Refuses limits with which the peer could not serve.
    ///
    /// # Errors
    /// `InvalidConfig` names the limit and its bounds.
    pub fn check(&self) -> Result<()> {
        const GIB: u64 = 1 << 30;
        let bounds: [(&str, u64, u64, u64); 18] = [
            ("max_key_bytes", self.max_key_bytes as u64, 1, 64 << 10),
            ("max_value_bytes", self.max_value_bytes as u64, 1, 768 << 10),
            ("max_payload_bytes", self.max_payload_bytes as u64, 1, 8 << 20),
            ("max_write_bytes", self.max_write_bytes as u64, 1, MAX_WRITE as u64),
            ("max_keys_per_request", self.max_keys_per_request as u64, 1, 1 << 20),
            ("max_message_bytes", self.max_message_bytes as u64, 1 << 10, GIB),
            ("stream_in_flight", self.stream_in_flight as u64, 1, 1 << 20),
            ("stream_reply_batch", self.stream_reply_batch as u64, 1, 1 << 20),
            ("stream_reply_bytes", self.stream_reply_bytes as u64, 1, GIB),
            ("max_answer_bytes", self.max_answer_bytes as u64, 1 << 10, GIB),
            ("default_deadline_ms", self.default_deadline_ms.into(), 1, self.max_deadline_ms.into()),
            ("max_streams", self.max_streams as u64, 1, 1 << 20),
            ("max_calls", self.max_calls as u64, 1, 1 << 20),
            ("max_streams_per_connection", self.max_streams_per_connection.into(), 1, 1 << 20),
            ("max_connections", self.max_connections as u64, 1, 1 << 20),
            ("slow_client_ms", self.slow_client_ms.into(), 100, 3_600_000),
            ("read_lease_ms", self.read_lease_ms, 0, 400),
            ("copy_bytes_min", self.copy_bytes_min, 1 << 20, 1 << 40),
        ];
        for (name, value, least, most) in bounds {
            if !(least..=most).contains(&value) {
                return Err(Error::new(Code::InvalidConfig, format!("{value} is not within {least} to {most}"))
                    .at(format!("option limits.{name}")));
            }
        }
        Ok(())
    }

    /// The names of all limits, as the configuration file spells them.
    pub(super) fn names() -> Vec<String> {
        match serde_json::to_value(Limits::default()) {
            Ok(serde_json::Value::Object(fields)) => fields.keys().cloned().collect(),
            _ => Vec::new(),
        }
    }
}
