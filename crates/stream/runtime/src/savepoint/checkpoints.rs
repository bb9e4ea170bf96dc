//! Periodic checkpoints: savepoints that build on the one before, and are deleted when newer ones are complete.
//!
//! The leader of a pipeline's home shard takes them. The checkpoints of one launch form a series of folders
//! `checkpoint-<pipeline>-<launch>-<number>`; the store alone says which exist.

use super::create::Target;
use super::folder::Folder;
use super::operations::Reporter;
use crate::control::find;
use crate::layout::Layout;
use crate::runtime::Runtime;
use crate::shard::ShardPort;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_meta::MetaView;
use keystead_meta::pipelines::{self, CheckpointsRow, PipelineRow};
use keystead_stream::engine::savepoint::{METADATA, Metadata, Purpose};
use keystead_wire::report::Checkpoints;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

pub(super) const PREFIX: &str = "checkpoint-";
const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(24 * 3_600);
const KEEP: RangeInclusive<u32> = 1..=100;
/// A failed checkpoint is tried again after this time, if the interval is longer.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// What the name of a checkpoint's folder shares with the others of its launch.
pub(super) fn series_of(folder: &str) -> Option<&str> {
    folder.starts_with(PREFIX).then(|| folder.trim_end_matches(|digit: char| digit.is_ascii_digit()))
}

/// Takes a running pipeline's checkpoints whenever this peer leads its home shard, until it is dropped.
pub(crate) async fn take_periodically(runtime: Arc<Runtime>, row: PipelineRow, layout: Arc<Layout>) {
    let Some(schedule) = &row.checkpoints else { return };
    let interval = Duration::from_millis(schedule.interval_ms);
    let mut pause = interval.min(RETRY_AFTER);
    loop {
        clock::sleep(pause).await;
        pause = interval.min(RETRY_AFTER);
        let Some(port) = runtime.env.cluster.shard(&layout, layout.home()) else { continue };
        let failure = runtime.checkpoint(&row, schedule, &port).await.err();
        match &failure {
            Some(error) => tracing::warn!(pipeline = row.name, %error, "a checkpoint has failed"),
            None => pause = interval,
        }
        if let Ok(gate) = runtime.env.gates.get(&layout, layout.home(), &port) {
            gate.set_note(failure.map(|error| format!("the last checkpoint has failed: {}", error.brief())));
        }
    }
}

impl Runtime {
    /// Sets or ends a pipeline's checkpoints. Those that exist stay.
    pub(crate) async fn schedule_checkpoints(&self, name: &str, wanted: Option<Checkpoints>) -> Result<()> {
        let mut checkpoints = None;
        if let Some(Checkpoints { interval, directory, keep, .. }) = wanted {
            if !INTERVALS.contains(&interval) || !KEEP.contains(&keep) {
                return Err(Error::new(
                    Code::InvalidRequest,
                    "the interval or the number of checkpoints is out of range",
                )
                .remedy("use an interval from 100 ms to 24 hours, and keep 1 to 100 checkpoints"));
            }
            let directory = self.directory(directory.as_deref())?.to_owned();
            // Wrong credentials should be an error now, and not at the first checkpoint.
            Folder::open(&self.env, &directory)?.with(|store| store.folders()).await?;
            checkpoints = Some(CheckpointsRow { directory, interval_ms: interval.as_millis() as u64, keep });
        }
        self.env.cluster.refresh().await?;
        let plan = |view: &MetaView| match find(view, name)? {
            present if present.row.checkpoints == checkpoints => Ok(Vec::new()),
            present => {
                let row = PipelineRow { checkpoints: checkpoints.clone(), ..present.row.clone() };
                pipelines::replace(present, Some(&row))
            }
        };
        self.env.cluster.change(&plan).await
    }

    async fn checkpoint(&self, row: &PipelineRow, schedule: &CheckpointsRow, port: &ShardPort) -> Result<()> {
        let directory = Folder::open(&self.env, &schedule.directory)?;
        let series = format!("{PREFIX}{}-{:016x}-", row.name, row.launch);
        let earlier = read_series(&directory, &series).await?;
        let number = earlier.last().and_then(|(last, _)| last[series.len()..].parse::<u64>().ok()).unwrap_or(0) + 1;
        let name = format!("{series}{number:010}");
        let mut kept: Vec<_> = earlier.iter().filter_map(|(name, it)| Some((it.as_ref()?, name.as_str()))).collect();
        let base = kept.last().copied();
        let target = Target { row, directory: &schedule.directory, folder: &name, purpose: Purpose::Checkpoint, base };
        let metadata = self.save(&target, self.env.random.next_u64(), &Reporter::default()).await?;
        // A deposed coordinator must not write into its successor's series.
        port.confirm().await?;
        if let Some((_, base)) = base {
            // Its files may have gone with it.
            directory.child(base)?.metadata().await?;
        }
        let own = metadata.encode().map_err(|error| Error::internal(error.cause()))?;
        if directory.child(&name)?.put_once(METADATA, own.clone()).await? != own {
            // This peer was deposed after all, and its successor has completed the checkpoint and may build on it.
            return Ok(());
        }
        kept.drain(..kept.len().saturating_sub(schedule.keep as usize - 1));
        for (folder, metadata) in &earlier {
            if metadata.is_some() && !kept.iter().any(|(_, kept)| kept == folder) {
                directory.child(folder)?.with(|store| store.delete(METADATA)).await?;
            }
        }
        collect_garbage(&directory, &series, |folder| *folder < *name).await
    }
}

/// The folders of a series, oldest first, each with its metadata if that is there and intact.
async fn read_series(directory: &Folder, series: &str) -> Result<Vec<(String, Option<Metadata>)>> {
    let mut found = Vec::new();
    for name in directory.with(|store| store.folders()).await? {
        if series_of(&name) == Some(series) {
            let metadata = match directory.child(&name)?.find_metadata().await {
                Err(error) if error.code == Code::CorruptRow => None,
                metadata => metadata?,
            };
            found.push((name, metadata));
        }
    }
    Ok(found)
}

/// Deletes the data files that no complete checkpoint of a series uses, from the folders that `may_sweep`.
pub(super) async fn collect_garbage(directory: &Folder, series: &str, may_sweep: impl Fn(&str) -> bool) -> Result<()> {
    let folders = read_series(directory, series).await?;
    for (name, _) in folders.iter().filter(|(name, _)| may_sweep(name)).collect::<Vec<_>>() {
        let mut used = BTreeSet::new();
        for (user, metadata) in &folders {
            let files = metadata.iter().flat_map(Metadata::files);
            used.extend(files.filter(|it| it.folder.as_ref().unwrap_or(user) == name).map(|it| it.name.clone()));
        }
        directory.child(name)?.sweep(used).await?;
    }
    Ok(())
}
