//! What the runtime of pipelines needs from the peer around it.

use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::{Incarnation, NodeId, PartitionId};
use keystead_meta::{MetaView, RowChange};
use keystead_partition::MapDirectory;
use keystead_partition::executor::RunPort;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The calls between the runtimes of two peers.
#[derive(Clone, Copy, Debug)]
pub enum Call {
    /// Records, acknowledgements and reports; for `Runtime::receive_frame`.
    Frame,
    /// A client's requests to the leaders of partitions; for `Runtime::answer_query`.
    Query,
}

/// Computes a change of the cluster metadata. It runs again if another change came first.
pub type PlanChange<'a> = &'a (dyn Fn(&MetaView) -> Result<Vec<RowChange>> + Sync);

#[async_trait::async_trait]
pub trait Cluster: Send + Sync + 'static {
    fn me(&self) -> NodeId;

    fn incarnation(&self) -> Incarnation;

    /// The longest usual round trip between peers.
    fn round_trip(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether gossip hears from a member.
    fn is_alive(&self, _node: NodeId) -> bool {
        true
    }

    /// The local copy of the cluster metadata.
    fn view(&self) -> Arc<MetaView>;

    fn watch_view(&self) -> watch::Receiver<Arc<MetaView>>;

    /// Brings the local copy of the metadata up to date.
    async fn refresh(&self) -> Result<()>;

    async fn change(&self, plan: PlanChange<'_>) -> Result<()>;

    /// This peer's limit for the partitions' state.
    fn memory_limit(&self) -> Option<u64>;

    fn maps(&self) -> Arc<dyn MapDirectory>;

    /// The current run of a partition, if it is led here.
    fn run(&self, partition: PartitionId) -> Option<RunPort>;

    /// Waits until a run has begun since the last call.
    async fn run_began(&self);

    /// The leader of a partition, as far as it is known here.
    fn leader(&self, partition: PartitionId) -> Option<NodeId>;

    /// Notes what another peer said about a partition's leader.
    fn redirect(&self, partition: PartitionId, leader: Option<NodeId>);

    /// The partition's leader did not answer; a parked replica here checks on it.
    fn suspect_leader(&self, partition: PartitionId);

    async fn call(&self, node: NodeId, call: Call, payload: Bytes, timeout: Duration) -> Result<Bytes>;
}
