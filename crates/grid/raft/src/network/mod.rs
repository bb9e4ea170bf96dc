//! openraft's network for one group. Calls to a replica become frames on the peer transport, each with its own
//! deadline. On the receiving side, `dispatch` passes frames to the group's `Raft`. Retrying appends and votes is
//! left to openraft.
//!
//! A replication stream has one append in flight at a time (openraft's sequential default), so a group's appends cannot
//! be reordered.

mod client;
mod dispatch;
mod incoming;
mod known_ends;
mod piggyback;
mod snapshot;
mod transfers;

pub use client::ReplicaClient;
pub use dispatch::{dispatch, end_of_voter, followed, is_leadership_transfer, lacks_entries, without_end};
pub(super) use dispatch::{term_of_candidate, term_of_leader};
pub use incoming::{IncomingSnapshotConfig, IncomingSnapshots};
pub use transfers::{TransferStatus, Transfers};

use super::lease::Lease;
use super::log_store::LogStore;
use super::promise::Promise;
use super::types::{ReplicaNode, TypeConfig};
use bytes::Bytes;
use keystead_base::clock::Threads;
use keystead_base::error::Result;
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_net::peer::{Lane, LongCall, PeerTransport};
use known_ends::KnownEnds;
use openraft::RaftNetworkFactory;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Raft's frame kinds; 1 to 15 are reserved for it.
pub mod kind {
    /// An append without entries.
    pub const HEARTBEAT: u8 = 1;
    /// Log entries.
    pub const APPEND: u8 = 2;
    /// A candidate asks for a vote.
    pub const VOTE: u8 = 3;
    /// A pre-vote request.
    pub const PRE_VOTE: u8 = 4;
    /// A leadership transfer.
    pub const TRANSFER: u8 = 5;
    /// Rows of a snapshot.
    pub const SNAPSHOT_CHUNK: u8 = 6;
    /// A snapshot's trailer; the response confirms installation.
    pub const SNAPSHOT_END: u8 = 7;
    /// Queries the saved votes of replicas of many groups.
    pub const CONFIRM: u8 = 8;
    /// The same query, but the replicas must also be running: a stopped replica keeps its vote.
    pub const HEAR: u8 = 9;
    /// The last kind reserved for Raft.
    pub const LAST: u8 = 15;
}

/// What the adapter needs of a transport.
#[async_trait::async_trait]
pub trait RaftTransport: Send + Sync + 'static {
    /// Calls a node; see [`PeerTransport::call`].
    ///
    /// # Errors
    /// As there.
    async fn call(
        &self,
        to: NodeId,
        lane: Lane,
        group: GroupId,
        kind: u8,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<Bytes>;

    /// Makes a long call with liveness probes; see [`PeerTransport::call_long`]. The default implementation sends no
    /// probes, which suits a transport that never loses responses.
    ///
    /// # Errors
    /// See [`PeerTransport::call_long`].
    async fn call_long(&self, to: NodeId, lane: Lane, group: GroupId, call: LongCall) -> Result<Bytes> {
        self.call(to, lane, group, call.kind, call.payload, call.deadline).await
    }

    /// The usual round trip to a node, if the transport measures it.
    fn round_trip(&self, _to: NodeId) -> Duration {
        Duration::ZERO
    }
}

#[async_trait::async_trait]
impl RaftTransport for PeerTransport {
    async fn call(
        &self,
        to: NodeId,
        lane: Lane,
        group: GroupId,
        kind: u8,
        payload: Bytes,
        deadline: Duration,
    ) -> Result<Bytes> {
        PeerTransport::call(self, to, lane, group, kind, payload, deadline).await
    }

    async fn call_long(&self, to: NodeId, lane: Lane, group: GroupId, call: LongCall) -> Result<Bytes> {
        PeerTransport::call_long(self, to, lane, group, call).await
    }

    fn round_trip(&self, to: NodeId) -> Duration {
        PeerTransport::round_trip(self, to)
    }
}

/// Limits and timeouts for Raft messages. The transport extends each timeout on a slow link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftNetworkConfig {
    /// For an append with entries. Default 2 s.
    pub append_timeout: Duration,
    /// For an append without entries. Default 500 ms, and at most the group's heartbeat interval.
    pub heartbeat_timeout: Duration,
    /// For votes and leadership transfers. Default 500 ms.
    pub vote_timeout: Duration,
    /// For one snapshot chunk, which is then resent. Default 5 s.
    pub chunk_timeout: Duration,
    /// How long a transfer may be paused or wait for an unreachable receiver before it is abandoned and must restart.
    /// Default 30 s.
    pub transfer_patience: Duration,
    /// For the installation of a snapshot, once all of it is there. Default 60 s.
    pub install_timeout: Duration,
    /// The most bytes of entries in one append, unless a single entry is larger. Default 1 MiB.
    pub max_append_bytes: usize,
    /// While entries arrive at least this often, a commit notification lingers this long to piggyback on them, except
    /// in the meta group. Heartbeats carry the commit index too. Default 300 ms.
    pub commit_patience: Duration,
    /// The same linger time for a follower whose changes are being watched. Default 20 ms.
    pub followed_patience: Duration,
    /// Size of a snapshot chunk. Default 256 KiB.
    pub snapshot_chunk_bytes: usize,
    /// Chunks in flight per snapshot. Default 8.
    pub snapshot_in_flight: usize,
    /// Maximum chunks in flight while lost replicas are being re-created, if responses are fast. Default 32.
    pub snapshot_in_flight_urgent: usize,
}

