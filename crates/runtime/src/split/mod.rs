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
fn due(view: &MetaView) -> impl Iterator<Item = &Versioned<PipelineRow>> {
    view.extensions
        .pipelines
        .all()
        .filter(|each| each.row.splitting_to.or_else(|| view.shards_due(&each.row)).is_some())
}

/// Does this peer's share of the splits, until it is dropped.
pub(super) async fn work(runtime: Arc<Runtime>) {
    let cluster = &runtime.env.cluster;
    let (mut views, mut backoff, mut changed) = (cluster.watch_view(), ROUNDS, Instant::now());
    loop {
        let view = views.borrow_and_update().clone();
        let rounds = join_all(due(&view).map(|pipeline| round(&runtime, &view, pipeline))).await;
        for error in rounds.iter().filter_map(|round| round.as_ref().err()) {
            tracing::debug!(%error, "the split of a pipeline's shards is tried again");
        }
        // Only the first, or two peers would take turns in reporting theirs.
        if let Some(Ok(Some(obstacle))) = rounds.first().filter(|_| changed.elapsed() >= REPORT_AFTER) {
            drop(cluster.change(&|view| note_shard_obstacle(view, obstacle)).await);
        }
        drop(view);
        tokio::select! {
            biased;
            next = views.changed() => match next {
                Ok(()) => (backoff, changed) = (ROUNDS, Instant::now()),
                Err(_) => return,
            },
            () = clock::sleep(backoff.next_delay()), if !rounds.is_empty() => {}
        }
    }
}

/// Takes a pipeline's split as far as it goes now. Returns why it cannot begin.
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
    if let Some(count) = row.splitting_to {
        if states.iter().all(|state| state.shards == count) {
            env.cluster.change(&|view| end_shard_split(view, row.launch, count)).await?;
            tracing::info!(pipeline = row.name, shards = count, "the shards of a pipeline have been split");
        }
    } else if let Some(obstacle) = states.into_iter().find_map(|state| state.obstacle) {
        return Ok(Some(format!("the shards of the pipeline {:?} cannot be split while {obstacle}", row.name)));
    } else {
        env.cluster.change(&|view| begin_shard_split(view, &row.name, pipeline.revision)).await?;
    }
    Ok(None)
}
