//! A running peer: its components, its start and its orderly shutdown.

use super::assembly::{NodeParts, assemble};
use super::housekeeping::{Housekeeper, HousekeepingConfig};
use super::peer_calls::PeerCalls;
use super::settings::NodeSettings;
use crate::access::Access;
use crate::admin::clock_watch::ClockWatch;
use crate::admin::doctor::Doctor;
use crate::admin::stats::Stats;
use crate::admin::status::Status;
use crate::cluster::bootstrap::Bootstrap;
use crate::cluster::directory::Directory;
use crate::cluster::ports::Ports;
use crate::control::meta_store::MetaStore;
use crate::control::movement::Movement;
use crate::control::recovery::Recover;
use crate::control::throttle::Throttle;
use crate::control::users::{COPY_FILE, UserFollower};
use crate::leadership::elections::Elections;
use crate::leadership::parking::Parking;
use crate::replicas::hosting::Hosting;
use crate::replicas::memory_keeper::MemoryKeeper;
use crate::routing::router::Router;
use crate::tasks::cancelling::Canceller;
use crate::tasks::jobs::Jobs;
use crate::tasks::scatter_step::Mapper;
use crate::watch::Watching;
use crate::watch::replicated_maps::ReplicatedMaps;
use futures::future::BoxFuture;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_net::Listener;
use keystead_net::grpc::{self, Routes};
use keystead_net::peer::PeerTransport;
use keystead_partition::TaskRunner;
use keystead_partition::compute::Registry;
use keystead_runtime::{Kinds, Runtime, SavepointSettings};
use keystead_storage::disk::DirLock;
use keystead_storage::log::{Recovery, SharedLog};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Timeout for the leadership transfers at shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for in-flight requests at shutdown.
const IN_FLIGHT_TIMEOUT: Duration = Duration::from_secs(2);

/// Further time for an unanswered gRPC call at shutdown: the default deadline. A plain client would not repeat it.
pub(super) const CALL_OVERTIME: Duration = Duration::from_secs(10);

/// How a peer terminated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It was shut down on request.
    Stopped,
    /// It stopped because of a fatal error.
    Failed(Error),
}

/// A replica's id, applied index and rows.
pub type ReplicaRows = (ReplicaId, u64, Vec<(bytes::Bytes, bytes::Bytes)>);

/// A running peer.
pub struct Node {
    pub access: Arc<Access>,
    pub directory: Arc<Directory>,
    pub hosting: Arc<Hosting>,
    pub router: Arc<Router>,
    pub(crate) watching: Arc<Watching>,
    pub(crate) replicated_maps: Arc<ReplicatedMaps>,
    pub meta_store: Arc<MetaStore>,
    pub(crate) status: Arc<Status>,
    pub settings: NodeSettings,
    pub(crate) bootstrap: Arc<Bootstrap>,
    pub(crate) housekeeper: Arc<Housekeeper>,
    pub(crate) clock_watch: Arc<ClockWatch>,
    pub(crate) movement: Arc<Movement>,
    pub(crate) repartitions: Arc<crate::control::repartition::RepartitionStats>,
    pub doctor: Arc<Doctor>,
    pub stats: Arc<Stats>,
    pub tables: crate::admin::metrics::TableStats,
    pub snapshots: keystead_transactions::snapshots::Snapshots,
    pub(crate) throttle: Arc<Throttle>,
    pub(crate) recover: Arc<Recover>,
    pub(crate) canceller: Arc<Canceller>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) mapper: Arc<Mapper>,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) parking: Arc<Parking>,
    pub pipelines: Arc<Runtime>,
    pub functions: Arc<crate::tasks::functions::FunctionCalls>,
    pub(crate) redis: Arc<crate::redis::Peers>,
    /// A handle to this node, for background work that outlives the call that started it.
    pub(crate) myself: Weak<Node>,
    pub(super) transport: Arc<PeerTransport>,
    pub(crate) log: SharedLog,
    pub(super) address: String,
    pub(crate) recovery: Recovery,
    pub stop: CancellationToken,
    pub(super) drain: grpc::Drain,
    pub(super) ended: watch::Sender<Option<Ended>>,
    pub(super) tasks: Mutex<Vec<clock::JoinHandle<()>>>,
    pub(super) lock: Mutex<Option<Box<dyn DirLock>>>,
}

