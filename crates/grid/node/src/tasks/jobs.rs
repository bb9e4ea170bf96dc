//! Runs background tasks on this peer: starts those whose partitions it leads, cancels those whose leadership it lost,
//! and persists their progress and outcomes.
//!
//! Each attempt runs on its own thread. State changes are steps, which the partition's executor commits like any write.
//! The job rows in the partition are the source of truth: the next leader restarts any attempt that is lost here.

use super::job_run::{self, Attempt};
use crate::replicas::hosting::{Hosted, Hosting};
use crate::routing::router::Router;
use bytes::Bytes;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    AckLevel, GroupId, JobId, JobInfo, JobState, JobStep, Op, ReadLevel, ReplyBody, Request, Slot,
};
use keystead_partition::MapDirectory;
use keystead_partition::compute::{MAX_TEXT, Registry, cut};
use keystead_partition::operations::jobs as rules;
use keystead_partition::rows;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Polling interval for the job rows; a known change triggers a poll immediately.
const PERIOD: Duration = Duration::from_millis(500);

/// Maximum number of concurrent jobs per peer; further jobs stay queued in their rows.
pub const MAX_CONCURRENT: usize = 4;

/// Timeout for committing one step; the step is retried while this peer leads.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// An attempt running on this peer.
struct Running {
    group: GroupId,
    /// Cancels the attempt.
    cancellation: CancellationToken,
}

/// The background tasks of a peer.
pub struct Jobs {
    pub(crate) hosting: Arc<Hosting>,
    pub(crate) router: Arc<Router>,
    pub(crate) registry: Arc<Registry>,
    running: Mutex<BTreeMap<JobId, Running>>,
    /// Groups for which the wait reasons of queued jobs are being written.
    writing_reasons: Mutex<BTreeSet<GroupId>>,
    changed: Notify,
    pub(crate) myself: Weak<Jobs>,
}

impl Jobs {
    /// Runs the registry's jobs in the partitions that `hosting` leads.
    pub fn new(hosting: Arc<Hosting>, router: Arc<Router>, registry: Arc<Registry>) -> Arc<Self> {
        Arc::new_cyclic(|myself| Jobs {
            hosting,
            router,
            registry,
            running: Mutex::default(),
            writing_reasons: Mutex::default(),
            changed: Notify::new(),
            myself: myself.clone(),
        })
    }

    /// The number of jobs running on this peer.
    pub fn count(&self) -> usize {
        self.running.lock().len()
    }

    /// Cancels all local attempts because the peer is shutting down.
    pub fn stop(&self) {
        self.running.lock().values().for_each(|job| job.cancellation.cancel());
    }

    /// Triggers a poll because a job's row has changed.
    pub fn request_poll(&self) {
        self.changed.notify_one();
    }

    /// Runs until it is aborted.
    pub async fn work(&self) {
        loop {
            // Notified or timed out, the rows determine the work.
            let _ = clock::timeout(PERIOD, self.changed.notified()).await;
            // A leader with jobs never parks, but a former leader may park while an attempt is still running.
            let running: BTreeSet<GroupId> = self.running.lock().values().map(|job| job.group).collect();
            let parked = running.into_iter().filter_map(|group| Some((group, self.hosting.get(group)?)));
            let parked: Vec<_> = parked.filter(|(_, hosted)| hosted.group.is_parked()).collect();
            for (group, hosted) in self.hosting.awake().into_iter().chain(parked) {
                if group.partition().is_some() {
                    self.poll_group(group, &hosted);
                }
            }
            // The next poll may be due already, and an attempt that was just spawned waits for this thread.
            tokio::task::yield_now().await;
        }
    }

    fn poll_group(&self, group: GroupId, hosted: &Arc<Hosted>) {
        if !self.leads(group) {
            let running = self.running.lock();
            running.values().filter(|job| job.group == group).for_each(|job| job.cancellation.cancel());
            return;
        }
        let now_ms = self.router.time().ms();
        let (mut old, mut waiting) = (false, Vec::new());
        for (_, row) in rows_of(hosted) {
            let job = match rules::decode(&row) {
                Ok(job) => job,
                Err(error) => {
                    tracing::error!(%error, %group, "cannot decode a job row");
                    continue;
                }
            };
            match job.state {
                JobState::Queued | JobState::Running => match self.wait_reason(&job, now_ms) {
                    Some(text) if job.state == JobState::Queued && job.text == text => {}
                    Some(text) => waiting.push((job.id, JobStep::Wait { attempt: job.attempt, text })),
                    None => self.start_or_cancel(group, job),
                },
                _ => old |= job.ended_ms + rules::KEEP_MS < now_ms,
            }
        }
        if !waiting.is_empty() {
            self.write_wait_reasons(group, waiting);
        }
        if old && let Some(jobs) = self.myself.upgrade() {
            clock::spawn(async move { jobs.step(group, JobId::default(), JobStep::Forget).await });
        }
    }

