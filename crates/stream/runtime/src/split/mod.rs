//! Splits the shards of pipelines, so that their partitions can split. `docs/design/repartitioning.md` explains how.
//!
//! The leader of a pipeline's shard 0 begins and ends the split in the metadata. In between the pipeline does not run,
//! and every leader divides the rows of its own shards. Nothing moves between partitions, and a split is never undone.

mod backlog;
mod divide;
mod row;

pub(super) use backlog::{Backlog, Page};
pub(super) use row::{SplitRow, check_fit, splitting};

use crate::layout::Layout;
use crate::runtime::Runtime;
use futures::future::join_all;
use keystead_base::clock::{self, Instant};
use keystead_base::error::Result;
use keystead_base::flow::Backoff;
use keystead_meta::partitions::{begin_shard_split, end_shard_split, note_shard_obstacle};
use keystead_meta::pipelines::PipelineRow;
use keystead_meta::{MetaView, Versioned};
use std::sync::Arc;
use std::time::Duration;

const ROUNDS: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// An obstacle is reported when the metadata has not changed for this long.
const REPORT_AFTER: Duration = Duration::from_secs(3);

/// The pipelines whose shards are being split, or should be.
pub(super) fn due(view: &MetaView) -> impl Iterator<Item = &Versioned<PipelineRow>> {
    let is_due =
        |row: &PipelineRow| row.needs_former_shards || row.splitting_to.or_else(|| view.shards_due(row)).is_some();
    view.pipelines.all().filter(move |each| is_due(&each.row))
}

/// Does this peer's share of a launch's splits, until it is dropped.
pub(super) async fn work(runtime: Arc<Runtime>, launch: u64) {
    let cluster = &runtime.env.cluster;
    let (mut views, mut backoff, mut changed) = (cluster.watch_view(), ROUNDS, Instant::now());
    loop {
        let view = views.borrow_and_update().clone();
        let found = due(&view).enumerate().find(|(_, each)| each.row.launch == launch);
        if let Some((place, pipeline)) = found {
            match round(&runtime, &view, pipeline).await {
                // Only the first pipeline's, or several would take turns.
                Ok(Some(obstacle)) if place == 0 && changed.elapsed() >= REPORT_AFTER => {
                    let why =
                        format!("the shards of the pipeline {:?} cannot be split while {obstacle}", pipeline.row.name);
                    drop(cluster.change(&|view| note_shard_obstacle(view, &why)).await);
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(pipeline = pipeline.row.name, %error, "a split of shards is tried again"),
            }
        }
        match clock::timeout(backoff.next_delay(), views.changed()).await {
            Ok(Ok(())) => (backoff, changed) = (ROUNDS, Instant::now()),
            Ok(Err(_)) => return,
            Err(_) => {}
        }
    }
}

/// Takes a pipeline's split as far as it goes now. Returns what it waits for, if that may last.
async fn round(runtime: &Runtime, view: &MetaView, pipeline: &Versioned<PipelineRow>) -> Result<Option<String>> {
    let (env, row) = (&runtime.env, &pipeline.row);
    let layout = Layout::new(row, view);
    if let Some(count) = row.splitting_to {
        let after = Layout::with_shards(row, layout.numbers.split_to(count));
        let led = (0..layout.shards).filter_map(|shard| Some((shard, env.cluster.shard(&layout, shard)?)));
        let divisions = led.map(|(shard, port)| divide::divide(env, (&layout, &after), shard, port));
        join_all(divisions).await.into_iter().collect::<Result<()>>()?;
    }
    if env.cluster.shard(&layout, 0).is_none() {
        return Ok(None);
    }
    let states = runtime.split_states(row, &layout.numbers).await?;
    let (count, has_forwarded) = (row.splitting_to.unwrap_or(layout.shards), states.iter().any(|it| it.has_forwarded));
    if row.splitting_to.is_some() || row.needs_former_shards && !has_forwarded {
        if states.iter().all(|state| state.shards == count) {
            env.cluster.change(&|view| end_shard_split(view, row.launch, count, has_forwarded)).await?;
        }
    } else if let Some(obstacle) = states.into_iter().find_map(|state| state.obstacle) {
        return Ok(Some(obstacle));
    } else {
        tracing::info!(pipeline = row.name, shards = view.shards_due(row), "splitting the shards of a pipeline");
        env.cluster.change(&|view| begin_shard_split(view, &row.name, pipeline.revision)).await?;
    }
    Ok(None)
}
