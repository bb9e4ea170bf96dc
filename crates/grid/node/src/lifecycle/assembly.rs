//! Builds a node's components from its parts, and connects them.

use super::housekeeping::Housekeeper;
use super::node::Node;
use super::opening::{Stores, listen, open_stores, prepare_dir};
use super::settings::NodeSettings;
use crate::access::{self, Access};
use crate::admin::clock_watch::ClockWatch;
use crate::admin::doctor::Doctor;
use crate::admin::stats::Stats;
use crate::admin::status::Status;
use crate::cluster::bootstrap::{Bootstrap, BootstrapSettings};
use crate::cluster::directory::Directory;
use crate::cluster::identity::IdentityFile;
use crate::cluster::ports::Ports;
use crate::control::meta_store::MetaStore;
use crate::control::movement::Movement;
use crate::control::recovery::{Absence, Recover};
use crate::control::throttle::Throttle;
use crate::control::users::UserMetadata;
use crate::leadership::elections::Elections;
use crate::leadership::parking::Parking;
use crate::replicas::hosting::{Hosting, HostingParts};
use crate::replicas::rollback::Gate;
use crate::routing::links::RouterLinks;
use crate::routing::router::Router;
use crate::tasks::cancelling::Canceller;
use crate::tasks::jobs::Jobs;
use crate::tasks::scatter_step::Mapper;
use crate::watch::Watching;
use crate::watch::replicated_maps::ReplicatedMaps;
use futures::future::BoxFuture;
use keystead_base::config::DEFAULT_PARTITIONS;
use keystead_base::error::Result;
use keystead_net::Listener;
use keystead_net::peer::PeerTransport;
use keystead_partition::compute::Registry;
use keystead_partition::{FeedPool, Memory, TaskRunner};
use keystead_raft::SpoolDir;
use keystead_raft::network::{IncomingSnapshots, Transfers};
use keystead_runtime::{Kinds, Runtime, SavepointSettings};
use keystead_storage::backend::StateBackend;
use keystead_storage::disk::DirLock;
use keystead_storage::log::{Recovery, SharedLog};
use keystead_transactions::Links;
use keystead_transactions::snapshots::Snapshots;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// What a peer is built from.
pub struct NodeParts {
    pub settings: NodeSettings,
    /// Unless this is set, the default partition count yields to that of the other bootstrap peers.
    pub partitions_given: bool,
    /// Whether the peer serves clients without holding partitions.
    pub no_data: bool,
    pub ports: Ports,
    /// Runs the tasks of `registry`.
    pub tasks: Arc<dyn TaskRunner>,
    pub registry: Arc<Registry>,
    /// The kinds of pipeline that the peer can run.
    pub kinds: Kinds,
    pub savepoints: SavepointSettings,
}

type Assembled = (Arc<Node>, Box<dyn Listener>);

/// Opens the data directory and the listener, and builds a node that does not serve yet.
pub(super) fn assemble(mut parts: NodeParts) -> BoxFuture<'static, Result<Assembled>> {
    // Boxed rather than `async`, so that it is compiled once in this crate and not again in every caller.
    Box::pin(async move {
        let data = parts.settings.data.clone();
        let lock = prepare_dir(&parts.ports, &data).await?;
        super::version_check::check(&parts.ports, &parts.settings).await?;
        if parts.no_data {
            super::no_data::prepare(&parts.ports, &mut parts.settings).await?;
        }
        let NodeParts { settings, ports, .. } = &parts;
        let Stores { identity_file, identity, spool, backend, trees, log, recovery } =
            open_stores(ports, settings).await?;
        let directory = Directory::new(&settings.name, identity);
        directory.set_without_data(parts.no_data);
        let (listener, address) = listen(settings, ports, &directory).await?;
        let hosting = hosting(&parts, &directory, log, backend, spool);
        hosting.parts.memory.keep_store(trees);
        let core = Core::new(parts, hosting, identity_file, address);
        let access = core.access(data)?;
        Ok((core.into_node(access, recovery, lock), listener))
    })
}