    /// Why this leader does not start a job: the job is registered only on other peers, and leadership moves to one of
    /// them once it is available. A cancelled or expired job is started anyway, so that it ends with that outcome.
    fn wait_reason(&self, job: &JobInfo, now_ms: u64) -> Option<String> {
        if job.cancelling || now_ms >= job.deadline_ms {
            return None;
        }
        let error = self.registry.check_job(&job.name).err()?;
        let unregistered_error =
            self.hosting.parts.directory.unregistered_error(error, &job.name, "leads the partition and ");
        (unregistered_error.code == Code::TaskNotCarried)
            .then(|| cut(format!("waits: {}", unregistered_error.what), MAX_TEXT))
    }

    /// Persists the wait reasons of jobs, one at a time. Failures are retried at the next poll.
    fn write_wait_reasons(&self, group: GroupId, waiting: Vec<(JobId, JobStep)>) {
        let writing_reasons = move |jobs: &Jobs, begins: bool| {
            let mut writing_reasons = jobs.writing_reasons.lock();
            if begins { writing_reasons.insert(group) } else { writing_reasons.remove(&group) }
        };
        let Some(jobs) = self.myself.upgrade().filter(|jobs| writing_reasons(jobs, true)) else { return };
        clock::spawn(async move {
            for (id, step) in waiting {
                if let Err(error) = jobs.step(group, id, step).await {
                    tracing::debug!(%error, job = %id, "could not persist a job's wait reason");
                }
            }
            writing_reasons(&jobs, false);
        });
    }

    /// Starts a job, or forwards a cancellation to its running attempt.
    fn start_or_cancel(&self, group: GroupId, job: JobInfo) {
        let mut running = self.running.lock();
        if let Some(known) = running.get(&job.id) {
            if job.cancelling {
                known.cancellation.cancel();
            }
            return;
        }
        let Some(jobs) = self.myself.upgrade().filter(|_| running.len() < MAX_CONCURRENT) else { return };
        let cancellation = CancellationToken::new();
        running.insert(job.id, Running { group, cancellation: cancellation.clone() });
        drop(running);
        clock::spawn(async move {
            let id = job.id;
            let is_answered = job_run::attempt(&jobs, Attempt { group, job, cancellation }).await;
            jobs.running.lock().remove(&id);
            // A refusal such as a full disk's comes at once, so polling now would be a busy loop.
            if is_answered {
                jobs.request_poll();
            }
        });
    }

    /// Commits a step through the group's leader, local or remote.
    ///
    /// # Errors
    /// Routing and execution errors; `NoSuchJob`.
    pub async fn step(&self, group: GroupId, id: JobId, step: JobStep) -> Result<ReplyBody> {
        let slot = match id {
            JobId(0) => self.first_slot(group),
            id => id.slot(),
        };
        let request = Request {
            affinity: None,
            op: Op::Job { slot, id, step },
            read: ReadLevel::default(),
            ack: AckLevel::default(),
            stamp: None,
            deadline_ms: STEP_TIMEOUT.as_millis() as u32,
        };
        let reply = self.router.execute_in(group, request, None, 0, Instant::now() + STEP_TIMEOUT).await?;
        self.request_poll();
        Ok(reply.body)
    }

    /// Like [`Jobs::step`], for a single job; returns the job's state.
    ///
    /// # Errors
    /// As [`Jobs::step`].
    pub async fn step_of(&self, id: JobId, step: JobStep) -> Result<JobInfo> {
        let request = Request::new(Op::Job { slot: id.slot(), id, step }, STEP_TIMEOUT);
        let reply = self.router.execute_by_slot(request, None, 0, Instant::now() + STEP_TIMEOUT).await?;
        self.request_poll();
        match reply.body {
            ReplyBody::Job(job) => Ok(*job),
            _ => Err(Error::internal("unexpected response type for a job step")),
        }
    }

    pub(crate) fn slots(&self, group: GroupId) -> (Slot, Slot) {
        let range = self.hosting.parts.directory.slots_of(group).unwrap_or(0..=0);
        (Slot(*range.start()), Slot(*range.end()))
    }

    fn first_slot(&self, group: GroupId) -> Slot {
        self.slots(group).0
    }

    /// Whether this peer leads a group that serves.
    pub(crate) fn leads(&self, group: GroupId) -> bool {
        // A deposed leader may not have seen the seal.
        !self.hosting.parts.directory.view().is_retired(group)
            && self.hosting.get(group).is_some_and(|hosted| hosted.executor.port().is_some())
    }
}

/// The job rows of a partition. A read error is logged and yields no rows.
fn rows_of(hosted: &Hosted) -> Vec<(Bytes, Bytes)> {
    hosted.state.scan(&rows::job_prefix(), None, usize::MAX).unwrap_or_else(|error| {
        tracing::error!(%error, "cannot read the job rows");
        Vec::new()
    })
}
