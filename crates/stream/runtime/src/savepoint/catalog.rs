//! Lists, shows and deletes the savepoints in a store.

use super::checkpoints::{PREFIX, collect_garbage, series_of};
use super::folder::Folder;
use super::launch::verify;
use super::operations::Reporter;
use crate::runtime::Runtime;
use futures::{StreamExt, TryStreamExt, stream};
use keystead_base::error::{Code, Error, Result};
use keystead_stream::engine::savepoint::{DATA_SUFFIX, METADATA};
use keystead_wire::report::SavepointInfo;
use std::time::Duration;

/// The folders that one listing may hold.
const MAX_LISTED: usize = 2_000;
const READ_AHEAD: usize = 8;

impl Runtime {
    /// The savepoints and checkpoints in a directory, oldest first, after those that are incomplete or damaged.
    pub(crate) async fn list_savepoints(&self, directory: Option<&str>) -> Result<Vec<SavepointInfo>> {
        let directory = Folder::open(&self.env, self.directory(directory)?)?;
        let mut names = directory.with(|store| store.folders()).await?;
        names.retain(|name| name.starts_with("savepoint-") || name.starts_with(PREFIX));
        if names.len() > MAX_LISTED {
            let what = format!("the directory has {} savepoints; a listing holds {MAX_LISTED}", names.len());
            return Err(Error::new(Code::TooLarge, what).remedy("use a directory for each pipeline"));
        }
        let one = |name: String| {
            let folder = directory.child(&name);
            async move {
                let folder = folder?;
                let (info, has_metadata) = describe(&folder).await?;
                // An expired checkpoint's folder stays while later ones use its files.
                let is_listed =
                    has_metadata || !name.starts_with(PREFIX) && !folder.with(|store| store.list()).await?.is_empty();
                Ok::<_, Error>(is_listed.then_some(info))
            }
        };
        let found: Vec<_> = stream::iter(names).map(one).buffered(READ_AHEAD).try_collect().await?;
        let mut found: Vec<_> = found.into_iter().flatten().collect();
        found.sort_by_key(|info| info.created_ms);
        Ok(found)
    }

    pub(super) async fn inspect(&self, url: &str, verifies: bool, progress: &Reporter) -> Result<SavepointInfo> {
        let folder = Folder::open(&self.env, url)?;
        let metadata = folder.metadata().await?;
        if verifies {
            verify(&folder, metadata.files().cloned().collect(), None, progress).await?;
        }
        Ok(SavepointInfo::of(folder.url(), &metadata))
    }

    /// Deletes a savepoint's own files and nothing else. The metadata goes first, so that no remnant is restorable.
    pub(super) async fn dispose(&self, url: &str) -> Result<SavepointInfo> {
        let folder = Folder::open(&self.env, url)?;
        let (info, has_metadata) = describe(&folder).await?;
        let (directory, name) = folder.parent().unzip();
        let has_our_name = name.as_ref().is_some_and(|name| name.starts_with("savepoint-") || name.starts_with(PREFIX));
        let mut files = Vec::new();
        if has_our_name || info.problem.is_none() {
            files = folder.with(|store| store.list()).await?;
            files.retain(|object| object.name.ends_with(DATA_SUFFIX) && !object.name.contains('/'));
        }
        // Other programs also call their files `_metadata`.
        if files.is_empty() && !(has_metadata && has_our_name) && info.problem.is_some() {
            return Err(Error::new(Code::NoSuchJob, "there is no savepoint in the folder")
                .at(folder.url())
                .remedy("`keystead savepoint list` shows the savepoints in a directory"));
        }
        self.check_unused(&folder).await?;
        folder.with(|store| store.delete(METADATA)).await?;
        match directory.zip(name.as_deref().and_then(series_of)) {
            Some((directory, series)) => {
                collect_garbage(&directory, series, |other| Some(other) == name.as_deref()).await?
            }
            None => folder.sweep(Default::default()).await?,
        }
        Ok(info)
    }

    /// Refuses while a pipeline of this grid is loading the savepoint.
    async fn check_unused(&self, folder: &Folder) -> Result<()> {
        self.env.cluster.refresh().await?;
        let view = self.env.cluster.view();
        let is_this = |url: &str| Folder::open(&self.env, url).is_ok_and(|other| other.url() == folder.url());
        let rows: Vec<_> = view.pipelines.all().map(|each| &each.row).collect();
        for row in rows {
            if row.restore.as_ref().is_some_and(|restore| is_this(&restore.url))
                && !self.probe(row, Default::default(), Duration::from_secs(10)).await?.iter().all(|it| it.is_restored)
            {
                let what = format!("pipeline {:?} is still loading the savepoint", row.name);
                return Err(Error::new(Code::ConditionFailed, what).remedy("wait for it, or cancel it"));
            }
        }
        Ok(())
    }
}

/// What a folder holds, and whether it has a metadata file.
async fn describe(folder: &Folder) -> Result<(SavepointInfo, bool)> {
    let (problem, has_metadata) = match folder.find_metadata().await {
        Ok(Some(metadata)) => return Ok((SavepointInfo::of(folder.url(), &metadata), true)),
        Ok(None) => (format!("incomplete: it has no {METADATA}"), false),
        Err(error) if matches!(error.code, Code::CorruptRow | Code::InvalidRequest) => (error.what, true),
        Err(error) => return Err(error),
    };
    let mut info = SavepointInfo::default();
    info.url = folder.url();
    info.problem = Some(problem);
    Ok((info, has_metadata))
}
