//! The services `Workers` and `Apps`. The guard has applied their rules.

use crate::Hub;
use crate::deployed::{self, files};
use crate::link::{self, Link, MAX_MESSAGE_BYTES, Outgoing};
use futures::future::join_all;
use grid_proto::keystead::v1;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_meta::MetaView;
use keystead_meta::apps::{self, App, Version};
use keystead_node::Node;
use keystead_node::access::{Caller, Resource, Role};
use keystead_wire as wire;
use keystead_wire::report::MAX_APP_BYTES;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// Each holds a file in memory, and runs a process.
const MAX_DEPLOYS: usize = 4;

type Reply<T> = Result<Response<T>, Status>;
type Edit<'a> = &'a (dyn Fn(&mut App) -> Result<()> + Sync);

#[derive(Clone)]
struct Edge {
    hub: Arc<Hub>,
    deploys: Arc<Semaphore>,
}

pub(crate) fn add(hub: Arc<Hub>, routes: Routes) -> Routes {
    let edge = Edge { hub, deploys: Arc::new(Semaphore::new(MAX_DEPLOYS)) };
    let workers = v1::workers_server::WorkersServer::new(edge.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES);
    let apps = v1::apps_server::AppsServer::new(edge).max_decoding_message_size(MAX_APP_BYTES + 1_024);
    routes.add_service(workers).add_service(apps)
}

fn reply<T>(outcome: Result<T>) -> Reply<T> {
    outcome.map(Response::new).map_err(|error| wire::status(&error))
}

/// One request.
#[derive(Clone)]
struct Session {
    hub: Arc<Hub>,
    node: Arc<Node>,
    caller: Caller,
}

impl Edge {
    fn session<T>(&self, request: Request<T>) -> Result<(Session, T), Status> {
        let caller = request.extensions().get::<Caller>().cloned();
        let caller = caller.ok_or_else(|| wire::status(&Error::internal("a call has not passed the guard")))?;
        let node = self.hub.node().map_err(|error| wire::status(&error))?;
        Ok((Session { hub: self.hub.clone(), node, caller }, request.into_inner()))
    }
}

