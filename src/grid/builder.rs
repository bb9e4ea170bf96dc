//! Configures and starts an embedded peer.

use super::Grid;
use crate::compute::{
    JobContext, PartitionContext, Registry, RunnerConfig, Scatter, TaskContext, TaskError, ThreadPoolRunner,
};
use crate::config::{Backend, Listeners, NodeConfig, Protocol, address_list, check_listeners, default_name};
use crate::error::{Code, Error, Result};
use crate::stream::engine::Factory;
use crate::stream::{self, Kinds, Pipeline};
use futures::future::BoxFuture;
use keystead_graph::job;
use keystead_meta::TaskMark;
use keystead_net::open_files_limit;
use keystead_node::{Node, NodeParts, NodeSettings, Ports};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::type_name;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64;

type Adjust = Box<dyn FnOnce(&mut NodeSettings) + Send>;

/// Configures an embedded peer.
pub struct GridBuilder {
    config: NodeConfig,
    /// Whether these were set explicitly, even if to their defaults.
    name_given: bool,
    partitions_given: bool,
    registry: Result<Registry>,
    /// The declared version and the type fingerprint of each task.
    marks: BTreeMap<String, TaskMark>,
    pipelines: Vec<(String, Factory)>,
    savepoints: stream::SavepointSettings,
    ports: Option<Ports>,
    temporary: bool,
    no_data: bool,
    adjust: Option<Adjust>,
    log_limit: Option<u64>,
    listeners: Listeners,
    pub(super) secrets: super::secrets::PeerSecrets,
    pub(super) sql: super::sql::Setup,
    pub(super) tls: super::tls::Setup,
    pub(super) http_hosts: Vec<String>,
    pub(super) audit_log: Option<PathBuf>,
    pub(super) workers: keystead_workers::Options,
}

impl Default for GridBuilder {
    fn default() -> Self {
        GridBuilder {
            config: NodeConfig::default(),
            name_given: false,
            partitions_given: false,
            registry: Registry::with_builtins(),
            marks: BTreeMap::new(),
            pipelines: Vec::new(),
            savepoints: Default::default(),
            ports: None,
            temporary: false,
            no_data: false,
            adjust: None,
            log_limit: None,
            listeners: Listeners::new(),
            secrets: Default::default(),
            sql: super::sql::Setup::default(),
            tls: super::tls::Setup::default(),
            http_hosts: Vec::new(),
            audit_log: None,
            workers: Default::default(),
        }
    }
}

impl GridBuilder {
    /// Replaces the whole configuration.
    #[must_use]
    pub fn config(mut self, config: NodeConfig) -> Self {
        (self.config, self.name_given, self.partitions_given) = (config, false, false);
        self
    }

    /// The peer's name; by default it is derived from the peer's address.
    #[must_use]
    pub fn name(mut self, name: &str) -> Self {
        self.config.name = name.to_owned();
        self.name_given = true;
        self
    }

    /// Where to listen; port 0 picks a free one for a grid of one.
    #[must_use]
    pub fn listen(mut self, address: &str) -> Self {
        self.config.listen = address.to_owned();
        self
    }

    pub(crate) fn listener(mut self, protocol: Protocol, address: &str) -> Self {
        self.listeners.insert(protocol, address.to_owned());
        self
    }

    /// Addresses to find the grid by; see [`NodeConfig::seeds`].
    #[must_use]
    pub fn seeds<S: Into<String>>(mut self, seeds: impl IntoIterator<Item = S>) -> Self {
        self.config.seeds = seeds.into_iter().map(Into::into).collect();
        self
    }

    /// The data directory.
    #[must_use]
    pub fn data(mut self, dir: impl Into<PathBuf>) -> Self {
        self.config.data = dir.into();
        self
    }

    /// Pins the partitions of a new grid, which otherwise chooses their number. An existing grid keeps its count; the peer logs a warning if that differs.
    #[must_use]
    pub fn partitions(mut self, partitions: u32) -> Self {
        self.config.partitions = partitions;
        self.partitions_given = true;
        self
    }

    /// Replicas per partition of a new grid.
    #[must_use]
    pub fn replicas(mut self, replicas: u32) -> Self {
        self.config.replicas = replicas;
        self
    }

    /// Keeps state in RAM and writes it back to files in a temporary directory that is removed with the peer.
    /// For tests and caches.
    #[must_use]
    pub fn memory(mut self) -> Self {
        self.config.backend = Backend::Memory;
        self.temporary = true;
        self
    }

    /// Joins the grid at the seeds as a peer that serves clients and queries, but holds no partition and never votes.
    /// Every start is a new member, which the grid removes when it has stopped.
    #[must_use]
    pub fn no_data(mut self) -> Self {
        self.no_data = true;
        self
    }

