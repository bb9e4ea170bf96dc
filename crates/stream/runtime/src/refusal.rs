//! Pipelines whose code [refuses to run](Dataflow::refusal). They fail with the reason and keep their state, until a
//! savepoint takes it or other arguments lift the refusal.

use crate::errors::coded;
use crate::exchange::Conclusion;
use crate::instance::Launched;
use crate::query::Probe;
use crate::runtime::Runtime;
use futures::future::BoxFuture;
use keystead_base::clock;
use keystead_base::error::Result;
use keystead_meta::MetaView;
use keystead_meta::partitions::RESTORE_MARKER;
use keystead_meta::pipelines::{self, PipelineRow, PipelineState};
use keystead_stream::engine::Dataflow;
use serde_json::Value as Json;
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_PAUSE: Duration = Duration::from_millis(50);

/// Whether a backup is being restored into the grid.
pub fn is_restoring_backup(view: &MetaView) -> bool {
    view.maps.keys().any(|name| name.starts_with(RESTORE_MARKER))
}

/// Refuses to launch such code from a savepoint. A backup is restored whole, so its pipeline is launched, and fails.
pub(crate) fn check_restore(dataflow: &Dataflow, view: &MetaView) -> Result<()> {
    match &dataflow.refusal {
        Some(refusal) if !is_restoring_backup(view) => Err(coded(refusal)),
        _ => Ok(()),
    }
}

impl Runtime {
    /// The work that fails a refused pipeline. It waits until all shards have loaded the savepoint that the pipeline
    /// starts from, since a failed pipeline loads nothing more, and until a backup is restored, which may pause it.
    pub(crate) fn fail_if_refused(&self, row: &PipelineRow, launched: &Launched) -> Option<BoxFuture<'static, ()>> {
        let error = coded(launched.dataflow.refusal.as_ref()?);
        let runtime = self.myself.upgrade()?;
        let row = row.clone();
        let hub = launched.hub.clone();
        Some(Box::pin(async move {
            while is_restoring_backup(&runtime.env.cluster.view())
                || (row.restore.is_some() && !runtime.has_loaded(&row).await)
            {
                clock::sleep(PROBE_PAUSE).await;
            }
            hub.conclude(Conclusion::Failed(error));
        }))
    }

    async fn has_loaded(&self, row: &PipelineRow) -> bool {
        let probed = self.probe(row, Probe::default(), PROBE_TIMEOUT).await;
        probed.is_ok_and(|shards| shards.iter().all(|shard| shard.is_restored))
    }

    /// Gives a pipeline other arguments for the same graph, if it still has the `old` ones. If it has failed, it runs again.
    pub fn amend<'a>(&'a self, name: &'a str, old: &'a Json, new: &'a Json) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let amend = |view: &MetaView| {
                let Some(present) = view.pipelines.get(name).filter(|each| each.row.arguments == *old) else {
                    return Ok(Vec::new());
                };
                let mut row = PipelineRow { arguments: new.clone(), ..present.row.clone() };
                self.dataflow_of(&row)?;
                if row.state == PipelineState::Failed {
                    row.state = PipelineState::Running;
                    row.error = None;
                }
                pipelines::replace(present, Some(&row))
            };
            self.env.cluster.change(&amend).await
        })
    }
}
