//! Keeps a worker running for the active version of each deployed app.

pub(crate) mod files;
mod process;
mod socket;

use crate::Hub;
use crate::app::LocalApp;
use crate::tasks::shortened_trace;
use futures::StreamExt;
use futures::future::OptionFuture;
use futures::stream::FuturesUnordered;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_meta::MetaView;
use keystead_meta::apps::{Functions, Version};
use process::Worker;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const RESTARTS: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(3));
/// After a worker has run this long, the backoff is reset.
const STABLE_AFTER: Duration = Duration::from_secs(10);
/// Without a quorum of the meta group, a peer then runs the last version that it knows.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(30);

type Views = watch::Receiver<Arc<MetaView>>;

/// Starts a file once, and returns its tasks and functions.
pub(crate) async fn try_out(hub: &Hub, version: &Version, content: &[u8]) -> Result<(BTreeSet<String>, Functions)> {
    let trial = Arc::<LocalApp>::default();
    match Worker::start(hub, &trial, version, content).await {
        Ok(worker) => {
            let declared = worker.link.functions.values().cloned().collect();
            Ok((worker.link.tasks.clone(), keystead_wire::functions_from_wire(declared)))
        }
        Err(error) if error.code == Code::TaskFailed => {
            let output = shortened_trace(&trial.output().join("\n"));
            let what = format!("{} does not start: {}{output}", version.file_name, error.what);
            Err(Error::new(error.code, what.trim_end())
                .remedy("correct the file, and install `keystead` and what the file imports for the peers' Python"))
        }
        Err(error) => Err(error),
    }
}

/// Runs until it is dropped, which ends the workers.
pub(crate) async fn supervise(hub: Arc<Hub>, mut views: Views) {
    if let Ok(left_over) = process::directory(&hub) {
        drop(tokio::fs::remove_dir_all(left_over).await);
    }
    let (mut names, mut running) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        let view = views.borrow_and_update().clone();
        for (name, app) in view.apps.all() {
            if app.active_version().is_some() && names.insert(name.clone()) {
                running.push(Box::pin(follow(&hub, name.clone(), views.clone())));
            }
        }
        tokio::select! {
            Some(name) = running.next() => drop(names.remove(&name)),
            changed = views.changed() => if changed.is_err() { return },
        }
    }
}

/// Runs an app's active version until the app is removed, and returns its name.
async fn follow(hub: &Hub, name: String, mut views: Views) -> String {
    // A peer that replays the metadata's log sees versions that were rolled back since.
    let _ = clock::timeout(CATCH_UP_WITHIN, catch_up(hub)).await;
    let active = |view: &MetaView| view.apps.get(&name)?.active_version().cloned();
    let mut runner = Runner { hub, name: &name, app: hub.local(&name), serving: None };
    loop {
        let Some(wanted) = active(&views.borrow()) else { break };
        let changed = async { views.wait_for(|view| active(view).as_ref() != Some(&wanted)).await.is_ok() };
        tokio::select! {
            () = runner.keep_running(&wanted) => {}
            is_open = changed => if !is_open { break },
        }
    }
    drop(runner);
    name
}

async fn catch_up(hub: &Hub) {
    while let Ok(node) = hub.node()
        && node.meta_store.catch_up().await.is_err()
    {
        clock::sleep(RESTARTS.delay(0)).await;
    }
}

struct Runner<'a> {
    hub: &'a Hub,
    name: &'a str,
    app: Arc<LocalApp>,
    /// The former version serves until the next has connected.
    serving: Option<Worker>,
}

impl Runner<'_> {
    async fn keep_running(&mut self, version: &Version) {
        let mut backoff = RESTARTS;
        let mut delay = Duration::ZERO;
        loop {
            let error = match self.start(version, delay).await {
                Ok(worker) => {
                    let began = Instant::now();
                    let error = self.serve(worker).await;
                    if began.elapsed() > STABLE_AFTER {
                        backoff = RESTARTS;
                    }
                    error
                }
                Err(error) => error,
            };
            tracing::warn!(app = self.name, version = version.number, why = error.what, "a worker is started again");
            self.app.note_failure(version.number, error.what);
            delay = backoff.next_delay();
        }
    }

    /// Starts a worker after a delay, and watches the former one meanwhile.
    async fn start(&mut self, version: &Version, delay: Duration) -> Result<Worker> {
        let Runner { hub, name, app, serving } = self;
        let mut starting = Box::pin(async {
            clock::sleep(delay).await;
            let content = files::load(&*hub.node()?, name, version).await?;
            let worker = Worker::start(hub, app, version, &content).await?;
            let tasks = version.tasks.difference(&worker.link.tasks).map(|task| format!("task {task:?}"));
            let functions = version.functions.keys().filter(|name| !worker.link.functions.contains_key(*name));
            match tasks.chain(functions.map(|name| format!("function {name:?}"))).next() {
                Some(missing) => Err(Error::new(Code::NoSuchTask, format!("on this peer the file has no {missing}"))),
                None => Ok(worker),
            }
        });
        tokio::select! {
            started = &mut starting => return started,
            Some(_) = OptionFuture::from(serving.as_mut().map(Worker::failure)) => {}
        }
        *serving = None;
        starting.await
    }

    async fn serve(&mut self, worker: Worker) -> Error {
        self.app.switch_to(worker.link.clone());
        let retired = OptionFuture::from(self.serving.take().map(Worker::retire));
        let (_, error) = tokio::join!(retired, self.serving.insert(worker).failure());
        self.serving = None;
        error
    }
}
