//! Verifies a backup, and coordinates its restore into an empty grid.
//!
//! While a restore is incomplete, the grid has a map whose name identifies the backup. The same backup can then
//! be restored again although the grid is no longer empty, and no partition is split or merged.

use super::format::{DATA, MANIFEST, Manifest, SAVEPOINTS, SavedPipeline};
use super::partition::{Job, Load};
use super::{Activity, below};
use crate::runtime::Runtime;
use crate::savepoint::Folder;
use crate::{Checkpoints, PipelineService, Restore};
use futures::{StreamExt, stream};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{KeyCodec, MapId, MapSpec, SlotRange, ValueCodec};
use keystead_meta::partitions::{self, Demand, Proposal, RESTORE_MARKER as MARKER};
use keystead_meta::secrets::Origin;
use keystead_meta::{self as meta, MetaView, RowChange};
use std::time::Duration;

const SPLIT_WAIT: Duration = Duration::from_secs(120);

/// The files that are verified at a time.
const PARALLEL_READS: usize = 4;

impl Runtime {
    /// Reads every file of a backup.
    pub(super) async fn verify_backup(&self, url: &str, activity: &Activity) -> Result<Manifest> {
        let folder = Folder::open(&self.env, url)?;
        let manifest = Manifest::find(&folder).await?.ok_or_else(|| {
            Error::new(Code::NoSuchJob, format!("there is no complete backup: the folder has no {MANIFEST}"))
                .at(folder.url())
                .remedy("name the folder that `keystead backup` printed; every peer must be able to read it")
        })?;
        let (data, files) = (&folder.child(DATA)?, manifest.files.clone());
        let total = files.len();
        let read = |file: super::format::DataFile| async move { file.read(data).await.map(drop) };
        let mut reading = stream::iter(files).map(read).buffer_unordered(PARALLEL_READS);
        for done in 0..total {
            activity.set(format!("verifying: {done} of {total} files"));
            reading.next().await.transpose()?;
        }
        for pipeline in &manifest.pipelines {
            activity.set(format!("verifying pipeline {}", pipeline.name));
            self.inspect_savepoint(&savepoint_url(url, pipeline), true).await?;
        }
        Ok(manifest)
    }

    pub(super) async fn restore_backup(&self, url: &str, activity: &Activity) -> Result<Manifest> {
        let cluster = &self.env.cluster;
        let manifest = self.verify_backup(url, activity).await?;
        for pipeline in &manifest.pipelines {
            let kind = self.inspect_savepoint(&savepoint_url(url, pipeline), false).await?.kind;
            if !self.kinds.contains_key(&kind) {
                let what = format!("the backup's pipeline {:?} is of the unknown kind {kind:?}", pipeline.name);
                return Err(Error::new(Code::NoSuchTask, what).remedy("restore into a grid whose peers register it"));
            }
        }
        cluster.refresh().await?;
        let marker = format!("{MARKER}{}", manifest.id);
        let marker_id = || cluster.view().map(&marker).map(|map| map.id);
        if marker_id().is_none() {
            let begun = self.begin_restore(&marker, &manifest, activity).await;
            // The same restore may have begun on another peer meanwhile.
            cluster.refresh().await?;
            begun.or_else(|error| marker_id().map(drop).ok_or(error))?;
        }
        self.restore_maps(url, &manifest, marker_id().ok_or_else(|| not_empty("entries"))?, activity).await?;
        for (name, app) in &manifest.apps {
            cluster.change(&|view: &MetaView| meta::apps::replace(view, name, Some(app.clone()))).await?;
        }
        for (name, origin) in &manifest.secrets {
            cluster.change(&|view: &MetaView| add_secret(view, name, origin.as_ref())).await?;
        }
        for (name, definition) in &manifest.catalog {
            cluster.change(&|view: &MetaView| meta::catalog::replace(view, name, None, Some(definition))).await?;
        }
        for pipeline in &manifest.pipelines {
            activity.set(format!("restoring pipeline {}", pipeline.name));
            Box::pin(self.restore_pipeline(url, pipeline)).await?;
        }
        let unmark = |view: &MetaView| match view.map(&marker) {
            Some(_) => Ok(meta::drop_map(view, &marker)?.changes),
            None => Ok(Vec::new()),
        };
        cluster.change(&unmark).await?;
        Ok(manifest)
    }

    /// Checks that the grid is empty, and marks it.
    async fn begin_restore(&self, marker: &str, manifest: &Manifest, activity: &Activity) -> Result<()> {
        let check = |view: &MetaView| {
            if view.pipelines.all().next().is_some() || view.catalog.all().next().is_some() {
                return Err(not_empty("pipelines or SQL tables"));
            }
            if view.maps.keys().any(|name| name.starts_with(MARKER) && name != marker) {
                return Err(not_empty("a part of another backup"));
            }
            for (name, app) in &manifest.apps {
                if view.apps.get(name).is_some() {
                    return Err(not_empty(&format!("an app {name}")));
                }
                meta::apps::replace(view, name, Some(app.clone()))?;
            }
            check_secrets(view, manifest)
        };
        check(&self.env.cluster.view())?;
        let check_empty = || self.on_partitions("checking that the grid is empty", activity, |_| Job::CheckEmpty);
        check_empty().await?;
        self.split_for(manifest.files.iter().map(|file| file.bytes).sum(), activity).await?;
        // Again, since that can take long.
        check_empty().await?;
        let spec = MapSpec::new(marker, KeyCodec::Utf8, ValueCodec::Utf8);
        let mark = |view: &MetaView| check(view).and_then(|()| Ok(meta::new_map(view, &spec)?.changes));
        self.env.cluster.change(&mark).await
    }