impl Node {
    /// Starts a peer and serves at its address. `routes` builds the client-facing services; the peer-to-peer service is
    /// added to them. Bootstrap or joining continues in the background: see `wait_ready`.
    ///
    /// # Errors
    /// `DataDirBusy`, `ProtocolMismatch` among peers of another version, unrepairable corruption, or a failure to
    /// listen on the address.
    pub async fn start(
        settings: NodeSettings,
        ports: Ports,
        tasks: Arc<dyn TaskRunner>,
        registry: Arc<Registry>,
        routes: impl FnOnce(Arc<Node>) -> Result<Routes>,
    ) -> Result<Arc<Self>> {
        let (kinds, savepoints) = (Kinds::new(), SavepointSettings::default());
        let parts =
            NodeParts { settings, partitions_given: false, no_data: false, ports, tasks, registry, kinds, savepoints };
        Node::start_from(parts, routes).await
    }

    /// As [`Node::start`], with everything that a peer can be given.
    pub async fn start_from(parts: NodeParts, routes: impl FnOnce(Arc<Node>) -> Result<Routes>) -> Result<Arc<Self>> {
        let (node, listener) = assemble(parts).await?;
        node.serve(listener, routes(node.clone())?);
        node.spawn_workers();
        Ok(node)
    }

    fn spawn_workers(self: &Arc<Self>) {
        let parts = &self.hosting.parts;
        let users = UserFollower {
            access: self.access.clone(),
            store: self.meta_store.clone(),
            ports: parts.ports.clone(),
            copy: self.settings.data.join(COPY_FILE),
        };
        self.keep(clock::spawn(async move { users.work().await }));
        let jobs = self.jobs.clone();
        self.keep(clock::spawn(async move { jobs.work().await }));
        let throttle = self.throttle.clone();
        self.keep(clock::spawn(async move { throttle.work().await }));
        if parts.memory.limit().is_some() {
            let keeper = MemoryKeeper::new(parts.memory.clone());
            self.keep(clock::spawn(keeper.disk_keeper().work()));
            self.keep(clock::spawn(keeper.work()));
        }
        if keystead_util::PROCESS_MEMORY.has_limit() {
            self.keep(clock::spawn(crate::replicas::resident::watch(parts.ports.threads.clone())));
        }
        let node = self.clone();
        self.keep(clock::spawn(async move { node.supervise().await }));
    }

    pub(crate) fn keep(&self, task: clock::JoinHandle<()>) {
        self.tasks.lock().push(task);
    }

    fn serve(&self, listener: Box<dyn Listener>, routes: Routes) {
        let calls = PeerCalls {
            bootstrap: self.bootstrap.clone(),
            hosting: self.hosting.clone(),
            router: self.router.clone(),
            watching: self.watching.clone(),
            meta_store: self.meta_store.clone(),
            status: self.status.clone(),
            mapper: self.mapper.clone(),
            doctor: self.doctor.clone(),
            stats: self.stats.clone(),
            parking: self.parking.clone(),
            recover: self.recover.clone(),
            pipelines: self.pipelines.clone(),
            functions: self.functions.clone(),
            redis: self.redis.clone(),
            access: self.access.clone(),
        };
        let services = grpc::Services { routes, raw: Some(self.transport.service(Arc::new(calls))) };
        let (config, drain) = (self.settings.peer.grpc.clone(), self.drain.clone());
        let access = self.access.clone();
        let needs_login = Box::new(move || !access.is_open());
        self.keep(clock::spawn(grpc::serve_until_drained(
            listener,
            self.acceptor(),
            services,
            config,
            drain,
            needs_login,
        )));
    }

    /// Applies this peer's TLS mode to accepted connections.
    pub fn acceptor(&self) -> keystead_net::Acceptor {
        self.hosting.parts.ports.network.acceptor()
    }

    /// The address at which clients and peers reach this peer.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// This peer's node id.
    pub fn id(&self) -> NodeId {
        self.directory.me()
    }

    /// Waits until the peer terminates.
    pub async fn ended(&self) -> Ended {
        let mut ended = self.ended.subscribe();
        match ended.wait_for(Option::is_some).await {
            Ok(ended) => ended.clone().unwrap_or(Ended::Stopped),
            Err(_) => Ended::Stopped,
        }
    }

    pub(crate) fn fail(&self, mut error: Error) {
        if error.code == Code::MemberRemoved && self.directory.is_without_data() {
            // It has asked for that.
            if self.directory.is_stopping() {
                return;
            }
            error = Error::new(error.code, "this peer was removed from the grid, or was unreachable for too long")
                .remedy("start it again; a peer without data joins as a new member");
        }
        tracing::error!(%error, "the peer is stopping after a fatal error");
        self.ended.send_if_modified(|ended| {
            let first = ended.is_none();
            if first {
                *ended = Some(Ended::Failed(error));
            }
            first
        });
        self.stop.cancel();
    }

