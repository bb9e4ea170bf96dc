//! Holds the pipelines that follow one map and write another while a backup is taken.
//!
//! A restored one emits the difference between its savepoint and its input. That would not undo what it had written
//! for a row that came and went in between.

use crate::query::Probe;
use crate::runtime::Runtime;
use futures::future::join_all;
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_meta::pipelines::{PipelineRow, PipelineState};
use std::time::Duration;

/// A hold is a lease, so that it ends with its coordinator.
const RENEW_EVERY: Duration = Duration::from_millis(300);
const COUNT_FOR: Duration = Duration::from_secs(30);

impl Runtime {
    /// Runs `save`. Fails with a transient error if a pipeline has moved on meanwhile, as under a new leader.
    pub(super) async fn holding<T>(&self, rows: &[PipelineRow], save: impl Future<Output = Result<T>>) -> Result<T> {
        let is_held = |row: &&PipelineRow| row.followed_maps().next().and(row.written_maps().next()).is_some();
        let held: Vec<&PipelineRow> = rows.iter().filter(is_held).collect();
        let renew = join_all(held.iter().map(|row| self.keep_held(row)));
        let work = async {
            join_all(held.iter().filter(|row| row.state == PipelineState::Running).map(|row| self.drain(row))).await;
            let (before, saved) = (self.changes_followed(&held).await?, save.await?);
            if before != self.changes_followed(&held).await? {
                return Err(Error::new(Code::NotReady, "a pipeline that follows a map moved on during the backup"));
            }
            Ok(saved)
        };
        let mut work = Box::pin(work);
        tokio::select! {
            biased;
            saved = &mut work => saved,
            _ = renew => work.await,
        }
    }

    async fn keep_held(&self, row: &PipelineRow) {
        loop {
            drop(self.probe(row, Probe { fence: None, hold: true }, RENEW_EVERY).await);
            clock::sleep(RENEW_EVERY).await;
        }
    }

    async fn changes_followed(&self, rows: &[&PipelineRow]) -> Result<Vec<u64>> {
        let mut counts = Vec::new();
        for row in rows {
            match self.probe(row, Probe::default(), COUNT_FOR).await {
                Err(error) if error.code == Code::NoSuchJob => {}
                probed => counts.extend(probed?.iter().map(|partition| partition.followed)),
            }
        }
        Ok(counts)
    }
}
