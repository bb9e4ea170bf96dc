//! Coordinates a savepoint: picks an epoch, collects the parts of all partitions, and writes the metadata last.
//!
//! The coordinator keeps nothing that matters. If a part is lost, it begins again with a higher epoch. A client that
//! repeats its request on another peer starts a second coordinator for the same folder, and the first to finish wins.

use super::folder::Folder;
use super::operations::Reporter;
use super::part::{Order, Saving};
use super::{RETRY_FOR, RETRY_PAUSE, may_pass};
use crate::control::find;
use crate::query::Probe;
use crate::runtime::Runtime;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::flow::Backoff;
use keystead_meta::pipelines::{self, PipelineRow, PipelineState};
use keystead_meta::{MetaView, Versioned};
use keystead_stream::engine::savepoint::{DATA_SUFFIX, METADATA, Metadata, Part, Purpose};
use keystead_wire::report::SavepointInfo;
use std::time::Duration;

/// However long they take.
const LEAST_ATTEMPTS: usize = 3;
/// A stop lets the pipeline drain for at most this long. What is still in flight then is saved.
const DRAIN_FOR: Duration = Duration::from_secs(10);

/// One savepoint to be taken.
pub(super) struct Target<'a> {
    pub row: &'a PipelineRow,
    pub directory: &'a str,
    pub folder: &'a str,
    pub purpose: Purpose,
    /// An earlier checkpoint and its folder.
    pub base: Option<(&'a Metadata, &'a str)>,
}

impl Runtime {
    /// Takes a savepoint, and with `stop` removes the pipeline. `id` names its folder, so a repetition finds it.
    pub(super) async fn create(
        &self,
        id: &str,
        (name, directory, stop): (&str, Option<&str>, bool),
        progress: &Reporter,
    ) -> Result<SavepointInfo> {
        let (directory, folder_name) = (self.directory(directory)?, format!("savepoint-{name}-{id}"));
        let folder = Folder::open(&self.env, directory)?.child(&folder_name)?;
        self.env.cluster.refresh().await?;
        let pipeline = find(&self.env.cluster.view(), name).cloned();
        // Read last, or a late coordinator could stop the pipeline that has been restored from this savepoint.
        let found = folder.find_metadata().await?;
        // A stop is complete only when the pipeline is gone.
        let is_stopping = |found: &Metadata| stop && pipeline.as_ref().is_ok_and(|it| it.row.launch == found.launch);
        if let Some(found) = found.filter(|found| !is_stopping(found)) {
            return Ok(SavepointInfo::of(folder.url(), &found));
        }
        let (row, purpose) = (&pipeline?.row, if stop { Purpose::Stop } else { Purpose::Savepoint });
        let target = Target { row, directory, folder: &folder_name, purpose, base: None };
        let saved = match stop {
            true => self.stop(&target, &folder, progress).await,
            false => self.save_with_retries(&target, &folder, None, progress).await,
        };
        let metadata = match saved {
            // Another peer may have completed the same stop.
            Err(error) if error.code == Code::NoSuchJob => folder.find_metadata().await?.ok_or(error)?,
            saved => saved?,
        };
        Ok(SavepointInfo::of(folder.url(), &metadata))
    }

    async fn stop(&self, target: &Target<'_>, folder: &Folder, progress: &Reporter) -> Result<Metadata> {
        let row = target.row;
        if row.state == PipelineState::Running {
            progress.set("draining", 0, 0);
            self.drain(row).await;
        }
        let mut frozen = self.freeze(row).await?;
        loop {
            let saved = self.save_and_remove(target, folder, &frozen, progress).await;
            // A split of its shards has changed the revision, which lifts the fence.
            let has_split = |now: &Versioned<PipelineRow>| {
                now.row.state == frozen.row.state
                    && (now.row.splitting_to.is_some() || now.row.split_phase() != frozen.row.split_phase())
            };
            if saved.is_ok() || !self.same_launch(&self.env.cluster.view(), row).is_ok_and(has_split) {
                return saved;
            }
            frozen = match self.freeze(row).await {
                Ok(frozen) => frozen,
                Err(error) => {
                    let revision = self.same_launch(&self.env.cluster.view(), row)?.revision;
                    self.resume_after_failed_stop(row, revision).await;
                    return Err(error);
                }
            };
        }
    }

    /// Gives a pipeline the state that it had. The new revision lifts the fence.
    async fn resume_after_failed_stop(&self, row: &PipelineRow, revision: u64) {
        let before = |state| Some(if state == PipelineState::Paused { row.state } else { state });
        if let Err(error) = self.rewrite(row, Some(revision), before).await {
            tracing::warn!(pipeline = row.name, %error, "a pipeline was not resumed after its stop had failed");
        }
    }

    /// Pauses a pipeline, and returns its row.
    pub(crate) async fn freeze(&self, row: &PipelineRow) -> Result<Versioned<PipelineRow>> {
        self.rewrite(row, None, |state| {
            Some(if state == PipelineState::Running { PipelineState::Paused } else { state })
        })
        .await?;
        self.same_launch(&self.env.cluster.view(), row).cloned()
    }

