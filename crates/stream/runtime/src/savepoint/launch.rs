//! Launches a pipeline from a savepoint: verifies all of it against the code first, then lets the partitions load it.

use super::folder::Folder;
use super::operations::Reporter;
use crate::control::find;
use crate::query::Probe;
use crate::refusal;
use crate::runtime::Runtime;
use futures::{StreamExt, stream};
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result, Retry};
use keystead_meta::MetaView;
use keystead_meta::pipelines::{PipelineRow, PipelineState, RestoreRow};
use keystead_stream::engine::savepoint::{DataFile, Metadata, Plan};
use keystead_wire::report::{Restore, SavepointInfo};
use std::sync::Arc;
use std::time::Duration;

/// The files that are read at a time.
const READ_AHEAD: usize = 4;
/// The wait ends when no further partition has loaded its state for this long. The partitions go on trying.
const PATIENCE: Duration = Duration::from_secs(300);

impl Runtime {
    /// The metadata of a savepoint, with the secrets in its arguments.
    pub async fn savepoint_metadata(&self, url: &str) -> Result<Metadata> {
        Folder::open(&self.env, url)?.metadata().await
    }

    pub(super) async fn restore(&self, restore: &Restore, progress: &Reporter) -> Result<SavepointInfo> {
        let folder = Folder::open(&self.env, &restore.url)?;
        let saved = folder.metadata().await?;
        let info = SavepointInfo::of(folder.url(), &saved);
        let name = restore.name.as_ref().unwrap_or(&saved.pipeline).clone();
        let saved_arguments = || {
            let unreadable =
                |_| Error::new(Code::CorruptRow, "the savepoint's arguments are not JSON").at(folder.url());
            serde_json::from_str(&saved.arguments).map_err(unreadable)
        };
        let arguments = restore.arguments.clone().map_or_else(saved_arguments, Ok)?;
        let mut row = self.define(&name, restore.kind.as_ref().unwrap_or(&saved.kind), arguments)?;
        let (url, may_drop) = (restore.url.clone(), restore.may_drop);
        row.restore = Some(RestoreRow { url, launch: saved.launch, epoch: saved.epoch, may_drop });
        self.env.cluster.refresh().await?;
        if !is_launched(&self.env.cluster.view(), &row)? {
            let (dataflow, partitions) = (self.dataflow_of(&row)?, self.env.cluster.view().shards_at_launch());
            refusal::check_restore(&dataflow, &self.env.cluster.view())?;
            let plan = Plan::new(saved, &dataflow, partitions, may_drop).map_err(|error| folder.refusal(&error))?;
            let plan = Arc::new(plan);
            verify(&folder, plan.saved().files().cloned().collect(), Some(plan.clone()), progress).await?;
            if !plan.dropped().is_empty() {
                tracing::warn!(pipeline = name, dropped = ?plan.dropped(), "a restore leaves out saved state");
            }
            self.launch_row(&row, &|view| is_launched(view, &row).map(drop)).await?;
        }
        self.wait_for_partitions(&name, progress).await.map(|()| info)
    }

    async fn wait_for_partitions(&self, name: &str, progress: &Reporter) -> Result<()> {
        let (mut loaded, mut since) = (0, Instant::now());
        loop {
            let row = find(&self.env.cluster.view(), name)?.row.clone();
            match self.probe(&row, Probe::default(), Duration::from_secs(2)).await {
                Ok(partitions) if partitions.iter().all(|partition| partition.is_restored) => {
                    return self.wait_until_following(&row).await;
                }
                Ok(partitions) => {
                    let count = partitions.iter().filter(|partition| partition.is_restored).count();
                    if std::mem::replace(&mut loaded, count) < count {
                        since = Instant::now();
                    }
                    progress.set("loading partitions", count as u64, partitions.len() as u64);
                }
                Err(error) if error.code.retry() == Retry::Never => return Err(error),
                Err(_) => {}
            }
            if let Some(error) = row.error.filter(|_| row.state == PipelineState::Failed) {
                return Err(error);
            }
            if since.elapsed() >= PATIENCE {
                let remedy = format!("`keystead pipeline show {name}` says what it waits for; keep the savepoint");
                let what = "the pipeline is launched, but has not loaded its savepoint yet";
                return Err(Error::new(Code::DeadlineExceeded, what).remedy(remedy));
            }
            clock::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Whether this very restore has happened. Any other pipeline of the name is an error.
fn is_launched(view: &MetaView, row: &PipelineRow) -> Result<bool> {
    let Some(present) = view.pipelines.get(&row.name).map(|present| &present.row) else { return Ok(false) };
    let cut = |row: &PipelineRow| row.restore.as_ref().map(|restore| (restore.launch, restore.epoch));
    if (&present.kind, &present.arguments, cut(present)) == (&row.kind, &row.arguments, cut(row)) {
        return Ok(true);
    }
    let remedy = format!("choose another name, or run `keystead pipeline cancel {}` first", row.name);
    Err(Error::new(Code::ConditionFailed, format!("a pipeline {:?} exists already", row.name)).remedy(remedy))
}

/// Reads every file and checks its checksum, and with a plan also its values.
pub(super) async fn verify(
    folder: &Folder,
    files: Vec<DataFile>,
    plan: Option<Arc<Plan>>,
    progress: &Reporter,
) -> Result<()> {
    let (total, mut done) = (files.len() as u64, 0);
    let check = |file: DataFile| {
        let (folder, plan) = (folder.clone(), plan.clone());
        async move {
            let content = folder.read(&file).await?;
            let Some(plan) = plan else { return Ok(()) };
            folder.with(move |_| Ok(plan.verify(&content))).await?.map_err(|error| folder.refusal(&error))
        }
    };
    let mut checks = stream::iter(files).map(check).buffered(READ_AHEAD);
    while let Some(checked) = checks.next().await {
        checked?;
        done += 1;
        progress.set("verifying files", done, total);
    }
    Ok(())
}
