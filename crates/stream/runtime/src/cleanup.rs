//! Deletes the rows of cancelled pipelines from the partitions led here, a batch at a time.

use super::runtime::Env;
use super::stored::CutRow;
use keystead_base::error::Result;
use keystead_base::types::SlotRange;
use keystead_partition::executor::{Commit, RunPort};
use keystead_partition::journal::{Follower, FollowerId, Following};
use keystead_stream::engine::rows::{Table, prefix};
use std::sync::Arc;

/// The rows that one commit deletes, and the bytes of their keys.
const BATCH_ROWS: usize = 4_096;
const BATCH_BYTES: usize = 512 << 10;

pub(super) async fn delete_cancelled(env: Arc<Env>) {
    for range in env.cluster.view().ranges().iter() {
        let Some(port) = env.cluster.run(range.id) else { continue };
        let view = env.cluster.view();
        let is_cancelled = |id: u32| view.pipelines.is_cancelled(id);
        let followers = Follower::all(&port.rows).unwrap_or_default().into_iter().map(|(id, _)| id);
        let followers = Vec::from_iter(followers.filter(|(id, _)| is_cancelled(*id)));
        let ids = Vec::from_iter(port.rows.pipeline_ids().into_iter().filter(|(id, _)| is_cancelled(*id)));
        if !(ids.is_empty() && followers.is_empty())
            && let Err(error) = delete(&port, range.slots(), &ids, followers).await
        {
            tracing::debug!(partition = %range.id, %error, "the state of a cancelled pipeline is left to the next leader");
        }
    }
}

/// `ids` have the slot number of a shard's own rows, or none for keyed rows.
async fn delete(
    port: &RunPort,
    slots: SlotRange,
    ids: &[(u32, Option<u16>)],
    followers: Vec<FollowerId>,
) -> Result<()> {
    let followers = followers.into_iter().map(|id| (id, Following::Leave)).collect();
    let mut commit = Commit { followers, ..Commit::default() };
    // These go first, so that a leader with stale metadata never takes the remaining rows for a running pipeline.
    ids.iter().filter_map(|(id, own)| Some(CutRow::key(*id, (*own)?))).for_each(|row| commit.writes.delete(&row));
    for (id, own) in ids {
        for slot in own.map_or(slots.numbers(), |own| own..=own) {
            for table in [Table::State, Table::Timer, Table::Outbox, Table::Progress] {
                let (prefix, mut after) = (prefix(slot, table, *id), None);
                loop {
                    let found = port.rows.lengths(&prefix, after.as_deref(), BATCH_ROWS);
                    for (row, _) in &found {
                        commit.writes.delete(row);
                        let (count, bytes) = (commit.writes.count() as usize, commit.writes.as_bytes().len());
                        if count >= BATCH_ROWS || bytes >= BATCH_BYTES {
                            port.commit(std::mem::take(&mut commit)).await?;
                        }
                    }
                    let Some((last, _)) = found.get(BATCH_ROWS - 1) else { break };
                    after = Some(last.clone());
                }
            }
            tokio::task::coop::consume_budget().await;
        }
    }
    port.commit(commit).await
}