/// The host of the local replicas, with its transport to other peers.
fn hosting(
    NodeParts { settings, ports, tasks, .. }: &NodeParts,
    directory: &Arc<Directory>,
    log: SharedLog,
    backend: Arc<dyn StateBackend>,
    spool: SpoolDir,
) -> Arc<Hosting> {
    let greeting = directory.clone();
    let greeting = Arc::new(move || greeting.greeting());
    let transport = PeerTransport::new(greeting, ports.network.clone(), directory.clone(), settings.peer.clone());
    transport.announce(log.acknowledged());
    let memory = Memory::new(settings.memory);
    let transfers = Arc::<Transfers>::default();
    Arc::new(Hosting::new(HostingParts {
        memory: memory.clone(),
        ports: ports.clone(),
        directory: directory.clone(),
        data: settings.data.clone(),
        log,
        backend,
        transport: transport.clone(),
        gate: Arc::new(Gate::new(directory.clone(), transport)),
        transfers: transfers.clone(),
        receptions: IncomingSnapshots::new(settings.receptions.clone())
            .spooling(spool, ports.threads.clone())
            .counted(transfers),
        tasks: tasks.clone(),
        group_config: settings.group.clone(),
        network_config: settings.raft_network.clone(),
        executor_config: settings.executor.clone(),
        max_concurrent_changes: settings.starts_at_once,
        feeds: FeedPool::new(settings.watch.feed_limits(memory.limit()), memory),
    }))
}

/// The components that most others use. Its methods build those others.
struct Core {
    parts: NodeParts,
    identity_file: Arc<IdentityFile>,
    address: String,
    directory: Arc<Directory>,
    transport: Arc<PeerTransport>,
    hosting: Arc<Hosting>,
    router: Arc<Router>,
    meta_store: Arc<MetaStore>,
    links: Arc<dyn Links>,
}

impl Core {
    fn new(parts: NodeParts, hosting: Arc<Hosting>, identity_file: Arc<IdentityFile>, address: String) -> Self {
        let (directory, transport) = (hosting.parts.directory.clone(), hosting.parts.transport.clone());
        let router = Arc::new(Router::new(hosting.clone(), directory.clone()));
        let meta_store = Arc::new(MetaStore::new(directory.clone(), router.clone(), hosting.clone()));
        let links = Arc::new(RouterLinks::new(&router));
        directory.links.get_or_init(|| links.clone());
        directory.courier.get_or_init(|| links.clone());
        Core { parts, identity_file, address, directory, transport, hosting, router, meta_store, links }
    }

    fn into_node(self, access: Arc<Access>, recovery: Recovery, lock: Box<dyn DirLock>) -> Arc<Node> {
        let Core { parts: NodeParts { settings, registry, .. }, directory, transport, hosting, router, .. } = &self;
        let stop = CancellationToken::new();
        let watching = Watching::new(hosting.clone(), router.clone(), settings.watch.clone(), stop.clone());
        let (status, bootstrap, movement) = (self.status(), self.bootstrap(), self.movement());
        let clock_watch = Arc::new(ClockWatch::new(status.clone()));
        let mapper = Arc::new(Mapper::new(hosting.clone(), router.clone(), registry.clone()));
        let elections = Arc::new(Elections::new(directory.clone(), hosting.clone(), transport.clone()));
        let jobs = Jobs::new(hosting.clone(), router.clone(), registry.clone());
        let (pipelines, random) = (self.pipelines(), hosting.parts.ports.random.clone());
        Arc::new_cyclic(|myself| Node {
            replicated_maps: ReplicatedMaps::new(directory.clone(), watching.clone(), hosting.parts.memory.clone()),
            canceller: self.canceller(),
            housekeeper: self.housekeeper(&clock_watch),
            doctor: self.doctor(&clock_watch, &movement),
            parking: Arc::new(Parking::new(elections.clone(), settings.parking.clone())),
            snapshots: Snapshots::new(self.links.clone(), move || random.next_u64()),
            throttle: self.throttle(),
            functions: Arc::new(crate::tasks::functions::FunctionCalls::new(transport.clone())),
            redis: Arc::new(crate::redis::Peers::new(hosting.clone(), router.clone(), watching.clone())),
            stats: Arc::new(Stats::new(hosting.clone(), pipelines.clone())),
            recover: self.recover(&access, &bootstrap),
            directory: directory.clone(),
            transport: transport.clone(),
            hosting: hosting.clone(),
            router: router.clone(),
            meta_store: self.meta_store.clone(),
            registry: registry.clone(),
            settings: settings.clone(),
            log: hosting.parts.log.clone(),
            address: self.address.clone(),
            access,
            watching,
            status,
            bootstrap,
            clock_watch,
            movement,
            mapper,
            jobs,
            elections,
            pipelines,
            recovery,
            drain: keystead_net::grpc::Drain::new(&stop, super::node::CALL_OVERTIME),
            stop,
            tables: Default::default(),
            repartitions: Arc::default(),
            myself: myself.clone(),
            ended: watch::Sender::new(None),
            tasks: Mutex::default(),
            lock: Mutex::new(Some(lock)),
        })
    }

