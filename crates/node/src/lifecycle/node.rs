//! A running peer: construction from its ports, supervision and orderly shutdown.

use super::housekeeping::{Housekeeper, HousekeepingConfig};
use super::opening::{backend_is_recorded, listen, open_backend, open_identity, open_log, open_spool, prepare_dir};
use super::peer_calls::PeerCalls;
use super::settings::NodeSettings;
use crate::access::{self, Access};
use crate::admin::clock_watch::ClockWatch;
use crate::admin::doctor::Doctor;
use crate::admin::stats::Stats;
use crate::admin::status::Status;
use crate::cluster::bootstrap::{Bootstrap, BootstrapSettings};
use crate::cluster::directory::Directory;
use crate::cluster::ports::Ports;
use crate::control::meta_store::MetaStore;
use crate::control::movement::{Movement, MovementStats};
use crate::control::recovery::{Absence, Recover};
use crate::control::throttle::Throttle;
use crate::control::users::{COPY_FILE, UserFollower, UserMetadata};
use crate::leadership::elections::Elections;
use crate::leadership::parking::Parking;
use crate::replicas::hosting::{Hosting, HostingParts};
use crate::replicas::memory_keeper::MemoryKeeper;
use crate::replicas::rollback;
use crate::replicas::rollback::Gate;
use crate::routing::router::Router;
use crate::tasks::cancelling::Canceller;
use crate::tasks::jobs::Jobs;
use crate::tasks::scatter_step::Mapper;
use crate::watch::Watching;
use crate::watch::replicated_maps::ReplicatedMaps;
use futures::future::BoxFuture;
use keystead_base::clock::{self, ThreadKind, run_on};
use keystead_base::config::DEFAULT_PARTITIONS;
use keystead_base::error::{Error, Result};
use keystead_base::types::{GroupId, NodeId, ReplicaId};
use keystead_net::Listener;
use keystead_net::grpc::{self, Routes};
use keystead_net::peer::PeerTransport;
use keystead_partition::compute::Registry;
use keystead_partition::{FeedPool, Memory, TaskRunner};
use keystead_raft::network::{IncomingSnapshots, Transfers};
use keystead_runtime::{Kinds, Runtime};
use keystead_storage::disk::DirLock;
use keystead_storage::log::{Recovery, SharedLog};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Timeout for the leadership transfers at shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

/// Timeout for in-flight requests at shutdown.
const IN_FLIGHT_TIMEOUT: Duration = Duration::from_secs(2);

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
    pub(crate) doctor: Arc<Doctor>,
    pub stats: Arc<Stats>,
    pub(crate) throttle: Arc<Throttle>,
    pub(crate) recover: Arc<Recover>,
    pub(crate) canceller: Arc<Canceller>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) mapper: Arc<Mapper>,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) elections: Arc<Elections>,
    pub(crate) parking: Arc<Parking>,
    pub pipelines: Arc<Runtime>,
    pub(crate) redis: Arc<crate::redis::Peers>,
    /// Set by `GridBuilder::allow_small_map_limits`.
    pub allows_small_map_limits: std::sync::atomic::AtomicBool,
    /// A handle to this node, for background work that outlives the call that started it.
    pub(crate) myself: Weak<Node>,
    transport: Arc<PeerTransport>,
    pub(crate) log: SharedLog,
    address: String,
    pub(crate) recovery: Recovery,
    pub stop: CancellationToken,
    ended: watch::Sender<Option<Ended>>,
    tasks: Mutex<Vec<clock::JoinHandle<()>>>,
    lock: Mutex<Option<Box<dyn DirLock>>>,
}

impl Node {
    /// Starts a peer and serves at its address. `routes` builds the client-facing services; the peer-to-peer service is
    /// added to them. Bootstrap or joining continues in the background: see `wait_ready`.
    ///
    /// # Errors
    /// `DataDirBusy`, unrepairable corruption, or a failure to listen on the address.
    pub async fn start(
        settings: NodeSettings,
        ports: Ports,
        tasks: Arc<dyn TaskRunner>,
        registry: Arc<Registry>,
        routes: impl FnOnce(Arc<Node>) -> Result<Routes>,
    ) -> Result<Arc<Self>> {
        Box::pin(Node::start_with_pipelines(
            settings,
            false,
            ports,
            tasks,
            (registry, Kinds::new(), Default::default()),
            routes,
        ))
        .await
    }

