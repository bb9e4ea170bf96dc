//! Hands one shard's committed output to a sink, in batches whose content is fixed before they are published.
//!
//! One commit seals a batch; then it is published; a second commit deletes it. A new leader that finds a sealed batch
//! publishes exactly that batch again, so an idempotent sink sees every record once. Records that the sink refuses leave
//! the sealed batch in the commit that makes them dead letters.

use super::publish::{Refused, publish};
use super::{Instance, RETRY, Stop};
use crate::stored::{OutboxRow, ProgressRow};
use keystead_base::clock::{self, Instant};
use keystead_base::error::Result;
use keystead_base::planted::{Bug, planted};
use keystead_partition::executor::Commit;
use keystead_stream::engine::{Publisher, Role};
use keystead_stream::{BatchId, Timestamp};
use std::sync::Arc;
use std::time::Duration;

pub(super) async fn work(instance: &Instance, node: usize, publisher: Arc<dyn Publisher>) -> Result<(), Stop> {
    let (layout, shard) = (instance.layout(), instance.endpoint.shard);
    let mut progress = instance.progress(node, shard)?;
    let store = |progress: &ProgressRow| {
        let mut commit = Commit::default();
        progress.store(layout.progress(node), shard, &mut commit.writes).map(|()| commit)
    };
    // A shard publishes the output that it inherits before its instance starts. Newer output must not overtake it.
    while instance.pipeline.restore.is_some() && progress.batches == 0 && !instance.pipeline.hub.knows_all_shards() {
        clock::sleep(layout.commit_interval()).await;
    }
    // Steps may be milliseconds apart, which is too often for a file or another system's transaction. Output that
    // clients cause directly does not wait.
    let is_pushed = |edge: usize| matches!(layout.graph.nodes[layout.graph.edges[edge].from].role, Role::Push { .. });
    let is_direct = layout.is_eager() || layout.graph.inputs(node).any(is_pushed);
    let (spacing, mut earliest) = (if is_direct { Duration::ZERO } else { layout.commit_interval() }, Instant::now());
    loop {
        if progress.sealed.is_none() {
            wait_for_batch(instance, node, earliest).await;
            earliest = Instant::now() + spacing;
        }
        let mut batch = OutboxRow::load(&instance.endpoint.port.rows, layout.outbox(node), 0, usize::MAX)?;
        batch.retain(|row| progress.sealed.is_none_or(|sealed| row.end <= sealed));
        let end = batch.last().map_or(progress.position, |row| row.end);
        if progress.sealed.is_none() && !planted(Bug::PublishEarly) {
            instance.commit(store(&ProgressRow { sealed: Some(end), ..progress.clone() })?).await?;
        }
        let (pipeline, sink) = (layout.name.clone(), layout.graph.nodes[node].uid.clone());
        let id = BatchId { pipeline, launch: layout.launch, sink, partition: shard, number: progress.batches };
        let (mut batch, mut backoff) = (Arc::new(batch), RETRY);
        loop {
            let Refused { rest, letters, mut commit } = match publish(instance, &publisher, &id, &batch).await? {
                Ok(None) => break,
                Ok(Some(refused)) => refused,
                Err(error) => {
                    instance.retry_or_fail((node, shard), &error, &mut backoff).await?;
                    continue;
                }
            };
            let counted =
                ProgressRow { events_in: progress.events_in + letters, sealed: Some(end), ..progress.clone() };
            counted.store(layout.progress(node), shard, &mut commit.writes)?;
            rest.iter().for_each(|row| row.store(layout.outbox(node), &mut commit.writes));
            instance.commit(commit).await?;
            instance.count(node, &progress, &ProgressRow { dead_letters: letters, ..counted.clone() });
            (progress, batch) = (counted, Arc::new(rest));
        }
        instance.endpoint.set_error(node, shard, None);
        let events = batch.iter().map(OutboxRow::count).sum::<u64>();
        let published = ProgressRow {
            position: end,
            events_in: progress.events_in + events,
            events_out: progress.events_out + events,
            batches: progress.batches + 1,
            ..ProgressRow::default()
        };
        let mut commit = store(&published)?;
        batch.iter().for_each(|row| commit.writes.delete(&OutboxRow::key(layout.outbox(node), row.end)));
        instance.commit(commit).await?;
        instance.count(node, &progress, &published);
        progress = published;
        instance.endpoint.wake.notify_one();
    }
}

/// Waits until the output has lingered long enough, is large, is the last, or is awaited.
async fn wait_for_batch(instance: &Instance, node: usize, earliest: Instant) {
    let (layout, endpoint) = (instance.layout(), &instance.endpoint);
    let linger = if let Role::Sink { linger_ms } = layout.graph.nodes[node].role { linger_ms } else { 0 };
    let senders: Vec<usize> = layout.graph.inputs(node).map(|edge| layout.graph.edges[edge].from).collect();
    let mut due = None;
    loop {
        let stepped = endpoint.stepped.notified();
        let bytes = endpoint.port.rows.pipeline_size(layout.outbox(node)).bytes;
        if bytes == 0 {
            stepped.await;
            continue;
        }
        let has_ended = |stage: &usize| endpoint.sender(*stage, endpoint.shard, |out| out.watermark == Timestamp::MAX);
        let is_awaited = instance.gate.is_held() || endpoint.has_older_output();
        if bytes >= instance.window() as u64 / 2 || senders.iter().all(has_ended) || is_awaited {
            return;
        }
        let due = *due.get_or_insert_with(|| Instant::now() + Duration::from_millis(linger.min(u32::MAX.into())));
        if clock::timeout_at(due.max(earliest), stepped).await.is_err() {
            return;
        }
    }
}