    /// `data` is the directory of the audit log.
    fn access(&self, data: PathBuf) -> Result<Arc<Access>> {
        let ports = &self.parts.ports;
        let access = Access::new(access::Parts {
            metadata: Arc::new(UserMetadata {
                store: self.meta_store.clone(),
                router: self.router.clone(),
                status: self.status(),
            }),
            clock: ports.clock.clone(),
            threads: ports.threads.clone(),
            node: self.directory.me(),
            data,
            requires_tls: ports.network.acceptor().requires_tls(),
        });
        access.map(Arc::new)
    }

    fn status(&self) -> Arc<Status> {
        Arc::new(Status {
            directory: self.directory.clone(),
            hosting: self.hosting.clone(),
            router: self.router.clone(),
            transport: self.transport.clone(),
        })
    }

    fn bootstrap(&self) -> Arc<Bootstrap> {
        let NodeParts { settings, partitions_given, ports, .. } = &self.parts;
        Arc::new(Bootstrap {
            settings: BootstrapSettings {
                name: settings.name.clone(),
                address: self.address.clone(),
                zone: settings.zone.clone(),
                weight: settings.weight,
                seeds: settings.seeds.clone(),
                partitions: Some(settings.partitions).filter(|count| *partitions_given || *count != DEFAULT_PARTITIONS),
                replicas: settings.replicas,
            },
            directory: self.directory.clone(),
            file: self.identity_file.clone(),
            transport: self.transport.clone(),
            threads: ports.threads.clone(),
            random: ports.random.clone(),
            clock: ports.clock.clone(),
            network: ports.network.clone(),
            progress: Mutex::default(),
            reported: Mutex::default(),
            changing: tokio::sync::Mutex::new(()),
        })
    }

    fn movement(&self) -> Arc<Movement> {
        let config = self.parts.settings.movement.clone();
        Arc::new(Movement::new(self.directory.clone(), self.meta_store.clone(), config, Arc::default()))
    }

    fn pipelines(&self) -> Arc<Runtime> {
        let code = (self.parts.kinds.clone(), self.parts.savepoints.clone());
        crate::tasks::pipelines::runtime(self.hosting.clone(), self.router.clone(), self.meta_store.clone(), code)
    }

    fn canceller(&self) -> Arc<Canceller> {
        Arc::new(Canceller {
            directory: self.directory.clone(),
            transport: self.transport.clone(),
            cancelled: self.hosting.cancelled.clone(),
        })
    }

    fn housekeeper(&self, clock_watch: &Arc<ClockWatch>) -> Arc<Housekeeper> {
        Arc::new(Housekeeper {
            directory: self.directory.clone(),
            hosting: self.hosting.clone(),
            clock: clock_watch.clone(),
            config: self.parts.settings.housekeeping.clone(),
        })
    }

    fn doctor(&self, clock_watch: &Arc<ClockWatch>, movement: &Arc<Movement>) -> Arc<Doctor> {
        let (directory, hosting, transport) = (self.directory.clone(), self.hosting.clone(), self.transport.clone());
        Arc::new(Doctor::new(directory, hosting, clock_watch.clone(), movement.clone(), transport))
    }

    fn throttle(&self) -> Arc<Throttle> {
        Arc::new(Throttle {
            hosting: self.hosting.clone(),
            directory: self.directory.clone(),
            config: self.parts.settings.budget.clone(),
            p99: Default::default(),
        })
    }

    fn recover(&self, access: &Arc<Access>, bootstrap: &Arc<Bootstrap>) -> Arc<Recover> {
        let replace_after = self.parts.settings.movement.replace_after;
        Arc::new(Recover {
            directory: self.directory.clone(),
            access: access.clone(),
            hosting: self.hosting.clone(),
            meta_store: self.meta_store.clone(),
            bootstrap: bootstrap.clone(),
            transport: self.transport.clone(),
            absence: Absence::new(self.directory.clone(), self.hosting.clone(), replace_after),
            one: tokio::sync::Mutex::new(()),
            failed: Mutex::default(),
        })
    }
}
