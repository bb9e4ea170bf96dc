//! One attempt of a background task. A committed step begins it, it runs on its own thread, and another committed step
//! ends it.

use super::jobs::Jobs;
use keystead_base::clock::{self, Instant, run_future};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{
    AckLevel, GroupId, JobId, JobInfo, JobState, JobStep, MapDescriptor, Op, ReadLevel, Reply, ReplyBody, Request,
    Slot, TaskPayload,
};
use keystead_partition::compute::{JobContext, JobGrid, JobIdentity, JobProgress};
use keystead_partition::operations::jobs::origin;
use keystead_partition::{EntryPosition, MapDirectory, Page, SlotView, View, rows};
use keystead_wire::Stamper;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Minimum interval between progress writes.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Grace period for a cancelled job to finish.
const GRACE: Duration = Duration::from_secs(2);

/// How long to wait for the job's thread after the grace period.
const THREAD_TIMEOUT: Duration = Duration::from_secs(1);

/// Timeout for one command issued by a job.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a stored result, in bytes.
const MAX_RESULT: usize = 256 << 10;

/// A job to start on this peer.
pub(crate) struct Attempt {
    pub(crate) group: GroupId,
    pub(crate) job: JobInfo,
    pub(crate) cancellation: CancellationToken,
}

/// Begins, runs and ends one attempt. Returns false if its row is gone or the step that begins it fails.
pub(crate) async fn attempt(jobs: &Arc<Jobs>, attempt: Attempt) -> bool {
    let Attempt { group, job, cancellation } = attempt;
    let (id, number, me) = (job.id, job.attempt + 1, jobs.hosting.parts.directory.me());
    let row = jobs.hosting.get(group).and_then(|hosted| hosted.state.get(&rows::job_row(id)).ok()?);
    let Some(row) = row else { return false };
    let slots = origin(&row).map_or(jobs.slots(group), |slots| (slots.first, slots.last));
    let begun = jobs.step(group, id, JobStep::Begin { attempt: number, node: me }).await;
    let job = match begun {
        Ok(ReplyBody::Job(job)) if job.state == JobState::Running && job.attempt == number && job.node == Some(me) => {
            job
        }
        Ok(_) => return true,
        Err(error) => {
            log_refusal(&error, id, "could not start a job");
            return false;
        }
    };
    tracing::info!(job = %id, name = job.name, attempt = number, "job started");
    let (progress, updates) = watch::channel(JobProgress::default());
    let left = job.deadline_ms.saturating_sub(jobs.router.time().ms());
    let grid = LocalGrid { jobs: jobs.clone(), group, stamper: Stamper::new(&*jobs.hosting.parts.ports.random) };
    let identity = JobIdentity { id, attempt: number, key: job.key.clone(), slots };
    let context = JobContext::new(identity, Arc::new(grid), cancellation.clone(), progress);
    let running = run(jobs, &job, context, cancellation.clone(), Duration::from_millis(left));
    let reporting = report(jobs, group, &job, updates);
    let outcome = tokio::select! {
        biased;
        outcome = running => outcome,
        () = reporting => return true,
    };
    finish(jobs, group, &job, outcome).await;
    true
}

/// Runs the handler until it finishes, or until the grace period after a cancellation or the deadline expires.
async fn run(
    jobs: &Arc<Jobs>,
    job: &JobInfo,
    context: JobContext,
    cancellation: CancellationToken,
    left: Duration,
) -> Result<TaskPayload> {
    let handler = jobs.registry.job(&job.name, context, job.payload.clone())?;
    let (deadline, asked) = (Instant::now() + left, cancellation.clone());
    // A handler that ignores the cancellation is dropped at its next await.
    let over = async move {
        tokio::select! {
            biased;
            () = asked.cancelled() => {}
            () = clock::sleep_until(deadline) => asked.cancel(),
        }
        clock::sleep(GRACE).await;
    };
    let bounded = async move {
        tokio::select! {
            biased;
            outcome = handler => Some(outcome),
            () = over => None,
        }
    };
    let threads = &jobs.hosting.parts.ports.threads;
    let stuck = clock::timeout_at(deadline + GRACE + THREAD_TIMEOUT, run_future(threads, bounded)).await;
    let overrun = || Error::new(Code::TaskOverrun, "the job exceeded its time limit").at(format!("job {}", job.id));
    let outcome = match stuck {
        Ok(Ok(Some(outcome))) => outcome,
        Ok(Ok(None)) if Instant::now() < deadline => {
            Err(Error::new(Code::TaskCancelled, "the job ignored its cancellation and was dropped"))
        }
        Ok(Ok(None)) | Err(clock::Elapsed) => Err(overrun()),
        Ok(Err(error)) => Err(error),
    };
    match outcome {
        Ok(answer) if answer.data.len() > MAX_RESULT => {
            let what = format!("the job's result has {} bytes; the limit is {MAX_RESULT}", answer.data.len());
            Err(Error::new(Code::TooLarge, what).remedy("write the result to a map and return its key"))
        }
        Err(error) if error.code == Code::TaskCancelled && Instant::now() >= deadline => Err(overrun()),
        outcome => outcome,
    }
}

