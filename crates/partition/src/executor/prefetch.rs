//! Loads the cold values that a turn will read on a blocking thread, so that the executor's thread does not block. A
//! value missed here is loaded when it is read, which is correct but slower.

use super::super::{operations, rows};
use super::BoxedJob;
use super::run::{Ended, Run};
use crate::state::cold::Pinned;
use bytes::Bytes;
use futures::StreamExt;
use keystead_base::types::{Op, Operation};
use std::collections::VecDeque;

impl Run {
    /// Loads the values that a turn's commands will read. Returns their pins, and the trailing commands that exceed the
    /// load budget.
    pub(super) async fn prefetch(
        &mut self,
        jobs: &mut VecDeque<BoxedJob>,
    ) -> std::result::Result<(Option<Pinned>, VecDeque<BoxedJob>), Ended> {
        if !self.replica.has_cold() {
            return Ok((None, VecDeque::new()));
        }
        let (cold, commands) = self.cold_rows(jobs);
        let later = jobs.split_off(commands);
        if cold.is_empty() {
            return Ok((None, later));
        }
        let replica = self.replica.clone();
        let mut loading = Box::pin(async move { replica.warm(cold).await });
        let mut failed = false;
        let loaded = loop {
            tokio::select! {
                biased;
                loaded = &mut loading => break loaded,
                Some(verdict) = self.verdicts.next(), if !failed && !self.verdicts.is_empty() => {
                    failed = !self.settle(verdict);
                }
            }
        };
        if failed {
            self.unexecuted.extend(std::mem::take(jobs).into_iter().chain(later));
            return Err(Ended::ProposalFailed);
        }
        let pinned = loaded.unwrap_or_else(|error| {
            // The command that reads the row hits the error again and returns it.
            tracing::error!(%error, "cannot load a cold value");
            None
        });
        Ok((pinned, later))
    }

    /// Returns the cold rows of as many leading commands as fit in one load, at least one, and the number of those
    /// commands.
    fn cold_rows(&self, jobs: &VecDeque<BoxedJob>) -> (Vec<Bytes>, usize) {
        let (mut cold, mut bytes) = (Vec::new(), 0);
        for (number, job) in jobs.iter().enumerate() {
            let rows = match (&job.map, &job.request.op) {
                (Some(map), _) => operations::rows_read(&self.view, map, &job.request),
                (None, Operation::Basic(Op::Job { id, .. })) => vec![rows::job_row(*id)],
                (None, _) => continue,
            };
            for row in rows {
                if self.view.pending_number(&row).is_none()
                    && let Some(len) = self.replica.cold_len(&row)
                {
                    bytes += len;
                    cold.push(row);
                }
            }
            if bytes > self.replica.memory().load_bytes() {
                return (cold, number + 1);
            }
        }
        (cold, jobs.len())
    }
}
