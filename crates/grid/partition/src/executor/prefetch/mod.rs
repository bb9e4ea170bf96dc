//! Loads the rows that commands will read on a blocking thread, so that the executor's thread does not block. A row
//! missed here is loaded when it is read, which is correct but slower.

mod misses;

pub(super) use misses::Misses;

use super::super::{operations, rows};
use super::run::{Ended, Run};
use super::{BoxedJob, QueuedJob};
use crate::state::cold::Pinned;
use bytes::Bytes;
use futures::StreamExt;
use keystead_base::types::Op;
use std::collections::VecDeque;

impl Run {
    /// Takes the commands that must wait for the disk out of a turn. Returns the pins of the others' values, and the
    /// trailing commands that are left for a later turn.
    pub(super) async fn prefetch(
        &mut self,
        jobs: &mut VecDeque<BoxedJob>,
    ) -> std::result::Result<(Option<Pinned>, VecDeque<BoxedJob>), Ended> {
        if !self.replica.has_cold() && !self.misses.is_loading() {
            jobs.iter_mut().for_each(|job| job.has_passed = true);
            return Ok((None, VecDeque::new()));
        }
        let passed = jobs.iter().take_while(|job| job.has_passed).count();
        self.hold_misses(jobs);
        if self.replica.is_on_disk() {
            return Ok((None, VecDeque::new()));
        }
        // These have waited already, and their values may have been evicted again. Now the whole turn waits.
        let (cold, commands) = self.cold_rows(jobs.iter().take(passed));
        let later = if commands < passed { jobs.split_off(commands) } else { VecDeque::new() };
        if cold.is_empty() {
            return Ok((None, later));
        }
        let (mut loading, mut failed) = (Box::pin(self.load(cold)), false);
        let pinned = loop {
            tokio::select! {
                biased;
                pinned = &mut loading => break pinned,
                Some(verdict) = self.verdicts.next(), if !failed && !self.verdicts.is_empty() => {
                    failed = !self.settle(verdict);
                }
            }
        };
        if failed {
            self.unexecuted.extend(std::mem::take(jobs).into_iter().chain(later));
            return Err(Ended::ProposalFailed);
        }
        Ok((pinned, later))
    }

    fn hold_misses(&mut self, jobs: &mut VecDeque<BoxedJob>) {
        // Without a running load nothing is held yet, so the next one is for the first commands that are held here.
        let (mut cold, mut commands) = (Vec::new(), 0);
        let mut room = if self.misses.is_loading() { 0 } else { self.replica.memory().load_bytes() };
        for mut job in std::mem::take(jobs) {
            let is_behind = !job.has_passed && self.misses.holds_up(&job);
            let is_examined = !job.has_passed && (room > 0 || !is_behind);
            let missing = if is_examined { Vec::from_iter(self.cold_rows_of(&job)) } else { Vec::new() };
            if !is_behind && missing.is_empty() {
                job.has_passed = true;
                jobs.push_back(job);
                continue;
            }
            self.misses.hold(job);
            if room > 0 {
                room = room.saturating_sub(missing.iter().map(|(_, len)| len).sum());
                cold.extend(missing.into_iter().map(|(row, _)| row));
                commands += 1;
            }
        }
        if commands > 0 {
            let load = self.load(cold);
            self.misses.begin(Box::pin(async move { drop(load.await) }), commands);
        }
    }

    fn load(&self, rows: Vec<Bytes>) -> impl Future<Output = Option<Pinned>> + use<> {
        let replica = self.replica.clone();
        async move {
            // The command that reads the row hits the error again and returns it.
            replica.warm(rows).await.inspect_err(|error| tracing::error!(%error, "cannot load a cold value")).ok()?
        }
    }

    /// Returns the cold rows of as many leading commands as fit in one load, at least one, and the number of those
    /// commands.
    fn cold_rows<'a>(&self, jobs: impl Iterator<Item = &'a BoxedJob>) -> (Vec<Bytes>, usize) {
        let (mut cold, mut bytes, mut commands) = (Vec::new(), 0, 0);
        for job in jobs {
            for (row, len) in self.cold_rows_of(job) {
                bytes += len;
                cold.push(row);
            }
            commands += 1;
            if bytes > self.replica.memory().load_bytes() {
                break;
            }
        }
        (cold, commands)
    }

    /// The rows that a command will read and that are not in RAM, with their lengths.
    fn cold_rows_of(&self, job: &QueuedJob) -> impl Iterator<Item = (Bytes, usize)> + use<'_> {
        let rows = match (&job.map, &job.request.op) {
            (Some(map), _) => operations::rows_read(&self.view, map, &job.request),
            (None, Op::Job { id, .. }) => vec![rows::job_row(*id)],
            (None, _) => Vec::new(),
        };
        let applied = rows.into_iter().filter(|row| self.view.pending_number(row).is_none());
        applied.filter_map(|row| self.replica.cold_len(&row).map(|len| (row, len)))
    }
}