/// Persists progress updates at a limited rate. Never returns.
async fn report(jobs: &Jobs, group: GroupId, job: &JobInfo, mut updates: watch::Receiver<JobProgress>) {
    loop {
        if updates.changed().await.is_err() {
            // The handler has finished; the caller drops this future.
            std::future::pending::<()>().await;
        }
        let JobProgress { permille, text } = updates.borrow_and_update().clone();
        let step = JobStep::Report { attempt: job.attempt, permille, text };
        if let Err(error) = jobs.step(group, job.id, step).await {
            tracing::debug!(%error, job = %job.id, "could not persist a job's progress");
        }
        clock::sleep(REPORT_INTERVAL).await;
    }
}

/// Persists the outcome, retrying while this peer leads. If it loses leadership, the next leader restarts the job.
async fn finish(jobs: &Jobs, group: GroupId, job: &JobInfo, outcome: Result<TaskPayload>) {
    while jobs.leads(group) {
        let step = JobStep::End { attempt: job.attempt, outcome: outcome.clone() };
        match jobs.step(group, job.id, step).await {
            Ok(_) => {
                tracing::info!(job = %job.id, ok = outcome.is_ok(), "job finished");
                return;
            }
            Err(error) => log_refusal(&error, job.id, "could not persist a job's outcome yet"),
        }
        clock::sleep(Duration::from_millis(50)).await;
    }
}

/// A full disk refuses every try at once, and has a warning of its own.
fn log_refusal(error: &Error, job: JobId, what: &str) {
    if error.code == Code::DiskFull {
        tracing::debug!(%error, %job, "{what}");
    } else {
        tracing::warn!(%error, %job, "{what}");
    }
}

/// One attempt's access to the grid.
struct LocalGrid {
    jobs: Arc<Jobs>,
    group: GroupId,
    stamper: Stamper,
}

#[async_trait::async_trait]
#[keystead_macros::outline]
impl JobGrid for LocalGrid {
    async fn execute(&self, op: Op) -> Result<Reply> {
        let lost = || Error::new(Code::TaskCancelled, "the job's peer no longer leads its partition");
        if !self.jobs.leads(self.group) {
            return Err(lost());
        }
        let mut request = Request {
            affinity: None,
            op,
            read: ReadLevel::default(),
            ack: AckLevel::default(),
            stamp: None,
            deadline_ms: COMMAND_TIMEOUT.as_millis() as u32,
        };
        if request.op.is_read() {
            return self.jobs.router.execute(request, 0).await;
        }
        let stamped = self.stamper.stamp(self.jobs.router.time(), request.reach())?;
        request.stamp = Some(stamped.stamp());
        let answer = self.jobs.router.execute(request, 0).await;
        stamped.answered(&answer);
        answer
    }

    async fn confirm(&self) -> Result<()> {
        let request = Request::barrier(self.jobs.slots(self.group).0, COMMAND_TIMEOUT);
        // A hop count of 1 prevents forwarding: only this peer may confirm.
        let until = Instant::now() + COMMAND_TIMEOUT;
        self.jobs.router.execute_in(self.group, request, None, 1, until).await.map(drop)
    }

    fn descriptor(&self, map: &str) -> Option<MapDescriptor> {
        self.jobs.hosting.parts.directory.map(map)
    }

    fn page(&self, slots: (Slot, Slot), map: &str, after: Option<&EntryPosition>, limit: usize) -> Result<Page> {
        let gone = || Error::new(Code::NotLeader, "the partition's replica is no longer on this peer");
        let hosted = self.jobs.hosting.get(self.group).ok_or_else(gone)?;
        if !hosted.state.may_serve() {
            return Err(Error::new(Code::NotLeader, "the partition's replica is being replaced"));
        }
        let (first, last) = self.jobs.slots(self.group);
        if slots.0 < first || last < slots.1 {
            let what = "the job's partition has been split, so the job cannot read all of it";
            return Err(Error::new(Code::ConditionFailed, what).remedy("start a job for each of the new partitions"));
        }
        View::new(hosted.state.clone(), self.jobs.hosting.parts.directory.clone()).page(slots, map, after, limit)
    }
}
