//! Deletes the rows of cancelled pipelines from the partitions led here, a batch at a time.

use super::host::PartitionHost;
use super::runtime::Env;
use keystead_base::error::Result;
use keystead_partition::executor::{Commit, RunPort};
use keystead_partition::journal::{Follower, Following};
use keystead_stream::engine::rows::{Table, prefix};
use std::sync::Arc;

/// The rows that one commit deletes, and the bytes of their keys.
const BATCH_ROWS: usize = 4_096;
const BATCH_BYTES: usize = 512 << 10;

pub(super) async fn delete_cancelled(env: Arc<Env>) {
    for partition in 0..env.cluster.view().partitions() {
        let Some(port) = env.cluster.run(partition) else { continue };
        let view = env.cluster.view();
        let followers = Follower::all(&port.rows).unwrap_or_default().into_iter().map(|(id, _)| id);
        let ids: Vec<u32> = port
            .rows
            .pipeline_ids()
            .into_iter()
            .chain(followers)
            .filter(|id| view.extensions.pipelines.is_cancelled(*id))
            .collect();
        if !ids.is_empty()
            && let Err(error) = delete(&env, partition, &port, &ids).await
        {
            tracing::debug!(partition, %error, "the state of a cancelled pipeline is left to the next leader");
        }
    }
}

async fn delete(env: &Env, partition: u32, port: &RunPort, ids: &[u32]) -> Result<()> {
    let host = PartitionHost::new(port.rows.clone(), env.cluster.maps(), partition);
    let tables = [Table::State, Table::Timer, Table::Outbox, Table::Progress];
    let kinds: Vec<(Table, u32)> = ids.iter().flat_map(|id| tables.map(|table| (table, *id))).collect();
    let followers = Follower::all(&port.rows)?.into_iter().filter(|(id, _)| ids.contains(id));
    let mut commit =
        Commit { followers: followers.map(|(id, _)| (id, Following::Leave)).collect(), ..Commit::default() };
    for slot in host.slots_from(0) {
        for (table, id) in &kinds {
            let (prefix, mut after) = (prefix(slot, *table, *id), None);
            // Only keys are read, so values on disk stay there.
            while let Some((row, _)) = port.rows.lengths(&prefix, after.as_deref(), 1).pop() {
                commit.writes.delete(&row);
                after = Some(row);
                if commit.writes.count() as usize >= BATCH_ROWS || commit.writes.as_bytes().len() >= BATCH_BYTES {
                    port.commit(std::mem::take(&mut commit)).await?;
                }
            }
        }
        tokio::task::coop::consume_budget().await;
    }
    port.commit(commit).await
}