    /// Registers a task: a function that runs on the leader of its key's partition, with serde input and output.
    #[must_use]
    pub fn task<In, Out, F>(mut self, name: &str, handler: F) -> Self
    where
        In: DeserializeOwned,
        Out: Serialize,
        F: Fn(&mut TaskContext<'_>, In) -> std::result::Result<Out, TaskError> + Send + Sync + 'static,
        In: 'static,
        Out: 'static,
    {
        let types = [type_name::<In>(), type_name::<Out>(), type_name::<F>()].join(" ");
        self.mark(name).fingerprint = xxh3_64(types.as_bytes());
        self.register(|registry| registry.register(name, handler))
    }

    /// Registers a partition task, which [`Grid::broadcast`] runs once on every partition.
    #[must_use]
    pub fn partition_task<In, Out, F>(self, name: &str, handler: F) -> Self
    where
        In: DeserializeOwned + 'static,
        Out: Serialize + 'static,
        F: Fn(&mut PartitionContext<'_, '_>, In) -> std::result::Result<Out, TaskError> + Send + Sync + 'static,
    {
        self.register(|registry| registry.register_partition(name, handler))
    }

    /// Registers a background task: it runs on a partition's leader, may take long, and is restarted on another peer if
    /// its peer fails.
    #[must_use]
    pub fn job<In, Out, F, R>(self, name: &str, handler: F) -> Self
    where
        In: DeserializeOwned + Send + 'static,
        Out: Serialize + 'static,
        F: Fn(JobContext, In) -> R + Send + Sync + 'static,
        R: Future<Output = std::result::Result<Out, TaskError>> + Send + 'static,
    {
        self.register(|registry| registry.register_job(name, handler))
    }

    /// Registers a scatter: a step on every partition, combined on each peer, and reduced.
    #[must_use]
    pub fn scatter(self, name: &str, scatter: impl Scatter) -> Self {
        self.register(|registry| registry.register_scatter(name, scatter))
    }

    /// Registers a kind of pipeline. `define` describes it from the arguments of a launch; it runs on every peer, and
    /// must describe the same stages and states on each.
    #[must_use]
    pub fn pipeline<A, F>(self, kind: &str, define: F) -> Self
    where
        A: DeserializeOwned + 'static,
        F: Fn(&Pipeline, A) + Send + Sync + 'static,
    {
        self.dataflow(kind, stream::factory(define))
    }

    /// Registers a kind of pipeline that is built on the untyped [`engine`](crate::stream::engine) layer.
    #[must_use]
    pub fn dataflow(mut self, kind: &str, factory: Factory) -> Self {
        self.pipelines.push((kind.to_owned(), factory));
        self
    }

    /// Where savepoints and checkpoints go unless a request names a directory: a store's URL or an absolute path.
    #[must_use]
    pub fn savepoint_dir(mut self, url: impl Into<String>) -> Self {
        self.savepoints.directory = Some(url.into());
        self
    }

    /// Replaces the stores that savepoints are kept in, for example with the simulator's.
    #[must_use]
    pub fn stores(mut self, stores: Arc<dyn stream::store::Stores>) -> Self {
        self.savepoints.stores = stores;
        self
    }

    /// Sets an example JSON payload for a task. It is shown to callers that send an invalid payload.
    #[must_use]
    pub fn example(self, name: &str, json: &str) -> Self {
        self.register(|registry| {
            registry.example(name, json);
            Ok(())
        })
    }

    fn register(mut self, register: impl FnOnce(&mut Registry) -> Result<()>) -> Self {
        if let Ok(registry) = &mut self.registry
            && let Err(error) = register(registry)
        {
            self.registry = Err(error);
        }
        self
    }

    /// Declares this program's version of a task; the default is 1. Once a peer registers a later version, leadership
    /// moves to peers that have it.
    #[must_use]
    pub fn task_version(mut self, name: &str, version: u32) -> Self {
        self.mark(name).version = version;
        self
    }

    fn mark(&mut self, name: &str) -> &mut TaskMark {
        let new = || TaskMark { name: name.to_owned(), version: 1, fingerprint: 0 };
        self.marks.entry(name.to_owned()).or_insert_with(new)
    }

    /// Replaces the system ports, for example with the simulator's.
    #[must_use]
    #[doc(hidden)]
    pub fn ports(mut self, ports: Ports) -> Self {
        self.ports = Some(ports);
        self
    }

    /// Adjusts the timeouts and limits of the node's components before it starts.
    #[must_use]
    pub fn adjust(mut self, adjust: impl FnOnce(&mut NodeSettings) + Send + 'static) -> Self {
        self.adjust = Some(Box::new(adjust));
        self
    }

    /// RAM for the state, in bytes; see [`NodeConfig::memory_limit`].
    #[must_use]
    pub fn memory_limit(mut self, bytes: u64) -> Self {
        self.config.memory_limit = Some(bytes);
        self
    }

    /// Disk space for the log, in bytes: at least 128 MiB, 2 GiB by default. The peer writes back and purges early
    /// enough to stay below it, provided it holds about five seconds of writes.
    #[must_use]
    pub fn log_limit(mut self, bytes: u64) -> Self {
        self.log_limit = Some(bytes);
        self
    }

    /// Starts the peer. It accepts connections when this returns; use `wait_ready` to wait for the grid.
    ///
    /// # Errors
    /// If the configuration is invalid, or the address or the data directory is in use.
    pub fn start(self) -> BoxFuture<'static, Result<Grid>> {
        // Not `async`, so that the peer code is compiled once in this crate instead of in every calling crate.
        Box::pin(self.started())
    }

