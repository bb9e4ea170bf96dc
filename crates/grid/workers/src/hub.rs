//! Connects a peer to its workers.

use crate::app::{LocalApp, MISS_REPORTED_FOR};
use crate::functions::Checker;
use crate::link::unavailable;
use crate::remote::Remotes;
use crate::{deployed, service, tasks};
use keystead_base::clock;
use keystead_base::config::Limits;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::TaskPayload;
use keystead_meta::apps::App;
use keystead_node::Node;
use keystead_partition::TaskCall;
use keystead_partition::compute::{ExternalTasks, Handled, Registry, TaskContext};
use keystead_wire::report::WorkerInfo;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, Weak};
use tonic::service::Routes;

/// How a peer runs deployed apps.
#[derive(Clone, Debug)]
pub struct Options {
    /// Without an interpreter, it runs none.
    pub python: Option<PathBuf>,
    /// The resident memory at which a worker is replaced.
    pub memory_bytes: u64,
}

impl Default for Options {
    fn default() -> Self {
        Options { python: None, memory_bytes: 2 << 30 }
    }
}

pub struct Hub {
    pub(crate) options: Options,
    pub(crate) limits: Limits,
    /// The tasks that are compiled into this peer.
    compiled: OnceLock<Vec<String>>,
    /// Set if the peer has SQL.
    pub sql: OnceLock<Checker>,
    /// The last SQL function that was called although no app had it.
    pub(crate) orphan: Mutex<Option<(String, clock::Instant)>>,
    pub(crate) remotes: Remotes,
    node: OnceLock<Weak<Node>>,
    apps: Mutex<BTreeMap<String, Arc<LocalApp>>>,
}

impl Hub {
    pub fn new(options: Options, limits: Limits) -> Arc<Self> {
        let (compiled, sql, orphan, remotes, node, apps) = Default::default();
        Arc::new(Hub { options, limits, compiled, sql, orphan, remotes, node, apps })
    }

    /// Takes the tasks that a complete registry does not have.
    pub fn extend(self: &Arc<Self>, registry: &mut Registry) {
        self.compiled.get_or_init(|| registry.names());
        registry.set_external(self.clone());
    }

    pub(crate) fn is_compiled(&self, task: &String) -> bool {
        self.compiled.get().is_some_and(|compiled| compiled.contains(task))
    }

    /// Starts to run the node's deployed apps, and adds the services `Workers` and `Apps`.
    pub fn attach(self: &Arc<Self>, node: &Arc<Node>, routes: Routes) -> Routes {
        self.node.get_or_init(|| Arc::downgrade(node));
        self.serve_other_peers(node);
        let hub = self.clone();
        node.doctor.workers.get_or_init(|| Box::new(move |log_of| hub.report(log_of)));
        if self.options.python.is_some() {
            let supervised = deployed::supervise(self.clone(), node.directory.watch_view());
            clock::spawn(node.stop.clone().run_until_cancelled_owned(supervised));
        }
        service::add(self.clone(), routes)
    }

    pub(crate) fn node(&self) -> Result<Arc<Node>> {
        self.node.get().and_then(Weak::upgrade).ok_or_else(|| Error::new(Code::ShuttingDown, "the peer has stopped"))
    }

    pub(crate) fn local(&self, name: &str) -> Arc<LocalApp> {
        let mut apps = self.apps.lock();
        if let Some(app) = apps.get(name) {
            return app.clone();
        }
        if let Ok(view) = self.node().map(|node| node.directory.view()) {
            apps.retain(|name, app| view.apps.get(name).is_some() || Arc::strong_count(app) > 1);
        }
        apps.entry(name.to_owned()).or_default().clone()
    }

    fn info(&self, node: &Node, name: &str, app: &App) -> WorkerInfo {
        let info = self.local(name).info(app.active);
        let problem = match app.active {
            0 if info.version.is_none() => "no worker is connected".to_owned(),
            1.. if self.options.python.is_none() => "the peer was started without --worker-python".to_owned(),
            _ => info.problem,
        };
        let hidden = app.tasks.iter().find(|task| self.is_compiled(task));
        let problem = hidden.map_or(problem, |task| format!("the peer runs its own task {task:?} instead"));
        WorkerInfo { app: name.to_owned(), peer: node.settings.name.clone(), problem, ..info }
    }

    /// The error of a call for which an app has no worker here.
    pub(crate) fn no_worker(&self, name: &str, needed: String) -> Error {
        self.local(name).note_miss(needed);
        let info = |node: Arc<Node>| Some(self.info(&node, name, node.directory.view().apps.get(name)?));
        let WorkerInfo { peer, problem, .. } = self.node().ok().and_then(info).unwrap_or_default();
        let why = if problem.is_empty() { "it has not connected yet" } else { &problem };
        unavailable(format!("app {name} has no worker on peer {peer}: {why}"))
    }

    fn report(&self, log_of: &str) -> Vec<WorkerInfo> {
        let Ok(node) = self.node() else { return Vec::new() };
        let info = |(name, app): (&String, &App)| WorkerInfo {
            log: if name == log_of { self.local(name).output() } else { Vec::new() },
            ..self.info(&node, name, app)
        };
        let (view, orphan) = (node.directory.view(), self.orphan.lock().clone());
        let orphan = orphan.filter(|(name, at)| at.elapsed() < MISS_REPORTED_FOR && view.apps.function(name).is_none());
        let orphan = orphan.map(|(name, _)| WorkerInfo {
            app: format!("of function {name}"),
            problem: "the function was called, but no app has it any more".to_owned(),
            ..WorkerInfo::default()
        });
        view.apps.all().map(info).chain(orphan).collect()
    }
}

impl ExternalTasks for Hub {
    fn has(&self, task: &str) -> bool {
        self.node().is_ok_and(|node| node.directory.view().apps.owner(task).is_some())
    }

    fn names(&self) -> Vec<String> {
        let Ok(view) = self.node().map(|node| node.directory.view()) else { return Vec::new() };
        view.apps.all().flat_map(|(_, app)| app.tasks.iter().cloned()).collect()
    }

    fn run(&self, context: &mut TaskContext<'_>, call: &TaskCall) -> Handled<TaskPayload> {
        let view = self.node()?.directory.view();
        let owner = view.apps.owner(&call.name);
        let name = owner.ok_or_else(|| Error::new(Code::NoSuchTask, "the task's app has been removed"))?;
        let local = self.local(name);
        let link = local.worker_for(|link| link.tasks.contains(&call.name));
        let link = link.ok_or_else(|| self.no_worker(name, format!("the task {:?}", call.name)))?;
        let began = clock::Instant::now();
        let outcome = tasks::run(&link, &local.used_maps, context, call, &self.limits);
        local.count_call(began.elapsed(), outcome.is_err());
        local.losses.judge((&call.name, &call.key, &call.payload.data), outcome)
    }
}
