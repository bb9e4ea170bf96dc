//! Work that outlasts a request: it runs as a task for as long as its caller keeps asking for it.

use super::Activity;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// Running tasks, and outcomes that are kept for a caller who asks again.
const MAX_TASKS: usize = 256;
/// Work whose caller has been silent for this long is abandoned.
const ABANDONED_AFTER: Duration = Duration::from_secs(15);

struct Task<T> {
    asked: watch::Sender<Instant>,
    activity: Arc<Activity>,
    outcome: watch::Receiver<Option<Result<T>>>,
    handle: AbortOnDropHandle<()>,
}

pub(super) struct Polled<K, T>(Mutex<BTreeMap<K, Task<T>>>);

impl<K, T> Default for Polled<K, T> {
    fn default() -> Self {
        Polled(Mutex::default())
    }
}

impl<K: Ord + Clone, T: Clone + Send + Sync + 'static> Polled<K, T> {
    pub fn abort_all(&self) {
        self.0.lock().clear();
    }

    /// Begins the work unless the key is known, and waits a while. Returns its activity, and its outcome if it ended.
    pub async fn poll<F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        key: K,
        wait: Duration,
        work: impl FnOnce(Arc<Activity>) -> F,
    ) -> Result<(String, Option<Result<T>>)> {
        let (activity, mut outcome) = self.join(key, work)?;
        if clock::timeout(wait, outcome.wait_for(Option::is_some)).await.is_ok_and(|ended| ended.is_err()) {
            return Err(stopping());
        }
        let outcome = outcome.borrow().clone();
        Ok((activity.0.lock().clone(), outcome))
    }

    #[expect(clippy::type_complexity)]
    fn join<F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        key: K,
        work: impl FnOnce(Arc<Activity>) -> F,
    ) -> Result<(Arc<Activity>, watch::Receiver<Option<Result<T>>>)> {
        let mut tasks = self.0.lock();
        tasks.retain(|_, task| task.asked.borrow().elapsed() < ABANDONED_AFTER);
        if tasks.len() >= MAX_TASKS && !tasks.contains_key(&key) {
            let ended = tasks.iter().filter(|(_, task)| task.handle.is_finished());
            let oldest = ended.min_by_key(|(_, task)| *task.asked.borrow()).map(|(key, _)| key.clone());
            let busy = || Error::new(Code::Overloaded, "this peer is working on too many backups").remedy("wait");
            tasks.remove(&oldest.ok_or_else(busy)?);
        }
        let task = tasks.entry(key).or_insert_with(|| {
            let (activity, (asked, mut polls)) = (Arc::<Activity>::default(), watch::channel(Instant::now()));
            let ((report, outcome), work) = (watch::channel(None), Box::pin(work(activity.clone())));
            let handle = AbortOnDropHandle::new(clock::spawn(async move {
                let abandoned =
                    async { while let Ok(Ok(())) = clock::timeout(ABANDONED_AFTER, polls.changed()).await {} };
                tokio::select! {
                    biased;
                    ended = work => drop(report.send(Some(ended))),
                    () = abandoned => {}
                }
            }));
            Task { asked, activity, outcome, handle }
        });
        task.asked.send_replace(Instant::now());
        Ok((task.activity.clone(), task.outcome.clone()))
    }
}

pub(super) fn stopping() -> Error {
    Error::new(Code::ShuttingDown, "the peer is shutting down")
}