    /// As [`Node::start`], with the code of pipelines. The default partition count yields to the other founders'
    /// unless `partitions_given` is set.
    pub async fn start_with_pipelines(
        settings: NodeSettings,
        partitions_given: bool,
        ports: Ports,
        tasks: Arc<dyn TaskRunner>,
        (registry, kinds, savepoints): (Arc<Registry>, Kinds, keystead_runtime::SavepointSettings),
        routes: impl FnOnce(Arc<Node>) -> Result<Routes>,
    ) -> Result<Arc<Self>> {
        let lock = prepare_dir(&ports, &settings.data).await?;
        let (file, mut identity) = open_identity(&ports, &settings.data).await?;
        let spool = open_spool(&ports, &settings.data).await?;
        // Open both concurrently: they account for most of the reads of a restart.
        let opened =
            futures::future::join(open_backend(&ports, &settings.data), open_log(&ports, &settings, &identity));
        let (backend, log) = opened.await;
        let (backend, (log, recovery)) = (backend?, log?);
        backend_is_recorded(&identity, backend.name(), &settings.data)?;
        (identity.log_created, identity.backend) = (true, Some(backend.name().to_owned()));
        rollback::check_start(&mut identity, log.opened_at(), &settings, &ports).await?;
        identity.history.address = Some(settings.advertise.clone().unwrap_or_else(|| settings.listen.clone()));
        let (saved, copy) = (file.clone(), identity.clone());
        run_on(&ports.threads, ThreadKind::Backend, move || saved.save(&copy)).await??;
        let directory = Directory::new(&settings.name, identity);
        let (listener, address) = listen(&settings, &ports, &directory).await?;
        let greeting = directory.clone();
        let transport = PeerTransport::new(
            Arc::new(move || greeting.greeting()),
            ports.network.clone(),
            directory.clone(),
            settings.peer.clone(),
        );
        transport.announce(log.acknowledged());
        let memory = Memory::new(settings.memory);
        let transfers = Arc::<Transfers>::default();
        let hosting = Arc::new(Hosting::new(HostingParts {
            memory: memory.clone(),
            ports: ports.clone(),
            directory: directory.clone(),
            data: settings.data.clone(),
            log: log.clone(),
            backend,
            transport: transport.clone(),
            gate: Arc::new(Gate::new(directory.clone(), transport.clone())),
            transfers: transfers.clone(),
            receptions: IncomingSnapshots::new(settings.receptions.clone())
                .spooling(spool, ports.threads.clone())
                .counted(transfers.clone()),
            tasks,
            group_config: settings.group.clone(),
            network_config: settings.raft_network.clone(),
            executor_config: settings.executor.clone(),
            max_concurrent_changes: settings.starts_at_once,
            feeds: FeedPool::new(settings.watch.feed_limits(memory.limit()), memory.clone()),
        }));
        let router = Arc::new(Router::new(hosting.clone(), directory.clone()));
        let stop = CancellationToken::new();
        let watching = Watching::new(hosting.clone(), router.clone(), settings.watch.clone(), stop.clone());
        let replicated_maps = ReplicatedMaps::new(directory.clone(), watching.clone(), memory.clone());
        let meta_store = Arc::new(MetaStore::new(directory.clone(), router.clone(), hosting.clone()));
        let status = Arc::new(Status {
            directory: directory.clone(),
            hosting: hosting.clone(),
            router: router.clone(),
            transport: transport.clone(),
        });
        let bootstrap = Arc::new(Bootstrap {
            settings: BootstrapSettings {
                name: settings.name.clone(),
                address: address.clone(),
                zone: settings.zone.clone(),
                weight: settings.weight,
                seeds: settings.seeds.clone(),
                partitions: Some(settings.partitions).filter(|count| partitions_given || *count != DEFAULT_PARTITIONS),
                replicas: settings.replicas,
            },
            directory: directory.clone(),
            file,
            transport: transport.clone(),
            threads: ports.threads.clone(),
            random: ports.random.clone(),
            clock: ports.clock.clone(),
            network: ports.network.clone(),
            progress: Mutex::default(),
            reported: Mutex::default(),
            changing: tokio::sync::Mutex::new(()),
        });
        let clock_watch = Arc::new(ClockWatch::new(status.clone()));
        let canceller = Arc::new(Canceller {
            directory: directory.clone(),
            transport: transport.clone(),
            cancelled: hosting.cancelled.clone(),
        });
        let housekeeper = Arc::new(Housekeeper {
            directory: directory.clone(),
            hosting: hosting.clone(),
            clock: clock_watch.clone(),
            config: settings.housekeeping.clone(),
        });
        let mapper = Arc::new(Mapper::new(hosting.clone(), router.clone(), registry.clone()));
        let elections = Arc::new(Elections::new(directory.clone(), hosting.clone(), transport.clone()));
        let jobs = Jobs::new(hosting.clone(), router.clone(), registry.clone());
        let movement = Arc::new(Movement::new(
            directory.clone(),
            meta_store.clone(),
            settings.movement.clone(),
            Arc::new(MovementStats::default()),
        ));
        let (seen, held, watched) = (directory.clone(), hosting.clone(), clock_watch.clone());
        let doctor = Arc::new(Doctor::new(seen, held, watched, movement.clone(), transport.clone()));
        let parking = Arc::new(Parking::new(elections.clone(), settings.parking.clone()));
        let throttle = Arc::new(Throttle {
            hosting: hosting.clone(),
            directory: directory.clone(),
            config: settings.budget.clone(),
            p99: Default::default(),
        });
        let pipelines =
            crate::tasks::pipelines::runtime(hosting.clone(), router.clone(), meta_store.clone(), (kinds, savepoints));
        let redis = Arc::new(crate::redis::Peers::new(hosting.clone(), router.clone()));
        let stats = Arc::new(Stats::new(hosting.clone(), pipelines.clone()));
        let access = Arc::new(Access::new(access::Parts {
            metadata: Arc::new(UserMetadata { store: meta_store.clone(), router: router.clone() }),
            clock: ports.clock.clone(),
            threads: ports.threads.clone(),
            node: directory.me(),
            data: settings.data.clone(),
            requires_tls: ports.network.acceptor().requires_tls(),
        })?);
        let copy = settings.data.join(COPY_FILE);
        let recover = Arc::new(Recover {
            directory: directory.clone(),
            access: access.clone(),
            hosting: hosting.clone(),
            meta_store: meta_store.clone(),
            bootstrap: bootstrap.clone(),
            transport: transport.clone(),
            absence: Absence::new(directory.clone(), hosting.clone(), settings.movement.replace_after),
            one: tokio::sync::Mutex::new(()),
            failed: Mutex::default(),
        });
        let users = UserFollower { access: access.clone(), store: meta_store.clone(), ports: ports.clone(), copy };
        let node = Arc::new_cyclic(|myself| Node {
            access,
            stats,
            redis,
            directory,
            hosting,
            router,
            watching,
            replicated_maps,
            meta_store,
            status,
            settings,
            bootstrap,
            housekeeper,
            clock_watch,
            movement,
            doctor,
            throttle,
            recover,
            canceller,
            mapper,
            jobs,
            elections,
            parking,
            pipelines,
            registry,
            allows_small_map_limits: false.into(),
            myself: myself.clone(),
            transport,
            log,
            address,
            recovery,
            stop,
            ended: watch::Sender::new(None),
            tasks: Mutex::default(),
            lock: Mutex::new(Some(lock)),
        });
        node.serve(listener, routes(node.clone())?);
        node.keep(clock::spawn(async move { users.work().await }));
        let jobs = node.jobs.clone();
        node.keep(clock::spawn(async move { jobs.work().await }));
        let throttle = node.throttle.clone();
        node.keep(clock::spawn(async move { throttle.work().await }));
        if memory.limit().is_some() {
            node.keep(clock::spawn(MemoryKeeper::new(memory).work()));
        }
        let living = node.clone();
        node.keep(clock::spawn(async move { living.supervise().await }));
        Ok(node)
    }

    pub(crate) fn keep(&self, task: clock::JoinHandle<()>) {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner).push(task);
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
            redis: self.redis.clone(),
        };
        let services = grpc::Services { routes, raw: Some(self.transport.service(Arc::new(calls))) };
        let (config, stop) = (self.settings.peer.grpc.clone(), self.stop.clone());
        self.keep(clock::spawn(grpc::serve_with(listener, self.acceptor(), services, config, stop.cancelled_owned())));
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

    pub(crate) fn fail(&self, error: Error) {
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
        self.router.settled(IN_FLIGHT_TIMEOUT).await;
        self.stop().await;
        self.ended.send_if_modified(|ended| ended.is_none().then(|| *ended = Some(Ended::Stopped)).is_some());
    }

    async fn stop(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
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
        self.lock.lock().unwrap_or_else(PoisonError::into_inner).take();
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