impl Session {
    /// Runs a change to its end and audits it, even if the caller disconnects.
    async fn audited<T, F>(self, app: String, change: impl FnOnce(Session, String) -> F) -> Reply<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        wire::check_name("app", &app).map_err(|error| wire::status(&error))?;
        let (resource, change) = (format!("app:{app}"), Box::pin(change(self.clone(), app)));
        let Session { node, caller, .. } = self;
        let running = clock::spawn(async move {
            let stopped = || Err(Error::new(Code::ShuttingDown, "the peer is shutting down"));
            let outcome = node.stop.run_until_cancelled(change).await.unwrap_or_else(stopped);
            node.access.audit(&caller, caller.action().unwrap_or_default(), &resource, outcome.as_ref().map(drop));
            outcome.map_err(|error| node.router.for_clients(error))
        });
        reply(running.await.unwrap_or_else(|_| Err(Error::internal("the change of an app was interrupted"))))
    }

    /// The app after an edit.
    fn edited(&self, view: &MetaView, name: &str, edit: Edit<'_>) -> Result<Option<App>> {
        let mut app = view.apps.get(name).cloned().unwrap_or_default();
        edit(&mut app).map_err(|error| error.at(format!("app {name}")))?;
        let is_reserved = |task: &str| ["keystead.", "keystead:"].iter().any(|prefix| task.starts_with(prefix));
        match app.tasks.iter().find(|task| self.hub.is_compiled(task) || is_reserved(task)) {
            Some(task) => {
                Err(Error::new(Code::InvalidName, format!("the task {task:?} is built in")).remedy("rename yours"))
            }
            None => Ok(Some(app).filter(|app| !app.is_empty())),
        }
    }

    /// Edits an app in the metadata, and deletes the files that it no longer has.
    async fn change(&self, name: &str, edit: Edit<'_>) -> Result<v1::AppInfo> {
        self.node.meta_store.catch_up().await?;
        let former = Mutex::new(Vec::new());
        let plan = |view: &MetaView| {
            former.lock().extend(view.apps.get(name).iter().flat_map(|app| app.versions.clone()));
            let app = self.edited(view, name, edit)?;
            Ok((app.clone().unwrap_or_default(), apps::replace(view, name, app)?))
        };
        let after = Box::pin(self.node.meta_store.change(plan)).await?;
        for version in former.into_inner() {
            self.delete_unless_kept(name, &version).await;
        }
        Ok(wire::app_to_wire(name, &after))
    }

    async fn delete_unless_kept(&self, name: &str, version: &Version) {
        let is_same = |kept: &Version| (&kept.sha256, kept.deployed_ms) == (&version.sha256, version.deployed_ms);
        let is_kept = self.node.directory.view().apps.get(name).is_some_and(|app| app.versions.iter().any(is_same));
        if !is_kept && let Err(error) = files::delete(&self.node, name, version).await {
            tracing::warn!(app = name, %error, "an unused file stays in the grid");
        }
    }

    async fn deploy(self, request: v1::DeployAppRequest) -> Result<v1::AppInfo> {
        let v1::DeployAppRequest { app: name, file_name, content } = request;
        let mut version = files::describe(file_name, &content)?;
        (version.tasks, version.functions) = deployed::try_out(&self.hub, &version, &content).await?;
        version.deployed_ms = self.node.hosting.parts.ports.clock.unix_ms();
        let edit: Edit<'_> = &|app| app.deploy(version.clone());
        // A file that would be refused is not stored.
        self.node.meta_store.catch_up().await?;
        let view = self.node.directory.view();
        let app = self.edited(&view, &name, edit)?.unwrap_or_default();
        let is_repeated = apps::replace(&view, &name, Some(app.clone()))?.is_empty();
        if let Some(active) = app.active_version().filter(|_| is_repeated) {
            // This repairs a damaged file.
            return files::store(&self.node, &name, active, &content).await.map(|()| wire::app_to_wire(&name, &app));
        }
        let outcome = match files::store(&self.node, &name, &version, &content).await {
            // A change that fails may still take effect, so the file then stays.
            Ok(()) => Ok(self.change(&name, edit).await?),
            Err(error) => Err(error),
        };
        self.delete_unless_kept(&name, &version).await;
        outcome
    }

    /// Admits a worker that a user runs.
    async fn register(self, hello: v1::WorkerHello, incoming: Streaming<v1::FromWorker>) -> Result<Outgoing> {
        let (name, tasks) = (hello.app.clone(), BTreeSet::from_iter(hello.tasks.iter().cloned()));
        let functions = wire::functions_from_wire(hello.functions.clone());
        self.change(&name, &|app| app.register(&tasks, &functions)).await?;
        let Session { hub, node, caller } = self;
        let (link, outgoing) = Link::open(&node.settings.name, hello, incoming);
        let local = hub.local(&name);
        local.add(link.clone()).inspect_err(|error| link.end(error.clone()))?;
        clock::spawn(async move {
            // Keeps the hub from dropping the app while this worker serves it.
            let _local = local;
            let mut views = node.directory.watch_view();
            let is_removed = |view: &Arc<MetaView>| view.apps.get(&name).is_none_or(|app| app.active != 0);
            link.end(tokio::select! {
                error = link.ended() => error,
                error = node.access.revoked(&caller, Role::Admin, Resource::Grid) => error,
                () = node.stop.cancelled() => Error::new(Code::ShuttingDown, "the peer is shutting down"),
                () = async { drop(views.wait_for(is_removed).await) } => {
                    Error::new(Code::NoSuchJob, format!("app {name} has been removed")).remedy("stop this worker")
                }
            });
        });
        Ok(outgoing)
    }

    async fn list(self, log_of: &str) -> Result<v1::ListAppsReply> {
        let node = &self.node;
        if !log_of.is_empty() {
            node.access.permit(&self.caller, Role::Admin, Resource::Grid).await?;
            wire::check_name("app", log_of)?;
        }
        node.meta_store.catch_up().await.map_err(|error| node.router.for_clients(error))?;
        let view = node.directory.view();
        let apps = view.apps.all().map(|(name, app)| wire::app_to_wire(name, app)).collect();
        let mut list = v1::ListAppsReply { apps, ..Default::default() };
        let reports = join_all(view.members.keys().map(|member| node.doctor.workers_of(*member, log_of))).await;
        for (peer, report) in view.members.values().map(|member| &member.row.name).zip(reports) {
            let Ok(report) = report else {
                list.silent_peers.push(peer.clone());
                continue;
            };
            // A peer whose metadata lags is listed without a worker.
            for (app, _) in view.apps.all() {
                let found = report.iter().find(|worker| worker.app == *app).cloned().unwrap_or_default();
                list.workers.push(v1::WorkerInfo {
                    app: app.clone(),
                    peer: peer.clone(),
                    ..wire::worker_to_wire(found)
                });
            }
        }
        list.workers.sort_by(|one, other| (&one.app, &one.peer).cmp(&(&other.app, &other.peer)));
        Ok(list)
    }
}

#[tonic::async_trait]
impl v1::workers_server::Workers for Edge {
    type ServeStream = Outgoing;

    async fn serve(&self, request: Request<Streaming<v1::FromWorker>>) -> Reply<Outgoing> {
        let (session, mut incoming) = self.session(request)?;
        let hello =
            link::hello(&mut incoming, self.hub.sql.get().cloned()).await.map_err(|error| wire::status(&error))?;
        session.audited(hello.app.clone(), |session, _| session.register(hello, incoming)).await
    }
}

#[tonic::async_trait]
impl v1::apps_server::Apps for Edge {
    async fn deploy(&self, request: Request<v1::DeployAppRequest>) -> Reply<v1::AppInfo> {
        let (session, request) = self.session(request)?;
        let (name, permit) = (request.app.clone(), self.deploys.clone().try_acquire_owned());
        let deploy = |session: Session, _| async move {
            let _permit = permit.map_err(|_| Error::new(Code::Overloaded, "the peer is deploying other files"))?;
            Box::pin(session.deploy(request)).await
        };
        session.audited(name, deploy).await
    }

    async fn activate(&self, request: Request<v1::ActivateAppRequest>) -> Reply<v1::AppInfo> {
        let (session, v1::ActivateAppRequest { app, version }) = self.session(request)?;
        session
            .audited(app, |session, name| async move { session.change(&name, &|app| app.activate(version)).await })
            .await
    }

    async fn remove(&self, request: Request<v1::RemoveAppRequest>) -> Reply<v1::RemoveAppReply> {
        let (session, v1::RemoveAppRequest { app }) = self.session(request)?;
        let clear: Edit<'static> = &|app| {
            *app = App::default();
            Ok(())
        };
        session.audited(app, |session, name| async move { session.change(&name, clear).await }).await?;
        reply(Ok(v1::RemoveAppReply {}))
    }

    async fn list(&self, request: Request<v1::ListAppsRequest>) -> Reply<v1::ListAppsReply> {
        let (session, request) = self.session(request)?;
        reply(Box::pin(session.list(&request.log_of)).await)
    }
}