    async fn started(mut self) -> Result<Grid> {
        let mut registry = self.registry?;
        let mut kinds = pipeline_kinds(self.pipelines)?;
        let directory = match self.temporary {
            true => Some(tempfile::tempdir().map_err(|error| {
                Error::new(Code::DiskFailed, format!("no temporary directory could be made: {error}"))
            })?),
            false => None,
        };
        if let Some(directory) = &directory {
            self.config.data = directory.path().to_owned();
        }
        self.config.seeds = address_list(&self.config.seeds);
        let address = self.config.advertise.as_ref().unwrap_or(&self.config.listen);
        if !self.name_given && self.config.name == NodeConfig::default().name && !address.ends_with(":0") {
            self.config.name = default_name(address);
        }
        let may_be_public = self.config.insecure || self.tls.is_required();
        NodeConfig { insecure: may_be_public, ..self.config.clone() }.check()?;
        self.savepoints.check()?;
        check_listeners(&self.listeners, may_be_public)?;
        let ports = self.ports.unwrap_or_else(|| Ports::with_backend(self.config.backend, self.config.memory_limit));
        let ports = self.tls.install(ports)?;
        let workers = keystead_workers::Hub::new(self.workers, self.config.limits.clone());
        let sql = self.sql.install(&ports, &workers, self.secrets.clone(), &mut registry, &mut kinds)?;
        workers.extend(&mut registry);
        let registry = Arc::new(registry);
        let bound = super::listeners::bind(&*ports.network, &self.listeners).await?;
        let http = super::http::bind(&*ports.network, &self.config, self.http_hosts).await?;
        let mut settings = NodeSettings::from(&self.config);
        if let Some(bytes) = self.log_limit {
            settings.log.limit_to(crate::config::check_log_limit(bytes)?);
        }
        // Reserve file descriptors for the log and the database.
        if let Some(files) = open_files_limit() {
            let connections = &mut settings.peer.grpc.max_connections;
            *connections = (*connections).min(files / 2);
        }
        // Every peer registers the built-in tasks.
        let builtins = Registry::with_builtins()?.names();
        for name in registry.names().into_iter().filter(|name| !builtins.contains(name)) {
            let plain = TaskMark { name: name.clone(), version: 1, fingerprint: 0 };
            settings.tasks.push(self.marks.remove(&name).unwrap_or(plain));
        }
        if let Some(adjust) = self.adjust {
            adjust(&mut settings);
        }
        let tasks = Arc::new(ThreadPoolRunner::new(registry.clone(), ports.threads.clone(), RunnerConfig::default()));
        let limits = self.config.limits.clone();
        let audit_log = super::audit::open(self.audit_log, &ports).await?;
        let access = keystead_node::access::Options { insecure: self.config.insecure, audit_log };
        // The REST API calls the same services as gRPC clients do.
        let mut services = keystead_net::grpc::Routes::default();
        let routes = |node: Arc<Node>| {
            node.access.configure(access);
            self.secrets.attach(&node);
            let more = workers.attach(&node, sql.attach(&node, &limits));
            keystead_api::routes_with_pipelines(node.clone(), node.pipelines.clone(), more, &limits)
                .inspect(|routes| services = routes.clone())
        };
        let (partitions_given, savepoints) = (self.partitions_given, self.savepoints);
        let parts = NodeParts {
            settings,
            partitions_given,
            no_data: self.no_data,
            ports: ports.clone(),
            tasks,
            registry,
            kinds,
            savepoints,
        };
        let node = Node::start_from(parts, routes).await?;
        let stop_listeners = CancellationToken::new();
        let http = http.map(|bound| bound.serve(&node, services, &node.acceptor(), stop_listeners.clone()));
        let in_process = Arc::new(keystead_api::InProcess::new(node.clone(), node.address(), &limits));
        let mut grid = Grid {
            node,
            ports,
            http,
            listeners: Listeners::new(),
            stop_listeners,
            sql,
            own_client: OnceCell::new(),
            in_process,
            _directory: directory,
        };
        for (protocol, listener) in bound {
            grid.serve(protocol, listener);
        }
        Ok(grid)
    }
}

/// The built-in kinds of pipeline, and the program's own. A program's kind may take the name of a built-in one.
fn pipeline_kinds(registered: Vec<(String, Factory)>) -> Result<Kinds> {
    let mut kinds = Kinds::new();
    for (kind, factory) in registered {
        keystead_wire::check_name("pipeline kind", &kind)?;
        if kinds.insert(kind.clone(), factory).is_some() {
            let what = format!("the pipeline kind {kind:?} is registered twice");
            return Err(Error::new(Code::InvalidConfig, what).remedy("rename one of the two"));
        }
    }
    for (kind, factory) in stream::builtin::kinds().into_iter().chain([(job::KIND, stream::factory(job::define))]) {
        kinds.entry(kind.to_owned()).or_insert(factory);
    }
    Ok(kinds)
}