impl Default for RaftNetworkConfig {
    fn default() -> Self {
        RaftNetworkConfig {
            append_timeout: Duration::from_secs(2),
            heartbeat_timeout: Duration::from_millis(500),
            vote_timeout: Duration::from_millis(500),
            chunk_timeout: Duration::from_secs(5),
            transfer_patience: Duration::from_secs(30),
            install_timeout: Duration::from_secs(60),
            max_append_bytes: 1 << 20,
            commit_patience: Duration::from_millis(300),
            followed_patience: Duration::from_millis(20),
            snapshot_chunk_bytes: 256 << 10,
            snapshot_in_flight: 8,
            snapshot_in_flight_urgent: 32,
        }
    }
}

/// What all clients of a group share.
struct Shared {
    group: GroupId,
    /// The replica that calls.
    replica: ReplicaId,
    transport: Arc<dyn RaftTransport>,
    threads: Arc<dyn Threads>,
    config: RaftNetworkConfig,
    /// Numbers this replica's snapshot transfers.
    numbers: AtomicU64,
    /// The node's transfers.
    transfers: Arc<Transfers>,
    /// The local log, to compare voters' log ends with. With `None`, no responses are synthesized.
    log: Option<LogStore>,
    /// The last log ids of the replicas that voted for this one.
    ends: KnownEnds,
    /// The read lease, which this replica's messages affect.
    lease: Arc<Lease>,
    /// Holds back this replica's requests for votes.
    promise: Promise,
    /// The group's heartbeat interval. An unanswered heartbeat holds back the next, so it gets no longer than that.
    heartbeat: OnceLock<Duration>,
}

/// Makes openraft's clients for one group.
#[derive(Clone)]
pub struct GroupNetwork(Arc<Shared>);

impl GroupNetwork {
    /// The network of a group as seen by one of its replicas; `threads` scan snapshots.
    pub fn new(
        group: GroupId,
        replica: ReplicaId,
        transport: Arc<dyn RaftTransport>,
        threads: Arc<dyn Threads>,
        config: RaftNetworkConfig,
    ) -> Self {
        GroupNetwork(Arc::new(Shared {
            group,
            replica,
            transport,
            threads,
            config,
            numbers: AtomicU64::new(0),
            transfers: Arc::default(),
            log: None,
            ends: KnownEnds::default(),
            lease: Arc::default(),
            promise: Promise::default(),
            heartbeat: OnceLock::new(),
        }))
    }

    /// Accounts for sent snapshots in the node's transfers and applies their limits.
    #[must_use]
    pub fn counted(self, transfers: Arc<Transfers>) -> Self {
        self.with(|shared| shared.transfers = transfers)
    }

    /// Supplies the local log, so that a new leader need not probe for the point of divergence.
    #[must_use]
    pub fn knowing(self, log: LogStore) -> Self {
        self.with(|shared| shared.log = Some(log))
    }

    pub(super) fn lease(&self) -> Arc<Lease> {
        self.0.lease.clone()
    }

    pub(super) fn set_heartbeat(&self, interval: Duration) {
        self.0.heartbeat.get_or_init(|| interval);
    }

    pub(super) fn promise(&self) -> &Promise {
        &self.0.promise
    }

    pub(super) fn round_trip(&self, to: NodeId) -> Duration {
        self.0.transport.round_trip(to)
    }

    fn with(self, change: impl FnOnce(&mut Shared)) -> Self {
        let mut shared = self.0;
        // No client exists yet: a network is modified only during construction.
        if let Some(shared) = Arc::get_mut(&mut shared) {
            change(shared);
        }
        GroupNetwork(shared)
    }
}

impl RaftNetworkFactory<TypeConfig> for GroupNetwork {
    type Network = ReplicaClient;

    async fn new_client(&mut self, target: ReplicaId, node: &ReplicaNode) -> ReplicaClient {
        ReplicaClient::new(self.0.clone(), target, node.node)
    }
}

#[cfg(test)]
mod tests;
