//! Starting, monitoring and cancelling background tasks.

use super::Client;
use super::compute::{decode, encode};
use super::peers::{GridChannel, error_of};
use super::security::{is_refusal, is_uncertain};
use bytes::Bytes;
use grid_proto::keystead::v1;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{JobId, JobInfo, TaskPayload};
use keystead_wire as wire;
use keystead_wire::report::StartJob;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use v1::tasks_client::TasksClient;

/// How often [`Client::wait_job`] polls.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn job(reply: v1::JobReply) -> Result<JobInfo> {
    let job = reply.job.ok_or_else(|| Error::internal("a reply without the job"))?;
    wire::job_from_wire(job)
}

impl Client {
    /// Starts a background task at the leader of its key's partition, with a total time limit of `time`. Returns once
    /// the job is committed; it then runs at least once despite failures.
    ///
    /// # Errors
    /// `Overloaded` when the partition holds too many jobs, or another error from the grid.
    pub async fn start_job(
        &self,
        name: &str,
        key: impl AsRef<[u8]>,
        payload: TaskPayload,
        time: Duration,
    ) -> Result<JobInfo> {
        let request = wire::start_job_to_wire(StartJob {
            name: name.to_owned(),
            key: Bytes::copy_from_slice(key.as_ref()),
            payload,
            // Retries reuse this value, so the job starts only once.
            random: self.shared.random.next_u64().max(1),
            time_ms: u64::try_from(time.as_millis()).unwrap_or(u64::MAX),
        });
        let unanswered = AtomicU32::new(0);
        let ask = |mut tasks: TasksClient<GridChannel>| {
            let (request, unanswered) = (request.clone(), &unanswered);
            async move {
                unanswered.fetch_add(1, Ordering::Relaxed);
                let answer = tasks.start_job(request).await;
                if answer.as_ref().is_err_and(|status| !is_uncertain(&error_of(status))) {
                    unanswered.fetch_sub(1, Ordering::Relaxed);
                }
                answer
            }
        };
        match self.ask_tasks(Instant::now() + self.shared.config.deadline, ask).await {
            Err(error) if is_refusal(&error) && unanswered.load(Ordering::Relaxed) > 0 => {
                Err(error.of_unsure_write().remedy("`keystead jobs` shows whether the job has started"))
            }
            answer => answer.and_then(job),
        }
    }

    /// Returns the current state of a background task.
    ///
    /// # Errors
    /// `NoSuchJob`, or another error from the grid.
    pub async fn job(&self, id: JobId) -> Result<JobInfo> {
        let ask = |mut tasks: TasksClient<GridChannel>| async move { tasks.get_job(v1::JobRequest { id: id.0 }).await };
        self.ask_tasks(Instant::now() + self.shared.config.deadline, ask).await.and_then(job)
    }

    /// Requests cancellation of a background task.
    ///
    /// # Errors
    /// `NoSuchJob`, or another error from the grid.
    pub async fn cancel_job(&self, id: JobId) -> Result<JobInfo> {
        let ask =
            |mut tasks: TasksClient<GridChannel>| async move { tasks.cancel_job(v1::JobRequest { id: id.0 }).await };
        self.ask_tasks(Instant::now() + self.shared.config.deadline, ask).await.and_then(job)
    }

    /// Lists all known background tasks, oldest first.
    ///
    /// # Errors
    /// The grid's error.
    pub async fn jobs(&self) -> Result<Vec<JobInfo>> {
        let ask = |mut tasks: TasksClient<GridChannel>| async move { tasks.list_jobs(v1::ListJobsRequest {}).await };
        let reply = self.ask_tasks(Instant::now() + self.shared.config.deadline, ask).await?;
        reply.jobs.into_iter().map(wire::job_from_wire).collect()
    }

    /// Waits for a background task to end, calling `seen` with its state at each poll.
    ///
    /// # Errors
    /// As [`Client::job`]; `DeadlineExceeded` when it has not ended within `at_most`.
    pub async fn wait_job(&self, id: JobId, at_most: Duration, mut seen: impl FnMut(&JobInfo)) -> Result<JobInfo> {
        let until = Instant::now() + at_most;
        loop {
            let job = self.job(id).await?;
            seen(&job);
            if job.state.ended() {
                return Ok(job);
            }
            if Instant::now() >= until {
                let what = format!("job {id} has not ended yet; it keeps running");
                return Err(Error::new(Code::DeadlineExceeded, what).remedy("query it again by its id"));
            }
            clock::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs a background task with a typed payload and result, and waits for it to end.
    ///
    /// # Errors
    /// As [`Client::start_job`] and [`Client::wait_job`], or the job's own error.
    pub async fn run_job<In: Serialize, Out: DeserializeOwned>(
        &self,
        name: &str,
        key: impl AsRef<[u8]>,
        input: &In,
        time: Duration,
    ) -> Result<Out> {
        let started = self.start_job(name, key, encode(input)?, time).await?;
        let ended = self.wait_job(started.id, time + Duration::from_secs(10), |_| ()).await?;
        decode(&ended.outcome.unwrap_or_else(|| Err(Error::internal("a job ended without an outcome")))?)
    }
}