    async fn save_and_remove(
        &self,
        target: &Target<'_>,
        folder: &Folder,
        frozen: &Versioned<PipelineRow>,
        progress: &Reporter,
    ) -> Result<Metadata> {
        let row = target.row;
        let saved = async {
            if frozen.row.state == PipelineState::Running {
                return Err(resumed());
            }
            self.probe(row, Probe { fence: Some(frozen.revision), hold: false }, RETRY_FOR).await?;
            let metadata = self.save_with_retries(target, folder, Some(frozen.revision), progress).await?;
            match self.rewrite(row, Some(frozen.revision), |_| None).await {
                Err(error) if error.code != Code::NoSuchJob => Err(error),
                _ => Ok(metadata),
            }
        };
        let (saved, claim) = (saved.await, claim_of(frozen.revision));
        if saved.is_ok() {
            // One that stays is deleted with the savepoint.
            drop(folder.with(move |store| store.delete(&claim)).await);
        } else {
            self.resume_after_failed_stop(row, frozen.revision).await;
        }
        saved
    }

    fn same_launch<'a>(&self, view: &'a MetaView, row: &PipelineRow) -> Result<&'a Versioned<PipelineRow>> {
        let present = view.pipelines.get(&row.name).filter(|present| present.row.launch == row.launch);
        present.ok_or_else(|| crate::control::no_such_pipeline(&row.name))
    }

    /// Gives a pipeline another state, or removes it, provided that its row has this revision.
    async fn rewrite(
        &self,
        row: &PipelineRow,
        revision: Option<u64>,
        next: impl Fn(PipelineState) -> Option<PipelineState> + Sync,
    ) -> Result<()> {
        let plan = |view: &MetaView| {
            let present = self.same_launch(view, row)?;
            let state = next(present.row.state);
            match revision {
                Some(revision) if revision != present.revision => Err(resumed()),
                // The split's end would change the revision.
                None if present.row.splitting_to.is_some() => Err(crate::split::splitting()),
                None if state == Some(present.row.state) => Ok(Vec::new()),
                _ => pipelines::replace(
                    present,
                    state.map(|state| PipelineRow { state, ..present.row.clone() }).as_ref(),
                ),
            }
        };
        let until = Instant::now() + RETRY_FOR;
        loop {
            match self.env.cluster.change(&plan).await {
                Err(error) if may_pass(&error) && Instant::now() < until => clock::sleep(RETRY_PAUSE).await,
                changed => return changed,
            }
        }
    }

    /// Holds the sources until nothing is in flight. That is not needed for consistency, but lets event types change.
    pub(crate) async fn drain(&self, row: &PipelineRow) {
        let (until, mut quiet_rounds) = (Instant::now() + DRAIN_FOR, 0);
        while quiet_rounds < 3 && Instant::now() < until {
            let probed = self.probe(row, Probe { fence: None, hold: true }, Duration::from_secs(1)).await;
            let is_quiet = probed.is_ok_and(|partitions| partitions.iter().all(|partition| partition.is_drained));
            quiet_rounds = if is_quiet { quiet_rounds + 1 } else { 0 };
            clock::sleep(Duration::from_millis(row.graph.commit_interval_ms.clamp(20, 200))).await;
        }
    }

    /// For a stop, `frozen` is the revision of the paused pipeline's row.
    async fn save_with_retries(
        &self,
        target: &Target<'_>,
        folder: &Folder,
        frozen: Option<u64>,
        progress: &Reporter,
    ) -> Result<Metadata> {
        let (until, mut failed) = (Instant::now() + RETRY_FOR, Vec::new());
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
        let saved = loop {
            let attempt = self.env.random.next_u64();
            let files = format!("{attempt:x}-");
            let error = match self.save(target, attempt, progress).await {
                Ok(metadata) => match self.complete_once(target.row, folder, frozen, &metadata).await {
                    Ok(Some(first)) => {
                        failed.push(files);
                        break Ok(first);
                    }
                    completed => break completed.map(|_| metadata),
                },
                Err(error) => error,
            };
            failed.push(files);
            if !may_pass(&error) || failed.len() >= LEAST_ATTEMPTS && Instant::now() >= until {
                break Err(error);
            }
            progress.set(&format!("trying again: {}", error.brief()), 0, 0);
            clock::sleep(backoff.next_delay()).await;
        };
        if !failed.is_empty() {
            let removed = folder.with(move |store| {
                let mut left = store.list()?;
                left.retain(|object| failed.iter().any(|attempt| object.name.starts_with(attempt)));
                left.iter().try_for_each(|object| store.delete(&object.name))
            });
            if let Err(error) = removed.await {
                tracing::debug!(%error, "the files of a savepoint's failed attempts stay until it is disposed of");
            }
        }
        saved
    }

    /// Writes the metadata. Returns another coordinator's if that was first, since its client may be restoring it.
    async fn complete_once(
        &self,
        row: &PipelineRow,
        folder: &Folder,
        frozen: Option<u64>,
        own: &Metadata,
    ) -> Result<Option<Metadata>> {
        let own = own.encode().map_err(|error| Error::internal(error.cause()))?;
        let chosen = match frozen {
            Some(revision) => folder.put_once(&claim_of(revision), own.clone()).await?,
            None => own.clone(),
        };
        let mut stored = folder.put_once(METADATA, chosen.clone()).await?;
        if let Some(revision) = frozen.filter(|_| stored != chosen) {
            self.env.cluster.refresh().await?;
            match self.same_launch(&self.env.cluster.view(), row).map(|present| present.revision) {
                // An earlier attempt to stop has left its metadata, and the pipeline may have run on since.
                Ok(present) if present == revision => {
                    stored = chosen.clone();
                    folder.with(move |store| store.put(METADATA, chosen)).await?;
                }
                Ok(_) => return Err(resumed()),
                Err(_) => {}
            }
        }
        (stored != own).then(|| Metadata::decode(&stored).map_err(|error| folder.refusal(&error))).transpose()
    }

    /// Takes one cut and stores its data files.
    pub(super) async fn save(&self, target: &Target<'_>, attempt: u64, progress: &Reporter) -> Result<Metadata> {
        let row = target.row;
        let probed = self.probe(row, Probe::default(), Duration::from_secs(10)).await?;
        let shards = Some(self.shards_of(row)).filter(|shards| shards.count() as usize == probed.len());
        let shards = shards.ok_or_else(crate::split::splitting)?;
        if !probed.iter().all(|partition| partition.is_restored) {
            let remedy = format!("`keystead pipeline show {}` says more", row.name);
            return Err(Error::new(Code::NotReady, "the pipeline has not loaded its savepoint yet").remedy(remedy));
        }
        let epoch = 1 + probed.iter().map(|partition| partition.epoch).max().unwrap_or(0);
        let created_ms = self.env.clock.unix_ms();
        let order = |partition: usize, is_withdrawn| {
            let base =
                target.base.filter(|(base, _)| base.parts.len() == probed.len() && base.parts[partition].takes_delta());
            let (directory, folder) = (target.directory.to_owned(), target.folder.to_owned());
            let base = base.map(|(base, _)| base.epoch);
            (shards.at_range(partition as u32), Order { epoch, attempt, directory, folder, base, is_withdrawn })
        };
        let mut parts: Vec<Option<Part>> = vec![None; probed.len()];
        loop {
            let waiting: Vec<usize> = (0..parts.len()).filter(|at| parts[*at].is_none()).collect();
            progress.set("saving partitions", (parts.len() - waiting.len()) as u64, parts.len() as u64);
            if waiting.is_empty() {
                break;
            }
            let mut failure = None;
            let answers = self.order_parts(row, &shards, waiting.iter().map(|at| order(*at, false)).collect()).await;
            for (at, answer) in waiting.iter().zip(answers) {
                match answer {
                    Ok(Saving::Busy) => {}
                    Ok(Saving::Saved { mut part, is_delta }) => {
                        if let Some((base, folder)) = target.base.filter(|_| is_delta) {
                            part.build_on(&base.parts[*at], folder);
                        }
                        parts[*at] = Some(part);
                    }
                    Ok(Saving::Lost) => failure = failure.or_else(|| Some(lost(*at))),
                    Ok(Saving::Failed(error)) | Err(error) => failure = Some(error),
                }
            }
            if let Some(error) = failure {
                let unfinished = waiting.iter().filter(|at| parts[**at].is_none());
                self.order_parts(row, &shards, unfinished.map(|at| order(*at, true)).collect()).await;
                return Err(error);
            }
        }
        let metadata = Metadata {
            pipeline: row.name.clone(),
            kind: row.kind.clone(),
            arguments: row.arguments.to_string(),
            graph: row.graph.clone(),
            versions: row.state_versions.clone(),
            launch: row.launch,
            epoch,
            created_ms,
            purpose: target.purpose,
            parts: parts.into_iter().flatten().collect(),
        };
        metadata.check().map_err(|error| Error::internal(error.cause()))?;
        Ok(metadata)
    }
}

/// The file by which coordinators that stop a pipeline at the same revision agree on one's metadata.
fn claim_of(revision: u64) -> String {
    format!("stop-{revision}{DATA_SUFFIX}")
}

fn lost(partition: usize) -> Error {
    Error::new(Code::NotReady, "the leader changed while it was being saved, or another savepoint took its turn")
        .at(format!("partition {partition}"))
        .remedy("try again when the grid is stable")
}

fn resumed() -> Error {
    Error::new(Code::ConditionFailed, "the pipeline was resumed or changed while it was being stopped")
        .remedy("stop it again")
}