    /// Gives an automatic grid the partitions for this much data while it is empty. Later, a split would need room for a
    /// second copy of a large share. The restore goes on without them if they take too long.
    async fn split_for(&self, bytes: u64, activity: &Activity) -> Result<()> {
        let (cluster, until) = (&self.env.cluster, Instant::now() + SPLIT_WAIT);
        let grow = |view: &MetaView| {
            let (peers, memory_limit) = (view.takers(|_| true), cluster.memory_limit());
            let proposal = partitions::propose(view, Demand { peers, bytes, memory_limit, ..Demand::default() });
            let is_due = |proposal: &Proposal| proposal.count > view.partitions() && !view.is_repartitioning();
            // A count that cannot be reached now does not stop the restore.
            Ok(proposal.filter(is_due).and_then(|it| partitions::adopt(view, &it).ok()).unwrap_or_default())
        };
        cluster.change(&grow).await?;
        while cluster.view().is_repartitioning() && Instant::now() < until {
            activity.set(format!("splitting partitions: there are {}", cluster.view().partitions()));
            clock::sleep(Duration::from_millis(50)).await;
            cluster.change(&grow).await?;
        }
        Ok(())
    }

    async fn restore_maps(&self, url: &str, manifest: &Manifest, marker: MapId, activity: &Activity) -> Result<()> {
        let (cluster, mut maps) = (&self.env.cluster, Vec::new());
        for map in manifest.maps.iter().filter(|map| !map.name.starts_with(MARKER)) {
            let spec = MapSpec::new(&map.name, map.key_codec, map.value_codec).schema(map.schema);
            let spec = spec.options(map.options.clone());
            cluster.change(&|view: &MetaView| Ok(meta::new_map(view, &spec)?.changes)).await?;
            let dropped = || Error::new(Code::NoSuchMap, format!("map {:?} was dropped during the restore", map.name));
            maps.push((map.id, cluster.view().map(&map.name).ok_or_else(dropped)?.clone()));
        }
        let load = |own: SlotRange| {
            let files = manifest.files.iter();
            let files = files.filter(|file| own.overlaps(file.slots.clone().into()));
            Job::Load(Load { url: url.to_owned(), files: files.cloned().collect(), maps: maps.clone(), marker })
        };
        self.on_partitions("restoring maps", activity, load).await
    }

    async fn on_partitions(
        &self,
        what: &str,
        activity: &Activity,
        job: impl Fn(SlotRange) -> Job + Sync,
    ) -> Result<()> {
        let all = Vec::from_iter(self.env.cluster.view().ranges().iter().map(|range| range.slots()));
        let (partitions, jobs) = (all.len(), stream::iter(all).map(|slots| self.on_slots(slots, job(slots))));
        let mut jobs = jobs.buffer_unordered(self.parallel_partitions());
        for done in 0..partitions {
            activity.set(format!("{what}: {done} of {partitions} partitions"));
            jobs.next().await.transpose()?;
        }
        Ok(())
    }

    async fn restore_pipeline(&self, url: &str, pipeline: &SavedPipeline) -> Result<()> {
        let restore = Restore::from_savepoint(savepoint_url(url, pipeline)).name(&pipeline.name);
        self.restore_savepoint(&restore).await?;
        if let Some(saved) = &pipeline.checkpoints {
            let every = Checkpoints::every(Duration::from_millis(saved.interval_ms));
            self.schedule_checkpoints(&pipeline.name, Some(every.directory(&saved.directory).keep(saved.keep))).await?;
        }
        match pipeline.is_paused {
            // It may have finished or failed already, which stops it too.
            true => self.pause(&pipeline.name).await.map(drop).or_else(|error| match error.code {
                Code::ConditionFailed => Ok(()),
                _ => Err(error),
            }),
            false => Ok(()),
        }
    }
}

/// A secret that the new grid has already stays as it is.
fn add_secret(view: &MetaView, name: &str, origin: Option<&Origin>) -> Result<Vec<RowChange>> {
    meta::secrets::replace(view, name, false, view.secrets.get(name).or(origin))
}

fn check_secrets(view: &MetaView, manifest: &Manifest) -> Result<()> {
    let stored = manifest.secrets.iter().filter(|(_, origin)| origin.is_none()).map(|(name, _)| name.as_str());
    let missing = Vec::from_iter(stored.filter(|name| view.secrets.get(name).is_none()));
    if !missing.is_empty() {
        let what = format!("a backup holds no values of secrets, and this grid lacks {}", missing.join(", "));
        return Err(Error::new(Code::ConditionFailed, what).remedy("create each with CREATE SECRET, and restore again"));
    }
    manifest.secrets.iter().try_for_each(|(name, origin)| add_secret(view, name, origin.as_ref()).map(drop))
}

fn savepoint_url(url: &str, pipeline: &SavedPipeline) -> String {
    below(url, &format!("{SAVEPOINTS}/{}", pipeline.savepoint))
}

pub(super) fn not_empty(content: &str) -> Error {
    Error::new(Code::ConditionFailed, format!("the grid is not empty: it has {content}"))
        .remedy("restore into a new grid")
}
