//! Applies writes to a replica on disk.
//!
//! Map sizes and the expiry index are exact, so a write needs the length and expiry time of the value that it replaces.
//! Those are looked up for a whole log entry before it is applied, on a thread that may block. The leader has usually
//! just read the rows, and the filters answer for new keys.

use super::super::State;
use super::super::cells::{Before, Found};
use super::super::replica::ReplicaState;
use super::read::{Lookup, describe};
use super::{expiry_key, is_kept, kept_key, timer_key};
use crate::entry::{PartitionEntry, Steps};
use bytes::Bytes;
use keystead_base::clock::{ThreadKind, run_on};
use keystead_base::error::Result;
use keystead_raft::LogId;

pub(super) type Write<'a> = (&'a [u8], Option<&'a [u8]>);

/// What the rows of a log entry's writes were before that entry.
pub(in crate::state) type Prepared = (LogId, Vec<Option<Before>>);

fn writes_of<'a>((steps, entry): &'a (Steps<'_>, PartitionEntry)) -> Vec<Write<'a>> {
    let PartitionEntry::Batch(batch) = entry else { return Vec::new() };
    let others = batch.writes.iter().map(|write| (&write.row[..], write.value().map(|value| &value[..])));
    steps.clone().chain(others).collect()
}

impl State {
    pub(super) fn look_up_writes(&self, writes: &[Write<'_>]) -> Lookup {
        self.look_up(writes.iter().map(|(row, _)| *row))
    }

    /// `before` describes each write's row as it was before the first of them.
    pub(super) fn write_on_disk(&mut self, writes: &[Write<'_>], mut before: Vec<Option<Before>>) {
        let mut order = Vec::from_iter(0..writes.len());
        order.sort_by_key(|at| writes[*at].0);
        for pair in order.windows(2).filter(|pair| writes[pair[0]].0 == writes[pair[1]].0) {
            before[pair[1]] = describe(writes[pair[0]].0, writes[pair[0]].1);
        }
        // In key order, neighbours share the memtable's nodes.
        for at in order {
            match writes[at] {
                (row, value) if is_kept(row) => self.write_kept(row, value),
                write => self.write_to_tree(write, before[at]),
            }
        }
    }

    fn write_kept(&mut self, row: &[u8], value: Option<&[u8]>) {
        if let Some(disk) = &mut self.disk {
            disk.tree.write(&kept_key(row), value, self.rows.get(row).map(Found::len));
        }
        match value {
            Some(value) => self.put(row, value, false),
            None => self.delete(row, false),
        }
    }

    fn write_to_tree(&mut self, (row, value): Write<'_>, before: Option<Before>) {
        let Some(disk) = self.disk.as_mut().filter(|_| value.is_some() || before.is_some()) else { return };
        self.captures.note(row, value);
        disk.tree.write(row, value, before.map(|before| before.len));
        let after = describe(row, value);
        if before.is_some() != after.is_some()
            && let Some(key) = timer_key(row)
        {
            disk.tree.write(&key, value.map(|_| &[][..]), before.map(|_| 0));
        }
        let [old_ms, new_ms] = [before, after].map(|it| it.map(|it| it.expires_ms).filter(|ms| *ms != 0));
        if old_ms != new_ms {
            old_ms.inspect(|ms| disk.tree.write(&expiry_key(*ms, row), None, Some(0)));
            new_ms.inspect(|ms| disk.tree.write(&expiry_key(*ms, row), Some(&[]), None));
        }
        let [old, new] = [before, after].map(|it| it.map(|it| (row.len() + it.len) as u64));
        disk.rows = (disk.rows + u64::from(new.is_some())).saturating_sub(old.is_some().into());
        disk.bytes = (disk.bytes + new.unwrap_or(0)).saturating_sub(old.unwrap_or(0));
        disk.expiring = (disk.expiring + u64::from(new_ms.is_some())).saturating_sub(old_ms.is_some().into());
        self.indexes.resize(row, before.map(|before| before.len), value.map(<[u8]>::len));
    }
}

impl ReplicaState {
    /// Looks up the rows of the entry that is applied next. If this fails, `apply` tries again and returns the error.
    pub(in crate::state) async fn prepare(&self, log_id: LogId, payload: &Bytes) {
        let Ok(entry) = PartitionEntry::decode_to_apply(payload) else { return };
        let lookup = self.read().look_up_writes(&writes_of(&entry));
        let found = match lookup.would_block() {
            true => run_on(&self.threads, ThreadKind::Backend, move || lookup.finish(false)).await.and_then(|it| it),
            false => lookup.finish(false),
        };
        *self.prepared.lock() = found.ok().map(|found| (log_id, found));
    }

    /// Returns whether the entry took effect. Only the caller changes the rows, so they stay as they were looked up.
    pub(in crate::state) fn apply_on_disk(
        &self,
        log_id: LogId,
        entry: &(Steps<'_>, PartitionEntry),
        log_bytes: usize,
    ) -> Result<bool> {
        self.check()?;
        let writes = writes_of(entry);
        let prepared = self.prepared.lock().take();
        let before = match prepared.filter(|(of, _)| *of == log_id) {
            Some((_, before)) => before,
            None => {
                let lookup = self.read().look_up_writes(&writes);
                lookup.finish(false).inspect_err(|error| self.fail(error))?
            }
        };
        let mut state = self.write();
        let took_effect = state.admit(&log_id, &entry.1, self.feed().map(|feed| &**feed));
        if took_effect {
            state.write_on_disk(&writes, before);
        }
        self.note_applied(&mut state, log_id, log_bytes);
        Ok(took_effect)
    }
}
