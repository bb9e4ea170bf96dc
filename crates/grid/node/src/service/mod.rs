//! The interface that a peer offers to the API layers, and the types that it returns.

pub(crate) mod compute;

use super::admin::doctor::Checkup;
use super::admin::rebalance::{PauseInfo, RebalanceInfo};
use super::control::recovery::RecoveryReport;
use super::watch::WatchStream;
use super::watch::replicated_maps::LocalEntry;
use crate::access::Access;
use bytes::Bytes;
use compute::ComputeService;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    GridId, GroupId, HybridTime, MapDescriptor, MapId, MapSpec, NodeId, Reply, Request, StoredValue, WatchRequest,
};
use keystead_meta::{MemberIntent, Preview, WhatIf};
use keystead_partition::executor::StreamReply;
use keystead_wire::report::Partitioning;
pub use keystead_wire::report::{
    Explanation, MemberInfo, MemberState, PartitionInfo, PlacementTable, ReplicaInfo, ReplicaState,
};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Pages of entries, each with the name of its map.
pub(crate) type SnapshotPages = futures::stream::BoxStream<'static, Result<(String, Vec<(Bytes, StoredValue)>)>>;

/// A peer, as seen by the API layers.
#[async_trait::async_trait]
pub trait GridService: ComputeService {
    /// Executes a request on the leader of its slot. `hops` counts the peers that it has passed through: at 0 it is
    /// forwarded if necessary; at 1 a peer that does not lead returns `NotLeader` with a leader hint.
    async fn execute(&self, request: Request, hops: u32) -> Result<Reply>;

    /// The fast path: submits a request that can be executed locally right now, in call order. The response goes to the
    /// stream. Returns the group that executes the request.
    ///
    /// # Errors
    /// Returns both arguments if the request does not qualify; the caller must then use [`GridService::execute`].
    fn submit_here(
        &self,
        request: Request,
        reply: StreamReply,
    ) -> std::result::Result<GroupId, Box<(Request, StreamReply)>> {
        Err(Box::new((request, reply)))
    }

    /// Answers a linearizable get on the caller's thread, if this peer leads the key and need not wait.
    fn get_now(&self, _request: &Request) -> Option<Reply> {
        None
    }

    /// The reason why a group is unavailable, if this peer can determine one.
    fn trouble(&self, _group: GroupId) -> Option<Error> {
        None
    }

    /// Watches the changes of a map.
    ///
    /// # Errors
    /// `NoSuchMap`, `WrongCodec`, `InvalidToken`, `TooManyWatches`, `NotReady`.
    async fn watch(&self, request: WatchRequest) -> Result<WatchStream>;

    /// Takes a snapshot, and returns the entries of these maps in it, in pages.
    async fn scan_snapshot(&self, _maps: Vec<String>, _prefix: Bytes) -> Result<SnapshotPages> {
        Err(Error::new(Code::ProtocolMismatch, "this peer does not support snapshots"))
    }

    /// The access control that judges callers; `None` allows everything.
    fn access(&self) -> Option<Arc<Access>> {
        None
    }

    /// Adds the identity of the grid's history to a token, so that it is refused after a restore or by another grid.
    fn bind_token(&self, _token: &mut keystead_base::types::WatchToken) {}

    /// Reads an entry of a replicated map from this peer's local copy, once the copy has reached revision `at_least`.
    ///
    /// # Errors
    /// `NoSuchMap`, `NoLocalCopy`, `DeadlineExceeded`.
    async fn get_local(&self, map: &str, key: Bytes, at_least: u64, at_most: Duration) -> Result<LocalEntry>;

    /// Returns the descriptor of a map, creating the map as specified if it does not exist.
    async fn ensure_map(&self, wanted: MapSpec) -> Result<MapDescriptor>;

    /// Drops a map; if an id is given, only the map with that id. Returns its descriptor and the number of partitions
    /// that have not yet confirmed that they stopped writing to it.
    async fn drop_map(&self, name: &str, id: Option<MapId>) -> Result<(MapDescriptor, u32)>;

    /// Like [`GridService::maps`], but reflects every creation and drop that preceded the call.
    async fn fresh_maps(&self) -> Result<Vec<MapDescriptor>>;

    /// All maps, ordered by name, from the local copy of the cluster metadata.
    fn maps(&self) -> Vec<MapDescriptor>;

    /// Sets the intent (active, draining or removing) of a member, identified by name or id. Returns its id.
    async fn intend(&self, member: &str, intent: MemberIntent) -> Result<NodeId>;

    /// Previews the moves that a membership change would cause. Changes nothing.
    async fn preview(&self, what_if: WhatIf) -> Result<Preview>;

    /// The moves in progress, with their reasons and progress.
    async fn rebalance(&self) -> Result<RebalanceInfo>;

    /// Pauses rebalancing, given the requester's name and the `repairs_too` flag; `None` resumes it. Returns the
    /// resulting state.
    async fn pause(&self, wanted: Option<(String, bool)>) -> Result<Option<PauseInfo>>;

    /// The number of partitions, and the splits and merges in progress.
    async fn partitioning(&self) -> Result<Partitioning> {
        Err(Error::new(Code::ProtocolMismatch, "this peer cannot split or merge partitions"))
    }

    /// Pins the number of partitions, or without one lets the grid choose it. Returns the resulting state.
    async fn set_partitions(&self, _count: Option<u32>) -> Result<Partitioning> {
        self.partitioning().await
    }

    /// All members, by name.
    async fn members(&self) -> Result<Vec<MemberInfo>>;

    /// Diagnoses the grid's problems and suggests remedies.
    async fn doctor(&self) -> Checkup;

    /// All partitions.
    async fn partitions(&self) -> Result<Vec<PartitionInfo>>;

    /// Reports the groups that have lost their quorum. With `accept`, which accepts possible data loss, starts to
    /// force-recover them from the surviving replicas. Returns before the recovery completes.
    async fn recover(&self, _accept: bool) -> Result<RecoveryReport> {
        Ok(RecoveryReport::default())
    }

    /// The grid that this peer belongs to, once it has one.
    fn grid(&self) -> Option<GridId> {
        None
    }

    /// The leaders of all partitions, as known to this peer.
    fn placement(&self) -> PlacementTable;

    /// Explains where a key is stored, and why.
    async fn explain(&self, key: Bytes, affinity: Option<Bytes>) -> Result<Explanation>;

    /// The grid time according to this peer.
    fn time(&self) -> HybridTime;

    /// The names of the tasks registered on this peer.
    fn tasks(&self) -> Vec<String>;

    /// `Ok` if the peer is ready to serve; otherwise the reason why it is not.
    fn ready(&self) -> std::result::Result<(), String>;

    /// A token that is cancelled when the peer stops accepting requests. Streams end once their in-flight requests
    /// complete.
    fn stopping(&self) -> CancellationToken {
        CancellationToken::new()
    }

    /// How many requests of one client stream may run concurrently, given its maximum. Lower while the peer is
    /// overloaded.
    fn at_once(&self, most: usize) -> usize {
        most
    }

    /// Waits until the peer is ready to serve.
    ///
    /// # Errors
    /// `NotReady` with the reason, if the timeout expires.
    async fn wait_ready(&self, at_most: Duration) -> Result<()>;

    /// Metrics in the Prometheus text format.
    fn metrics(&self) -> String;
}