    /// Transfers all leaderships, announces the departure to the other peers, and stops cleanly.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.transfer_leaderships_and_stop())
    }

    async fn transfer_leaderships_and_stop(&self) {
        // From here on the peer reports that it is not ready, and no leadership is transferred to it.
        self.directory.set_stopping();
        self.housekeeper.transfer_all_leaderships(TRANSFER_TIMEOUT).await;
        // Keep forwarding requests to the new leaders until all other peers know that this one is leaving.
        if let Some(gossip) = self.directory.gossip() {
            gossip.leave().await;
        }
        self.stop.cancel();
        futures::future::join(self.drain.ended(), self.router.settled(IN_FLIGHT_TIMEOUT)).await;
        self.leave_if_without_data().await;
        self.stop().await;
        self.ended.send_if_modified(|ended| ended.is_none().then(|| *ended = Some(Ended::Stopped)).is_some());
    }

    async fn stop(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock());
        // The first task is the server. It is not aborted: it exits after finishing its in-flight requests.
        let mut tasks = tasks.into_iter();
        let server = tasks.next();
        tasks.for_each(|task| task.abort());
        self.jobs.stop();
        self.stop.cancel();
        self.transport.shutdown();
        self.hosting.stop_all().await;
        if let Some(server) = server {
            let _ = clock::timeout(Duration::from_secs(3), server).await;
        }
        self.access.flush_audit_log().await;
        self.log.shutdown().await;
        self.lock.lock().take();
    }

    /// A group's voters according to the local replica; empty if there is no local replica.
    pub fn votes_in(&self, group: GroupId) -> Vec<ReplicaId> {
        let hosted = self.hosting.get(group);
        hosted.map(|hosted| hosted.group.status().voters.keys().copied().collect()).unwrap_or_default()
    }

    /// The groups whose local replicas are parked, and whether each is the leader.
    pub fn parked(&self) -> Vec<(GroupId, bool)> {
        let parked = self.hosting.all().into_iter().filter(|(_, hosted)| hosted.group.is_parked());
        parked.map(|(group, hosted)| (group, hosted.leadership().is_me)).collect()
    }

    /// The term in which this peer leads a group, if it does.
    pub fn leads(&self, group: GroupId) -> Option<u64> {
        let leadership = self.hosting.get(group)?.leadership();
        leadership.is_me.then_some(leadership.term)
    }

    /// The number of peers that gossip considers alive, including this one.
    pub fn living(&self) -> usize {
        self.directory.live().len()
    }

    /// The index up to which the local replica of a group has purged its log; 0 if there is no local replica.
    pub fn purged_to(&self, group: GroupId) -> u64 {
        self.hosting.get(group).map_or(0, |hosted| hosted.group.status().purged)
    }

    /// Subscribes to this node's copy of the cluster metadata; for tests.
    pub fn watch_facts(&self) -> tokio::sync::watch::Receiver<Arc<keystead_meta::MetaView>> {
        self.directory.watch_view()
    }

    /// The id, applied index and ordered rows of a group's local replica; for tests.
    pub fn replica_rows(&self, group: GroupId) -> Option<ReplicaRows> {
        let hosted = self.hosting.get(group)?;
        let applied = *hosted.state.applied_index().borrow();
        let rows = hosted.state.scan(&[], None, usize::MAX).ok()?;
        Some((hosted.group.replica(), applied, rows))
    }

    /// The housekeeping settings; for tests.
    pub fn housekeeping(&self) -> &HousekeepingConfig {
        &self.settings.housekeeping
    }

    /// Network traffic to other peers, by frame kind.
    pub fn network_stats(&self) -> Vec<keystead_net::peer::KindStats> {
        self.transport.stats()
    }

    /// The number of entry reads that this peer forwarded to other peers, as counted by the transport. Tasks cause
    /// none, because they read only their own slot, which is local.
    pub fn remote_state_reads(&self) -> u64 {
        let reads = |stats: &keystead_net::peer::KindStats| stats.kind == crate::cluster::wire::kind::FORWARD_READ;
        self.transport.stats().iter().filter(|stats| reads(stats)).map(|stats| stats.frames_out).sum()
    }

    /// The shared log's counters.
    pub fn log_stats(&self) -> keystead_storage::log::LogStats {
        self.log.stats()
    }
}
