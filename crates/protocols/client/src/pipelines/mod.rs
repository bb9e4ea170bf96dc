//! Pipelines, as a client sees them: launching, inspecting, querying state, pushing events and subscribing.
//!
//! Every call is idempotent and is retried on other peers until the client's deadline.

mod backups;
mod calls;
mod pusher;
mod savepoints;
mod state;
mod subscriber;
#[cfg(test)]
mod tests;
mod token;

pub use backups::Backups;
pub use pusher::Pusher;
pub use state::{StateQuery, StateScan};
pub use subscriber::Subscriber;
pub use token::SubscriptionToken;

use super::Client;
use grid_proto::keystead::v1;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_wire::pipelines as convert;
use keystead_wire::report::{PipelineInfo, PipelineReport, PipelineState};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

/// How often [`RunningPipeline::wait`] asks.
const WAIT_PERIOD: Duration = Duration::from_millis(100);

impl Client {
    /// The grid's pipelines.
    pub fn pipelines(&self) -> Pipelines {
        Pipelines { client: self.clone(), turn: Arc::default(), on_progress: None }
    }
}

/// The pipelines of a grid.
#[derive(Clone)]
pub struct Pipelines {
    client: Client,
    /// Picks the peer to ask. It moves on after a failure, so that later calls avoid a dead peer.
    turn: Arc<AtomicUsize>,
    on_progress: Option<savepoints::OnProgress>,
}

impl Pipelines {
    /// Launches a pipeline that is named after its kind.
    ///
    /// # Errors
    /// As [`Pipelines::launch_as`].
    pub async fn launch(&self, kind: &str, arguments: &(impl Serialize + ?Sized)) -> Result<RunningPipeline> {
        self.launch_as(kind, kind, arguments).await
    }

    /// Launches a pipeline. The same name, kind and arguments again return the pipeline that exists.
    ///
    /// # Errors
    /// `NoSuchTask` for an unknown kind, `InvalidRequest` for wrong arguments, `ConditionFailed` if a different
    /// pipeline has the name.
    pub async fn launch_as(
        &self,
        name: &str,
        kind: &str,
        arguments: &(impl Serialize + ?Sized),
    ) -> Result<RunningPipeline> {
        let arguments_json = serde_json::to_string(arguments).map_err(|error| {
            Error::new(Code::InvalidRequest, format!("the pipeline's arguments have no JSON form: {error}"))
                .remedy("use a type that serializes to JSON")
        })?;
        let request = v1::LaunchPipelineRequest { name: name.to_owned(), kind: kind.to_owned(), arguments_json };
        let reply = self.write(request, |mut stub, request, _| Box::pin(async move { stub.launch(request).await }));
        Ok(self.get(&convert::info_from_wire(reply.await?.pipeline)?.name))
    }

    /// A handle to the pipeline with this name. Nothing is sent: if there is none, its calls fail with `NoSuchJob`.
    pub fn get(&self, name: &str) -> RunningPipeline {
        RunningPipeline { pipelines: self.clone(), name: name.to_owned() }
    }

    /// All pipelines, by name.
    ///
    /// # Errors
    /// What the grid answers, or `PeerUnreachable`.
    pub async fn list(&self) -> Result<Vec<PipelineInfo>> {
        self.listing().await?.pipelines.into_iter().map(Some).map(convert::info_from_wire).collect()
    }

    /// The kinds of pipeline that the peer which answers can launch.
    ///
    /// # Errors
    /// What the grid answers, or `PeerUnreachable`.
    pub async fn kinds(&self) -> Result<Vec<String>> {
        Ok(self.listing().await?.kinds)
    }

    async fn listing(&self) -> Result<v1::ListPipelinesReply> {
        let request = v1::ListPipelinesRequest {};
        self.call(request, |mut stub, request, _| Box::pin(async move { stub.list(request).await })).await
    }
}

/// A handle to a launched pipeline. Dropping it leaves the pipeline running.
///
/// Every call fails with `NoSuchJob` if the grid has no pipeline of this name.
#[derive(Clone)]
pub struct RunningPipeline {
    pipelines: Pipelines,
    name: String,
}

