//! Coordinates a backup: first the pipelines, then the maps, and last the manifest.
//!
//! In this order the maps hold at least what each pipeline had written at its savepoint, and a restored pipeline writes
//! the rest again.

use super::format::{DATA, DataFile, MANIFEST, Manifest, SAVEPOINTS, SavedPipeline};
use super::partition::Job;
use super::{Activity, below};
use crate::runtime::Runtime;
use crate::savepoint::Folder;
use futures::{StreamExt, TryFutureExt, stream};
use keystead_base::error::{Code, Error, Result};
use keystead_meta::MetaView;
use keystead_meta::apps::App;
use keystead_meta::pipelines::{PipelineRow, PipelineState};
use keystead_transactions::snapshots::Snapshots;
use std::collections::{BTreeMap, BTreeSet};

impl Runtime {
    pub(super) async fn create_backup(
        &self,
        id: &str,
        url: &str,
        is_snapshot: bool,
        activity: &Activity,
    ) -> Result<Manifest> {
        let (cluster, folder) = (&self.env.cluster, Folder::open(&self.env, url)?);
        match Manifest::find(&folder).await? {
            Some(manifest) if manifest.id == id => return Ok(manifest),
            Some(_) => return Err(taken(&folder)),
            None => {}
        }
        cluster.refresh().await?;
        let view = cluster.view();
        let apps = deployed_apps(&view);
        let rows = view.pipelines.all().map(|each| each.row.clone());
        let rows: Vec<PipelineRow> = rows.filter(|row| !serves_a_client(row)).collect();
        let (pipelines, files) =
            self.holding(&rows, self.save_all(id, (url, is_snapshot), rows.clone(), activity)).await?;

        cluster.refresh().await?;
        let view = cluster.view();
        if deployed_apps(&view) != apps {
            // The saved map may lack a file.
            return Err(Error::new(Code::NotReady, "an app has changed during the backup").remedy("take it again"));
        }
        let manifest = Manifest {
            id: id.to_owned(),
            created_ms: self.env.clock.unix_ms(),
            maps: view.maps.values().map(|map| map.row.descriptor.clone()).collect(),
            catalog: view.catalog.all().map(|(name, text)| (name.clone(), text.clone())).collect(),
            pipelines,
            files,
            apps,
            secrets: view.secrets.without_values(),
        };
        // Another request, or this one on a peer that was thought dead, may have finished first.
        let content = manifest.encode()?;
        if folder.put_once(MANIFEST, content.clone()).await? != content {
            return Manifest::find(&folder).await?.filter(|first| first.id == id).ok_or_else(|| taken(&folder));
        }
        if let Err(error) = delete_failed_attempts(&folder, &manifest).await {
            tracing::warn!(%error, "unused files stay in the backup");
        }
        Ok(manifest)
    }

    async fn save_all(
        &self,
        id: &str,
        (url, is_snapshot): (&str, bool),
        rows: Vec<PipelineRow>,
        activity: &Activity,
    ) -> Result<(Vec<SavedPipeline>, Vec<DataFile>)> {
        let cluster = &self.env.cluster;
        let mut pipelines = Vec::new();
        for row in rows {
            activity.set(format!("saving pipeline {}", row.name));
            let saved = match self.create_savepoint(&row.name, Some(&below(url, SAVEPOINTS)), false).await {
                Err(_) if cluster.view().pipelines.get(&row.name).is_none() => continue,
                saved => saved?,
            };
            let path = saved.url.split('?').next().unwrap_or_default().trim_end_matches('/');
            let savepoint = path.rsplit('/').next().unwrap_or_default().to_owned();
            let is_paused = row.state == PipelineState::Paused;
            pipelines.push(SavedPipeline { name: row.name, savepoint, is_paused, checkpoints: row.checkpoints });
        }

        let mut files = Vec::new();
        let random = self.env.random.clone();
        let kept = match is_snapshot {
            true => Some(Snapshots::new(self.links()?, move || random.next_u64()).take().await?),
            false => None,
        };
        let job = Job::Save { url: url.to_owned(), id: id.to_owned(), snapshot: kept.as_ref().map(|kept| kept.id) };
        // A lost snapshot makes the whole backup begin again.
        let again =
            |error: Error| if error.code == Code::Compacted { Error { code: Code::NotReady, ..error } } else { error };
        let current = || cluster.view().ranges().iter().map(|range| range.slots()).collect();
        let all = kept.as_ref().map_or_else(current, |kept| kept.partitions.clone());
        let (partitions, save) = (all.len(), |slots| self.on_slots(slots, job.clone()).map_err(again));
        let mut saving = stream::iter(all).map(save).buffer_unordered(self.parallel_partitions());
        for done in 0..partitions {
            activity.set(format!("saving maps: {done} of {partitions} partitions"));
            files.extend(saving.next().await.transpose()?.into_iter().flatten());
        }
        Ok((pipelines, files))
    }
}

fn deployed_apps(view: &MetaView) -> BTreeMap<String, App> {
    let deployed = view.apps.all().filter(|(_, app)| app.active_version().is_some());
    deployed.map(|(name, app)| (name.clone(), app.clone())).collect()
}

/// Whether it runs for a SQL query, which ends with its client.
fn serves_a_client(row: &PipelineRow) -> bool {
    ["sql", "graph-algorithm"].contains(&row.kind.as_str())
        && row.arguments.get("owner").is_some_and(serde_json::Value::is_string)
}

fn taken(folder: &Folder) -> Error {
    Error::new(Code::ConditionFailed, "the folder holds a backup already").at(folder.url()).remedy("name a new folder")
}

async fn delete_failed_attempts(folder: &Folder, manifest: &Manifest) -> Result<()> {
    let used: BTreeSet<String> = manifest.files.iter().map(|file| file.name.clone()).collect();
    let own = format!("{}-", manifest.id);
    let delete = move |store: &keystead_connectors::store::Store| {
        let unused = store.list()?.into_iter().filter(|file| file.name.starts_with(&own) && !used.contains(&file.name));
        unused.into_iter().try_for_each(|file| store.delete(&file.name))
    };
    folder.child(DATA)?.with(delete).await
}
