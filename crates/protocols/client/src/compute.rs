//! Broadcasts, scatters and task cancellation.
//!
//! These calls take a task's name and payload, report progress, and return results from all partitions. A broadcast
//! keeps its session stamp when it is retried through another peer, so it still runs once on each partition.

use super::core::Peer;
use super::peers::{GridChannel, error_of};
use super::retry::{Failure, Order, Policy, Timeout};
use super::{Client, TaskAnswer};
use bytes::Bytes;
use grid_proto::keystead::v1;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_base::types::{Op, PartitionId, ReplyBody, SlotSet, TaskPayload, ValueCodec};
use keystead_wire as wire;
use keystead_wire::report::{Broadcast, CancelReport, PartitionAnswer, Scatter, ScatterAnswer, ScatterEvent};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use v1::tasks_client::TasksClient;

/// The progress of a submission, as reported by the contacted peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Partitions that are done.
    pub done: u32,
    /// The total number of partitions.
    pub of: u32,
}

/// A progress callback.
pub type OnProgress<'a> = &'a (dyn Fn(Progress) + Send + Sync);

/// Options for submitting a task.
#[derive(Clone, Copy, Default)]
pub struct SubmitOptions<'a> {
    /// The id to pass to [`Client::cancel`]; 0 if the task will not be cancelled. Choose it at random.
    pub id: u64,
    /// The time limit, including retries. `None` uses the client's default.
    pub deadline: Option<Duration>,
    /// Called with the progress of a task that runs on many partitions.
    pub progress: Option<OnProgress<'a>>,
}

/// Encodes a typed payload as MessagePack with field names.
pub(super) fn encode<In: Serialize>(input: &In) -> Result<TaskPayload> {
    let data = rmp_serde::to_vec_named(input)
        .map_err(|error| Error::new(Code::TaskCodec, format!("the payload cannot be encoded: {error}")))?;
    Ok(TaskPayload { codec: ValueCodec::Msgpack, data: data.into() })
}

/// Decodes a typed result.
pub(super) fn decode<Out: DeserializeOwned>(answer: &TaskPayload) -> Result<Out> {
    let bad = |error: String| Error::new(Code::TaskCodec, format!("the answer cannot be decoded: {error}"));
    match answer.codec {
        ValueCodec::Json => serde_json::from_slice(&answer.data).map_err(|error| bad(error.to_string())),
        _ => keystead_base::types::msgpack::from_slice(&answer.data).map_err(|error| bad(error.to_string())),
    }
}

/// The error for a peer that did not respond in time.
fn silent(peer: &Peer) -> Error {
    Error::new(Code::PeerUnreachable, "no answer in time").at(&**peer)
}

