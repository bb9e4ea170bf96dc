//! Connects the pipeline runtime to this peer's replicas, metadata and transport.

use crate::cluster::directory::Directory;
use crate::cluster::wire::kind;
use crate::control::meta_store::MetaStore;
use crate::replicas::hosting::Hosting;
use crate::routing::router::Router;
use bytes::Bytes;
use keystead_base::error::Result;
use keystead_base::types::{GroupId, Incarnation, NodeId, PartitionId};
use keystead_meta::MetaView;
use keystead_net::peer::Lane;
use keystead_partition::MapDirectory;
use keystead_partition::executor::RunPort;
use keystead_runtime::{Call, Cluster, Kinds, PlanChange, Runtime, SavepointSettings};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

struct Peer {
    directory: Arc<Directory>,
    hosting: Arc<Hosting>,
    router: Arc<Router>,
    metadata: Arc<MetaStore>,
}

pub(crate) fn runtime(
    hosting: Arc<Hosting>,
    router: Arc<Router>,
    metadata: Arc<MetaStore>,
    code: (Kinds, SavepointSettings),
) -> Arc<Runtime> {
    let ports = &hosting.parts.ports;
    let ports = (ports.clock.clone(), ports.random.clone(), ports.threads.clone());
    Runtime::new(Arc::new(Peer { directory: metadata.directory().clone(), hosting, router, metadata }), code, ports)
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl Cluster for Peer {
    fn me(&self) -> NodeId {
        self.directory.me()
    }

    fn round_trip(&self) -> Duration {
        self.router.longest_round_trip()
    }

    fn incarnation(&self) -> Incarnation {
        self.directory.greeting().incarnation
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.directory.is_alive(node)
    }

    fn view(&self) -> Arc<MetaView> {
        self.directory.view()
    }

    fn watch_view(&self) -> watch::Receiver<Arc<MetaView>> {
        self.directory.watch_view()
    }

    async fn refresh(&self) -> Result<()> {
        self.metadata.catch_up().await.map_err(|error| self.router.for_clients(error))
    }

    async fn change(&self, plan: PlanChange<'_>) -> Result<()> {
        self.metadata.change(|view| Ok(((), plan(view)?))).await.map_err(|error| self.router.for_clients(error))
    }

    fn memory_limit(&self) -> Option<u64> {
        self.hosting.parts.memory.limit()
    }

    fn maps(&self) -> Arc<dyn MapDirectory> {
        self.directory.clone()
    }

    fn run(&self, partition: PartitionId) -> Option<RunPort> {
        self.hosting.get(partition.group())?.executor.port()
    }

    async fn run_began(&self) {
        self.hosting.run_began.notified().await;
    }

    fn leader(&self, partition: PartitionId) -> Option<NodeId> {
        self.router.leader_or_replica(partition.group())
    }

    fn redirect(&self, partition: PartitionId, leader: Option<NodeId>) {
        let group = partition.group();
        match leader {
            Some(leader) => self.router.note_leader(group, leader),
            None => self.router.forget_leader(group),
        }
    }

    fn suspect_leader(&self, partition: PartitionId) {
        self.hosting.suspect(partition.group());
    }

    async fn call(&self, node: NodeId, call: Call, payload: Bytes, timeout: Duration) -> Result<Bytes> {
        let transport = &self.hosting.parts.transport;
        let answer = match call {
            Call::Frame => transport.call_for_pipeline(node, kind::PIPELINE_FRAME, payload, timeout).await,
            // A push may wait for backpressure, like the long poll of a watch.
            Call::Query => {
                transport.call(node, Lane::Watch, GroupId::META, kind::PIPELINE_QUERY, payload, timeout).await
            }
        };
        answer.map_err(crate::routing::router::removal_as_shutdown)
    }
}