impl fmt::Debug for RunningPipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RunningPipeline").field(&self.name).finish()
    }
}

impl RunningPipeline {
    /// The pipeline's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    fn request(&self) -> v1::PipelineRequest {
        v1::PipelineRequest { name: self.name.clone() }
    }

    /// The pipeline without its figures. It is cheaper than [`RunningPipeline::show`], which asks every partition.
    ///
    /// # Errors
    /// What the grid answers, or `PeerUnreachable`.
    pub async fn info(&self) -> Result<PipelineInfo> {
        match self.pipelines.list().await?.into_iter().find(|info| info.name == self.name) {
            Some(info) => Ok(info),
            None => Ok(self.show().await?.info),
        }
    }

    /// The pipeline with the figures of its stages.
    ///
    /// # Errors
    /// What the grid answers, or `PeerUnreachable`.
    pub async fn show(&self) -> Result<PipelineReport> {
        let reply = self
            .pipelines
            .call(self.request(), |mut stub, request, _| Box::pin(async move { stub.show(request).await }));
        convert::report_from_wire(reply.await?)
    }

    /// Waits until the pipeline has processed its bounded input, however long that takes, and returns its figures.
    ///
    /// # Errors
    /// The pipeline's own error if it fails; `NoSuchJob` if it is cancelled; the last peer's error if the grid does
    /// not answer for the client's deadline.
    pub async fn wait(&self) -> Result<PipelineReport> {
        loop {
            let info = self.info().await?;
            match info.state {
                PipelineState::Finished => return self.show().await,
                PipelineState::Failed => return Err(failure_of(info)),
                _ => clock::sleep(WAIT_PERIOD).await,
            }
        }
    }

    /// Stops processing and keeps everything.
    ///
    /// # Errors
    /// `ConditionFailed` if the pipeline's state does not allow it.
    pub async fn pause(&self) -> Result<PipelineInfo> {
        let reply = self
            .pipelines
            .write(self.request(), |mut stub, request, _| Box::pin(async move { stub.pause(request).await }));
        convert::info_from_wire(reply.await?.pipeline)
    }

    /// Continues a paused or failed pipeline.
    ///
    /// # Errors
    /// `ConditionFailed` if the pipeline's state does not allow it.
    pub async fn resume(&self) -> Result<PipelineInfo> {
        let reply = self
            .pipelines
            .write(self.request(), |mut stub, request, _| Box::pin(async move { stub.resume(request).await }));
        convert::info_from_wire(reply.await?.pipeline)
    }

    /// Removes the pipeline and deletes its state; what it wrote to maps and files stays. Returns what it was. If a
    /// replication slot could not be dropped, its `error` says so.
    ///
    /// # Errors
    /// What the grid answers, or `PeerUnreachable`.
    pub async fn cancel(&self) -> Result<PipelineInfo> {
        // Checking first distinguishes a wrong name from the retry of a cancellation whose reply was lost.
        let before = self.info().await?;
        let reply = self
            .pipelines
            .write(self.request(), |mut stub, request, _| Box::pin(async move { stub.cancel(request).await }));
        match reply.await {
            Err(error) if error.code == Code::NoSuchJob => Ok(before),
            reply => convert::info_from_wire(reply?.pipeline),
        }
    }

    /// A keyed state: `uid/name`, or the uid of a stage with one keyed state, or a state name that is unique.
    pub fn state(&self, state: &str) -> StateQuery {
        StateQuery::new(self.clone(), state)
    }

    /// Sends events to a push source. `producer` names this sequence of events, in 1 to 128 bytes; only one pusher at
    /// a time may use a name.
    pub fn pusher(&self, source: &str, producer: &str) -> Pusher {
        Pusher::new(self.clone(), source, producer)
    }

    /// Reads a subscription sink, from its oldest unacknowledged output on.
    pub fn subscribe<T: DeserializeOwned>(&self, sink: &str) -> Subscriber<T> {
        Subscriber::new(self.clone(), sink)
    }
}

/// The error that a failed pipeline stopped at.
pub fn failure_of(info: PipelineInfo) -> Error {
    info.error.unwrap_or_else(|| Error::new(Code::TaskFailed, format!("the pipeline {} has failed", info.name)))
}
