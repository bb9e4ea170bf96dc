//! Work on savepoints outlasts a request, so it runs as a task that the client polls by repeating its request.
//!
//! If the peer dies, the same request on another peer begins the work again, or finds it done.

use super::{RETRY_FOR, RETRY_PAUSE, may_pass};
use crate::PipelineInfo;
use crate::control::{find, info};
use crate::runtime::Runtime;
use futures::future::BoxFuture;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
pub(crate) use keystead_wire::report::SavepointStatus as Status;
use keystead_wire::report::{Restore, SavepointInfo, SavepointProgress};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

const MAX_RUNNING: usize = 16;
/// The outcomes that are kept for clients that ask again.
const MAX_KEPT: usize = 256;
const MAX_ID_BYTES: usize = 32;

/// What a client asks for.
#[derive(Clone, PartialEq, Eq)]
pub enum Work {
    /// Takes a savepoint of a pipeline, and with `stop` removes the pipeline.
    Create {
        name: String,
        directory: Option<String>,
        stop: bool,
    },
    /// Launches a pipeline, and waits until it has loaded the savepoint.
    Restore(Restore),
    /// Reads the metadata, and with `verify` every file.
    Show {
        url: String,
        verify: bool,
    },
    Dispose {
        url: String,
    },
}

/// Where work reports how far it has come.
#[derive(Default)]
pub(super) struct Reporter(watch::Sender<Status>);

impl Reporter {
    pub fn set(&self, activity: &str, done: u64, total: u64) {
        self.0.send_modify(|status| status.progress = SavepointProgress::new(activity.to_owned(), done, total));
    }
}

struct Operation {
    work: Work,
    began: Instant,
    status: watch::Receiver<Status>,
    task: AbortOnDropHandle<()>,
}

/// By the id that the client has chosen.
#[derive(Default)]
pub(crate) struct Operations(Mutex<BTreeMap<String, Operation>>);

impl Operations {
    pub fn abort_all(&self) {
        self.0.lock().clear();
    }
}

impl Runtime {
    /// Takes a savepoint, and with `stop` removes the pipeline.
    pub async fn create_savepoint(&self, name: &str, directory: Option<&str>, stop: bool) -> Result<SavepointInfo> {
        let work = Work::Create { name: name.to_owned(), directory: directory.map(str::to_owned), stop };
        let id = format!("{:016x}", self.env.random.next_u64());
        // As a task, so that a caller who gives up does not leave the pipeline half stopped.
        let mut status = self.begin(&id, work)?;
        let outcome = status.wait_for(|status| status.outcome.is_some()).await.ok().and_then(|it| it.outcome.clone());
        outcome.unwrap_or_else(|| Err(stopping()))
    }

    /// Launches a pipeline from a savepoint, and waits until it has loaded it.
    pub async fn restore_savepoint(&self, restore: &Restore) -> Result<PipelineInfo> {
        let saved = self.perform("", &Work::Restore(restore.clone()), &Reporter::default()).await?;
        Ok(info(&find(&self.env.cluster.view(), restore.name.as_ref().unwrap_or(&saved.pipeline))?.row))
    }

    /// Reads a savepoint's metadata, and with `verify` every file.
    pub(crate) async fn inspect_savepoint(&self, url: &str, verify: bool) -> Result<SavepointInfo> {
        self.inspect(url, verify, &Reporter::default()).await
    }

    /// Repeats work while the grid or the store is not available.
    fn perform<'a>(
        &'a self,
        id: &'a str,
        work: &'a Work,
        progress: &'a Reporter,
    ) -> BoxFuture<'a, Result<SavepointInfo>> {
        Box::pin(async move {
            let until = Instant::now() + RETRY_FOR;
            loop {
                match self.perform_once(id, work, progress).await {
                    Err(error) if may_pass(&error) && Instant::now() < until => {
                        progress.set(&format!("trying again: {}", error.brief()), 0, 0);
                        clock::sleep(RETRY_PAUSE).await;
                    }
                    outcome => return outcome,
                }
            }
        })
    }

    async fn perform_once(&self, id: &str, work: &Work, progress: &Reporter) -> Result<SavepointInfo> {
        match work {
            Work::Create { name, directory, stop } => {
                Box::pin(self.create(id, (name, directory.as_deref(), *stop), progress)).await
            }
            Work::Restore(restore) => Box::pin(self.restore(restore, progress)).await,
            Work::Show { url, verify } => self.inspect(url, *verify, progress).await,
            Work::Dispose { url } => self.dispose(url).await,
        }
    }

    /// Begins work unless it has begun here, and waits a while for its end.
    pub(crate) async fn operate(&self, id: &str, work: Work, wait: Duration) -> Result<Status> {
        let mut status = self.begin(id, work)?;
        let ended = clock::timeout(wait, status.wait_for(|status| status.outcome.is_some())).await;
        if ended.is_ok_and(|ended| ended.is_err()) {
            return Err(stopping());
        }
        Ok(Status::clone(&status.borrow()))
    }

    fn begin(&self, id: &str, work: Work) -> Result<watch::Receiver<Status>> {
        let mut operations = self.operations.0.lock();
        let is_valid = (1..=MAX_ID_BYTES).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric());
        match operations.get(id) {
            Some(known) if known.work == work => return Ok(known.status.clone()),
            None if is_valid => {}
            _ => {
                let remedy = format!("give each request a new id of 1 to {MAX_ID_BYTES} letters and digits");
                return Err(Error::new(Code::InvalidRequest, "the request's id is not valid").remedy(remedy));
            }
        }
        let finished = operations.iter().filter(|(_, known)| known.task.is_finished());
        if operations.len() - finished.clone().count() >= MAX_RUNNING {
            let what = format!("this peer is working on {MAX_RUNNING} savepoints");
            return Err(Error::new(Code::Overloaded, what).remedy("wait for one of them"));
        }
        let oldest = finished.min_by_key(|(_, known)| known.began).map(|(id, _)| id.clone());
        if let Some(oldest) = oldest.filter(|_| operations.len() >= MAX_KEPT) {
            operations.remove(&oldest);
        }
        let (runtime, progress) = (self.myself.upgrade().ok_or_else(stopping)?, Reporter::default());
        let (status, own_id, own_work) = (progress.0.subscribe(), id.to_owned(), work.clone());
        let task = AbortOnDropHandle::new(clock::spawn(async move {
            let outcome = runtime.perform(&own_id, &own_work, &progress).await;
            // The client then repeats its request on another peer.
            if !outcome.as_ref().is_err_and(|error| error.code == Code::ShuttingDown) {
                progress.0.send_modify(|status| status.outcome = Some(outcome));
            }
        }));
        operations.insert(id.to_owned(), Operation { work, began: Instant::now(), status: status.clone(), task });
        Ok(status)
    }
}

fn stopping() -> Error {
    Error::new(Code::ShuttingDown, "the peer is shutting down")
}
