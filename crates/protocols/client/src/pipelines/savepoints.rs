//! Savepoints and checkpoints, as a client sees them. The peers read and write the store.

use super::{Pipelines, RunningPipeline};
use grid_proto::keystead::v1;
use keystead_base::error::Result;
use keystead_wire::report::{Checkpoints, PipelineInfo, Restore, SavepointInfo, SavepointProgress};
use keystead_wire::{error_from_wire, pipelines::info_from_wire, savepoints as convert};
use std::sync::Arc;

pub(super) type OnProgress = Arc<dyn Fn(&SavepointProgress) + Send + Sync>;

impl Pipelines {
    /// A handle that calls `report` about twice a second while it waits for work on a savepoint.
    #[must_use]
    pub fn on_savepoint_progress(self, report: impl Fn(&SavepointProgress) + Send + Sync + 'static) -> Self {
        Pipelines { on_progress: Some(Arc::new(report)), ..self }
    }

    /// Verifies a savepoint or checkpoint, launches a pipeline from it, and waits until that has loaded its state. The
    /// same restore again returns the pipeline that exists.
    ///
    /// # Errors
    /// `NoSuchJob` for a missing or incomplete savepoint, `CorruptRow` for a damaged one, `InvalidRequest` naming the
    /// state that does not fit the code, `ConditionFailed` if the name is taken. Nothing is launched then.
    pub async fn restore(&self, restore: &Restore) -> Result<RunningPipeline> {
        let Restore { url, name, kind, arguments, may_drop: allow_non_restored_state } = restore.clone();
        let (id, arguments_json) = (self.new_id(), arguments.map(|arguments| arguments.to_string()));
        let request = v1::RestoreSavepointRequest { id, url, name, kind, arguments_json, allow_non_restored_state };
        let saved =
            self.until_done(request, |mut stub, it, _| Box::pin(async move { stub.restore_savepoint(it).await }));
        let saved = saved.await?;
        Ok(self.get(restore.name.as_ref().unwrap_or(&saved.pipeline)))
    }

    /// The savepoints and checkpoints in a directory, or in the peers' `savepoint_dir`, oldest first.
    ///
    /// # Errors
    /// `InvalidRequest` for a wrong URL, `ConditionFailed` if the store refuses, `NotReady` if it is not available.
    pub async fn savepoints(&self, directory: Option<&str>) -> Result<Vec<SavepointInfo>> {
        let request = v1::ListSavepointsRequest { directory: directory.map(str::to_owned) };
        let reply = self.call(request, |mut stub, it, _| Box::pin(async move { stub.list_savepoints(it).await }));
        Ok(reply.await?.savepoints.into_iter().map(convert::from_wire).collect())
    }

    /// Describes a savepoint. With `verify`, every file is read and checked.
    ///
    /// # Errors
    /// `NoSuchJob` if it is missing or incomplete, `CorruptRow` if it is damaged.
    pub async fn savepoint(&self, url: &str, verify: bool) -> Result<SavepointInfo> {
        let request = v1::ShowSavepointRequest { id: self.new_id(), url: url.to_owned(), verify };
        self.until_done(request, |mut stub, it, _| Box::pin(async move { stub.show_savepoint(it).await })).await
    }

    /// Deletes a savepoint, also an incomplete or damaged one. Returns what it was.
    ///
    /// # Errors
    /// `NoSuchJob` if there is none, `ConditionFailed` while a pipeline is loading it.
    pub async fn dispose_savepoint(&self, url: &str) -> Result<SavepointInfo> {
        let request = v1::DisposeSavepointRequest { id: self.new_id(), url: url.to_owned() };
        self.until_done(request, |mut stub, it, _| Box::pin(async move { stub.dispose_savepoint(it).await })).await
    }

    fn new_id(&self) -> String {
        format!("{:012x}", self.client.shared.random.next_u64() >> 16)
    }

    async fn until_done<R: Clone + Send + Sync + 'static>(
        &self,
        request: R,
        send: super::calls::Attempt<R, v1::SavepointStatus>,
    ) -> Result<SavepointInfo> {
        loop {
            let v1::SavepointStatus { savepoint, error, activity, done, total } =
                self.call(request.clone(), send).await?;
            match (savepoint, error, &self.on_progress) {
                (Some(savepoint), ..) => return Ok(convert::from_wire(savepoint)),
                (_, Some(error), _) => return Err(error_from_wire(error)),
                (.., Some(report)) => report(&SavepointProgress::new(activity, done, total)),
                _ => {}
            }
        }
    }
}

impl RunningPipeline {
    /// Takes a savepoint in a directory, or in the peers' `savepoint_dir`, while the pipeline continues.
    ///
    /// # Errors
    /// As [`Pipelines::savepoints`]; `NotReady` also if leaders kept changing for a minute.
    pub async fn savepoint(&self, directory: Option<&str>) -> Result<SavepointInfo> {
        self.save(directory, false).await
    }

    /// Stops the pipeline, takes a savepoint of its last state, and removes it. After an error it continues.
    ///
    /// # Errors
    /// As [`RunningPipeline::savepoint`].
    pub async fn stop_with_savepoint(&self, directory: Option<&str>) -> Result<SavepointInfo> {
        self.save(directory, true).await
    }

    async fn save(&self, directory: Option<&str>, stop: bool) -> Result<SavepointInfo> {
        let (pipelines, directory) = (&self.pipelines, directory.map(str::to_owned));
        let request =
            v1::CreateSavepointRequest { id: pipelines.new_id(), pipeline: self.name.clone(), directory, stop };
        pipelines.until_done(request, |mut stub, it, _| Box::pin(async move { stub.create_savepoint(it).await })).await
    }

    /// Takes periodic checkpoints from now on, or with `None` no more. Those that exist stay.
    ///
    /// # Errors
    /// `InvalidRequest` for a schedule out of range; those of [`Pipelines::savepoints`].
    pub async fn set_checkpoints(&self, checkpoints: Option<Checkpoints>) -> Result<PipelineInfo> {
        let schedule = checkpoints.map(convert::schedule_to_wire);
        let request = v1::SetCheckpointsRequest { pipeline: self.name.clone(), schedule };
        let reply =
            self.pipelines.write(request, |mut stub, it, _| Box::pin(async move { stub.set_checkpoints(it).await }));
        info_from_wire(reply.await?.pipeline)
    }
}