impl Client {
    /// Runs a partition task on the leader of every partition, once each despite failures. Returns each partition's
    /// result or error, in partition order.
    ///
    /// # Errors
    /// The grid's error for the broadcast as a whole. Per-partition `DeadlineExceeded` and `OutcomeUnknown` errors are
    /// in the partitions' results.
    pub async fn broadcast(
        &self,
        name: &str,
        payload: TaskPayload,
        options: SubmitOptions<'_>,
    ) -> Result<Vec<PartitionAnswer>> {
        let expires = Instant::now() + options.deadline.unwrap_or(self.shared.config.deadline);
        let now = self.time().await?;
        let stamped = self.shared.submissions.stamp(now, SlotSet::new())?;
        let mut answers = BTreeMap::new();
        let mut turn = 0;
        loop {
            let left = expires.saturating_duration_since(Instant::now());
            let request = Broadcast {
                name: name.to_owned(),
                payload: payload.clone(),
                id: options.id,
                stamp: Some(stamped.stamp()),
                deadline_ms: u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1),
            };
            let before = turn > 0;
            let peer = self.peer(turn)?;
            let asked = self.broadcast_once(peer.clone(), request, before, &mut answers, options.progress);
            let error = match clock::timeout_at(expires, asked).await {
                Ok(Ok(())) => {
                    let answers: Vec<PartitionAnswer> = answers.into_values().collect();
                    stamped.answered_by_all(answers.iter().filter_map(|answer| answer.outcome.as_ref().err()));
                    return Ok(answers);
                }
                Ok(Err(error)) => error,
                Err(clock::Elapsed) => {
                    self.lost(&peer, silent(&peer));
                    Error::new(Code::OutcomeUnknown, "not all partitions answered in time")
                }
            };
            if error.code.retry() == Retry::Never || Instant::now() >= expires {
                return Err(if before { error.of_unsure_write() } else { error });
            }
            turn += 1;
            clock::sleep(self.shared.config.backoff_max).await;
        }
    }

    /// Makes one attempt through one peer. Results received before a failure stay in `answers`. `again`: an earlier
    /// attempt may have reached partitions whose results are unknown.
    async fn broadcast_once(
        &self,
        peer: Peer,
        request: Broadcast,
        again: bool,
        answers: &mut BTreeMap<PartitionId, PartitionAnswer>,
        progress: Option<OnProgress<'_>>,
    ) -> Result<()> {
        let failed = |status: tonic::Status| error_of(&status);
        let mut tasks = self.shared.peers.tasks(&peer).await?;
        let opened = tasks.broadcast(wire::broadcast_to_wire(request)).await;
        let mut stream = opened.map_err(|status| self.lost(&peer, failed(status)))?.into_inner();
        let (mut of, mut named) = (None, BTreeSet::new());
        while let Some(message) = stream.message().await.map_err(|status| self.lost(&peer, failed(status)))? {
            let mut answer = wire::partition_answer_from_wire(message)?;
            of = Some(answer.of);
            named.insert(answer.partition);
            if let Some(progress) = progress {
                progress(Progress { done: answer.done, of: answer.of });
            }
            // Keep an earlier success, even if the partition has failed since.
            if answers.get(&answer.partition).is_none_or(|known| known.outcome.is_err()) {
                if again {
                    answer.outcome = answer.outcome.map_err(Error::of_unsure_write);
                }
                answers.insert(answer.partition, answer);
            }
        }
        match of {
            Some(of) if named.len() >= of as usize => {
                // The others have been split or merged since an earlier attempt.
                answers.retain(|id, answer| named.contains(id) || answer.outcome.is_ok());
                Ok(())
            }
            _ => {
                Err(Error::new(Code::PeerUnreachable, "the peer closed the stream before all partitions had responded")
                    .at(&*peer))
            }
        }
    }

    /// Runs a scatter: a step on every partition, reduced to one result. With `partial`, the result may omit
    /// partitions, which it then lists.
    ///
    /// # Errors
    /// The scatter's error; `PartitionsFailed` when some partitions returned no result.
    pub async fn scatter(
        &self,
        name: &str,
        payload: TaskPayload,
        partial: bool,
        options: SubmitOptions<'_>,
    ) -> Result<ScatterAnswer> {
        let request = Scatter { name: name.to_owned(), payload, id: options.id, partial, parts: false, deadline_ms: 0 };
        self.scatter_parts(request, options, &mut |_| ()).await
    }

    /// Runs a scatter with a typed payload and result. All partitions must succeed.
    ///
    /// # Errors
    /// As [`Client::scatter`]; `TaskCodec` when the payload cannot be encoded or the result decoded.
    pub async fn scatter_typed<In: Serialize, Out: DeserializeOwned>(&self, name: &str, input: &In) -> Result<Out> {
        let options = SubmitOptions { deadline: Some(self.shared.config.scatter_deadline), ..SubmitOptions::default() };
        let answer = self.scatter(name, encode(input)?, false, options).await?.answer;
        decode(&answer.ok_or_else(|| Error::internal("a scatter ended without an answer"))?)
    }

    /// Runs a scatter that the caller reduces. Returns each peer's combined part, decoded, in any order, and the
    /// partitions that failed.
    ///
    /// # Errors
    /// As [`Client::scatter`]; `TaskCodec` when a part cannot be decoded.
    pub async fn scatter_to_parts<In: Serialize, Part: DeserializeOwned>(
        &self,
        name: &str,
        input: &In,
        partial: bool,
        options: SubmitOptions<'_>,
    ) -> Result<(Vec<Part>, Vec<(PartitionId, Error)>)> {
        let payload = encode(input)?;
        let request = Scatter { name: name.to_owned(), payload, id: options.id, partial, parts: true, deadline_ms: 0 };
        let mut parts = Vec::new();
        let mut take = |part: Option<Bytes>| match part {
            Some(part) => parts.push(TaskPayload { codec: ValueCodec::Msgpack, data: part }),
            None => parts.clear(),
        };
        let answer = self.scatter_parts(request, options, &mut take).await?;
        let parts = parts.iter().map(decode).collect::<Result<Vec<Part>>>()?;
        Ok((parts, answer.failed))
    }

    /// Tries the peers in turn. `take` receives each part, and `None` when the scatter restarts. A scatter only reads,
    /// so retrying it is safe.
    async fn scatter_parts(
        &self,
        mut request: Scatter,
        options: SubmitOptions<'_>,
        take: &mut (dyn FnMut(Option<Bytes>) + Send),
    ) -> Result<ScatterAnswer> {
        let expires = Instant::now() + options.deadline.unwrap_or(self.shared.config.deadline);
        let (mut turn, mut lacking) = (0, None);
        loop {
            let peer = self.peer(turn)?;
            let left = expires.saturating_duration_since(Instant::now());
            request.deadline_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
            take(None);
            let asked = self.scatter_once(&peer, request.clone(), options.progress, take);
            let error = match clock::timeout_at(expires, asked).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => self.lost(&peer, error),
                Err(clock::Elapsed) => {
                    self.lost(&peer, silent(&peer));
                    Error::new(Code::DeadlineExceeded, "not all partitions answered in time")
                }
            };
            turn += 1;
            match error.code {
                Code::TaskNotCarried => lacking = Some(error.clone()),
                Code::PeerUnreachable => {}
                _ => lacking = None,
            }
            // Every peer was tried twice, and the reachable ones do not have the task registered.
            let exhausted = lacking.is_some() && turn >= 2 * self.known_peers();
            if error.code.retry() == Retry::Never {
                return Err(error);
            }
            if exhausted || Instant::now() >= expires {
                return Err(lacking.unwrap_or(error));
            }
            clock::sleep(self.shared.config.backoff_max).await;
        }
    }

    async fn scatter_once(
        &self,
        peer: &Peer,
        request: Scatter,
        progress: Option<OnProgress<'_>>,
        take: &mut (dyn FnMut(Option<Bytes>) + Send),
    ) -> Result<ScatterAnswer> {
        let failed = |status: tonic::Status| error_of(&status);
        let opened = self.shared.peers.tasks(peer).await?.scatter(wire::scatter_to_wire(request)).await;
        let mut stream = opened.map_err(failed)?.into_inner();
        while let Some(message) = stream.message().await.map_err(failed)? {
            match wire::scatter_event_from_wire(message)? {
                ScatterEvent::End(end) => return end,
                ScatterEvent::Progress { done, of, part } => {
                    if let Some(progress) = progress {
                        progress(Progress { done, of });
                    }
                    if part.is_some() {
                        take(part);
                    }
                }
            }
        }
        Err(Error::new(Code::PeerUnreachable, "the peer closed the stream before the scatter finished").at(&**peer))
    }

    fn known_peers(&self) -> usize {
        self.shared.routing_view.read().peers.len()
    }

    /// The peer for attempt number `turn`, in round-robin order.
    pub(super) fn peer(&self, turn: usize) -> Result<Peer> {
        let peers = self.shared.peers.known();
        let none = || Error::new(Code::PeerUnreachable, "no peer is known");
        if peers.is_empty() { Err(none()) } else { Ok(peers[turn % peers.len()].clone()) }
    }

    /// Drops the cached connection if `error` says that the peer is unreachable.
    pub(super) fn lost(&self, peer: &Peer, error: Error) -> Error {
        self.shared.peers.forget_if_unreachable(peer, &error);
        error
    }

    /// Tries the peers in turn, retrying as the error codes advise, until one responds or the deadline passes.
    pub(super) async fn ask_tasks<T, F>(
        &self,
        expires: Instant,
        call: impl Fn(TasksClient<GridChannel>) -> F + Sync,
    ) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        let policy = Policy::read(expires, Order::Turns, Timeout::Share { at_most: Duration::MAX });
        let (peers, call, mut last) = (&*self.shared.peers, &call, Peer::from(""));
        let answered = peers.call(policy, |turn| {
            last = turn.peer.clone();
            async move { Failure::of_reply(call(peers.tasks(&turn.peer).await.map_err(Failure::unsent)?).await) }
        });
        let outcome = answered.await;
        match outcome {
            Ok((_, answer)) => Ok(answer),
            Err(error) if error.code == Code::PeerUnreachable && Instant::now() >= expires => {
                Err(Error::new(Code::DeadlineExceeded, "no answer in time").at(&*last))
            }
            Err(error) => Err(error),
        }
    }

    /// Runs a partition task on every partition, with a typed payload and results. Fails if any partition fails.
    ///
    /// # Errors
    /// As [`Client::broadcast`]; `PartitionsFailed`, with the first failure, when it failed on some partitions.
    pub async fn broadcast_typed<In: Serialize, Out: DeserializeOwned>(
        &self,
        name: &str,
        input: &In,
    ) -> Result<Vec<(PartitionId, Out)>> {
        let answers = self.broadcast(name, encode(input)?, SubmitOptions::default()).await?;
        let failed: Vec<&PartitionAnswer> = answers.iter().filter(|answer| answer.outcome.is_err()).collect();
        if let Some(PartitionAnswer { partition, outcome: Err(first), .. }) = failed.first() {
            let what =
                format!("{} of {} partitions failed; partition {partition}: {first}", failed.len(), answers.len());
            return Err(Error::new(Code::PartitionsFailed, what).at(format!("task {name}")));
        }
        let answer = |answer: PartitionAnswer| Ok((answer.partition, decode(&answer.outcome?)?));
        answers.into_iter().map(answer).collect()
    }

    /// Runs a task at the leader of its key's partition, with an id for cancelling it.
    ///
    /// # Errors
    /// As [`Client::execute`]; `TaskCancelled`.
    pub async fn task_with_id(
        &self,
        name: &str,
        key: impl AsRef<[u8]>,
        payload: TaskPayload,
        id: u64,
    ) -> Result<TaskAnswer> {
        let op = Op::Task { name: name.to_owned(), key: Bytes::copy_from_slice(key.as_ref()), payload, id };
        let reply = self.execute(op, Default::default()).await?;
        match reply.body {
            ReplyBody::Task(payload) => Ok(TaskAnswer { payload, served: reply.served }),
            _ => Err(Error::internal("a task got a reply of the wrong kind")),
        }
    }

    /// Cancels the submissions with this id. Queued work does not run, and running work has no effect unless it was
    /// already committed. The submitter's result shows which happened.
    ///
    /// # Errors
    /// `InvalidRequest` for id 0; `PeerUnreachable`.
    pub async fn cancel(&self, id: u64) -> Result<CancelReport> {
        let expires = Instant::now() + self.shared.config.deadline;
        let ask =
            |mut tasks: TasksClient<GridChannel>| async move { tasks.cancel(v1::CancelRequest { task_id: id }).await };
        let reply = self.ask_tasks(expires, ask).await?;
        Ok(CancelReport { told: reply.told, unreachable: reply.unreachable })
    }
}
